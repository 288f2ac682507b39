/* api_keys.h - the parts of api_keys.c that other calls use. */
#ifndef INSI_GATEWAY_API_API_KEYS_H
#define INSI_GATEWAY_API_API_KEYS_H

#include "procs/gateway/request/request.h"
#include "shm/records/apikeys.h"

/* Take the fields "rights" and "prefix" into the request's memory. The prefix must be within the
 * caller's. False: they have built a refusal. */
bool api_keys_take_rights(struct request *request, const struct json_value *body,
                          uint64_t *withheld);
bool api_keys_take_prefix(struct request *request, const struct json_value *body,
                          struct slice *prefix);

void api_keys_put_date(struct buf *out, const char *name, uint64_t date_ms);      /* null for 0 */
void api_keys_put_aliases(struct buf *out, const struct apikey_aliases *aliases); /* "aliases" */

#endif
