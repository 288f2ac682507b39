/* tls.c - makes OpenSSL's context for clients. */
#include "procs/gateway/http/tls.h"

#include <h2o.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/tls_files.h"
#include "shm/metrics.h"

static const h2o_iovec_t tls_http1_only[] = {{(char *)"http/1.1", 8}, {NULL, 0}};
static const h2o_iovec_t tls_http2_too[] = {{(char *)"h2", 2}, {(char *)"http/1.1", 8}, {NULL, 0}};

int tls_make(SSL_CTX **out, const struct config *config)
{
    static const unsigned char session_context[] = "insi";
    const struct tls_files files = tls_files_of_clients(config);
    struct tls_fault fault = {0};
    *out = NULL;
    SSL_CTX *ssl = SSL_CTX_new(TLS_server_method());
    CHECK(ssl != NULL);
    CHECK(SSL_CTX_set_min_proto_version(ssl, TLS1_2_VERSION) == 1);
    /* Sessions are not resumed: several processes share the port, and none would know another's. */
    SSL_CTX_set_options(ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    CHECK(SSL_CTX_set_session_id_context(ssl, session_context, sizeof(session_context) - 1) == 1);
    SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS); /* idle connections keep none */
    if (tls_files_use_pair(ssl, &files, &fault) != 0) {
        LOG_ERROR("certificate_refused", LOG_STR("setting", fault.setting),
                  LOG_STR("file", fault.file), LOG_STR("error", fault.text));
        SSL_CTX_free(ssl);
        return E_INVALID;
    }
    h2o_ssl_register_alpn_protocols(ssl, config->gateway.http2 ? tls_http2_too : tls_http1_only);
    metric_set(&metrics->certificate_expiry_timestamp_seconds, (uint64_t)tls_files_expiry_s(ssl));
    *out = ssl;
    return 0;
}
