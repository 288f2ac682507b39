/* long_answer.h - an answer whose values are turned into JSON while the client reads it.
 *
 * JSON may write a byte as six. So an answer with many large values is built without them, and
 * keeps a plain copy of each. It is sent in steps (steps.h), each after the client has taken the
 * last one. Sending cannot be refused, so this suits the results of a write that was applied.
 */
#ifndef INSI_GATEWAY_LONG_ANSWER_H
#define INSI_GATEWAY_LONG_ANSWER_H

#include "procs/gateway/http/reply.h"
#include "procs/gateway/request/steps.h"

struct long_answer; /* in the request's memory, and ends with it */

struct long_answer *long_answer_new(h2o_req_t *http, struct steps *steps);

/* The text that is built next, in a buffer of its own, will begin at this offset of the body. */
void long_answer_begin_part(struct long_answer *answer, size_t offset);

/* Like value_json_append. Once the values are too large together, it only notes where they belong.
 * answer may be NULL: then it always appends. */
int long_answer_add_value(struct long_answer *answer, struct buf *part, struct slice value);

/* How many bytes the values that were left out add to the body. answer may be NULL. */
size_t long_answer_extra_bytes(const struct long_answer *answer);

/* Like reply_send, with those values. answer may be NULL. */
void long_answer_send(struct long_answer *answer, struct reply *reply, h2o_req_t *http);

#endif
