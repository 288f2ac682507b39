/* http2_head.c - see http2_head.h. */
#include "procs/gateway/http/http2_head.h"

#include <nghttp2/nghttp2.h>

#include "base/limits.h"
#include "procs/gateway/http/http.h"
#include "procs/gateway/http/http_text.h"

#define HTTP2_FIELD_EXTRA_BYTES 4 /* ": " and CR LF, as over HTTP/1 */

enum http2_pseudo { HTTP2_METHOD = 1, HTTP2_SCHEME = 2, HTTP2_PATH = 4, HTTP2_AUTHORITY = 8 };

/* Counts a field. Returns whether the request is still worth keeping. */
static bool http2_head_admits(struct http2_head *head, struct slice value, size_t extra_bytes)
{
    head->bytes += value.len + extra_bytes;
    if (head->refusal != NULL)
        return false;
    if (head->bytes > LIMIT_HEADER_BYTES)
        head->refusal = HTTP_HEAD_TOO_LONG;
    else if (!nghttp2_check_header_value(value.data, value.len))
        head->refusal = "a header contains a control character";
    return head->refusal == NULL;
}

static bool http2_head_add_pseudo(struct http2_head *head, h2o_req_t *request,
                                  const h2o_token_t *token, struct slice value)
{
    h2o_iovec_t *place = NULL;
    enum http2_pseudo which;
    if (token == H2O_TOKEN_METHOD) {
        which = HTTP2_METHOD;
        place = &request->input.method;
    } else if (token == H2O_TOKEN_PATH) {
        which = HTTP2_PATH;
        place = &request->input.path;
    } else if (token == H2O_TOKEN_AUTHORITY) {
        which = HTTP2_AUTHORITY;
        place = &request->input.authority;
    } else if (token == H2O_TOKEN_SCHEME) {
        which = HTTP2_SCHEME;
    } else {
        return false;
    }
    if (head->has_regular || (head->pseudo & which) != 0 ||
        (value.len == 0 && which != HTTP2_AUTHORITY))
        return false;
    head->pseudo |= which;
    if (place != NULL && http2_head_admits(head, value, 0))
        *place = h2o_strdup(&request->pool, value.data, value.len);
    return true;
}

static bool http2_head_add_length(struct http2_head *head, struct slice value)
{
    size_t length = h2o_strtosize(value.data, value.len);
    if (length == SIZE_MAX || (head->has_length && length != head->length))
        return false;
    head->has_length = true;
    head->length = length;
    return true;
}

/* Such fields describe an HTTP/1 connection. */
static bool http2_head_forbids(const h2o_token_t *token, struct slice name, struct slice value)
{
    if (token == H2O_TOKEN_TE)
        return !http_text_is(value, "trailers");
    return token == H2O_TOKEN_CONNECTION || token == H2O_TOKEN_TRANSFER_ENCODING ||
           token == H2O_TOKEN_UPGRADE || token == H2O_TOKEN_HTTP2_SETTINGS ||
           (token == NULL && !nghttp2_check_header_name(name.data, name.len));
}

bool http2_head_add(struct http2_head *head, h2o_req_t *request, struct slice name,
                    struct slice value)
{
    if (name.len == 0)
        return false;
    const h2o_token_t *token = h2o_lookup_token(name.data, name.len);
    if (*(const char *)name.data == ':')
        return http2_head_add_pseudo(head, request, token, value);
    head->has_regular = true;
    if (token == H2O_TOKEN_CONTENT_LENGTH)
        return http2_head_add_length(head, value);
    /* No call reads cookies, and a browser may send each one as a field of its own. */
    if (!http2_head_admits(head, value, name.len + HTTP2_FIELD_EXTRA_BYTES) ||
        token == H2O_TOKEN_COOKIE)
        return true;
    if (http2_head_forbids(token, name, value))
        return false;
    if (request->headers.size == H2O_MAX_HEADERS) {
        head->refusal = "the request has more than 100 headers";
        return true;
    }
    h2o_mem_pool_t *pool = &request->pool;
    const char *copy = h2o_strdup(pool, value.data, value.len).base;
    if (token != NULL)
        h2o_add_header(pool, &request->headers, token, NULL, copy, value.len);
    else
        h2o_add_header_by_str(pool, &request->headers, h2o_strdup(pool, name.data, name.len).base,
                              name.len, 0, NULL, copy, value.len);
    return true;
}

bool http2_head_end(const struct http2_head *head, h2o_req_t *request)
{
    const unsigned required = HTTP2_METHOD | HTTP2_SCHEME | HTTP2_PATH;
    request->input.scheme = &H2O_URL_SCHEME_HTTPS;
    /* A refusal passes through h2o, too, which needs a method and a path. */
    if (request->input.method.base == NULL)
        request->input.method = h2o_iovec_init(H2O_STRLIT("GET"));
    if (request->input.path.base == NULL)
        request->input.path = h2o_iovec_init(H2O_STRLIT("/"));
    return (head->pseudo & required) == required;
}

bool http2_head_allows_trailer(struct slice name)
{
    return name.len > 0 && *(const char *)name.data != ':';
}
