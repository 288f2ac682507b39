/* body_memory.h - limits the memory of the requests that are arriving.
 *
 * h2o reads a body to its end before a handler sees it, and keeps it until the request has been
 * answered. All requests of a gateway together may take http_memory_bytes; beyond that those whose
 * bodies are still arriving are refused with 429, the newest first. Small ones are admitted a
 * little longer. The gateway checks this after a turn of the loop, if that costs little.
 *
 * The buffer of a large body gets its final size as soon as it is seen: h2o doubles it as the body
 * comes, and copies it each time. All such buffers together take no more than http_memory_bytes, so
 * that clients cannot make a gateway run out of memory with bodies that they only announce.
 */
#ifndef INSI_GATEWAY_HTTP_BODY_MEMORY_H
#define INSI_GATEWAY_HTTP_BODY_MEMORY_H

#include "procs/gateway/http/connection.h"

void body_memory_check(struct http *http);

#endif
