/* websocket.h - a subscriber with a WebSocket (RFC 6455), after an Upgrade of HTTP/1.1.
 *
 * After the handshake, the HTTP server hands over the socket and frees its state of the connection.
 * This module writes whole frames, in the order in which the subscriber passes them on.
 *
 * The end. Both sides send a close, whoever begins. The server ends the connection when the
 * client's close has arrived, when the client has closed its side, or after a time limit.
 */
#ifndef INSI_GATEWAY_STREAMS_WEBSOCKET_H
#define INSI_GATEWAY_STREAMS_WEBSOCKET_H

#include "procs/gateway/http/http_request.h"
#include "procs/gateway/streams/subscriber.h"

enum websocket_offer {
    WEBSOCKET_OFFERED,
    WEBSOCKET_NOT_OFFERED, /* no Upgrade to WebSocket, or another version: 426 */
    WEBSOCKET_MALFORMED    /* its Sec-WebSocket-Key is not valid: 400 */
};

#define WEBSOCKET_VERSION "13"

/* Whether the client asks for a WebSocket, even if its handshake is invalid. */
bool websocket_is_wanted(const http_request_t *http);
/* Whether the request is a handshake. */
enum websocket_offer websocket_check_offer(const http_request_t *http);

/* Answers the handshake; the request's memory ends with that. The subscriber is OPENING. */
void websocket_open(http_request_t *http, struct subscriber *subscriber);

/* ---- what a client sends ---- */

/* This part reads the frames that the client of a WebSocket sends, with wslay.
 *
 * A subscriber only needs to send pongs and a close. Its messages are checked (masks, lengths,
 * fragments, UTF-8) and dropped; one of more than WEBSOCKET_MESSAGE_BYTES is an error. wslay takes
 * about 9 KiB for a client, and most clients send something only twice a minute. So this memory
 * exists only while a frame or message is incomplete.
 */
#define WEBSOCKET_MESSAGE_BYTES 4096
#define WEBSOCKET_PING_BYTES 125
#define WEBSOCKET_CODE_BYTES 2 /* size of a close code, which is big-endian */

struct websocket_in;

struct websocket_news {
    bool has_ping; /* the last one; earlier ones need no answer (RFC 6455, 5.5.3) */
    uint8_t ping[WEBSOCKET_PING_BYTES];
    uint8_t ping_len;
    bool is_over;    /* ignore everything that follows */
    bool was_closed; /* the client sent a close frame; else it broke the protocol */
    unsigned code;   /* code for our close frame; 0: send none */
};

/* Takes all the bytes. *in is NULL before the first call, and whenever nothing is incomplete. */
void websocket_in_take(struct websocket_in **in, struct slice bytes, struct websocket_news *news);
void websocket_in_free(struct websocket_in **in); /* NULL is fine */

#endif
