/* http_request.h - what several files ask of one of h2o's requests, and bytes as h2o takes them. */
#ifndef INSI_GATEWAY_HTTP_REQUEST_H
#define INSI_GATEWAY_HTTP_REQUEST_H

#include <stdbool.h>
#include <string.h>

#include <h2o.h>

#include "base/check.h"
#include "base/slice.h"

/* As h2o numbers them: the major version above the minor one. */
#define HTTP_VERSION_1_1 0x101
#define HTTP_VERSION_2 0x200

static inline bool http_is_version_2(const h2o_req_t *request)
{
    return request->version >= HTTP_VERSION_2;
}

static inline h2o_socket_t *http_socket_of(const h2o_req_t *request)
{
    return request->conn->callbacks->get_socket(request->conn);
}

static inline bool http_is_head(const h2o_req_t *request)
{
    return h2o_memis(request->input.method.base, request->input.method.len, H2O_STRLIT("HEAD"));
}

/* The path as the client sent it, without the query; borrowed. */
static inline struct slice http_path(const h2o_req_t *request)
{
    const size_t end = request->input.query_at;
    return slice_of(request->input.path.base, end != SIZE_MAX ? end : request->input.path.len);
}

/* The first header of this name, in lower case; borrowed. Without data when there is none. */
static inline struct slice http_header(const h2o_req_t *request, const char *name)
{
    ssize_t at = h2o_find_header_by_str(&request->headers, name, strlen(name), -1);
    if (at == -1)
        return slice_of(NULL, 0);
    return slice_of(request->headers.entries[at].value.base,
                    request->headers.entries[at].value.len);
}

/* Whether it has the header If-Match or If-None-Match. */
static inline bool http_has_tags(const h2o_req_t *request)
{
    return h2o_find_header(&request->headers, H2O_TOKEN_IF_MATCH, -1) != -1 ||
           h2o_find_header(&request->headers, H2O_TOKEN_IF_NONE_MATCH, -1) != -1;
}

/* The pieces of one write, for h2o. out has room for max. */
static inline void http_pieces(h2o_iovec_t *out, unsigned max, const struct slice *pieces,
                               unsigned count)
{
    CHECK(count <= max);
    for (unsigned i = 0; i < count; i++)
        out[i] = h2o_iovec_init(pieces[i].data, pieces[i].len);
}

#endif
