/* config_template.c - the configuration file that insid writes for a new cluster.
 *
 * cluster.yaml.example is the same text with well-known secrets, and
 * docs/reference/configuration.md explains each setting. A test compares the example and the
 * defaults of config_table.c with this text. */
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/config/config_reader.h"
#include "base/model/token.h"

static const char config_template_limits[] =
    "\n"
    "# All settings below are optional. The values shown are the defaults, unless noted.\n"
    "# Durations: 250ms, 30s, 5m, 1h30m. Sizes: bytes, or with a unit: 64KiB, 2MiB, 1GiB.\n"
    "\n"
    "runDir: \"\"                  # folder of sockets and pid files; empty: <dataDir>/<node>/run\n"
    "shmDir: /dev/shm            # tmpfs for cache, queues and events; one folder per node\n"
    "\n"
    "# A tls section enables HTTPS on httpBinding and mutual TLS on raftBinding.\n"
    "# tls: {cert: server.crt, key: server.key, ca: ca.crt}\n"
    "# A node loads renewed files by itself, unless the section has autoReload: false.\n"
    "serverMustUseTLS: false     # true: refuse to start without a tls section\n"
    "clientSkipVerify: false     # true: insic accepts any certificate\n"
    "\n"
    "limits:\n"
    "  maxBody: 8MiB             # largest request body; at least twice maxValue\n"
    "  maxValue: 4MiB            # largest value\n"
    "  maxBlob: 1GiB             # largest blob\n"
    "  bulkRate: 0               # bytes a second for blobs and large writes; 0: no limit\n"
    "  requestTimeout: 5s        # answer 503 after waiting this long for a leader and a quorum\n"
    "  idleTimeout: 75s          # close a connection after this long without a request\n"
    "  maxIdempotencyKeys: 1000000 # remembered for ten minutes each; above it 429\n"
    "  # newScope:               # limits of each new tenant, so that none crowds out others\n"
    "  #   value_bytes: 256MiB   # here 0 allows nothing; write none for no limit\n"
    "  #   cache_bytes: 16MiB\n"
    "  #   queue_bytes: 16MiB\n"
    "  #   blob_bytes: 1GiB\n"
    "  #   event_bytes: 8MiB\n"
    "  #   requests_per_second: 1000\n"
    "  #   subscribers: 100\n"
    "\n"
    "storage:\n"
    "  # auto is a third of the memory. On a machine that other programs share, give a size.\n";

static const char config_template_settings[] =
    "\n"
    "cache:\n"
    "  defaultTTL: 5m            # for entries that are set without a TTL\n"
    "  maxTTL: 9600h             # 400 days\n"
    "  maxBytes: 256MiB          # total size of cache entries and queues in the cluster\n"
    "\n"
    "events:\n"
    "  retention: 64MiB          # past events, kept for subscribers that reconnect\n"
    "\n"
    "watch:\n"
    "  retention: 64MiB          # past changes of data, kept for watchers that reconnect\n"
    "\n"
    "sessions:                   # event subscribers\n"
    "  maxConnections: 1000      # per node\n"
    "  sendBuffer: 256KiB        # events buffered for a slow subscriber\n"
    "  pingInterval: 30s\n"
    "  allowedOrigins: []        # of browsers: [\"https://app.example.org\"]; []: same host only\n"
    "\n"
    "cors:\n"
    "  allowedOrigins: []        # of pages that may call this node: "
    "[\"https://app.example.org\"]\n"
    "\n"
    "rateLimiters:               # requests per second and burst, per node; limit 0: unlimited\n"
    "  values: {limit: 0, burst: 0}\n"
    "  cache: {limit: 0, burst: 0}\n"
    "  atomics: {limit: 0, burst: 0}\n"
    "  queues: {limit: 0, burst: 0}\n"
    "  events: {limit: 0, burst: 0}\n"
    "  system: {limit: 0, burst: 0}\n"
    "\n"
    "raft:\n"
    "  electionTimeout: 1s       # elect a new leader after this long without a heartbeat\n"
    "  heartbeat: 100ms\n"
    "  snapshotLogSize: 64MiB    # log growth between snapshots, or half the data if that is more\n"
    "  reads: lease              # lease | readindex (the leader asks a majority before each "
    "read)\n"
    "\n"
    "history:                    # past states, for insid --rescue; deleted data stays in it\n"
    "  maxAge: 0                 # how far back it reaches, such as 48h; 0: off\n"
    "  maxBytes: 0               # its limit on each disk; 1,000 small writes a second: 17GB a "
    "day\n"
    "\n"
    "gateway:\n"
    "  processes: 0              # HTTP processes; 0: half the cores, at least 1\n"
    "  http2: true               # used only with TLS\n";

/* A development node runs on a terminal, where its log would scroll the first steps away.
 * A large map can get another program killed, so only a file that people read first says auto. */
static const struct {
    const char *title, *data_dir, *http_host, *log_level, *max_memory;
    unsigned node_count;
} config_templates[] = {
    [CONFIG_TEMPLATE_CLUSTER] = {"a cluster of three nodes", "./insi-data", "127.0.0.1", "info",
                                 "auto", 3},
    [CONFIG_TEMPLATE_DEVELOPMENT] = {"a development node", "./insi-data", "127.0.0.1", "warn",
                                     "1GiB", 1},
    [CONFIG_TEMPLATE_SINGLE] = {"a single node", ".", "0.0.0.0", "info", "1GiB", 1},
};

bool config_template_is_development(const struct config *config)
{
    const char *data_dir = config_templates[CONFIG_TEMPLATE_DEVELOPMENT].data_dir;
    const char *host = config_templates[CONFIG_TEMPLATE_DEVELOPMENT].http_host;
    return config->node_count == 1 && config->data_dir && strcmp(config->data_dir, data_dir) == 0 &&
           config->nodes[0].http.host && strcmp(config->nodes[0].http.host, host) == 0;
}

static void config_template_node(struct buf *out, unsigned index, const char *http_host)
{
    char secret[TOKEN_SECRET_BYTES];
    token_secret_new(secret);
    CHECK(buf_printf(
              out,
              "  node%u:\n"
              "    raftBinding: 127.0.0.1:%u   # for the other nodes\n"
              "    httpBinding: %s:%u   # for clients\n"
              "    adminBinding: \"\"              # health checks, metrics; empty: off\n"
              "    clientDomain: localhost       # host name for clients, as in the certificate\n"
              "    nodeSecret: \"%s\"\n",
              index, 2222 + index, http_host, 8443 + index, secret) == 0);
}

char *config_template(enum config_template kind)
{
    char instance[TOKEN_SECRET_BYTES], prefix[TOKEN_SECRET_BYTES];
    struct buf out;
    buf_init(&out, 64 << 10);
    token_secret_new(instance);
    token_secret_new(prefix);
    CHECK(
        buf_printf(&out,
                   "# INSI configuration of %s.\n"
                   "# This file contains the secrets of the cluster: keep it private (mode 0600).\n"
                   "\n"
                   "# The root token is derived from this secret. All nodes need the same one.\n"
                   "instanceSecret: \"%s\"\n"
                   "# The key space of the root token is derived from this text.\n"
                   "rootPrefix: \"%s\"\n"
                   "# Files may hold them instead: instanceSecretFile: PATH, rootPrefixFile: PATH\n"
                   "defaultLeader: node0         # founds the cluster when all nodes are running\n"
                   "dataDir: %s         # each node keeps its data in <dataDir>/<node>\n"
                   "confine: true                # sandbox the gateway and the state workers; "
                   "default: false\n"
                   "\n"
                   "# A node that listens on 0.0.0.0 needs a raftAddress, where other nodes reach "
                   "it.\n"
                   "nodes:\n",
                   config_templates[kind].title, instance, prefix,
                   config_templates[kind].data_dir) == 0);
    for (unsigned i = 0; i < config_templates[kind].node_count; i++)
        config_template_node(&out, i, config_templates[kind].http_host);
    CHECK(buf_append_text(&out, config_template_limits) == 0);
    CHECK(buf_printf(&out,
                     "  maxMemory: %-14s # durable data is kept in memory up to this; 0: never; "
                     "default: 1GiB\n",
                     config_templates[kind].max_memory) == 0);
    CHECK(buf_append_text(&out, config_template_settings) == 0);
    CHECK(buf_printf(&out,
                     "\n"
                     "logging:\n"
                     "  level: %s               # debug | info | warn | error\n"
                     "  format: text              # text | json\n",
                     config_templates[kind].log_level) == 0);
    CHECK(buf_append_byte(&out, '\0') == 0);
    return (char *)out.data; /* the caller frees it */
}
