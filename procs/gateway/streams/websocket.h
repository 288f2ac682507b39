/* websocket.h - a subscriber with a WebSocket (RFC 6455), after an Upgrade of HTTP/1.1.
 *
 * h2o makes the handshake, hands over the socket, and frees its own memory of the connection.
 * websocket_in.h reads what the client sends. This module writes whole frames, in the order in
 * which the subscriber passes them on.
 *
 * The end. Both sides send a close, whoever begins. The server ends the connection when the
 * client's close has arrived, when the client has closed its side, or after a time limit.
 */
#ifndef INSI_GATEWAY_WEBSOCKET_H
#define INSI_GATEWAY_WEBSOCKET_H

#include <h2o.h>

#include "procs/gateway/streams/subscribers.h"

enum websocket_offer {
    WEBSOCKET_OFFERED,
    WEBSOCKET_NOT_OFFERED, /* no Upgrade to WebSocket, or another version: 426 */
    WEBSOCKET_MALFORMED    /* its key is none: 400 */
};

#define WEBSOCKET_VERSION "13"

/* Whether the client asks for a WebSocket, perhaps in vain. */
bool websocket_is_wanted(const h2o_req_t *http);
/* Whether the request is a handshake. */
enum websocket_offer websocket_look(const h2o_req_t *http);

/* Answers the handshake; the request's memory ends with that. The subscriber is OPENING. */
void websocket_open(h2o_req_t *http, struct subscriber *subscriber);

#endif
