/* value_answer.h - answers that hold one value, which may be large.
 *
 * A large value is copied in steps (steps.h). All of them must see the same write of it: what was
 * copied of another one is thrown away.
 */
#ifndef INSI_GATEWAY_VALUE_ANSWER_H
#define INSI_GATEWAY_VALUE_ANSWER_H

#include "procs/gateway/request/request.h"

#define VALUE_ANSWER_AFTER_BYTES 64

struct value_answer {
    struct slice value;
    uint64_t version;                     /* different for each write of it */
    char after[VALUE_ANSWER_AFTER_BYTES]; /* what follows the value */
};

/* From a look(), which has built the answer up to the value (request_answer): builds the rest, or
 * asks for another step. A call of a transaction leaves that to long_answer.h. 0, E_TOO_LARGE. */
int value_answer_send(struct request *request, const struct value_answer *answer);

/* For the detail of a result that is a number of 8 bytes and a value: returns the number. */
uint64_t value_answer_split(struct slice detail, struct slice *value);

#endif
