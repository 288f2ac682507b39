/* tls_files.c - see tls_files.h. OpenSSL's errors name neither the file nor a remedy, so this
 * module parses a refused text again to find out what is wrong with it. */
#include "base/node/tls_files.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509err.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"

#define DER_SEQUENCE 0x30 /* first byte of every certificate and key in DER, but never in PEM */

struct tls_files tls_files_of_clients(const struct config *config)
{
    return (struct tls_files){"tls", config->tls.cert, config->tls.key, config->tls.ca};
}

struct tls_files tls_files_of_peers(const struct config *config)
{
    if (!config->tls.peers.cert.path)
        return tls_files_of_clients(config);
    return (struct tls_files){"tls.peers", config->tls.peers.cert, config->tls.peers.key,
                              config->tls.peers.ca};
}

static int tls_fault_set(struct tls_fault *fault, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static int tls_fault_set(struct tls_fault *fault, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(fault->text, sizeof(fault->text), format, args);
    va_end(args);
    ERR_clear_error();
    return E_INVALID;
}

/* Returns the first reason, because the following ones only name the functions that failed. */
static const char *tls_first_reason(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    return reason ? reason : "OpenSSL gives no reason";
}

/* Refuses to ask for a passphrase, because nobody could answer a worker. */
static int tls_refuse_passphrase(char *, int, int, void *asked)
{
    if (asked)
        *(bool *)asked = true;
    return -1;
}

/* Reports a text that is not PEM: returns E_INVALID with fault. kind: the openssl command for such
 * files ("x509" or "pkey"). */
static int tls_explain_format(const char *kind, const char *text, struct tls_fault *fault)
{
    if (text[0] != DER_SEQUENCE)
        return 0;
    return tls_fault_set(fault,
                         "%s is in DER format, not PEM (%s); convert it with: "
                         "openssl %s -inform DER -in FILE -out NEW_FILE",
                         fault->setting, fault->file, kind);
}

static int tls_explain_certificates(const struct config_pem *pem, struct tls_fault *fault)
{
    char reason[128];
    snprintf(reason, sizeof(reason), "%s", tls_first_reason());
    if (tls_explain_format("x509", pem->text, fault) != 0)
        return E_INVALID;
    if (strcmp(reason, "no start line") == 0 || strcmp(reason, "no certificate or crl found") == 0)
        return tls_fault_set(fault, "%s contains no certificate (%s)", fault->setting, fault->file);
    return tls_fault_set(fault, "%s cannot be used (%s): %s", fault->setting, fault->file, reason);
}

/* The text must outlive the BIO. */
static BIO *tls_open(const struct config_pem *pem)
{
    CHECK(pem->text);
    BIO *bio = BIO_new_mem_buf(pem->text, -1);
    CHECK(bio);
    return bio;
}

/* Returns the position of the key's certificate in the chain, starting at 1, or 0 if the chain does
 * not contain it. */
static unsigned tls_find_certificate(const struct config_pem *chain, EVP_PKEY *key)
{
    BIO *bio = tls_open(chain);
    unsigned place = 0, found = 0;
    X509 *certificate;
    while (!found && (certificate = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL) {
        place++;
        if (X509_check_private_key(certificate, key) == 1)
            found = place;
        X509_free(certificate);
    }
    BIO_free(bio);
    return found;
}

static EVP_PKEY *tls_parse_key(const struct config_pem *pem, bool *has_passphrase)
{
    BIO *bio = tls_open(pem);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, tls_refuse_passphrase, has_passphrase);
    BIO_free(bio);
    return key;
}

static int tls_explain_key(const struct tls_files *files, struct tls_fault *fault)
{
    char reason[128];
    bool has_passphrase = false;
    snprintf(reason, sizeof(reason), "%s", tls_first_reason());
    if (tls_explain_format("pkey", files->key.text, fault) != 0)
        return E_INVALID;
    EVP_PKEY *key = tls_parse_key(&files->key, &has_passphrase);
    unsigned place = key ? tls_find_certificate(&files->cert, key) : 0;
    bool is_key = key != NULL;
    EVP_PKEY_free(key);
    if (has_passphrase)
        return tls_fault_set(fault,
                             "%s has a passphrase (%s); remove it with: "
                             "openssl pkey -in FILE -out NEW_FILE",
                             fault->setting, fault->file);
    if (!is_key)
        return tls_fault_set(fault, "%s contains no private key (%s)", fault->setting, fault->file);
    if (place == 0)
        return tls_fault_set(fault, "%s does not match %s.cert (%s, %s)", fault->setting,
                             files->section, fault->file, files->cert.path);
    if (place > 1)
        return tls_fault_set(fault,
                             "%s.cert has the wrong order (%s); the certificate of the node must "
                             "come first, then the one that signed it",
                             files->section, files->cert.path);
    return tls_fault_set(fault, "%s cannot be used (%s): %s", fault->setting, fault->file, reason);
}

static void tls_fault_begin(struct tls_fault *fault, const struct tls_files *files,
                            const char *name, const struct config_pem *pem)
{
    snprintf(fault->setting, sizeof(fault->setting), "%s.%s", files->section, name);
    fault->file = pem->path;
    ERR_clear_error();
}

/* Adds the certificates after the first one. The end of the file is the only expected error. */
static bool tls_use_chain(SSL_CTX *context, BIO *bio)
{
    X509 *certificate;
    while ((certificate = PEM_read_bio_X509(bio, NULL, tls_refuse_passphrase, NULL)) != NULL)
        if (SSL_CTX_add0_chain_cert(context, certificate) != 1) { /* its key is too weak */
            X509_free(certificate);
            return false;
        }
    unsigned long code = ERR_peek_last_error();
    if (ERR_GET_LIB(code) != ERR_LIB_PEM || ERR_GET_REASON(code) != PEM_R_NO_START_LINE)
        return false;
    ERR_clear_error();
    return true;
}

static bool tls_use_certificate(SSL_CTX *context, const struct config_pem *pem)
{
    BIO *bio = tls_open(pem);
    X509 *certificate = PEM_read_bio_X509_AUX(bio, NULL, tls_refuse_passphrase, NULL);
    bool is_good = certificate && SSL_CTX_use_certificate(context, certificate) == 1 &&
                   tls_use_chain(context, bio);
    X509_free(certificate);
    BIO_free(bio);
    return is_good;
}

int tls_files_use_pair(SSL_CTX *context, const struct tls_files *files, struct tls_fault *fault)
{
    tls_fault_begin(fault, files, "cert", &files->cert);
    if (!tls_use_certificate(context, &files->cert))
        return tls_explain_certificates(&files->cert, fault);
    tls_fault_begin(fault, files, "key", &files->key);
    EVP_PKEY *key = tls_parse_key(&files->key, NULL);
    bool is_good =
        key && SSL_CTX_use_PrivateKey(context, key) == 1 && SSL_CTX_check_private_key(context) == 1;
    EVP_PKEY_free(key);
    return is_good ? 0 : tls_explain_key(files, fault);
}

static bool tls_trust(X509_STORE *store, const X509_INFO *item)
{
    return (!item->x509 || X509_STORE_add_cert(store, item->x509) == 1) &&
           (!item->crl || X509_STORE_add_crl(store, item->crl) == 1);
}

int tls_files_use_ca(SSL_CTX *context, const struct tls_files *files, struct tls_fault *fault)
{
    tls_fault_begin(fault, files, "ca", &files->ca);
    BIO *bio = tls_open(&files->ca);
    STACK_OF(X509_INFO) *items = PEM_X509_INFO_read_bio(bio, NULL, tls_refuse_passphrase, NULL);
    bool is_good = items != NULL, is_empty = true;
    for (int i = 0; is_good && i < sk_X509_INFO_num(items); i++) {
        const X509_INFO *item = sk_X509_INFO_value(items, i);
        is_good = tls_trust(SSL_CTX_get_cert_store(context), item);
        is_empty &= !item->x509 && !item->crl;
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    BIO_free(bio);
    if (is_good && is_empty)
        ERR_raise(ERR_LIB_X509, X509_R_NO_CERTIFICATE_OR_CRL_FOUND);
    return is_good && !is_empty ? 0 : tls_explain_certificates(&files->ca, fault);
}

static int64_t tls_expiry_s(const X509 *certificate)
{
    struct tm time;
    return ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &time) == 1 ? timegm(&time) : 0;
}

int64_t tls_files_expiry_s(const SSL_CTX *context)
{
    STACK_OF(X509) *chain = NULL;
    int64_t first_s = tls_expiry_s(SSL_CTX_get0_certificate(context));
    SSL_CTX_get0_chain_certs((SSL_CTX *)context, &chain);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        int64_t next_s = tls_expiry_s(sk_X509_value(chain, i));
        first_s = next_s < first_s ? next_s : first_s;
    }
    return first_s;
}
