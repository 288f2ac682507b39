/* Which changed TLS files a node loads although nobody asks for it. */
#include <criterion/criterion.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/os/file.h"
#include "insid-supervisor/reload.h"
#include "insid-supervisor/renewal.h"

#define HOUR_S 3600L
#define NAMES "DNS:*.nodes.example.org,IP:127.0.0.1"
#define TLS "cert: cert, key: key, ca: ca"

struct identity {
    X509 *certificate;
    EVP_PKEY *key;
};

struct order {
    const char *subject;
    const struct identity *issuer; /* NULL: a CA */
    EVP_PKEY *key;                 /* NULL: a new one */
    const char *names, *usage;
    long begin_s, end_s; /* from now; an end of 0: in an hour */
};

static char folder[] = "/tmp/insi-renewal-XXXXXX";
static struct identity identities[16], *ca, *next_ca, *first;
static unsigned identity_count;
static struct config_file file;
static struct renewal renewal;

static void extend(X509 *certificate, int nid, const char *value)
{
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, NULL, nid, value);
    cr_assert(extension && X509_add_ext(certificate, extension, -1));
    X509_EXTENSION_free(extension);
}

static struct identity *issue(struct order order)
{
    struct identity *made = &identities[identity_count++];
    const struct identity *issuer = order.issuer ? order.issuer : made;
    X509 *certificate = made->certificate = X509_new();
    made->key = order.key ? EVP_PKEY_dup(order.key) : EVP_EC_gen("P-256");
    X509_set_version(certificate, 2);
    ASN1_INTEGER_set(X509_get_serialNumber(certificate), identity_count);
    X509_gmtime_adj(X509_getm_notBefore(certificate), order.begin_s - 60);
    X509_gmtime_adj(X509_getm_notAfter(certificate), order.end_s ? order.end_s : HOUR_S);
    X509_NAME_add_entry_by_txt(X509_get_subject_name(certificate), "CN", MBSTRING_ASC,
                               (const unsigned char *)(order.subject ? order.subject : "node"), -1,
                               -1, 0);
    X509_set_issuer_name(certificate, X509_get_subject_name(issuer->certificate));
    X509_set_pubkey(certificate, made->key);
    if (order.issuer)
        extend(certificate, NID_subject_alt_name, order.names ? order.names : NAMES);
    else
        extend(certificate, NID_basic_constraints, "critical,CA:TRUE");
    if (order.usage)
        extend(certificate, NID_ext_key_usage, order.usage);
    cr_assert_gt(X509_sign(certificate, issuer->key, EVP_sha256()), 0);
    return made;
}

#define ISSUE(...) issue((struct order){__VA_ARGS__})

/* Writes a key if the name ends in "key". The new inode shows the change on any file system. */
static void put(const char *name, const struct identity *one, const struct identity *another)
{
    FILE *out = fopen("new", "w");
    cr_assert(out);
    if (strstr(name, "key"))
        PEM_write_PrivateKey(out, one->key, NULL, NULL, 0, NULL, NULL);
    else
        PEM_write_X509(out, one->certificate);
    if (another)
        PEM_write_X509(out, another->certificate);
    cr_assert(fclose(out) == 0 && rename("new", name) == 0);
}

static void put_pair(const struct identity *identity)
{
    put("cert", identity, NULL);
    put("key", identity, NULL);
}

static void configure(const char *tls)
{
    FILE *out = fopen("cluster.yaml", "w");
    cr_assert(out);
    fprintf(out,
            "instanceSecret: a-secret-of-sufficient-length\nrootPrefix: a-prefix-that-is-long-too\n"
            "defaultLeader: n\ndataDir: data\ntls: {%s}\n"
            "nodes: {n: {raftBinding: '127.0.0.1:1', httpBinding: '127.0.0.1:2'}}\n",
            tls);
    cr_assert_eq(fclose(out), 0);
}

static void ignore(bool is_warning, const char *message, void *)
{
    cr_assert(is_warning, "%s", message);
}

static void start(const char *tls)
{
    const struct config_reading reading = {.role = CONFIG_FOR_NODE};
    configure(tls);
    cr_assert_eq(config_file_read(&file, "cluster.yaml", &reading, config_file_to_stderr, NULL), 0);
    cr_assert_eq(config_file_load_certificates(&file, nullptr, ignore, NULL), 0);
}

/* Returns whether the node loads anything, however long it waits. */
static bool loads(void)
{
    cr_assert_not(renewal_poll(&renewal, &file), "a file may still be written");
    bool has_loaded = renewal_poll(&renewal, &file);
    renewal.due_ms = 0;
    cr_assert_not(renewal_poll(&renewal, &file));
    return has_loaded;
}

/* Returns how often the text occurs in a file. */
static unsigned count(const char *name, const char *text)
{
    struct buf all;
    unsigned found = 0;
    buf_init(&all, 1 << 20);
    cr_assert(file_read(&all, name) == 0 && buf_append_byte(&all, 0) == 0);
    for (const char *at = (const char *)all.data; (at = strstr(at, text)); at++)
        found++;
    buf_fini(&all);
    return found;
}

static bool is_in_use(const struct config_pem *pem)
{
    return count(pem->path, pem->text) == 1;
}

static void setup(void)
{
    cr_assert(mkdtemp(folder) && chdir(folder) == 0 && freopen("log", "w", stderr));
    log_init("supervisor", "n", LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
    ca = ISSUE(.subject = "CA");
    next_ca = ISSUE(.subject = "next CA");
    first = ISSUE(.issuer = ca);
    put("ca", ca, NULL);
    put_pair(first);
}

static void teardown(void)
{
    static const char *const names[] = {"cert", "key",          "ca",      "peer-cert",
                                        "log",  "cluster.yaml", "peer-key"};
    config_file_fini(&file);
    for (unsigned i = 0; i < identity_count; i++) {
        X509_free(identities[i].certificate);
        EVP_PKEY_free(identities[i].key);
    }
    for (unsigned i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        unlink(names[i]);
    rmdir(folder);
}

TestSuite(renewal, .init = setup, .fini = teardown);

Test(renewal, a_certificate_waits_for_its_key_with_one_warning)
{
    start(TLS);
    cr_assert_not(loads());
    const struct identity *renewed = ISSUE(.issuer = ca, .names = NAMES ",DNS:more.example.org");
    put("cert", renewed, NULL);
    cr_assert_not(loads());
    cr_assert_eq(count("log", "event=certificate_not_loaded"), 1);
    cr_assert_eq(count("log", "tls.key does not match"), 1);
    put("key", renewed, NULL);
    cr_assert(loads());
    cr_assert(is_in_use(&file.config.tls.cert) && is_in_use(&file.config.tls.key));
    cr_assert_eq(count("log", "event=certificate_not_loaded"), 1);
}

Test(renewal, a_certificate_that_somebody_would_refuse_is_not_loaded)
{
    const struct {
        struct order order;
        const char *reason;
    } cases[] = {
        {{.issuer = ca, .end_s = -1}, "has expired"},
        {{.issuer = ca, .begin_s = 600}, "is not valid yet"},
        {{.issuer = next_ca}, "same CA"},
        {{.issuer = ISSUE(.subject = "CA")}, "same CA"},
        {{.issuer = ca, .names = "DNS:*.nodes.example.org"}, "lacks a host name"},
        {{.issuer = ca, .names = "DNS:a.nodes.example.org,IP:127.0.0.1"}, "lacks a host name"},
        {{.issuer = ca, .usage = "clientAuth"}, "is not for servers"}};
    start(TLS);
    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const unsigned before = count("log", cases[i].reason);
        put_pair(issue(cases[i].order));
        cr_assert_not(loads(), "case %u", i);
        cr_assert_eq(count("log", cases[i].reason), before + 1, "case %u", i);
    }
}

Test(renewal, only_the_first_step_of_a_change_of_the_ca_needs_no_reload)
{
    start(TLS);
    put("ca", ca, next_ca);
    cr_assert(loads());
    put_pair(ISSUE(.issuer = next_ca));
    cr_assert_not(loads(), "other nodes may not trust the new CA yet");
    cr_assert_eq(reload_file(&file, "n", NULL), 0);
    put("ca", next_ca, NULL);
    cr_assert_not(loads(), "other nodes may still need the old CA");
    put_pair(ISSUE(.issuer = next_ca));
    cr_assert(loads(), "the staged CA does not hold up a renewal");
    cr_assert(is_in_use(&file.config.tls.cert));
    cr_assert_not(is_in_use(&file.config.tls.ca));
}

Test(renewal, a_ca_may_be_renewed_and_an_expired_one_dropped)
{
    put("ca", ca, ISSUE(.subject = "former CA", .end_s = -1));
    start(TLS);
    put("ca", ISSUE(.subject = "CA", .key = ca->key, .end_s = -1), NULL);
    cr_assert_not(loads());
    put("ca", ISSUE(.subject = "CA", .key = ca->key, .end_s = 2 * HOUR_S), NULL);
    cr_assert(loads());
}

Test(renewal, staged_files_are_better_than_a_certificate_at_its_end)
{
    put_pair(ISSUE(.issuer = ca, .end_s = CERTIFICATES_LAST_MS / 1000 - 1));
    start(TLS);
    put_pair(ISSUE(.issuer = next_ca));
    cr_assert_not(loads(), "its CA is still missing");
    cr_assert_leq(renewal.due_ms, clock_boot_ms(), "the next try does not wait");
    put("ca", next_ca, NULL);
    cr_assert(loads());
    cr_assert(is_in_use(&file.config.tls.cert) && is_in_use(&file.config.tls.ca));
}

Test(renewal, a_certificate_at_its_end_is_no_reason_to_drop_the_ca_of_other_nodes)
{
    put_pair(ISSUE(.issuer = ca, .end_s = CERTIFICATES_LAST_MS / 1000 - 1));
    put("ca", ca, next_ca);
    start(TLS);
    put_pair(ISSUE(.issuer = next_ca));
    put("ca", next_ca, NULL);
    cr_assert(loads());
    cr_assert(is_in_use(&file.config.tls.cert));
    cr_assert_not(is_in_use(&file.config.tls.ca));
}

Test(renewal, the_files_for_peers_do_not_depend_on_those_for_clients)
{
    put("peer-cert", first, NULL);
    put("peer-key", first, NULL);
    start(TLS ", peers: {cert: peer-cert, key: peer-key, ca: ca}");
    cr_assert_eq(unlink("cert"), 0);
    put("peer-cert", ISSUE(.issuer = ca, .key = first->key), NULL);
    cr_assert(loads());
    cr_assert(is_in_use(&file.config.tls.peers.cert));
    cr_assert_eq(count("log", "tls.cert: cannot read"), 1);
}

Test(renewal, a_pipe_is_not_opened, .timeout = 60)
{
    start(TLS);
    cr_assert(unlink("key") == 0 && mkfifo("key", 0600) == 0);
    put("cert", ISSUE(.issuer = ca, .key = first->key), NULL);
    cr_assert(loads());
}

Test(renewal, the_setting_and_the_paths_of_the_last_reload_count)
{
    start(TLS ", autoReload: false");
    put_pair(ISSUE(.issuer = ca));
    configure("cert: peer-cert, key: peer-key, ca: ca");
    cr_assert_not(loads());
    put("peer-cert", first, NULL);
    put("peer-key", first, NULL);
    cr_assert_eq(reload_file(&file, "n", NULL), 0);
    put("peer-cert", ISSUE(.issuer = ca, .key = first->key), NULL);
    cr_assert(loads());
    cr_assert(is_in_use(&file.config.tls.cert));
}
