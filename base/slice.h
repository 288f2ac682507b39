/* slice.h - a pointer and a length that refer to bytes owned by somebody else. The bytes need not
 * end with a NUL. */
#ifndef INSI_BASE_SLICE_H
#define INSI_BASE_SLICE_H

#include <stddef.h>
#include <string.h>

struct slice {
    const void *data;
    size_t len;
};

static inline struct slice slice_of(const void *data, size_t len)
{
    return (struct slice){data, len};
}

static inline struct slice slice_text(const char *text)
{
    return (struct slice){text, strlen(text)};
}

static inline bool slice_equal(struct slice a, struct slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

/* Orders slices as LMDB orders keys. The result is that of memcmp. */
static inline int slice_compare(struct slice a, struct slice b)
{
    const size_t shared = a.len < b.len ? a.len : b.len;
    const int order = shared == 0 ? 0 : memcmp(a.data, b.data, shared);
    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

static inline bool slice_begins_with(struct slice text, struct slice prefix)
{
    return text.len >= prefix.len && slice_equal(slice_of(text.data, prefix.len), prefix);
}

/* Removes up to len bytes from the front of a slice, and returns them. */
static inline struct slice slice_cut(struct slice *from, size_t len)
{
    struct slice front = slice_of(from->data, len < from->len ? len : from->len);
    if (front.len > 0)
        *from = slice_of((const char *)from->data + front.len, from->len - front.len);
    return front;
}

/* Whether any byte is an ASCII control character. */
static inline bool slice_has_control(struct slice text)
{
    const unsigned char *bytes = text.data;
    for (size_t i = 0; i < text.len; i++) {
        if (bytes[i] < ' ' || bytes[i] == 0x7f)
            return true;
    }
    return false;
}

/* Whether all bytes are ASCII, and none is a control character. */
static inline bool slice_is_printable(struct slice text)
{
    const char *bytes = text.data;
    for (size_t i = 0; i < text.len; i++) {
        if (bytes[i] < ' ' || bytes[i] > '~')
            return false;
    }
    return true;
}

#endif
