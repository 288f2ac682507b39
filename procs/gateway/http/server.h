/* server.h - the HTTP server: listens, accepts connections, passes on their requests, and stops.
 *
 * Clear text speaks HTTP/1.1 only; with tls: configured the public listener speaks HTTPS, and
 * HTTP/2 when gateway.http2 allows it. The admin listener (gateway 0, when adminBinding is set) is
 * clear text and answers for health and metrics only.
 */
#ifndef INSI_GATEWAY_HTTP_SERVER_H
#define INSI_GATEWAY_HTTP_SERVER_H

#include "procs/gateway/http/connection.h"

/* Takes over the inherited sockets. Ends the process when there is none, or when the certificate
 * cannot be used. */
void http_open(struct http *http);

/* Applies new limits and certificates. An unusable certificate is logged, and the old one stays. */
void http_reload(struct http *http);

/* Stops accepting. The process ends (process_exit) when the open connections are served. */
void http_stop(struct http *http);

void http_end_turn(struct http *http);

#endif
