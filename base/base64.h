/* base64.h - base64 as in RFC 4648, section 4: the standard alphabet, padding, no line breaks. */
#ifndef INSI_BASE_BASE64_H
#define INSI_BASE_BASE64_H

#include "base/buf.h"

/* How many characters stand for this many bytes. */
#define BASE64_LEN(bytes) (((size_t)(bytes) + 2) / 3 * 4)

/* Needs space for one byte more than it appends. Pieces can follow each other if all but the last
 * have a multiple of 3 bytes. E_TOO_LARGE. */
int base64_append(struct buf *out, struct slice bytes);

/* Writes *len bytes, at most 3 for each 4 characters. `to` may point into the same memory, at or
 * before the text. False: the text is not base64. */
bool base64_decode(struct slice text, uint8_t *to, size_t *len);

/* base64url (section 5), without padding. */
#define BASE64_URL_LEN(bytes) (((size_t)(bytes) * 4 + 2) / 3)
/* Needs BASE64_LEN + 1 bytes. Returns BASE64_URL_LEN, and ends the text with a NUL. */
size_t base64_url_encode(struct slice bytes, char *to);
/* Like base64_decode, but `to` needs text.len + 3 bytes of its own. */
bool base64_url_decode(struct slice text, uint8_t *to, size_t *len);

#endif
