/* json_text.h - reads JSON without changing it.
 *
 * The data of an event is any JSON, and its numbers must not change: a double cannot hold 1.10,
 * 1e400 or an integer of 30 digits. So these functions find parts of a text without decoding it.
 * Only json_text_check checks the grammar. The others may find nothing in an invalid text, and
 * never read beyond its end.
 */
#ifndef INSI_INSIC_TEXT_JSON_TEXT_H
#define INSI_INSIC_TEXT_JSON_TEXT_H

#include <jansson.h>
#include <stdint.h>

#include "base/buf.h"

/* Finds the value of a member; *out points into the object. Returns false if the object has no such
 * member, or is not an object. The name must be written as in the text, escapes included. */
bool json_text_member(struct slice object, const char *name, struct slice *out);

/* Like json_text_member, for the n-th element of an array, counted from 0. */
bool json_text_element(struct slice array, uint64_t n, struct slice *out);

/* Moves to the next element of an array, or from an empty slice to the first. Returns false after
 * the last one. */
bool json_text_next(struct slice array, struct slice *element);

/* A number without sign, point or exponent. */
bool json_text_u64(struct slice text, uint64_t *out);

bool json_text_is_string(struct slice text);
bool json_text_is_array(struct slice text);

/* Whether a text is valid JSON of any type, with numbers of any size. If not, problem names the
 * place. */
bool json_text_check(struct slice text, json_error_t *problem);

/* Appends a text without the white space between its tokens. Returns E_TOO_LARGE. */
int json_text_compact(struct buf *out, struct slice text);

#endif
