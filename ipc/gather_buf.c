/* gather_buf.c - records the borrowed strings, and interleaves them with the buffer's own bytes. */
#include "ipc/gather_buf.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"

#define GATHER_BUF_CAPACITY_MIN 4

void gather_buf_init(struct gather_buf *gather_buf, size_t max)
{
    *gather_buf = (struct gather_buf){.count = 0};
    buf_init(&gather_buf->own, max);
}

void gather_buf_fini(struct gather_buf *gather_buf)
{
    buf_fini(&gather_buf->own);
    free(gather_buf->list);
    gather_buf_init(gather_buf, gather_buf->own.max);
}

void gather_buf_clear(struct gather_buf *gather_buf, size_t keep)
{
    buf_clear(&gather_buf->own);
    buf_shrink(&gather_buf->own, keep);
    gather_buf->count = 0;
    gather_buf->borrowed_bytes = 0;
}

void gather_buf_lend(struct gather_buf *gather_buf, struct slice bytes)
{
    if (gather_buf->count == gather_buf->capacity)
        gather_buf->list = mem_grow(gather_buf->list, &gather_buf->capacity,
                                    sizeof(gather_buf->list[0]), GATHER_BUF_CAPACITY_MIN);
    gather_buf->list[gather_buf->count++] = (struct gather_part){gather_buf->own.len, bytes};
    gather_buf->borrowed_bytes += bytes.len;
}

int gather_buf_append(struct gather_buf *gather_buf, const struct gather_buf *more)
{
    size_t start = gather_buf->own.len;
    int error = buf_append(&gather_buf->own, more->own.data, more->own.len);
    for (unsigned i = 0; i < more->count && error == 0; i++) {
        gather_buf_lend(gather_buf, more->list[i].bytes);
        gather_buf->list[gather_buf->count - 1].at = start + more->list[i].at;
    }
    return error;
}

size_t gather_buf_len(const struct gather_buf *gather_buf)
{
    return gather_buf->own.len + gather_buf->borrowed_bytes;
}

struct gather_buf_reader {
    size_t skip; /* bytes before the wanted ones */
    uint8_t *out;
    size_t len; /* bytes still wanted */
};

static void gather_buf_take(struct gather_buf_reader *reader, const void *data, size_t len)
{
    if (reader->skip >= len) {
        reader->skip -= len;
        return;
    }
    len -= reader->skip;
    if (len > reader->len)
        len = reader->len;
    memcpy(reader->out, (const uint8_t *)data + reader->skip, len);
    reader->skip = 0;
    reader->out += len;
    reader->len -= len;
}

void gather_buf_read(const struct gather_buf *gather_buf, size_t offset, void *out, size_t len)
{
    struct gather_buf_reader reader = {offset, out, len};
    size_t at = 0;
    for (unsigned i = 0; i < gather_buf->count && reader.len > 0; i++) {
        const struct gather_part *part = &gather_buf->list[i];
        gather_buf_take(&reader, gather_buf->own.data + at, part->at - at);
        gather_buf_take(&reader, part->bytes.data, part->bytes.len);
        at = part->at;
    }
    gather_buf_take(&reader, gather_buf->own.data + at, gather_buf->own.len - at);
    CHECK(reader.len == 0);
}

int gather_buf_settle(struct gather_buf *gather_buf)
{
    struct buf all;
    size_t len = gather_buf_len(gather_buf);
    if (gather_buf->count == 0)
        return 0;
    buf_init(&all, gather_buf->own.max);
    if (!buf_reserve(&all, len))
        return E_TOO_LARGE;
    gather_buf_read(gather_buf, 0, all.data, len);
    all.len = len;
    buf_fini(&gather_buf->own);
    gather_buf->own = all;
    gather_buf->count = 0;
    gather_buf->borrowed_bytes = 0;
    return 0;
}
