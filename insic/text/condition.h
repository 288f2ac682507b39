/* condition.h - the conditions of a write: from flags, and in a form that older nodes obey.
 *
 * Conditions are the fields of a body that a node of 0.3.0 would ignore while it writes: "exists",
 * "old_value", "index", "lock" and "fence", and also "exact" of a bump and "value" of a new
 * counter. Below CONDITIONS_LEVEL, a write with conditions travels as a transaction of checks and
 * the write.
 */
#ifndef INSI_INSIC_TEXT_CONDITION_H
#define INSI_INSIC_TEXT_CONDITION_H

#include <jansson.h>

#include "base/buf.h"
#include "insic/text/arguments.h"

/* Returns 0 with the conditions of the flags in a new object, or with NULL if there are none. path
 * is that of the call. Otherwise it has reported the error: E_USAGE, E_IO or E_TOO_LARGE. */
int condition_take(struct arguments *arguments, const char *path, json_t **out);

/* Adds one condition, and makes the object if *conditions is NULL. Takes the value. */
void condition_add(json_t **conditions, const char *name, json_t *value);

struct condition_checks {
    struct buf body; /* for /transaction; empty if no transaction can hold the conditions */
    size_t place;    /* index of the write among the transaction's calls */
};

/* key: the member "key" of the write, if it has one. write: its body, without the conditions. */
void condition_encode_checks(struct condition_checks *out, const char *path, json_t *key,
                             struct slice write, const json_t *conditions);

/* Turns the response to that transaction into the one of the write alone. */
void condition_unwrap(struct buf *response, size_t place);

/* The "of" that names the data of a call, such as "cache" for "/cache/set". */
const char *condition_space_of(const char *path);

#endif
