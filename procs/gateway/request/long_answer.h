/* long_answer.h - an answer whose large values are turned into JSON while the client reads it.
 *
 * JSON may write a byte as six. So such an answer is built without its large values, and keeps a
 * plain copy of each. It is sent in steps (steps.h), each after the client has taken the last one.
 * A refusal that replaces the answer drops those values.
 */
#ifndef INSI_GATEWAY_REQUEST_LONG_ANSWER_H
#define INSI_GATEWAY_REQUEST_LONG_ANSWER_H

#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/reply.h"
#include "procs/gateway/loop/steps.h"

#define LONG_ANSWER_READ_BYTES (1u << 20) /* the value of a read is written at once up to this */

struct long_answer; /* in the request's memory, and ends with it */
struct request;

/* ---- for a read, whose answer has one value ---- */

/* request_put_read (answer.h), for a large value or a request that has a long answer already. */
bool long_answer_put_read(struct request *request, struct buf *out, const char *name,
                          struct slice value, uint64_t version);

/* Copies a value of any size for response_ok_raw. The copy is the whole body, and ends with the
 * request. NULL: the request needs another step. */
char *long_answer_copy_raw(struct request *request, struct slice value, uint64_t version);

/* ---- for many values: of one read(), or the results of a write ---- */

/* Gives the request an empty long answer. A read() may run again, if its lease has changed. */
void long_answer_begin(struct request *request);

/* The text that is built next, in a buffer of its own, will begin at this offset of the body. */
void long_answer_begin_part(struct long_answer *answer, size_t offset);

/* Like json_put_value. Once the values are too large together, it only notes where they belong.
 * answer may be NULL: then it always writes them. */
void long_answer_put_value(struct long_answer *answer, struct buf *part, const char *name,
                           struct slice value);

/* ---- sending ---- */

/* The length of the reply's body, with the values that were left out. */
size_t long_answer_bytes(const struct long_answer *answer, const struct reply *reply);

/* The bytes of the copies that it keeps. answer may be NULL. */
size_t long_answer_copied_bytes(const struct long_answer *answer);

/* Appends the whole body at once, instead of sending it. answer may be NULL. */
void long_answer_append(struct long_answer *answer, const struct reply *reply, struct buf *out);

/* Like reply_send, for a reply that lacks such values. */
void long_answer_send(struct long_answer *answer, struct reply *reply, http_request_t *http);

#endif
