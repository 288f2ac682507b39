/* h2o_private.h - the version of h2o whose internals the gateway depends on.
 *
 * A file includes this header if it touches h2o's private members, or depends on how its HTTP/1
 * server uses a socket and its buffer. Another version of h2o may compile and still behave
 * differently, so read those files against its source before you allow it here.
 */
#ifndef INSI_GATEWAY_HTTP_H2O_PRIVATE_H
#define INSI_GATEWAY_HTTP_H2O_PRIVATE_H

#include <h2o.h>
#include <h2o/version.h>

#if H2O_VERSION_MAJOR != 2 || H2O_VERSION_MINOR != 2 || H2O_VERSION_PATCH != 5
#error "the files that include this header depend on the internals of h2o 2.2.5"
#endif

/* Prepares a request that h2o has not parsed itself. Its answer ends up in `output`. */
static inline void http_init_request(h2o_req_t *request, h2o_conn_t *conn, h2o_ostream_t *output)
{
    h2o_init_request(request, conn, NULL);
    request->_ostr_top = output;
}

#endif
