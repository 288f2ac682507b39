/* base.c - the configuration file. */
#include <stdlib.h>

#include "base/config/config.h"
#include "base/error.h"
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

const struct fuzz_target fuzz_targets[] = {
    {"config", try_config, give_configs}, {"amount", try_amount, give_amounts}, {NULL, NULL, NULL}};
