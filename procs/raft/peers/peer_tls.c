/* peer_tls.c - sets up OpenSSL for connections between nodes. */
#include "procs/raft/peers/peer_tls.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "shm/pages/metrics.h"

struct peer_tls {
    SSL_CTX *listens, *dials;
};

bool peer_tls_is_refused(void)
{
    unsigned long code = ERR_peek_last_error();
    return ERR_GET_LIB(code) == ERR_LIB_SSL && ERR_GET_REASON(code) >= SSL_AD_REASON_OFFSET;
}

void peer_tls_reason(SSL *session, char out[PEER_TLS_REASON_BYTES])
{
    unsigned long code = ERR_peek_last_error();
    const char *reason = code ? ERR_reason_error_string(code) : NULL;
    long verdict = SSL_get_verify_result(session);
    if (verdict != X509_V_OK)
        snprintf(out, PEER_TLS_REASON_BYTES, "its certificate was refused: %s",
                 X509_verify_cert_error_string(verdict));
    else if (reason && peer_tls_is_refused())
        snprintf(out, PEER_TLS_REASON_BYTES, "it refused the connection: %s", reason);
    else
        snprintf(out, PEER_TLS_REASON_BYTES, "%s", reason ? reason : "the handshake failed");
    ERR_clear_error();
}

/* Certificates between nodes may be for any purpose: many CAs issue them only for servers, and the
 * frames prove who the peer is. A CA certificate is trusted even without the one that signed it, as
 * in insic. */
static void peer_tls_set_trust(SSL_CTX *context)
{
    X509_VERIFY_PARAM *trust = SSL_CTX_get0_param(context);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    CHECK(X509_VERIFY_PARAM_set_purpose(trust, X509_PURPOSE_ANY) == 1);
    CHECK(X509_VERIFY_PARAM_set_flags(trust, X509_V_FLAG_PARTIAL_CHAIN) == 1);
}

static int peer_tls_fill(SSL_CTX *context, const struct tls_files *files)
{
    struct tls_fault fault = {0};
    CHECK(SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1);
    SSL_CTX_set_options(context,
                        SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET);
    /* A peer that hangs up has refused nothing. Frames have a length, so none is cut unnoticed. */
    SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    CHECK(SSL_CTX_set_num_tickets(context, 0) == 1);
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                  SSL_MODE_RELEASE_BUFFERS);
    /* Otherwise OpenSSL buffers whole records unnoticed: see peer_socket_has_more. */
    SSL_CTX_set_read_ahead(context, 0);
    peer_tls_set_trust(context);
    if (tls_files_use_pair(context, files, &fault) == 0 &&
        tls_files_use_ca(context, files, &fault) == 0)
        return 0;
    LOG_ERROR("certificate_refused", LOG_STR("setting", fault.setting), LOG_STR("file", fault.file),
              LOG_STR("error", fault.text));
    return E_INVALID;
}

int peer_tls_new(struct peer_tls **out, const struct tls_files *files)
{
    struct peer_tls *tls = mem_alloc(sizeof(*tls));
    *out = NULL;
    tls->listens = SSL_CTX_new(TLS_server_method());
    tls->dials = SSL_CTX_new(TLS_client_method());
    CHECK(tls->listens && tls->dials);
    int error = peer_tls_fill(tls->listens, files);
    error = error != 0 ? error : peer_tls_fill(tls->dials, files);
    if (error != 0)
        peer_tls_free(&tls);
    else
        metric_set(&metrics->peer_certificate_expiry_timestamp_seconds,
                   (uint64_t)tls_files_expiry_s(tls->listens));
    *out = tls;
    return error;
}

void peer_tls_free(struct peer_tls **tls)
{
    struct peer_tls *old = *tls;
    *tls = NULL;
    if (!old)
        return;
    SSL_CTX_free(old->listens);
    SSL_CTX_free(old->dials);
    free(old);
}

SSL *peer_tls_begin(const struct peer_tls *tls, int fd, bool dials)
{
    SSL *session = SSL_new(dials ? tls->dials : tls->listens);
    CHECK(session && SSL_set_fd(session, fd) == 1);
    if (dials)
        SSL_set_connect_state(session);
    else
        SSL_set_accept_state(session);
    return session;
}

bool peer_tls_fits(SSL *session, const char *host, const char *domain)
{
    X509 *certificate = SSL_get0_peer_certificate(session);
    if (!certificate)
        return false;
    return X509_check_ip_asc(certificate, host, 0) == 1 ||
           X509_check_host(certificate, host, 0, 0, NULL) == 1 ||
           (domain[0] && X509_check_host(certificate, domain, 0, 0, NULL) == 1);
}
