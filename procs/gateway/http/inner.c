/* inner.c - fills in those members of h2o's request that the gateway reads. */
#include "procs/gateway/http/inner.h"

#include <stdlib.h>

#include "procs/gateway/http/h2o_private.h"

http_request_t *http_inner_new(const http_request_t *outer, struct slice target, struct slice body)
{
    h2o_req_t *inner = mem_alloc(sizeof(*inner));
    const char *query = target.len > 0 ? memchr(target.data, '?', target.len) : NULL;
    h2o_mem_init_pool(&inner->pool);
    inner->conn = outer->conn;
    inner->version = HTTP_VERSION_2;
    inner->input.path = h2o_iovec_init(target.data, target.len);
    inner->input.query_at = query != NULL ? (size_t)(query - (const char *)target.data) : SIZE_MAX;
    inner->entity = h2o_iovec_init(body.data, body.len);
    return inner;
}

void http_inner_add_header(http_request_t *inner, const char *name, struct slice value)
{
    h2o_add_header_by_str(&inner->pool, &inner->headers, name, strlen(name), 0, NULL, value.data,
                          value.len);
}

void http_inner_free(http_request_t *inner)
{
    h2o_mem_clear_pool(&inner->pool);
    free(inner);
}
