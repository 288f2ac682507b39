/* items.h - reads the items of import, batchset and batchdelete from a file, one at a time.
 *
 * The file is one JSON array of items, or items one after the other: on a line each, or indented.
 * It may be of any size, because only one item is in memory.
 */
#ifndef INSI_INSIC_TEXT_ITEMS_H
#define INSI_INSIC_TEXT_ITEMS_H

#include <jansson.h>
#include <stdint.h>

#include "base/buf.h"

enum items_kind {
    ITEMS_KEYS,    /* "a" */
    ITEMS_VALUES,  /* {"key":"a","value":"1"}, perhaps with "encoding" (value.h) */
    ITEMS_EXPORTED /* those, and {"counter":"a","count":"1"} */
};

struct items {
    uint64_t count; /* items read so far */
    uint64_t bytes; /* bytes read so far */

    /* private to items.c */
    enum items_kind kind;
    const char *name;
    int fd;
    int cause; /* the errno of a failed read; 0: none */
    bool has_ended;
    struct buf content;    /* a part of the file */
    size_t taken;          /* bytes of it */
    uint64_t line, column; /* position of the last character */
    uint64_t item_begin;   /* in bytes */
    bool is_array;
};

/* The path is "-" for stdin; name is for messages. Returns E_IO or E_INVALID after reporting the
 * error. Call items_close in every case. */
int items_open(struct items *items, enum items_kind kind, const char *path, const char *name);
void items_close(struct items *items);

/* Returns 0 with the next item, which the caller decrefs, or with NULL after the last one.
 * Otherwise it has reported the error and its place: E_IO or E_INVALID. */
int items_next(struct items *items, json_t **out);

/* Reports that the file holds nothing at all, unless it has an item or an array. E_INVALID. */
int items_check_not_empty(const struct items *items);

#endif
