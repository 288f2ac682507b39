/* condition.h - the conditions of a write, from its flags. */
#ifndef INSI_INSIC_TEXT_CONDITION_H
#define INSI_INSIC_TEXT_CONDITION_H

#include <jansson.h>

#include "insic/text/arguments.h"

/* Adds the conditions to the body of the call with this path. Returns E_USAGE, E_IO or E_TOO_LARGE
 * after reporting the error. */
int condition_take(struct arguments *arguments, const char *path, json_t *body);

/* The "of" that names the data of a call, such as "cache" for "/cache/set". */
const char *condition_space_of(const char *path);

#endif
