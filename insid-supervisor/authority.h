/* authority.h - a private CA, and the certificates that it signs for nodes.
 *
 * Keys are ECDSA P-256. Certificates have every extension that the strictest clients demand, such
 * as Python 3.13, and are valid from the day before, in case a clock is wrong. All texts are PEM,
 * and the caller frees those that a function returns.
 */
#ifndef INSI_SUPERVISOR_AUTHORITY_H
#define INSI_SUPERVISOR_AUTHORITY_H

#include <openssl/x509.h>

#include "insid-supervisor/host_list.h"

struct authority {
    X509 *certificate;
    EVP_PKEY *key;
};

void authority_new(struct authority *authority);
/* Returns E_INVALID after printing why these files cannot sign now. OpenSSL asks on the terminal if
 * the key has a passphrase. Call authority_fini in either case. */
int authority_load(struct authority *authority, const char *certificate_path, const char *key_path);
void authority_fini(struct authority *authority);

/* Returns a certificate of this key, for the host and the other names, followed by chain, which may
 * be NULL. It lasts a year, but never longer than the CA, because InsiCertificateExpires does not
 * see the CA's date. */
char *authority_sign(const struct authority *authority, EVP_PKEY *key, const struct host_item *host,
                     const struct host_list *names, const char *chain);

/* Returns the chain that is appended to this file's certificate, or NULL if there is none. If the
 * chain belongs to another CA, it prints a warning and returns NULL. */
char *authority_read_chain(const struct authority *authority, const char *path);

/* Whether this file of CA certificates, which must be readable, has the authority's. */
bool authority_is_in(const struct authority *authority, const char *path);

EVP_PKEY *authority_new_key(void);
/* Returns NULL after printing the error. */
EVP_PKEY *authority_read_key(const char *path);
/* Reads the names of a certificate, except the host. Returns E_INVALID after printing the error,
 * also if the certificate is not for that host. */
int authority_read_names(struct host_list *names, const char *path, const struct host_item *host);

char *authority_print_certificate(const X509 *certificate);
char *authority_print_key(const EVP_PKEY *key);

#endif
