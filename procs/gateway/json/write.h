/* write.h - writes JSON to the end of a buffer, without blanks.
 *
 *     json_begin(out);
 *     json_put_string(out, "key", key);
 *     json_open_array(out, "rights");
 *     json_put_text(out, NULL, "read");
 *     json_close_array(out);
 *     json_end(out);                         {"key":"a","rights":["read"]}
 *
 * `name` is the name of a member, and must need no escapes. It is NULL for an item of an array. The
 * writer has no state: the buffer's last byte shows whether a comma is needed. If the buffer has no
 * space for something, it keeps the error (base/buf.h), and json_end returns it.
 *
 * Strings must be valid UTF-8. They are escaped as little as JSON allows.
 */
#ifndef INSI_GATEWAY_JSON_WRITE_H
#define INSI_GATEWAY_JSON_WRITE_H

#include <stdint.h>

#include "base/buf.h"

void json_begin(struct buf *out); /* opens the outermost object, whatever precedes it */
int json_end(struct buf *out);    /* closes it. E_TOO_LARGE: the text is incomplete */

void json_open_object(struct buf *out, const char *name);
void json_close_object(struct buf *out);
void json_open_array(struct buf *out, const char *name);
void json_close_array(struct buf *out);

void json_put_string(struct buf *out, const char *name, struct slice text);
void json_put_text(struct buf *out, const char *name, const char *text); /* NULL: null */
/* A member whose name may need escapes. */
void json_put_pair(struct buf *out, struct slice name, struct slice text);
/* One string of all the parts. */
void json_put_joined(struct buf *out, const char *name, const struct slice *parts, unsigned count);
void json_put_hex(struct buf *out, const char *name, const void *bytes, size_t len); /* a string */
void json_put_uint(struct buf *out, const char *name, uint64_t number);
void json_put_seconds(struct buf *out, const char *name, uint64_t ms); /* 1500 becomes 1.5 */
void json_put_bool(struct buf *out, const char *name, bool flag);
void json_put_null(struct buf *out, const char *name);
void json_put_raw(struct buf *out, const char *name, struct slice json); /* text that is JSON */

/* Writes the members "value" and "text": the number, and its digits as a string, for clients whose
 * numbers have fewer than 64 bits. */
void json_put_counter(struct buf *out, int64_t number);

/* Writes only the comma and the name. The caller appends the value, now or while it sends. */
void json_put_name(struct buf *out, const char *name);

/* ---- a client's value, which may be any bytes ---- */

/* UTF-8 text becomes a string. Other bytes become a string of base64, and the further member
 * "encoding":"base64". */
void json_put_value(struct buf *out, const char *name, struct slice value);

/* The same work in short pieces: first measure all of the value, then write it. Each call must get
 * the same bytes. */
struct json_pieces {          /* starts as zeros */
    size_t measured, written; /* bytes of the value; the work is done when they reach its length */
    size_t escaped_len;       /* length of the measured bytes after escaping */
    bool is_binary;
};

void json_measure_piece(struct json_pieces *pieces, struct slice value);
size_t json_measured_len(const struct json_pieces *pieces); /* total output length */
void json_write_piece(struct json_pieces *pieces, struct buf *out, struct slice value);

/* In place of json_write_piece, without a copy: returns up to `max` bytes of the value that are
 * the next bytes of its JSON, and counts them as written. Returns none if the value needs escapes
 * or base64, or if its next piece has a quote of the string. */
struct slice json_borrow_piece(struct json_pieces *pieces, struct slice value, size_t max);

#endif
