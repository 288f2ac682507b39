/* check.c - a failed check writes one log line and aborts the process. */
#include "base/check.h"

#include <limits.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/log.h"

#define MEM_HUGE_PAGE (2ul << 20)
#define MEM_LARGE_BYTES (8ul << 20)

void check_failed(const char *file, int line, const char *function, const char *what)
{
    LOG_ERROR("check_failed", LOG_STR("what", what), LOG_STR("function", function),
              LOG_STR("file", file), LOG_U64("line", line));
    abort();
}

void *mem_alloc(unsigned long size)
{
    void *memory = calloc(1, size ? size : 1);
    CHECK(memory);
    return memory;
}

/* Large buffers are written from end to end. With pages of 4 KiB, the page faults take longer than
 * the copying. */
static void mem_prefer_huge_pages(void *memory, unsigned long size)
{
    uintptr_t begin = ((uintptr_t)memory + MEM_HUGE_PAGE - 1) & ~(uintptr_t)(MEM_HUGE_PAGE - 1);
    uintptr_t end = ((uintptr_t)memory + size) & ~(uintptr_t)(MEM_HUGE_PAGE - 1);
    if (size >= MEM_LARGE_BYTES && end > begin)
        (void)madvise((void *)begin, end - begin, MADV_HUGEPAGE);
}

void *mem_resize(void *old, unsigned long size)
{
    void *memory = realloc(old, size ? size : 1);
    CHECK(memory);
    mem_prefer_huge_pages(memory, size);
    return memory;
}

void *mem_grow(void *items, unsigned *capacity, unsigned long item_bytes, unsigned first)
{
    CHECK(first > 0 && *capacity <= UINT_MAX / 2);
    *capacity = *capacity > 0 ? 2 * *capacity : first;
    return mem_resize(items, *capacity * item_bytes);
}

char *mem_copy_string(const char *text)
{
    return mem_copy(text, strlen(text) + 1);
}

void *mem_copy(const void *data, unsigned long size)
{
    void *memory = mem_resize(nullptr, size);
    if (size > 0)
        memcpy(memory, data, size);
    return memory;
}
