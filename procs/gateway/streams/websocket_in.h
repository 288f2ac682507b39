/* websocket_in.h - reads the frames that the client of a WebSocket sends, with wslay.
 *
 * A subscriber only needs to send pongs and a close. Its messages are checked (masks, lengths,
 * fragments, UTF-8) and dropped; one of more than WEBSOCKET_MESSAGE_BYTES is an error. wslay takes
 * some 9 KiB for a client, and most clients send something only twice a minute. So this memory
 * exists only while a frame or message is incomplete.
 */
#ifndef INSI_GATEWAY_WEBSOCKET_IN_H
#define INSI_GATEWAY_WEBSOCKET_IN_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

#define WEBSOCKET_MESSAGE_BYTES 4096
#define WEBSOCKET_PING_BYTES 125
#define WEBSOCKET_CODE_BYTES 2 /* of a close, the high byte first */

struct websocket_in;

struct websocket_news {
    bool has_ping; /* of several the last: the others need no answer (RFC 6455, 5.5.3) */
    uint8_t ping[WEBSOCKET_PING_BYTES];
    uint8_t ping_len;
    bool is_over;    /* ignore everything that follows */
    bool was_closed; /* by the client's close; else it broke the protocol */
    unsigned code;   /* what to close with; 0: a close without one */
};

/* Takes all the bytes. *in is NULL before the first call, and whenever nothing is incomplete. */
void websocket_in_take(struct websocket_in **in, struct slice bytes, struct websocket_news *news);
void websocket_in_free(struct websocket_in **in); /* NULL is fine */

#endif
