/* http_room.h - how much memory requests may take.
 *
 * h2o reads a body to its end before anybody can look at it, and keeps it until the request has
 * been answered. All requests of a gateway together may take http_room_bytes; beyond that those
 * whose bodies are still arriving are refused with 429, the newest first. Small ones are let in a
 * little longer. Looked at when a turn of the loop ends, as often as costs next to nothing.
 *
 * The buffer of a large body gets its final size as soon as it is seen: h2o doubles it as the body
 * comes, and copies it each time. All such buffers together take no more than http_room_bytes, so
 * that clients cannot make a gateway run out of memory with bodies that they only announce.
 */
#ifndef INSI_GATEWAY_HTTP_ROOM_H
#define INSI_GATEWAY_HTTP_ROOM_H

#include <stdint.h>

#define HTTP_ROOM_BODIES 128 /* times limits.maxBody ... */
#define HTTP_ROOM_LARGE_BODIES 8
#define HTTP_ROOM_BYTES (256ull << 20) /* ... but no more than this, or than room for so few */
#define HTTP_ROOM_MS 10                /* between two looks, at least */

struct http;

uint64_t http_room_bytes(uint64_t max_body_bytes);
void http_room_check(struct http *http);

#endif
