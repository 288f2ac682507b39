/* encoding.h - takes the values of a request that have "encoding":"base64" beside them.
 *
 * json_put_value (json/write.h) is the opposite direction.
 */
#ifndef INSI_GATEWAY_ENCODING_H
#define INSI_GATEWAY_ENCODING_H

#include "procs/gateway/request/request.h"

#define ENCODING_FIELD "encoding"

/* Gateways of lower levels would put bytes that are not UTF-8 into their JSON as they are. */
#define ENCODING_LEVEL 2

/* Makes the value BODY_BYTES, unless encoding is NULL or null. name is the value's, for messages.
 * False: it has built a refusal, or the handler is called again and has to repeat this call. */
bool encoding_decode(struct request *request, const struct body_value *encoding,
                     const struct body_value *value, const char *name);

/* The same for a member of an object. */
bool encoding_decode_member(struct request *request, const struct body_value *object,
                            const char *name);

/* For a body whose values are in the items of a list: refuses an encoding beside that list, which
 * would have no effect. */
bool encoding_check_absent(struct request *request, const struct body_value *body,
                           const char *list);

#endif
