/* certificates.c - checks the node's certificates, and when they expire. */
#include "insid-supervisor/certificates.h"

#include <openssl/x509_vfy.h>
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/error.h"
#include "base/tls_files.h"

#define CERTIFICATES_WARN_MS (14ull * 24 * 3600 * 1000)

/* Returns 0 for a time before 1970. */
static uint64_t certificates_ms(const ASN1_TIME *time)
{
    struct tm utc;
    time_t seconds = ASN1_TIME_to_tm(time, &utc) == 1 ? timegm(&utc) : 0;
    return seconds > 0 ? (uint64_t)seconds * 1000 : 0;
}

static void certificates_note_end(struct certificates_end *end, const X509 *certificate)
{
    uint64_t begin_ms = certificates_ms(X509_get0_notBefore(certificate));
    uint64_t end_ms = certificates_ms(X509_get0_notAfter(certificate));
    uint64_t notice_ms = end_ms > begin_ms ? (end_ms - begin_ms) / 4 : 0;
    if (notice_ms > CERTIFICATES_WARN_MS)
        notice_ms = CERTIFICATES_WARN_MS;
    if (end->end_ms == 0 || end_ms - notice_ms < end->warn_ms)
        *end = (struct certificates_end){.warn_ms = end_ms - notice_ms, .end_ms = end_ms};
}

/* Verifies the certificate against its CA at the current time and returns OpenSSL's result. depth:
 * 0 if that concerns the certificate itself, and more for the certificates that signed it. */
static int certificates_verify(SSL_CTX *context, struct certificates_end *end, int *depth)
{
    STACK_OF(X509) *chain = NULL;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    SSL_CTX_get0_chain_certs(context, &chain);
    CHECK(check && X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context),
                                       SSL_CTX_get0_certificate(context), chain) == 1);
    X509_STORE_CTX_set_flags(check, X509_V_FLAG_PARTIAL_CHAIN);
    int verdict = X509_verify_cert(check) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(check);
    *depth = X509_STORE_CTX_get_error_depth(check);
    chain = X509_STORE_CTX_get0_chain(check);
    for (int i = 0; i < sk_X509_num(chain); i++)
        certificates_note_end(end, sk_X509_value(chain, i));
    X509_STORE_CTX_free(check);
    return verdict;
}

static void certificates_judge(SSL_CTX *context, const struct tls_files *files,
                               struct certificates_end *end, certificates_report_fn *report,
                               void *arg)
{
    char message[TLS_FAULT_BYTES];
    int depth, verdict = certificates_verify(context, end, &depth);
    if (verdict == X509_V_OK)
        return;
    if (verdict == X509_V_ERR_CERT_HAS_EXPIRED || verdict == X509_V_ERR_CERT_NOT_YET_VALID)
        snprintf(message, sizeof(message), "%s%s.cert %s (%s)", depth > 0 ? "the CA of " : "",
                 files->section,
                 verdict == X509_V_ERR_CERT_HAS_EXPIRED ? "has expired" : "is not valid yet",
                 files->cert.path);
    else
        snprintf(message, sizeof(message), "%s.ca did not sign %s.cert (%s, %s): %s",
                 files->section, files->section, files->ca.path, files->cert.path,
                 X509_verify_cert_error_string(verdict));
    report(true, message, arg);
}

static int certificates_check_files(const struct tls_files *files, struct certificates_end *end,
                                    certificates_report_fn *report, void *arg)
{
    struct tls_fault fault = {0};
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    CHECK(context);
    int error = tls_files_use_pair(context, files, &fault);
    error = error != 0 ? error : tls_files_use_ca(context, files, &fault);
    if (error != 0)
        report(false, fault.text, arg);
    else
        certificates_judge(context, files, end, report, arg);
    SSL_CTX_free(context);
    return error;
}

struct certificates_reader {
    certificates_report_fn *report;
    void *arg;
};

static void certificates_on_unreadable(const char *message, void *arg)
{
    const struct certificates_reader *reader = arg;
    reader->report(false, message, reader->arg);
}

int certificates_load(struct config *config, struct certificates_end *end,
                      certificates_report_fn *report, void *arg)
{
    struct certificates_reader reader = {report, arg};
    *end = (struct certificates_end){0};
    if (!config->tls.enabled)
        return 0;
    if (config_load_certificates(config, certificates_on_unreadable, &reader) != 0)
        return E_INVALID;
    const struct tls_files clients = tls_files_of_clients(config);
    const struct tls_files peers = tls_files_of_peers(config);
    int error = certificates_check_files(&clients, end, report, arg);
    if (peers.cert.path != clients.cert.path &&
        certificates_check_files(&peers, end, report, arg) != 0)
        error = E_INVALID;
    return error;
}

bool certificates_expire(const struct certificates_end *end, char text[CLOCK_RFC3339_BYTES])
{
    if (end->end_ms == 0 || clock_wall_ms() < end->warn_ms)
        return false;
    clock_format_rfc3339(end->end_ms, text);
    return true;
}
