/* test_tls.c - a real gateway with a certificate: HTTPS, HTTP/2, and certificates that change. */
#include <fcntl.h>
#include <nghttp2/nghttp2.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "fake_node.h"
#include "tests/unit/lib/certificate.h"

#define BASE "/db/api/v1"

static struct fake fake;
static char folder[64], settings[512];

static void configure(const char *more)
{
    snprintf(settings, sizeof(settings),
             "tls: {cert: %s/server.crt, key: %s/server.key, ca: %s/server.crt}\n%s", folder,
             folder, folder, more);
}

static void start(void)
{
    stpcpy(folder, "/tmp/insi-tls-XXXXXX");
    cr_assert_not_null(mkdtemp(folder));
    certificate_make(folder, "first");
    configure("");
}

static void stop(void)
{
    char path[96];
    fake_stop(&fake);
    snprintf(path, sizeof(path), "%s/server.crt", folder);
    unlink(path);
    snprintf(path, sizeof(path), "%s/server.key", folder);
    unlink(path);
    rmdir(folder);
}

TestSuite(tls, .init = start, .fini = stop, .timeout = 60);

struct tls_client {
    SSL_CTX *context;
    SSL *ssl;
    int fd;
    nghttp2_hd_inflater *hpack;
};

/* False when there is no handshake. Nothing that the test plays is needed for one. */
static bool tls_connect(struct tls_client *client, int max_version, const char *alpn)
{
    client->context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_security_level(client->context, 0);
    SSL_CTX_set_min_proto_version(client->context, TLS1_VERSION);
    SSL_CTX_set_max_proto_version(client->context, max_version);
    client->ssl = SSL_new(client->context);
    if (alpn != NULL)
        SSL_set_alpn_protos(client->ssl, (const unsigned char *)alpn, (unsigned)strlen(alpn));
    cr_assert_eq(nghttp2_hd_inflate_new(&client->hpack), 0);
    client->fd = client_connect(&fake);
    SSL_set_fd(client->ssl, client->fd);
    return SSL_connect(client->ssl) == 1;
}

static void tls_close(struct tls_client *client)
{
    if (client->hpack != NULL)
        nghttp2_hd_inflate_del(client->hpack);
    client->hpack = NULL;
    SSL_free(client->ssl);
    SSL_CTX_free(client->context);
    close(client->fd);
}

static bool chose(const struct tls_client *client, const char *protocol)
{
    const unsigned char *chosen;
    unsigned len;
    SSL_get0_alpn_selected(client->ssl, &chosen, &len);
    return len == strlen(protocol) && memcmp(chosen, protocol, len) == 0;
}

static void expect_name(const char *name)
{
    struct tls_client client;
    char found[64] = "";
    cr_assert(tls_connect(&client, TLS1_3_VERSION, NULL));
    X509 *certificate = SSL_get1_peer_certificate(client.ssl);
    X509_NAME_get_text_by_NID(X509_get_subject_name(certificate), NID_commonName, found,
                              sizeof(found));
    cr_assert_str_eq(found, name);
    X509_free(certificate);
    tls_close(&client);
}

Test(tls, https_is_spoken_from_tls_1_2_on)
{
    static const int versions[] = {TLS1_2_VERSION, TLS1_3_VERSION};
    struct tls_client client;
    fake_start(&fake, settings);
    for (size_t i = 0; i < sizeof(versions) / sizeof(versions[0]); i++) {
        char bytes[1024];
        cr_assert(tls_connect(&client, versions[i], NULL));
        size_t len = client_format(bytes, sizeof(bytes), "GET", BASE "/ping", fake_root(), NULL);
        cr_assert_eq(SSL_write(client.ssl, bytes, (int)len), (int)len);
        int got = SSL_read(client.ssl, bytes, sizeof(bytes) - 1);
        cr_assert_gt(got, 12);
        cr_assert_eq(memcmp(bytes, "HTTP/1.1 200", 12), 0);
        tls_close(&client);
    }
    cr_assert_not(tls_connect(&client, TLS1_1_VERSION, NULL));
    tls_close(&client);
}

Test(tls, clear_text_is_not_answered_on_an_https_port)
{
    fake_start(&fake, settings);
    int fd = client_connect(&fake);
    client_send(fd, "GET /healthz HTTP/1.1\r\n\r\n", 25);
    struct answer answer;
    cr_assert_not(client_read(&fake, fd, &answer, true));
    close(fd);
}

Test(tls, http_2_is_offered_unless_it_is_switched_off)
{
    static const char both[] = "\x02h2\x08http/1.1";
    struct tls_client client;
    fake_start(&fake, settings);
    cr_assert(tls_connect(&client, TLS1_3_VERSION, both));
    cr_assert(chose(&client, "h2"));
    tls_close(&client);
    cr_assert(tls_connect(&client, TLS1_3_VERSION, "\x08http/1.1"));
    cr_assert(chose(&client, "http/1.1"));
    tls_close(&client);
    configure("gateway: {processes: 1, http2: false}\n");
    fake_reload(&fake, settings);
    cr_assert(tls_connect(&client, TLS1_3_VERSION, both));
    cr_assert(chose(&client, "http/1.1"));
    tls_close(&client);
}

Test(tls, a_reload_takes_a_new_certificate_and_keeps_the_old_one_when_it_is_bad)
{
    char path[96];
    fake_start(&fake, settings);
    expect_name("first");
    certificate_make(folder, "second");
    expect_name("first"); /* not before the reload */
    fake_reload(&fake, settings);
    expect_name("second");
    snprintf(path, sizeof(path), "%s/server.key", folder);
    cr_assert_eq(truncate(path, 10), 0);
    fake_reload(&fake, settings);
    expect_name("second");
    cr_assert(fake_log_contains(&fake, "certificate_refused"));
}

Test(tls, a_connection_that_was_silent_over_a_reload_still_gets_its_handshake)
{
    struct tls_client client;
    fake_start(&fake, settings);
    int fd = client_connect(&fake);
    fake_pass_ms(&fake, 50); /* accepted */
    for (unsigned i = 0; i < 3; i++)
        fake_reload(&fake, settings);
    cr_assert(tls_connect(&client, TLS1_3_VERSION, NULL));
    tls_close(&client);
    client.context = SSL_CTX_new(TLS_client_method());
    client.ssl = SSL_new(client.context);
    client.fd = fd;
    SSL_set_fd(client.ssl, fd);
    cr_assert_eq(SSL_connect(client.ssl), 1);
    tls_close(&client);
}

/* curl speaks HTTP/2. Its output ends with the status and the version of HTTP. Nothing here needs
 * the played node's help. */
static void curl(const char *arguments, const char *target, const char *expected)
{
    char command[1024], output[1024] = "";
    int len = snprintf(command, sizeof(command),
                       "curl -sk --http2 -m 20 -w ' %%{http_code} %%{http_version}' "
                       "-H 'Authorization: %s' %s 'https://127.0.0.1:%u" BASE "%s'",
                       fake_root(), arguments, fake.port, target);
    cr_assert(len > 0 && (size_t)len < sizeof(command));
    FILE *pipe = popen(command, "r"); // NOLINT(bugprone-command-processor): our own command
    cr_assert_not_null(pipe);
    output[fread(output, 1, sizeof(output) - 1, pipe)] = '\0';
    pclose(pipe);
    cr_assert_not_null(strstr(output, expected), "%s: %s", command, output);
}

Test(tls, http_2_has_the_same_answers)
{
    fake_start(&fake, settings);
    curl("", "/ping", "\"status\":\"ok\"");
    curl("", "/ping", " 200 2");
    curl("", "/get?key=k", "NOT_FOUND");
    curl("", "/get?key=k", " 404 2");
    curl("-d '{bad'", "/set", " 400 2");
    curl("-X PUT", "/set", " 405 2");
    curl("-I", "/ping", " 200 2");
    configure("limits: {maxBody: 64KiB}\n");
    fake_reload(&fake, settings);
    curl("--data-binary \"$(printf %100000s)\"", "/set", "PAYLOAD_TOO_LARGE");
    curl("--data-binary \"$(printf %100000s)\"", "/set", " 413 2");
}

/* ---- frames of HTTP/2, by hand ---- */

static void put_frame(struct tls_client *client, int type, int flags, uint32_t stream,
                      const void *payload, size_t len)
{
    uint8_t frame[16384 + 9] = {
        (uint8_t)(len >> 16),    (uint8_t)(len >> 8),    (uint8_t)len,
        (uint8_t)type,           (uint8_t)flags,         (uint8_t)(stream >> 24),
        (uint8_t)(stream >> 16), (uint8_t)(stream >> 8), (uint8_t)stream};
    if (len > 0)
        memcpy(frame + 9, payload, len);
    cr_assert_eq(SSL_write(client->ssl, frame, (int)len + 9), (int)len + 9);
}

static void begin_http_2(struct tls_client *client)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    cr_assert(tls_connect(client, TLS1_3_VERSION, "\x02h2"));
    cr_assert_eq(SSL_write(client->ssl, preface, sizeof(preface) - 1), sizeof(preface) - 1);
    put_frame(client, 4, 0, 0, NULL, 0);
}

/* HEADERS of a request for a path that is not indexed. method: of HPACK's static table. */
static void put_request(struct tls_client *client, uint32_t stream, int method, const char *path,
                        bool has_body)
{
    const struct slice bytes = slice_text(path);
    uint8_t block[128] = {(uint8_t)(0x80 | method), 0x87, 0x04, (uint8_t)bytes.len};
    memcpy(block + 4, bytes.data, bytes.len);
    put_frame(client, 1, 0x4 | (has_body ? 0 : 0x1), stream, block, 4 + bytes.len);
}

/* Every block of a connection has to pass here, because later ones refer to it. */
static int status_of(struct tls_client *client, const uint8_t *block, size_t len)
{
    int status = 0;
    for (int flags = 0; (flags & NGHTTP2_HD_INFLATE_FINAL) == 0;) {
        nghttp2_nv field;
        ssize_t used = nghttp2_hd_inflate_hd2(client->hpack, &field, &flags, block, len, 1);
        cr_assert_geq(used, 0);
        block += used;
        len -= (size_t)used;
        if ((flags & NGHTTP2_HD_INFLATE_EMIT) != 0 && status == 0) /* it comes first */
            status = (int)strtol((const char *)field.value, NULL, 10);
    }
    nghttp2_hd_inflate_end_headers(client->hpack);
    return status;
}

#define ANY_STREAM 0

/* The next status on this stream; 0: the connection has ended. Skips those of other streams. */
static int await_answer(struct tls_client *client, uint32_t stream)
{
    uint8_t head[9], payload[65536];
    for (;;) {
        size_t got = 0, len = sizeof(head);
        while (got < sizeof(head)) {
            int count = SSL_read(client->ssl, head + got, (int)(sizeof(head) - got));
            if (count <= 0)
                return 0;
            got += (size_t)count;
        }
        len = (size_t)head[0] << 16 | (size_t)head[1] << 8 | head[2];
        for (got = 0; got < len;) {
            int count = SSL_read(client->ssl, payload + got, (int)(len - got));
            if (count <= 0)
                return 0;
            got += (size_t)count;
        }
        int status = head[3] == 1 ? status_of(client, payload, len) : 0;
        if (head[8] != stream && (stream != ANY_STREAM || head[8] == 0))
            continue;
        if (head[3] == 1)
            return status;
        cr_assert(head[3] != 3, "the stream was reset");
    }
}

#define HPACK_GET 2
#define HPACK_POST 3

Test(tls, priorities_of_idle_streams_cost_nobody_the_connection)
{
    static const uint8_t priority[] = {0, 0, 0, 0, 200};
    struct tls_client client;
    configure("limits: {maxBody: 1KiB}\n");
    fake_start(&fake, settings);
    begin_http_2(&client);
    for (uint32_t stream = 3; stream <= 11; stream += 2) /* as Firefox did */
        put_frame(&client, 2, 0, stream, priority, sizeof(priority));
    fake_pass_ms(&fake, 13000); /* a request would have had to arrive */
    put_request(&client, 13, HPACK_GET, "/healthz", false);
    cr_assert_eq(await_answer(&client, 13), 200);
    tls_close(&client);
}

Test(tls, unknown_frames_are_skipped_in_silence)
{
    struct tls_client client;
    fake_start(&fake, settings);
    begin_http_2(&client);
    for (int type = 0x0b; type < 0x40; type++)
        put_frame(&client, type, 0, 0, "grease", 6);
    put_request(&client, 1, HPACK_GET, "/healthz", false);
    cr_assert_eq(await_answer(&client, 1), 200);
    cr_assert_not(fake_log_contains(&fake, "skipping frame"));
    tls_close(&client);
}

/* Only a body of up to four times the limit is read to its end, for a client that reads late. */
Test(tls, a_body_that_is_too_large_is_sent_at_most_once_and_refused)
{
    char arguments[192], path[96];
    configure("limits: {maxBody: 64KiB, maxValue: 1KiB}\n");
    fake_start(&fake, settings);
    snprintf(path, sizeof(path), "%s/large", folder);
    close(open(path, O_CREAT | O_WRONLY, 0600));
    snprintf(arguments, sizeof(arguments), "--data-binary @%s -w ' %%{http_code} %%{size_upload}'",
             path);
    cr_assert_eq(truncate(path, 200000), 0);
    curl(arguments, "/set", " 413 200000");
    cr_assert_eq(truncate(path, 5000000), 0);
    curl(arguments, "/set", "limits.maxBody\"} 413 ");
    unlink(path);
}

Test(tls, incomplete_bodies_of_a_connection_are_bounded_together)
{
    static char piece[16384];
    struct tls_client client;
    unsigned refused = 0;
    memset(piece, ' ', sizeof(piece));
    configure("limits: {maxBody: 64KiB, maxValue: 1KiB}\n"); /* 2 MiB for a connection */
    fake_start(&fake, settings);
    begin_http_2(&client);
    for (uint32_t stream = 1; stream < 100; stream += 2) {
        put_request(&client, stream, HPACK_POST, BASE "/set", true);
        for (unsigned i = 0; i < 4; i++)
            put_frame(&client, 0, 0, stream, piece, sizeof(piece));
    }
    for (uint32_t stream = 1; stream < 100; stream += 2)
        put_frame(&client, 0, 1, stream, "", 0);
    for (unsigned i = 0; i < 50; i++) { /* they need not come in the order of the streams */
        int status = await_answer(&client, ANY_STREAM);
        cr_assert(status == 401 || status == 429, "%d", status);
        refused += status == 429;
    }
    cr_assert_eq(refused, 50 - 32);
    tls_close(&client);
}
