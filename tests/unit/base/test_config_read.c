/* cluster.yaml as people write it: variables, files of secrets, and texts that cannot work. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/config/config.h"
#include "base/config/config_yaml.h"
#include "base/config/node_paths.h"
#include "base/error.h"
#include "base/os/path.h"

static char reported[8192], folder[64];

static void collect(const char *message, void *)
{
    size_t len = strlen(reported);
    snprintf(reported + len, sizeof(reported) - len, "%s\n", message);
}

static int read_as(struct config *config, const char *text, const struct config_reading *reading)
{
    reported[0] = '\0';
    return config_read(config, slice_text(text), "f.yaml", reading, collect, NULL);
}

static const struct config_reading as_n0 = {.role = CONFIG_FOR_NODE, .node = "n0"};

static void begin(void)
{
    snprintf(folder, sizeof(folder), "/tmp/insi-config-XXXXXX");
    cr_assert_not_null(mkdtemp(folder));
    cr_assert_eq(chdir(folder), 0);
    setenv("HOME", "/home/me", 1);
    setenv("SECRET", "s3cret", 1);
    setenv("EMPTY", "", 1);
    unsetenv("UNSET");
}

static void end(void)
{
    cr_assert_eq(path_remove_tree(folder), 0);
}

TestSuite(config_read, .init = begin, .fini = end);

#define NODE(more)                                                                                 \
    "nodes:\n  n0: {raftBinding: '127.0.0.1:1', httpBinding: '127.0.0.1:2', " more "}\n"
#define TEXT(secret, prefix, data)                                                                 \
    "instanceSecret: " secret "\nrootPrefix: " prefix "\ndefaultLeader: n0\ndataDir: " data "\n"
#define GOOD TEXT("a", "r", "d") NODE("nodeSecret: s")

static void expect_refused(const char *text, const char *expected)
{
    struct config config;
    cr_expect_eq(read_as(&config, text, &as_n0), E_INVALID, "%s", text);
    cr_expect_str_eq(reported, expected, "%s\nwanted\n%s\ngot\n%s", text, expected, reported);
}

Test(config_read, variables_are_replaced)
{
    struct config config;
    setenv("PORT", "81", 1);
    cr_assert_eq(read_as(&config,
                         TEXT("${SECRET}", "${UNSET:-pre fix}", "~/${UNSET:-a}/${SECRET}")
                             NODE("nodeSecret: 'x${SECRET}', adminBinding: "
                                  "'127.0.0.1:${PORT}'") "limits: {maxBody: "
                                                         "'${EMPTY}', maxValue: "
                                                         "'${EMPTY:-3KB}'}\n"
                                                         "sessions: {allowedOrigins: "
                                                         "['https://"
                                                         "${SECRET}.org']}\n",
                         &as_n0),
                 0, "%s", reported);
    cr_expect_str_eq(config.instance_secret, "s3cret");
    cr_expect_str_eq(config.root_prefix, "pre fix");
    cr_expect_str_eq(config.data_dir, "/home/me/a/s3cret");
    cr_expect_str_eq(config.nodes[0].node_secret, "x${SECRET}", "only the whole text is one");
    cr_expect_eq(config.nodes[0].admin.port, 81);
    cr_expect_eq(config.limits.max_body_bytes, 8 << 20, "an empty variable leaves it out");
    cr_expect_eq(config.limits.max_value_bytes, 3072);
    cr_expect_str_eq(config.sessions.allowed_origins.texts[0], "https://s3cret.org");
    cr_expect_eq(config.note_count, 0);
    config_fini(&config);
}

#define LEFT_OVER                                                                                  \
    " a placeholder that nobody has filled in; only ${NAME} and ${NAME:-default} are replaced\n"

Test(config_read, what_nobody_filled_in_is_refused)
{
    static const char *const placeholders[] = {"$SECRET", "'{{ secret }}'", "<%= secret %>",
                                               "${SECRET:?}", "$(cat secret)"};
    char text[512];
    for (size_t i = 0; i < sizeof(placeholders) / sizeof(placeholders[0]); i++) {
        snprintf(text, sizeof(text),
                 "instanceSecret: %s\nrootPrefix: r\ndefaultLeader: n0\n"
                 "dataDir: d\n" NODE("nodeSecret: s"),
                 placeholders[i]);
        expect_refused(text, "f.yaml:1: instanceSecret: is" LEFT_OVER);
    }
    expect_refused(TEXT("${UNSET}", "{{ r }}", "${UNSET}/d") NODE("nodeSecret: s"),
                   "f.yaml:1: instanceSecret: the environment variable UNSET is not set\n"
                   "f.yaml:2: rootPrefix: is a placeholder that nobody has filled in\n"
                   "f.yaml:4: dataDir: the environment variable UNSET is not set\n");
    expect_refused(TEXT("a", "r", "'{{ data }}/x'") NODE("nodeSecret: s"),
                   "f.yaml:4: dataDir: contains" LEFT_OVER);
    expect_refused(TEXT("a", "r", "~you/x") NODE("nodeSecret: s"),
                   "f.yaml:4: dataDir: begins with ~; write the whole path\n");
    expect_refused(GOOD "cache: {maxBytes: '${UNSET}'}\n",
                   "f.yaml:7: cache.maxBytes: the environment variable UNSET is not set\n");
}

Test(config_read, secrets_that_only_contain_dollars_or_braces_are_taken)
{
    static const char *const secrets[] = {"$kjh23", "a$SECRET", "${SECRET}x", "{{", "$1A", "x“y”z"};
    struct config config;
    char text[512];
    for (size_t i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++) {
        snprintf(text, sizeof(text),
                 "instanceSecret: '%s'\nrootPrefix: r\ndefaultLeader: n0\n"
                 "dataDir: d\n" NODE("nodeSecret: s"),
                 secrets[i]);
        cr_assert_eq(read_as(&config, text, &as_n0), 0, "%s", reported);
        cr_expect_str_eq(config.instance_secret, secrets[i]);
        config_fini(&config);
    }
}

Test(config_read, characters_that_nobody_sees_are_named)
{
    expect_refused(TEXT("“a”", "a\u00a0b", "d") NODE("nodeSecret: s"),
                   "f.yaml:1: instanceSecret: contains a typographic quote (“)\n"
                   "f.yaml:2: rootPrefix: contains a no-break space (U+00A0)\n");
    setenv("SECRET", "abc\r", 1);
    expect_refused(TEXT("${SECRET}", "r", "d") NODE("nodeSecret: s"),
                   "f.yaml:1: instanceSecret: contains a carriage return\n");
    expect_refused("instanceSecret:\u00a0a\n\n# b\nrootPrefix: r\n",
                   "f.yaml:1: not valid YAML: did not find expected <document start> (a "
                   "no-break space (U+00A0))\n");
    expect_refused("instanceSecret:\u00a0a\n" GOOD,
                   "f.yaml:1: not valid YAML: mapping values are not allowed in this context (a "
                   "no-break space (U+00A0))\n");
}

static void write_file(const char *name, const char *text)
{
    FILE *file = fopen(name, "we");
    cr_assert_not_null(file);
    fputs(text, file);
    cr_assert_eq(fclose(file), 0);
}

#define FILES(node_file)                                                                           \
    "instanceSecretFile: instance\nrootPrefix: r\ndefaultLeader: n0\ndataDir: d\n" NODE(           \
        "nodeSecretFile: " node_file) "  n1: {raftBinding: 'h:1', httpBinding: 'h:2', "            \
                                      "nodeSecretFile: elsewhere}\n"

Test(config_read, secrets_may_be_in_files)
{
    struct config config;
    expect_refused(FILES("own"), "f.yaml:1: instanceSecretFile: cannot read instance: No such file "
                                 "or directory\n"
                                 "f.yaml:6: nodes.n0.nodeSecretFile: cannot read own: No such file "
                                 "or directory\n");
    write_file("instance", "\ufeff${SECRET}\r\n");
    write_file("own", "mine");
    cr_assert_eq(read_as(&config, FILES("own"), &as_n0), 0, "%s", reported);
    cr_expect_str_eq(config.instance_secret, "${SECRET}", "the file holds the secret itself");
    cr_expect_str_eq(config.nodes[0].node_secret, "mine");
    cr_expect_null(config.nodes[1].node_secret, "its file may be on another machine");
    config_fini(&config);
    write_file("own", "\n");
    expect_refused(FILES("own"),
                   "f.yaml:6: nodes.n0.nodeSecretFile: cannot read own: it is empty\n");
    expect_refused(FILES("instance, nodeSecret: s"),
                   "f.yaml:6: nodes.n0.nodeSecretFile: cannot be combined with nodeSecret\n");
}

Test(config_read, a_new_node_of_an_old_cluster_gets_its_texts_from_files)
{
    struct config config;
    write_file("instance", "${SECRET}");
    write_file("prefix", "{{ prefix }}\n");
    const char *text = "instanceSecretFile: instance\nrootPrefixFile: prefix\ndefaultLeader: n0\n"
                       "dataDir: d\n" NODE("nodeSecret: s");
    cr_assert_eq(read_as(&config, text, &as_n0), 0, "%s", reported);
    cr_expect_str_eq(config.root_prefix, "{{ prefix }}");
    const struct config_reading client = {.role = CONFIG_FOR_CLIENT};
    config_fini(&config);
    cr_assert_eq(unlink("instance"), 0);
    cr_assert_eq(unlink("prefix"), 0);
    cr_assert_eq(read_as(&config, text, &client), 0, "%s", reported);
    cr_expect_null(config.instance_secret);
    cr_assert_eq(config.note_count, 1, "insic needs no prefix");
    cr_expect_str_eq(config.notes[0], "f.yaml:1: instanceSecretFile: cannot read instance: No such "
                                      "file or directory");
    config_fini(&config);
}

Test(config_read, origins_that_match_no_page_are_corrected)
{
    static const char *const cases[][2] = {
        {"https://app.example.org/", "https://app.example.org"},
        {"app.example.org", "https://app.example.org"},
        {"localhost:3000", "http://localhost:3000"},
        {"https://app.example.org/admin", "https://app.example.org"},
        {"wss://app.example.org", "https://app.example.org"},
        {"*.example.org", "https://*.example.org"},
        {"https://a*.example.org", "https://app.example.org"},
        {"https://a.org,https://b.org", "https://a.org, and one item for each origin"}};
    static const char *const good[] = {"*",
                                       "null",
                                       "https://*.example.org:81",
                                       "HTTP://b:81",
                                       "capacitor://localhost",
                                       "file://",
                                       "https://[::1]:3000"};
    struct config config;
    char text[1024], expected[512];
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        snprintf(text, sizeof(text), GOOD "sessions: {allowedOrigins: ['%s']}\n", cases[i][0]);
        snprintf(expected, sizeof(expected),
                 "f.yaml:7: sessions.allowedOrigins: '%s' matches no page: write scheme and host, "
                 "such as %s\n",
                 cases[i][0], cases[i][1]);
        expect_refused(text, expected);
    }
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        snprintf(text, sizeof(text), GOOD "sessions: {allowedOrigins: ['%s']}\n", good[i]);
        cr_assert_eq(read_as(&config, text, &as_n0), 0, "%s", reported);
        config_fini(&config);
    }
}

#define TWO(first, second)                                                                         \
    TEXT("a", "r", "d")                                                                            \
    "nodes:\n"                                                                                     \
    "  n0: {raftBinding: '" first ", httpBinding: '0.0.0.0:8', nodeSecret: a}\n"                   \
    "  n1: {raftBinding: '" second ", httpBinding: '0.0.0.0:9', nodeSecret: b}\n"
#define NO_REACH(line, id, host)                                                                   \
    "f.yaml:" line ": nodes." id ".raftBinding: other nodes cannot connect to " host               \
    "; add raftAddress with the address of this node's machine\n"

Test(config_read, nodes_that_nobody_can_connect_to_are_refused)
{
    struct config config;
    expect_refused(TWO("0.0.0.0:1'", "[::]:2'"),
                   NO_REACH("6", "n0", "0.0.0.0") NO_REACH("7", "n1", "::"));
    expect_refused(TWO("0.0.0.0:1', raftAddress: '0.0.0.0:1'", "h:2'"),
                   "f.yaml:6: nodes.n0.raftAddress: must be an address that others can connect to, "
                   "not 0.0.0.0\n");
    expect_refused(TWO("0.0.0.0:1', raftAddress: 'h:1'", "0.0.0.0:2', raftAddress: 'H:1'"),
                   "f.yaml:7: nodes.n1.raftAddress: is the same as nodes.n0.raftAddress\n");
    cr_assert_eq(read_as(&config, TWO("0.0.0.0:1'", "10.0.0.2:2'"), &as_n0), 0, "%s", reported);
    cr_expect_eq(config.note_count, 0);
    config_fini(&config);
    cr_assert_eq(read_as(&config,
                         TWO("0.0.0.0:1'", "10.0.0.2:2'") "  n2: {raftBinding: '0.0.0.0:3', "
                                                          "httpBinding: 'h:3', nodeSecret: c}\n",
                         &as_n0),
                 0, "%s", reported);
    cr_assert_eq(config.note_count, 1);
    cr_expect_str_eq(config.notes[0],
                     "f.yaml:6: nodes.n0.raftBinding: defaultLeader and n2 both listen on all "
                     "addresses and have no raftAddress, so they cannot found a new cluster; add "
                     "nodes.n0.raftAddress");
    config_fini(&config);
    const struct config_reading on_host = {.role = CONFIG_FOR_NODE, .node = "n0", .all_here = true};
    cr_assert_eq(read_as(&config, TWO("0.0.0.0:1'", "[::]:2'"), &on_host), 0, "%s", reported);
    cr_expect_str_eq(config.nodes[0].raft_address.host, "127.0.0.1");
    cr_expect_str_eq(config.nodes[1].raft_address.host, "::1");
    cr_expect_str_eq(config.nodes[1].raft.host, "::");
    config_fini(&config);
}

Test(config_read, nodes_of_different_machines_may_have_the_same_binding)
{
    struct config config;
    const char *text = TWO("0.0.0.0:1', raftAddress: 'a:1'", "0.0.0.0:1', raftAddress: 'b:7'");
    cr_assert_eq(read_as(&config, text, &as_n0), 0, "%s", reported);
    cr_expect_str_eq(config.nodes[1].raft_address.host, "b");
    cr_expect_eq(config.nodes[1].raft_address.port, 7);
    cr_expect_str_eq(config.nodes[1].http_address.host, "0.0.0.0");
    char *printed = config_print(&config);
    config_fini(&config);
    cr_assert_eq(config_parse(&config, slice_text(printed), "printed", collect, NULL), 0, "%s",
                 reported);
    free(printed);
    config_fini(&config);
}

Test(config_read, a_file_of_the_system_needs_absolute_paths)
{
    const struct config_reading found = {.role = CONFIG_FOR_NODE, .node = "n0", .is_found = true};
    struct config config;
    cr_expect_eq(read_as(&config, GOOD, &found), E_INVALID);
    cr_expect_str_eq(reported,
                     "f.yaml:4: dataDir: must be an absolute path in " CONFIG_SYSTEM_FILE "\n");
}

#define OLD                                                                                        \
    TEXT("${SECRET}", "r", "~/d")                                                                  \
    NODE("nodeSecret: s") "sessions: {allowedOrigins: ['https://a.org/']}\n"

static void make_data(const char *data)
{
    char path[256];
    snprintf(path, sizeof(path), "%s/n0/log", data);
    cr_assert_eq(path_make_folder(path), 0);
}

Test(config_read, a_node_of_the_first_release_keeps_its_texts)
{
    struct config config;
    make_data("~/d");
    cr_assert_eq(read_as(&config, OLD, &as_n0), 0, "%s", reported);
    cr_expect(config.keeps_text);
    cr_expect_str_eq(config.instance_secret, "${SECRET}");
    cr_expect_str_eq(config.data_dir, "~/d");
    cr_expect_str_eq(config.sessions.allowed_origins.texts[0], "https://a.org/");
    cr_assert_eq(config.note_count, 3);
    cr_expect_str_eq(config.notes[0],
                     "f.yaml:1: instanceSecret: contains a variable; this node was set up with it, "
                     "so the text is used as it stands");
    config_fini(&config);
    const struct config_reading client = {.role = CONFIG_FOR_CLIENT};
    cr_assert_eq(read_as(&config, OLD, &client), 0, "%s", reported);
    cr_expect_str_eq(config.instance_secret, "${SECRET}", "insic needs the same root token");
    config_fini(&config);
}

Test(config_read, a_node_whose_variables_were_replaced_has_them_replaced_again)
{
    struct config config;
    make_data("d");
    write_file("d/n0/" PATH_FILLED_IN, "");
    cr_assert_eq(read_as(&config, TEXT("${SECRET}", "r", "d") NODE("nodeSecret: s"), &as_n0), 0);
    cr_expect_not(config.keeps_text);
    cr_expect_str_eq(config.instance_secret, "s3cret");
    config_fini(&config);
}

Test(config_read, readers_need_only_their_own_settings)
{
    const char *text = TEXT("${UNSET}", "'{{ r'", "d")
        NODE("nodeSecret: '{{ s }}'") "limits: {maxBody: '${UNSET}'}\n";
    const struct config_reading client = {.role = CONFIG_FOR_CLIENT},
                                ctl = {.role = CONFIG_FOR_CTL};
    struct config config;
    cr_assert_eq(read_as(&config, text, &client), 0, "%s", reported);
    cr_assert_eq(config.note_count, 1);
    cr_expect_str_eq(config.notes[0],
                     "f.yaml:1: instanceSecret: the environment variable UNSET is not set");
    config_fini(&config);
    cr_assert_eq(read_as(&config, text, &ctl), 0, "%s", reported);
    config_fini(&config);
    cr_expect_eq(read_as(&config, TEXT("a", "r", "${UNSET}") NODE("nodeSecret: s"), &ctl),
                 E_INVALID);
}

#define TLS(more) GOOD "tls: {cert: c.crt, key: c.key, ca: ca.crt" more "}\n"

Test(config_read, workers_get_the_certificates_and_keys_with_the_configuration)
{
    struct config config, again;
    write_file("c.crt", "Jos\u00e9 \x80\n-----BEGIN \"\\\t\r\n");
    write_file("c.key", "key\n");
    write_file("ca.crt", "");
    cr_assert_eq(read_as(&config, TLS(""), &as_n0), 0, "%s", reported);
    cr_assert_eq(config_load_certificates(&config, collect, NULL), 0, "%s", reported);
    char *printed = config_print(&config);
    cr_assert_eq(config_parse(&again, slice_text(printed), "printed", collect, NULL), 0, "%s",
                 reported);
    write_file("c.key", "another key\n");
    cr_assert_eq(config_load_certificates(&again, collect, NULL), 0);
    cr_expect_str_eq(again.tls.cert.text, "Jos?? ?\n-----BEGIN \"\\\t\r\n");
    cr_expect_str_eq(again.tls.key.text, "key\n");
    cr_expect_str_eq(again.tls.ca.text, "");
    cr_expect_null(again.tls.peers.key.text);
    free(printed);
    config_fini(&again);
    config_fini(&config);
}

Test(config_read, every_certificate_that_cannot_be_read_is_named)
{
    struct config config;
    write_file("c.crt", "");
    cr_assert_eq(truncate("c.crt", (1 << 20) + 1), 0);
    write_file("ca.crt", "");
    cr_assert_eq(read_as(&config, TLS(", peers: {cert: ca.crt, key: ., ca: ca.crt}"), &as_n0), 0);
    cr_expect_eq(config_load_certificates(&config, collect, NULL), E_INVALID);
    cr_expect_str_eq(reported, "tls.cert: cannot read c.crt: File too large\n"
                               "tls.key: cannot read c.key: No such file or directory\n"
                               "tls.peers.key: cannot read .: Is a directory\n");
    config_fini(&config);
    expect_refused(TLS(", keyText: x"), "f.yaml:7: tls.keyText: unknown key\n");
}

Test(config_read, the_printed_configuration_is_the_same)
{
    struct config config, again;
    const char *text = TEXT("\"a\\n \\u2028\\\"\\\\\\x01é \"", "'${SECRET}'", "d") NODE(
        "nodeSecretFile: other") "  n1: {raftBinding: '[::1]:1', httpBinding: 'h:2', "
                                 "nodeSecret: 'a: b #c', "
                                 "clientDomain: x.org}\n"
                                 "tls: {cert: c, key: k, ca: a}\nrateLimiters: {cache: "
                                 "{limit: 5}, system: {limit: 7}}\n"
                                 "logging: {level: warn}\nraft: {reads: unsafe-lease}\nlimits: "
                                 "{maxBody: 5KiB}\n"
                                 "sessions: {allowedOrigins: ['*', "
                                 "'https://a.org']}\ngateway: {http2: no}\n";
    const struct config_reading any = {.role = CONFIG_FOR_NODE};
    cr_assert_eq(read_as(&config, text, &any), 0, "%s", reported);
    char *printed = config_print(&config);
    cr_assert_eq(config_parse(&again, slice_text(printed), "printed", collect, NULL), 0, "%s\n%s",
                 reported, printed);
    cr_expect_str_eq(again.instance_secret, config.instance_secret);
    cr_expect_str_eq(again.root_prefix, "s3cret");
    cr_expect_str_eq(again.nodes[0].node_secret_file, "other");
    cr_expect_str_eq(again.nodes[1].raft.host, "::1");
    cr_expect_str_eq(again.nodes[1].node_secret, "a: b #c");
    cr_expect(again.tls.enabled);
    cr_expect_eq(again.rate.cache.burst, 5);
    cr_expect_eq(again.rate.system.limit, 7);
    cr_expect_eq(again.raft.reads, CONFIG_READS_UNSAFE_LEASE);
    cr_expect_eq(again.logging.level, LOG_LEVEL_WARN);
    cr_expect_eq(again.sessions.allowed_origins.count, 2);
    cr_expect_not(again.gateway.http2);
    char *twice = config_print(&again);
    cr_expect_str_eq(twice, printed);
    free(twice);
    free(printed);
    config_fini(&again);
    config_fini(&config);
}

static int parse_utf16(struct config *config, bool big, bool marked)
{
    static const char text[] = GOOD;
    char bytes[2 * sizeof(text) + 2];
    size_t len = 0;
    if (marked) {
        const char *mark = big ? "\xfe\xff" : "\xff\xfe";
        bytes[len++] = mark[0];
        bytes[len++] = mark[1];
    }
    for (size_t i = 0; i + 1 < sizeof(text); i++, len += 2) {
        bytes[len + (big ? 1 : 0)] = text[i];
        bytes[len + (big ? 0 : 1)] = '\0';
    }
    reported[0] = '\0';
    return config_parse(config, slice_of(bytes, len), "f.yaml", collect, NULL);
}

Test(config_read, utf16_is_read_if_it_has_a_mark)
{
    struct config config;
    for (unsigned is_big = 0; is_big < 2; is_big++) {
        cr_assert_eq(parse_utf16(&config, is_big, false), E_INVALID);
        cr_expect_not_null(strstr(reported, "save the file as UTF-8"), "%s", reported);
        cr_assert_eq(parse_utf16(&config, is_big, true), 0, "%s", reported);
        cr_expect_str_eq(config.data_dir, "d");
        config_fini(&config);
    }
}

/* ---- what only a node refuses ---- */

static int read_secret_at(const char *secret, const char *raft, const char *http, const char *more,
                          enum config_role role)
{
    char text[512];
    struct config config;
    snprintf(text, sizeof(text),
             "instanceSecret: '%s'\nrootPrefix: p\ndefaultLeader: n0\ndataDir: /none\n"
             "nodes: {n0: {raftBinding: '%s:1', httpBinding: '%s:2'}}\n%s",
             secret, raft, http, more);
    const int error = read_as(&config, text, &(struct config_reading){.role = role});
    if (error == 0) {
        cr_expect_eq(config.raft.reads, CONFIG_READS_READINDEX);
        config_fini(&config);
    }
    return error;
}

Test(config_read, a_secret_that_anybody_can_guess_is_only_for_the_loopback)
{
    const char *const secrets[] = {"example-instance-secret", " ", " \t "};
    const char *const local[] = {"127.0.0.1", "127.13.1.2", "[::1]", "localhost"};
    const char *const open[] = {"0.0.0.0", "[::]", "10.0.0.1", "127.example.org", "localhost.org"};
    for (unsigned i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++) {
        for (unsigned j = 0; j < sizeof(local) / sizeof(local[0]); j++)
            cr_expect_eq(read_secret_at(secrets[i], local[j], local[j], "", CONFIG_FOR_NODE), 0);
        for (unsigned j = 0; j < sizeof(open) / sizeof(open[0]); j++) {
            cr_expect_neq(read_secret_at(secrets[i], open[j], local[0], "", CONFIG_FOR_NODE), 0);
            cr_expect_neq(read_secret_at(secrets[i], local[0], open[j], "", CONFIG_FOR_NODE), 0);
            cr_expect_not_null(strstr(reported, "f.yaml:1: instanceSecret: anybody can guess"));
            cr_expect_eq(read_secret_at(secrets[i], local[0], open[j], "", CONFIG_FOR_CLIENT), 0);
            cr_expect_eq(read_secret_at(" own ", local[0], open[j], "", CONFIG_FOR_NODE), 0);
        }
    }
}

/* insic and insid ctl must still reach a node that runs with such a file. */
Test(config_read, only_a_node_refuses_the_lease)
{
    const char *lease = "raft: {reads: lease}\n";
    cr_expect_neq(read_secret_at("s", "localhost", "localhost", lease, CONFIG_FOR_NODE), 0);
    cr_expect_not_null(strstr(reported, "f.yaml:6: raft.reads: "), "%s", reported);
    cr_expect_not_null(strstr(reported, "delete this line"));
    cr_expect_eq(read_secret_at("s", "localhost", "localhost", lease, CONFIG_FOR_CLIENT), 0);
    cr_expect_eq(read_secret_at("s", "localhost", "localhost", lease, CONFIG_FOR_CTL), 0);
}
