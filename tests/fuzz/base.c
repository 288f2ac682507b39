/* base.c - the configuration file. */
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/backup/archive/archive.h"
#include "base/backup/backup.h"
#include "base/backup/rescue.h"
#include "base/base64.h"
#include "base/clock.h"
#include "base/config/config.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/model/signed_token.h"
#include "base/os/file.h"
#include "base/temporary/node.h"
#include "tests/fuzz/fuzz.h"

static void count_error(const char *message, void *arg)
{
    CHECK(strncmp(message, "f.yaml", 6) == 0);
    ++*(unsigned *)arg;
}

/* There is no encoder, so this checks that a configuration is valid or its errors are reported. */
static void try_config(struct slice input)
{
    struct config config;
    unsigned errors = 0;
    int error = config_parse(&config, input, "f.yaml", count_error, &errors);
    CHECK(error == (errors > 0 ? E_INVALID : 0));
    if (error != 0)
        return;
    CHECK(config.node_count > 0 && config_find_node(&config, config.nodes[0].id) != NULL);
    config_fini(&config);
}

static void give_configs(void (*add)(struct slice seed))
{
    static const char sections[] = "instanceSecret: a secret of some length, 32 or more\n"
                                   "rootPrefix: \"root_\"\n"
                                   "defaultLeader: node0\n"
                                   "dataDir: /var/lib/insi\n"
                                   "cache: {defaultTTL: 1h30m, maxTTL: 24h, maxBytes: 64MiB}\n"
                                   "sessions: {allowedOrigins: [\"https://example.org\"]}\n"
                                   "raft: {electionTimeout: 1s, reads: readindex}\n"
                                   "nodes:\n"
                                   "  node0: &a\n"
                                   "    nodeSecret: another secret, of 32 characters or more\n"
                                   "    raftBinding: 127.0.0.1:7000\n"
                                   "    httpBinding: '[::1]:7001'\n";
    char *template = config_template(CONFIG_TEMPLATE_CLUSTER);
    add(slice_text(template));
    add(slice_text(sections));
    free(template);
}

/* ---- durations and sizes ---- */

static void try_amount(struct slice input)
{
    uint64_t value;
    (void)config_parse_duration(input, &value);
    (void)config_parse_size(input, &value);
}

static void give_amounts(void (*add)(struct slice seed))
{
    add(slice_text("1h30m5s250ms"));
    add(slice_text("64MiB"));
    add(slice_text("18446744073709551615"));
}

/* ---- short-lived tokens ---- */

static struct hash_key *signing_key(void)
{
    static struct hash_key *key;
    key = key != NULL ? key : signed_token_key(slice_text("a secret"));
    return key;
}

static bool open_token(struct slice text, struct buf *again)
{
    uint8_t *space = mem_alloc(text.len + 1);
    struct signed_token token;
    const bool is_valid = signed_token_open(signing_key(), text, space, &token);
    if (is_valid)
        signed_token_sign(signing_key(), &token, again);
    free(space);
    return is_valid;
}

/* Damage never passes the signature. So this also signs the input, to reach the parser behind. */
static void try_token(struct slice input)
{
    uint8_t signature[SHA256_BYTES];
    char seal[BASE64_LEN(SHA256_BYTES) + 1];
    struct buf text, first, second;
    buf_init(&text, SIZE_MAX);
    buf_init(&first, LIMIT_HEADER_BYTES);
    buf_init(&second, LIMIT_HEADER_BYTES);
    CHECK(!open_token(input, &first));
    hash_key_hmac(signing_key(), input, signature);
    base64_url_encode(slice_of(signature, sizeof(signature)), seal);
    buf_append(&text, input.data, input.len);
    CHECK(buf_printf(&text, ".%s", seal) == 0);
    if (open_token(buf_slice(&text), &first)) {
        CHECK(open_token(buf_slice(&first), &second));
        CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    }
    buf_fini(&text);
    buf_fini(&first);
    buf_fini(&second);
}

static void give_tokens(void (*add)(struct slice seed))
{
    static const char topics[] = "user/7/*\0user/7";
    const struct signed_token tokens[] = {{.deadline_ms = 1, .rights = TOKEN_ALL_RIGHTS},
                                          {.apikey = {"0123456789a"},
                                           .deadline_ms = UINT64_MAX,
                                           .rights = TOKEN_SUBSCRIBE,
                                           .prefix = {"user/", 5},
                                           .topics = {topics, sizeof(topics)}},
                                          {.deadline_ms = 1, .visitor = 1, .subscribers = 5},
                                          {.deadline_ms = 1,
                                           .prefix = {"user/", 5},
                                           .topics = {topics, sizeof(topics)},
                                           .visitor = UINT64_MAX,
                                           .requests_per_second = 20,
                                           .subject = {"ada", 3}}};
    for (size_t i = 0; i < sizeof(tokens) / sizeof(tokens[0]); i++) {
        struct buf text;
        buf_init(&text, LIMIT_HEADER_BYTES);
        signed_token_sign(signing_key(), &tokens[i], &text);
        add(slice_of(text.data, text.len - 1 - BASE64_URL_LEN(SHA256_BYTES)));
        buf_fini(&text);
    }
}

/* Most damage to a token's text only breaks its base64. So this takes the claims as bytes. */
static void try_claims(struct slice input)
{
    char *text = mem_alloc(sizeof("insi_t1.") + BASE64_LEN(input.len));
    for (unsigned version = 1; version <= 2; version++) {
        const int head = snprintf(text, sizeof("insi_t1."), "insi_t%u.", version);
        try_token(slice_of(text, (size_t)head + base64_url_encode(input, text + head)));
    }
    free(text);
}

/* Subject, prefix and topics are empty, short, or at their bounds. */
static void give_claims(void (*add)(struct slice seed))
{
    enum { HEAD = TOKEN_ID_BYTES + 9, COUNTS = 24 };
    static const size_t lengths[] = {0, 5, LIMIT_TOKEN_SUBJECT_BYTES, LIMIT_KEY_BYTES};
    uint8_t
        claims[HEAD + COUNTS + 2 * (LIMIT_KEY_BYTES + 1) + LIMIT_TOKEN_TOPICS_BYTES + LIMIT_TOPICS];
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++) {
        for (unsigned version = 1; version <= 2; version++) {
            size_t len = HEAD;
            memset(claims, 'a', sizeof(claims));
            if (version == 2) {
                len += COUNTS + MIN(lengths[i], LIMIT_TOKEN_SUBJECT_BYTES);
                claims[len++] = '\0';
            }
            len += lengths[i];
            claims[len++] = '\0';
            add(slice_of(claims, len));
            for (unsigned topic = 0; topic < LIMIT_TOPICS; topic++) {
                len += MIN(lengths[i], LIMIT_TOKEN_TOPICS_BYTES / LIMIT_TOPICS);
                claims[len++] = '\0';
            }
            add(slice_of(claims, len));
        }
    }
}

/* ---- the point of a rescue ---- */

static void try_point(struct slice input)
{
    char text[64], again[CLOCK_RFC3339_BYTES];
    struct rescue_point point, second;
    snprintf(text, sizeof(text), "%.*s", (int)input.len,
             input.len > 0 ? (const char *)input.data : "");
    if (rescue_point_parse(&point, text) != 0 || point.index != 0)
        return;
    clock_format_rfc3339(point.wall_ms, again);
    CHECK(rescue_point_parse(&second, again) == 0);
    CHECK(second.wall_ms == point.wall_ms || strncmp(again, "9999", 4) == 0);
}

static void give_points(void (*add)(struct slice seed))
{
    add(slice_text("4711"));
    add(slice_text("2027-01-31T09:30:00Z"));
    add(slice_text("2028-02-29 23:59:59.123456-09:30"));
    add(slice_text("Sun Jan 31 10:30:00 PM CET 2027"));
    add(slice_text("Sun, 31 Jan 2027 10:30:00 +0100"));
    add(slice_text("Sun 2027-01-31 09:30 am UTC"));
}

static char archive_folder[] = "/tmp/insi-fuzz-XXXXXX";
static const struct archive archive = {archive_folder, "0123456789abcdef"};
static const struct archive_file archive_log = {.first = 7, .last = 9};
static const struct archive_file archive_backup = {.is_backup = true, .first = 6, .last = 6};

static void remove_archive(void)
{
    (void)path_remove_tree(archive_folder);
}

static void make_archive(void)
{
    static bool is_made;
    char path[ARCHIVE_PATH_BYTES];
    if (is_made)
        return;
    is_made = true;
    CHECK(mkdtemp(archive_folder) && atexit(remove_archive) == 0);
    CHECK(path_make_folder(dirname(archive_path(path, &archive, &archive_log))) == 0);
}

/* With a right checksum, so that the decoder's result counts. The id (NULL) has none. */
static void store_archive(const struct archive_file *file, struct slice content)
{
    char path[ARCHIVE_PATH_BYTES];
    uint8_t sum[SHA256_BYTES];
    const struct slice end = slice_of(sum, file ? sizeof(sum) : 0);
    make_archive();
    hash_sha256(content, sum);
    const int fd = open(archive_path(path, &archive, file), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    CHECK(fd >= 0 && file_write(fd, content) == 0 && file_write(fd, end) == 0);
    CHECK(ftruncate(fd, (off_t)(content.len + end.len)) == 0 && close(fd) == 0);
}

static int encode_archived(void *out, const struct archive_head *head,
                           const struct archive_entry *entry)
{
    uint8_t bytes[ARCHIVE_HEAD_BYTES];
    archive_head_encode(bytes, head);
    if (entry->index == archive_log.first)
        buf_append(out, bytes, sizeof(bytes));
    return archive_entry_encode(out, entry);
}

static void try_archive(struct slice input)
{
    struct buf again;
    buf_init(&again, ARCHIVE_EXCERPT_BYTES_MAX);
    store_archive(&archive_log, input);
    const int error = archive_read_log(&archive, &archive_log, encode_archived, &again);
    CHECK(error == 0 ? slice_equal(input, buf_slice(&again))
                     : error == E_CORRUPT || error == E_FOREIGN || error == E_VERSION);
    buf_fini(&again);
}

static void give_archives(void (*add)(struct slice seed))
{
    const struct archive_head head = {"0123456789abcdef", 1, 9, 5000, -3};
    const struct archive_entry entries[] = {{7, 1, 4000, slice_text("first")},
                                            {8, 2, 0, slice_text("")},
                                            {9, 2, 4001, slice_text("x")}};
    struct buf seed;
    buf_init(&seed, ARCHIVE_EXCERPT_BYTES_MAX);
    for (size_t i = 0; i < sizeof(entries) / sizeof(entries[0]); i++)
        CHECK(encode_archived(&seed, &head, &entries[i]) == 0);
    add(buf_slice(&seed));
    buf_fini(&seed);
}

static void try_backup(struct slice input)
{
    struct backup_head head;
    store_archive(&archive_backup, input);
    const int error = archive_check_backup(&archive, &archive_backup);
    if (error == E_CORRUPT || error == E_FOREIGN || error == E_VERSION)
        return;
    CHECK(error == 0 && backup_decode_head(&head, input.data) == 0);
    CHECK(head.index == archive_backup.last && backup_bytes(&head) == input.len + SHA256_BYTES);
}

/* Each worker's file is one zero. */
static void give_backups(void (*add)(struct slice seed))
{
    enum { SUMMED = ARCHIVE_CLUSTER_BYTES + (BACKUP_FILES - 1) * SHA256_BYTES };
    uint8_t seed[BACKUP_HEAD_BYTES + SUMMED + SHA256_BYTES + BACKUP_FILES - 1] = {0};
    uint8_t *manifest = seed + BACKUP_HEAD_BYTES;
    struct backup_head head = {.index = archive_backup.last};
    for (unsigned i = 0; i < BACKUP_FILES; i++) {
        backup_file_name(head.files[i].name, i);
        head.files[i].bytes = i == 0 ? SUMMED + SHA256_BYTES : 1;
    }
    backup_encode_head(seed, &head);
    memcpy(manifest, archive.cluster, ARCHIVE_CLUSTER_BYTES);
    for (size_t at = ARCHIVE_CLUSTER_BYTES; at < SUMMED; at += SHA256_BYTES)
        hash_sha256(slice_of("", 1), manifest + at);
    hash_sha256(slice_of(manifest, SUMMED), manifest + SUMMED);
    store_archive(&archive_backup, slice_of(seed, sizeof(seed)));
    CHECK(archive_check_backup(&archive, &archive_backup) == 0);
    add(slice_of(seed, sizeof(seed)));
}

static int find_archived(void *, const struct archive_file *file)
{
    char path[ARCHIVE_PATH_BYTES];
    CHECK(file->first > 0 && file->first <= file->last && file->last <= INT64_MAX);
    return path_find(archive_path(path, &archive, file));
}

/* The input is the content of the id, and a name in the archive or in the folder of a day. */
static void try_archive_names(struct slice input)
{
    char id[ARCHIVE_PATH_BYTES], path[PATH_JOIN_BYTES], name[128];
    struct archive opened;
    store_archive(NULL, input);
    const int error = archive_open(&opened, archive_folder);
    CHECK(error == 0 ? input.len == 2 * ARCHIVE_CLUSTER_BYTES + 1 : error == E_CORRUPT);
    snprintf(name, sizeof(name), "%.*s", (int)input.len,
             input.len > 0 ? (const char *)input.data : "");
    path_join(path, archive_folder, name);
    if (!strstr(name, "..") && link(archive_path(id, &archive, NULL), path) == 0)
        CHECK(archive_walk(&archive, find_archived, NULL) == 0 && unlink(path) == 0);
}

static void give_archive_names(void (*add)(struct slice seed))
{
    add(slice_text("000102030405060708090a0b0c0d0e0f\n"));
    add(slice_text("00000000000000000012-1800000000000.backup"));
    add(slice_text("1970-01-01/00000000000000000010-00000000000000000012.log"));
    add(slice_text("2028-02-29"));
}

static void check_logged_field(enum log_level, const char *line, void *text)
{
    char value[LOG_LINE_BYTES];
    temporary_read_field(line, " detail=", value, sizeof(value));
    CHECK(strcmp(value, text) == 0);
}

/* The input is a line, and then a value that is short enough to be logged whole. */
static void try_log_field(struct slice input)
{
    char value[TEMPORARY_WORD_BYTES];
    char *text = strndup(input.len > 0 ? (const char *)input.data : "", input.len);
    CHECK(text);
    temporary_read_field(text, " detail=", value, sizeof(value));
    CHECK(strnlen(value, sizeof(value)) < sizeof(value));
    text[strnlen(text, LOG_LINE_BYTES / 16)] = '\0';
    log_set_hook(check_logged_field, text);
    log_write(LOG_LEVEL_ERROR, "rescue_refused", &LOG_STR("detail", text), 1);
    log_set_hook(NULL, NULL);
    free(text);
}

static void give_log_fields(void (*add)(struct slice seed))
{
    add(slice_text("event=rescue_refused detail=plain reason=gap\nnext"));
    add(slice_text(" detail=\"a \\\"b\\\" \\\\ \\u00c3\\u00a9\" before=7"));
}

const struct fuzz_target fuzz_targets[] = {{"config", try_config, give_configs},
                                           {"amount", try_amount, give_amounts},
                                           {"token", try_token, give_tokens},
                                           {"claims", try_claims, give_claims},
                                           {"archive", try_archive, give_archives},
                                           {"backup", try_backup, give_backups},
                                           {"archive-names", try_archive_names, give_archive_names},
                                           {"rescue-point", try_point, give_points},
                                           {"log-field", try_log_field, give_log_fields},
                                           {NULL, NULL, NULL}};
