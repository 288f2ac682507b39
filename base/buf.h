/* buf.h - a growable byte buffer with a maximum size.
 *
 * A buffer owns its memory and doubles it when it grows. It never exceeds its maximum: an operation
 * that would do so returns E_TOO_LARGE and leaves the bytes unchanged. The buffer remembers that,
 * so a series of appends needs only one check. The process aborts if it is out of memory.
 */
#ifndef INSI_BASE_BUF_H
#define INSI_BASE_BUF_H

#include <stdint.h>

#include "base/slice.h"

struct buf {
    uint8_t *data;
    size_t len; /* bytes in use */
    size_t cap; /* bytes allocated */
    size_t max; /* bytes allowed */
    int error;  /* E_TOO_LARGE if it has refused bytes since it was last cleared */
};

void buf_init(struct buf *buf, size_t max);    /* allocates nothing yet */
void buf_fini(struct buf *buf);                /* the buffer may be initialised again */
void buf_clear(struct buf *buf);               /* removes the bytes, keeps the memory */
void buf_shrink(struct buf *buf, size_t keep); /* if empty, frees the memory beyond keep bytes */

int buf_append(struct buf *buf, const void *data, size_t len);
int buf_append_text(struct buf *buf, const char *text);
int buf_append_byte(struct buf *buf, uint8_t byte);
int buf_printf(struct buf *buf, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Reserves space for len more bytes and returns a pointer to it; the caller adds the bytes that it
 * has written to buf->len. Returns NULL if this would exceed the maximum. */
uint8_t *buf_reserve(struct buf *buf, size_t len);

/* Removes len bytes from the front. */
void buf_consume(struct buf *buf, size_t len);

static inline struct slice buf_slice(const struct buf *buf)
{
    return (struct slice){buf->data, buf->len};
}

#endif
