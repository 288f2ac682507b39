/* tls_files.h - gives OpenSSL the certificates and keys of a configuration, after
 * config_load_certificates. insid checks them with the same functions that the workers use, so the
 * workers can use what insid has accepted.
 *
 * Only programs that use this module need libssl.
 */
#ifndef INSI_BASE_TLS_FILES_H
#define INSI_BASE_TLS_FILES_H

#include <openssl/ssl.h>

#include "base/config/config.h"

struct tls_files {
    const char *section; /* "tls" or "tls.peers", for messages */
    struct config_pem cert, key, ca;
};

/* Return the files for clients, and those for the links between nodes. The strings belong to
 * config, which must have a tls section. */
struct tls_files tls_files_of_clients(const struct config *config);
struct tls_files tls_files_of_peers(const struct config *config);

#define TLS_FAULT_BYTES 2560 /* enough for two paths and an explanation */

struct tls_fault {
    char setting[16];           /* "tls.peers.cert" */
    const char *file;           /* points into the struct tls_files */
    char text[TLS_FAULT_BYTES]; /* the complete message: setting, file and what to do */
};

/* Uses the certificate with its chain, and its key. Returns E_INVALID with fault. Never asks for a
 * passphrase. */
int tls_files_use_pair(SSL_CTX *context, const struct tls_files *files, struct tls_fault *fault);

/* Uses the CA certificates that verify the certificates of peers. Returns E_INVALID with fault. */
int tls_files_use_ca(SSL_CTX *context, const struct tls_files *files, struct tls_fault *fault);

/* When the certificate that the context uses expires, or the first of its chain: Unix time. */
int64_t tls_files_expiry_s(const SSL_CTX *context);

#endif
