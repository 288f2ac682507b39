/* repeat.h - a request that keeps its place in a line, such as a long wait for a lock.
 *
 * A node holds a request for a minute at most. So a copy with the same idempotency key is sent
 * while the one before it is still open, and takes its place.
 */
#ifndef INSI_INSIC_NET_REPEAT_H
#define INSI_INSIC_NET_REPEAT_H

#include <curl/curl.h>

#include "insic/net/head.h"
#include "insic/net/http.h"

struct repeat { /* one copy of the request */
    CURL *easy; /* nullptr: none */
    struct slice rest;
    struct head head;
    struct buf body;
    char error[CURL_ERROR_SIZE];
    bool is_done;
    CURLcode code;
    long status; /* 0 without a response */
};

struct repeats; /* a list of requests that stay open for their successors */

/* Sends copies of the model, by the request's repeat_ms and end_ms. Returns true with the copy that
 * decides; the caller owns its handle and body, and must give the handle new buffers. Returns false
 * if the request must leave. Its copies are then in *left, and libcurl never runs them again. */
bool repeat_perform(CURL *model, const struct http_request *request, size_t answer_bytes_max,
                    struct repeats **left, struct repeat *out);

void repeats_close(struct repeats **list);

#endif
