/* form.h - parses multipart/form-data (RFC 7578) while it arrives.
 *
 * The parser keeps no input. The caller shows it the bytes that it has, gets the next item, removes
 * that item's bytes, and asks again. It may remove just a part of a FORM_CONTENT.
 */
#ifndef INSI_GATEWAY_FORM_H
#define INSI_GATEWAY_FORM_H

#include "base/slice.h"

#define FORM_BOUNDARY_BYTES 70
#define FORM_HEAD_BYTES 8192 /* per field; the parser never waits for more bytes than this */

enum form_kind {
    FORM_INCOMPLETE, /* ask again with more bytes */
    FORM_FILLER,     /* bytes without a meaning for the caller */
    FORM_FIELD,      /* the head of a field */
    FORM_CONTENT,    /* some of that field's content */
    FORM_MALFORMED
};

struct form_item {
    enum form_kind kind;
    size_t len;              /* bytes at the front of the input */
    struct slice name, type; /* for FORM_FIELD; they point into the input; the type may be empty */
    const char *wrong;       /* the reason for FORM_MALFORMED */
};

enum form_state { FORM_AT_START, FORM_IN_PREAMBLE, FORM_AT_HEAD, FORM_IN_FIELD, FORM_ENDED };

struct form {
    enum form_state state; /* a complete form leaves FORM_ENDED */
    char delimiter[sizeof("\r\n--") + FORM_BOUNDARY_BYTES];
    size_t delimiter_len;
};

/* False: this Content-Type is not multipart/form-data with a valid boundary. */
bool form_begin(struct form *form, struct slice content_type);

struct form_item form_next(struct form *form, struct slice input);

#endif
