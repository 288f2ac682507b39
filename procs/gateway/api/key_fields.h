/* key_fields.h - the JSON fields that describe or name an API key. Each function returns false
 * after it has built a refusal. What they put into a command is in the request's memory.
 */
#ifndef INSI_GATEWAY_KEY_FIELDS_H
#define INSI_GATEWAY_KEY_FIELDS_H

#include "procs/gateway/request/request.h"

/* Takes "key_name", "scope", "rights", "prefix" and "expires_in". It refuses whatever looks like a
 * restriction and would have no effect: a misspelt field, null, or an empty prefix. */
bool key_fields_take_new(struct request *request, const struct body_value *body,
                         struct command *command);

/* Takes "key", "id" or, if it may be one, "scope" as the command's target. With "key", the
 * command has the whole hash, too. */
bool key_fields_take_target(struct request *request, const struct body_value *body,
                            bool may_be_scope, struct command *command);

/* Takes the id of a key or of a scope. If value is NULL, the target stays as it is. */
bool key_fields_take_scope(struct request *request, const struct body_value *value,
                           struct slice *target);

#endif
