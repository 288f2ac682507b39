/* unread.h - bounds the memory of responses that their clients have not read yet.
 *
 * Scopes share the bound (base/model/share.h), and a read that does not fit is refused. A write has
 * happened by the time that its response is known. So that response may go to the *overflow*, which
 * has a bound of its own, and the scope's next requests of that kind are refused before they run.
 * Popped items are kept even beyond that bound. The size of the queues limits them instead.
 *
 * Responses of up to HTTP_ONE_WRITE_BYTES always pass: the number of connections bounds them.
 */
#ifndef INSI_GATEWAY_UNREAD_H
#define INSI_GATEWAY_UNREAD_H

#include "procs/gateway/request/request.h"

enum unread_kind {
    UNREAD_READ,    /* the client can ask again */
    UNREAD_WRITTEN, /* it may use the overflow */
    UNREAD_KEPT     /* it is counted even if the overflow is full */
};

enum unread_kind unread_kind_of(const struct request *request);

/* Counts the response as this many bytes in all, until the request is freed. False: they do not
 * fit, and the count stays as it was. */
bool unread_reserve(struct request *request, uint64_t bytes, enum unread_kind kind);
void unread_release(struct request *request); /* the response was dropped */

/* Whether the scope's use of the overflow bars it from starting a write that returns data. */
bool unread_overflows(const struct request *request);

#endif
