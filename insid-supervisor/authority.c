/* authority.c - see authority.h. */
#include "insid-supervisor/authority.h"

#include <arpa/inet.h>
#include <errno.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/hash.h"

#define AUTHORITY_CA_DAYS 3650
#define AUTHORITY_NODE_DAYS 365
#define AUTHORITY_SERIAL_BITS 127
#define AUTHORITY_TAG_BYTES 4 /* of a certificate's serial number, in its subject */

/* ---- PEM ---- */

/* Frees the memory. */
static char *authority_take_text(BIO *memory)
{
    char *bytes;
    CHECK(BIO_write(memory, "", 1) == 1 && BIO_get_mem_data(memory, &bytes) > 0);
    char *text = mem_copy_string(bytes);
    BIO_free(memory);
    return text;
}

char *authority_print_certificate(const X509 *certificate)
{
    BIO *memory = BIO_new(BIO_s_mem());
    CHECK(memory && PEM_write_bio_X509(memory, certificate) == 1);
    return authority_take_text(memory);
}

char *authority_print_key(const EVP_PKEY *key)
{
    BIO *memory = BIO_new(BIO_s_mem());
    CHECK(memory && PEM_write_bio_PrivateKey(memory, key, NULL, NULL, 0, NULL, NULL) == 1);
    return authority_take_text(memory);
}

static FILE *authority_open(const char *path)
{
    FILE *file = fopen(path, "re");
    if (!file)
        fprintf(stderr, "insid: cannot read %s: %s\n", path, strerror(errno));
    return file;
}

static int authority_refuse(const char *path, const char *what)
{
    fprintf(stderr, "insid: %s %s\n", path, what);
    return E_INVALID;
}

static X509 *authority_read_certificate(const char *path)
{
    FILE *file = authority_open(path);
    if (!file)
        return NULL;
    X509 *certificate = PEM_read_X509(file, NULL, NULL, NULL);
    fclose(file);
    if (!certificate)
        (void)authority_refuse(path, "has no certificate in PEM");
    return certificate;
}

EVP_PKEY *authority_read_key(const char *path)
{
    FILE *file = authority_open(path);
    if (!file)
        return NULL;
    EVP_PKEY *key = PEM_read_PrivateKey(file, NULL, NULL, NULL);
    fclose(file);
    if (!key)
        (void)authority_refuse(path, "has no private key in PEM, or needs another passphrase");
    return key;
}

/* ---- signing ---- */

EVP_PKEY *authority_new_key(void)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    CHECK(key);
    return key;
}

/* The subject ends in a random tag, because a client finds a CA by its name, and may trust those of
 * several clusters. A host's name would not always fit there. */
static X509 *authority_begin(const char *title, EVP_PKEY *key, int days)
{
    char tag[2 * AUTHORITY_TAG_BYTES + 1], name[64];
    X509 *certificate = X509_new();
    BIGNUM *number = BN_new();
    CHECK(certificate && number && X509_set_version(certificate, X509_VERSION_3) == 1);
    CHECK(BN_rand(number, AUTHORITY_SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1);
    const ASN1_INTEGER *serial = BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate));
    BN_free(number);
    CHECK(serial);
    hash_hex(ASN1_STRING_get0_data(serial), AUTHORITY_TAG_BYTES, tag);
    snprintf(name, sizeof(name), "%s %s", title, tag);
    CHECK(X509_NAME_add_entry_by_NID(X509_get_subject_name(certificate), NID_commonName,
                                     MBSTRING_ASC, (const unsigned char *)name, -1, -1, 0) == 1);
    CHECK(X509_time_adj_ex(X509_getm_notBefore(certificate), -1, 0, NULL));
    CHECK(X509_time_adj_ex(X509_getm_notAfter(certificate), days, 0, NULL));
    CHECK(X509_set_pubkey(certificate, key) == 1);
    return certificate;
}

static void authority_extend(X509 *certificate, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context = {0};
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, &context, nid, value);
    CHECK(extension && X509_add_ext(certificate, extension, -1) == 1);
    X509_EXTENSION_free(extension);
}

static void authority_finish(const struct authority *authority, X509 *certificate)
{
    X509 *issuer = authority->certificate;
    CHECK(X509_set_issuer_name(certificate, X509_get_subject_name(issuer)) == 1);
    authority_extend(certificate, issuer, NID_subject_key_identifier, "hash");
    if (certificate != issuer)
        authority_extend(certificate, issuer, NID_authority_key_identifier, "keyid,issuer");
    CHECK(X509_sign(certificate, authority->key, EVP_sha256()) > 0);
}

void authority_new(struct authority *authority)
{
    authority->key = authority_new_key();
    X509 *own = authority_begin("INSI CA", authority->key, AUTHORITY_CA_DAYS);
    authority->certificate = own;
    authority_extend(own, own, NID_basic_constraints, "critical,CA:TRUE,pathlen:0");
    authority_extend(own, own, NID_key_usage, "critical,keyCertSign,cRLSign");
    authority_finish(authority, own);
}

static void authority_add_name(GENERAL_NAMES *names, const struct host_item *host)
{
    const int type = host->address_len > 0 ? GEN_IPADD : GEN_DNS;
    GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, type, host->text, 0);
    CHECK(name && sk_GENERAL_NAME_push(names, name) > 0);
}

char *authority_sign(const struct authority *authority, EVP_PKEY *key, const struct host_item *host,
                     const struct host_list *names, const char *chain)
{
    X509 *certificate = authority_begin("INSI node", key, AUTHORITY_NODE_DAYS);
    GENERAL_NAMES *all = GENERAL_NAMES_new();
    CHECK(all);
    authority_add_name(all, host);
    for (unsigned i = 0; i < names->count; i++)
        if (!host_list_is_same(&names->items[i], host))
            authority_add_name(all, &names->items[i]);
    CHECK(X509_add1_ext_i2d(certificate, NID_subject_alt_name, all, 0, X509V3_ADD_DEFAULT) == 1);
    GENERAL_NAMES_free(all);
    X509 *issuer = authority->certificate;
    if (ASN1_TIME_compare(X509_get0_notAfter(issuer), X509_get0_notAfter(certificate)) < 0)
        CHECK(X509_set1_notAfter(certificate, X509_get0_notAfter(issuer)) == 1);
    authority_extend(certificate, issuer, NID_basic_constraints, "critical,CA:FALSE");
    authority_extend(certificate, issuer, NID_key_usage, "critical,digitalSignature");
    authority_extend(certificate, issuer, NID_ext_key_usage, "serverAuth,clientAuth");
    authority_finish(authority, certificate);
    BIO *memory = BIO_new(BIO_s_mem());
    CHECK(memory && PEM_write_bio_X509(memory, certificate) == 1);
    CHECK(!chain || BIO_puts(memory, chain) > 0);
    X509_free(certificate);
    return authority_take_text(memory);
}

/* ---- existing files ---- */

#define AUTHORITY_REPLACE "see \"Replacing the CA\" in the runbook"

int authority_load(struct authority *authority, const char *certificate_path, const char *key_path)
{
    *authority = (struct authority){.certificate = authority_read_certificate(certificate_path)};
    authority->key = authority->certificate ? authority_read_key(key_path) : NULL;
    if (!authority->key)
        return E_INVALID;
    if (X509_check_ca(authority->certificate) == 0)
        return authority_refuse(certificate_path, "is not the certificate of a CA");
    if (X509_check_private_key(authority->certificate, authority->key) != 1)
        return authority_refuse(key_path, "is not the key of the CA's certificate beside it");
    if (!EVP_PKEY_is_a(authority->key, "EC") && !EVP_PKEY_is_a(authority->key, "RSA"))
        return authority_refuse(key_path, "is neither an EC nor an RSA key");
    const ASN1_TIME *end = X509_get0_notAfter(authority->certificate);
    int days, seconds;
    if (ASN1_TIME_diff(&days, &seconds, NULL, end) != 1 || (days <= 0 && seconds <= 0))
        return authority_refuse(certificate_path, "has expired; " AUTHORITY_REPLACE);
    if (days < AUTHORITY_NODE_DAYS)
        fprintf(stderr,
                "insid: warning: %s expires in %d days, and the new certificates with "
                "it; " AUTHORITY_REPLACE "\n",
                certificate_path, days);
    return 0;
}

void authority_fini(struct authority *authority)
{
    X509_free(authority->certificate);
    EVP_PKEY_free(authority->key);
}

bool authority_is_in(const struct authority *authority, const char *path)
{
    FILE *file = authority_open(path);
    bool is_in = false;
    if (!file)
        return false;
    for (X509 *found; !is_in && (found = PEM_read_X509(file, NULL, NULL, NULL));) {
        is_in = X509_cmp(found, authority->certificate) == 0;
        X509_free(found);
    }
    fclose(file);
    return is_in;
}

char *authority_read_chain(const struct authority *authority, const char *path)
{
    FILE *file = authority_open(path);
    if (!file)
        return NULL;
    const X509 *own = authority->certificate;
    BIO *memory = BIO_new(BIO_s_mem());
    bool has_any = false, has_own = false;
    CHECK(memory);
    X509_free(PEM_read_X509(file, NULL, NULL, NULL));
    for (X509 *found; (found = PEM_read_X509(file, NULL, NULL, NULL)); X509_free(found)) {
        const bool is_own = X509_subject_name_cmp(found, own) == 0 &&
                            X509_check_private_key(found, authority->key) == 1;
        /* The CA may have been renewed since. A copy that another CA has signed stays as it is. */
        const bool is_replaced = is_own && X509_issuer_name_cmp(found, own) == 0;
        CHECK(PEM_write_bio_X509(memory, is_replaced ? own : found) == 1);
        has_any = true;
        has_own |= is_own;
    }
    fclose(file);
    if (has_own)
        return authority_take_text(memory);
    if (has_any)
        fprintf(stderr,
                "insid: warning: %s loses the appended certificates of another CA; if clients need "
                "an intermediate, append the new one\n",
                path);
    BIO_free(memory);
    return NULL;
}

/* Returns false for a name that authority_sign does not write. */
static bool authority_read_name(struct host_item *item, const GENERAL_NAME *name)
{
    char address[INET6_ADDRSTRLEN];
    int type;
    const ASN1_STRING *value = GENERAL_NAME_get0_value(name, &type);
    if (type != GEN_DNS && type != GEN_IPADD)
        return false;
    struct slice text = slice_of(ASN1_STRING_get0_data(value), (size_t)ASN1_STRING_length(value));
    if (type == GEN_IPADD) {
        if (text.len != sizeof(struct in_addr) && text.len != sizeof(struct in6_addr))
            return false;
        const int family = text.len == sizeof(struct in_addr) ? AF_INET : AF_INET6;
        text = slice_text(inet_ntop(family, text.data, address, sizeof(address)));
    }
    return !slice_has_control(text) && !host_list_parse_item(item, text);
}

int authority_read_names(struct host_list *names, const char *path, const struct host_item *host)
{
    X509 *certificate = authority_read_certificate(path);
    if (!certificate)
        return E_INVALID;
    GENERAL_NAMES *all = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    bool has_host = false, is_known = true;
    names->count = 0;
    for (int i = 0; is_known && i < sk_GENERAL_NAME_num(all); i++) {
        struct host_item item;
        is_known = authority_read_name(&item, sk_GENERAL_NAME_value(all, i));
        if (is_known && host_list_is_same(&item, host))
            has_host = true;
        else if (is_known && names->count < LIMIT_NODES)
            names->items[names->count++] = item;
        else
            is_known = false;
    }
    GENERAL_NAMES_free(all);
    X509_free(certificate);
    if (!is_known)
        return authority_refuse(path, "has names that insid cannot write; renew it with openssl");
    return has_host ? 0
                    : authority_refuse(path, "is not for the host after which its folder is "
                                             "named; rename that folder, or move it away");
}
