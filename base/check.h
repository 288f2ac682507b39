/* check.h - assertions that stay active in release builds.
 *
 * CHECK(condition) states what must always be true. If it is not, the process writes one log line
 * and aborts, and its supervisor restarts it. Never use CHECK for data from outside.
 */
#ifndef INSI_BASE_CHECK_H
#define INSI_BASE_CHECK_H

[[noreturn]] void check_failed(const char *file, int line, const char *function, const char *what);

#define CHECK(condition)                                                                           \
    ((condition) ? (void)0 : check_failed(__FILE__, __LINE__, __func__, #condition))

/* Allocation that never returns NULL: the process aborts if it is out of memory, and the supervisor
 * restarts it. */
void *mem_alloc(unsigned long size);             /* zeroed */
void *mem_resize(void *old, unsigned long size); /* like realloc; new bytes are not zeroed */
/* Grows a full array to twice *capacity items, or to first items if it has none yet. Existing items
 * keep their values; new items are uninitialised. */
void *mem_grow(void *items, unsigned *capacity, unsigned long item_bytes, unsigned first);
char *mem_copy_string(const char *text); /* like strdup */
void *mem_copy(const void *data, unsigned long size);

#endif
