/* config_check.c - checks that involve several settings: relations, duplicate bindings and
 * duplicate secrets. */
#include "base/config/config_check.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/os/loopback.h"

/* The default limits.maxBody grows to this many times a given limits.maxValue: JSON may need six
 * bytes for each byte of a value (\u0041), and the other fields need space too. It does not grow
 * for the default limits.maxValue, because the bounds on memory would grow with it. */
#define CONFIG_BODY_TIMES 8

#define CHECK_NO_REACH                                                                             \
    "other nodes cannot connect to %s; add raftAddress with the address of this node's machine"

static unsigned config_index_in(const struct setting *settings, const char *path)
{
    unsigned i = 0;
    while (strcmp(settings[i].path, path) != 0)
        i++; /* ends, because callers only pass paths of the table */
    return i;
}

struct binding { /* must be unique in the file */
    const struct config_address *address;
    const char *key;
    unsigned node;
};

static bool config_same_address(const struct config_address *a, const struct config_address *b)
{
    return a->host && b->host && a->port == b->port && strcasecmp(a->host, b->host) == 0;
}

/* Nodes that others reach at different hosts may run on different machines, each on 0.0.0.0. */
static bool config_is_apart(const struct config *config, unsigned a, unsigned b)
{
    const char *host = config->nodes[a].raft_address.host;
    const char *other = config->nodes[b].raft_address.host;
    return host && other && !config_is_any_host(host) && !config_is_any_host(other) &&
           strcasecmp(host, other) != 0;
}

/* Reports a setting that must differ from node to node, but does not. */
static void config_report_same(struct config_reader *reader, const struct config *config,
                               const struct binding *at, const struct binding *other)
{
    char path[2 * LIMIT_NODE_ID_BYTES];
    unsigned line = reader->node_lines[at->node][config_index_in(config_node_settings, at->key)];
    snprintf(path, sizeof(path), "nodes.%s.%s", config->nodes[at->node].id, at->key);
    config_report(reader, line, path, "is the same as nodes.%s.%s", config->nodes[other->node].id,
                  other->key);
}

/* Whether each machine can have this binding for itself. Only adminBinding is of use on the
 * loopback if the nodes are apart. */
static bool config_is_per_machine(const struct config *config, const struct binding *binding)
{
    return config_is_any_host(binding->address->host) ||
           (binding->address == &config->nodes[binding->node].admin &&
            strcmp(binding->address->host, "127.0.0.1") == 0);
}

static void config_check_bindings(struct config_reader *reader, const struct config *config)
{
    struct binding bindings[3 * LIMIT_NODES];
    unsigned count = 0;
    for (unsigned i = 0; i < config->node_count; i++) {
        const struct config_node *node = &config->nodes[i];
        bindings[count++] = (struct binding){&node->raft, "raftBinding", i};
        bindings[count++] = (struct binding){&node->http, "httpBinding", i};
        bindings[count++] = (struct binding){&node->admin, "adminBinding", i};
    }
    for (unsigned i = 1; i < count; i++)
        for (unsigned j = 0; j < i; j++)
            if (config_same_address(bindings[i].address, bindings[j].address) &&
                !(config_is_per_machine(config, &bindings[i]) &&
                  config_is_apart(config, bindings[i].node, bindings[j].node))) {
                config_report_same(reader, config, &bindings[i], &bindings[j]);
                break;
            }
}

/* Reports two nodes with the same address, and an address that nobody can connect to. */
static void config_check_addresses(struct config_reader *reader, const struct config *config)
{
    const unsigned raft = config_index_in(config_node_settings, "raftAddress");
    const unsigned http = config_index_in(config_node_settings, "httpAddress");
    for (unsigned i = 0; i < config->node_count; i++) {
        const struct config_node *node = &config->nodes[i];
        const struct {
            const char *key, *host;
            unsigned line;
        } given[] = {{"raftAddress", node->raft_address.host, reader->node_lines[i][raft]},
                     {"httpAddress", node->http_address.host, reader->node_lines[i][http]}};
        char path[2 * LIMIT_NODE_ID_BYTES];
        for (unsigned j = 0; j < 2; j++) {
            snprintf(path, sizeof(path), "nodes.%s.%s", node->id, given[j].key);
            if (given[j].line && config_is_any_host(given[j].host))
                config_report(reader, given[j].line, path,
                              "must be an address that others can connect to, not %s",
                              given[j].host);
        }
        for (unsigned j = 0; reader->node_lines[i][raft] && j < i; j++)
            if (config_same_address(&node->raft_address, &config->nodes[j].raft_address)) {
                config_report_same(reader, config,
                                   &(struct binding){.key = "raftAddress", .node = i},
                                   &(struct binding){.key = "raftAddress", .node = j});
                break;
            }
    }
}

/* A hidden node listens on all addresses and has no raftAddress. If the leader and another node are
 * hidden, they cannot find each other, so founding a cluster needs --found. */
static void config_note_hidden_leader(struct config_reader *reader, const struct config *config,
                                      const struct config_node *leader, unsigned line,
                                      const char *path)
{
    char what[160 + 2 * LIMIT_NODE_ID_BYTES];
    unsigned other = 0;
    while (&config->nodes[other] == leader ||
           !config_is_any_host(config->nodes[other].raft_address.host))
        other++; /* ends, because there are two hidden nodes */
    snprintf(what, sizeof(what),
             "defaultLeader and %s both listen on all addresses and have no raftAddress, so they "
             "cannot found a new cluster; add nodes.%s.raftAddress",
             config->nodes[other].id, leader->id);
    config_note(reader, line, path, what, "");
}

/* A node that listens on all addresses does not tell others which one to use. They learn it when
 * the node connects to them. So two such nodes do not find each other before a third one has
 * introduced them, and a cluster in which no node can be reached never begins. */
static void config_check_reach(struct config_reader *reader, const struct config *config)
{
    const unsigned raft = config_index_in(config_node_settings, "raftBinding");
    unsigned hidden = 0;
    char path[2 * LIMIT_NODE_ID_BYTES];
    for (unsigned i = 0; i < config->node_count; i++)
        hidden += config_is_any_host(config->nodes[i].raft_address.host);
    if (hidden < 2 || reader->reading->role != CONFIG_FOR_NODE)
        return;
    for (unsigned i = 0; i < config->node_count; i++) {
        const struct config_node *node = &config->nodes[i];
        const unsigned line = reader->node_lines[i][raft];
        snprintf(path, sizeof(path), "nodes.%s.raftBinding", node->id);
        if (!config_is_any_host(node->raft_address.host))
            continue;
        if (hidden == config->node_count && reader->reading->node)
            (void)config_refuse_text(reader, line, path, CHECK_NO_REACH, node->raft.host);
        else if (hidden == config->node_count)
            config_note(reader, line, path, "without raftAddress, only insid --host can run it",
                        "");
        else if (config->default_leader && strcmp(node->id, config->default_leader) == 0)
            config_note_hidden_leader(reader, config, node, line, path);
    }
}

static unsigned config_index_of(const char *path)
{
    return config_index_in(config_settings, path);
}

static bool config_is_given(const struct config_reader *reader, const char *path)
{
    return reader->lines[config_index_of(path)] > 0;
}

/* Reports a setting that does not fit another one. The message has the line of the first of the two
 * that was given. If either of them was already refused, no second message follows. */
static void config_relate(struct config_reader *reader, bool good, const char *path,
                          const char *other, const char *what)
{
    unsigned at = config_index_of(path), other_at = config_index_of(other);
    unsigned line = reader->lines[at] ? reader->lines[at] : reader->lines[other_at];
    if (!good && !reader->wrong[at] && !reader->wrong[other_at])
        config_report(reader, line, path, "%s", what);
}

/* tls.peers needs all three files or none. */
static void config_check_peers(struct config_reader *reader)
{
    static const char *const parts[] = {"tls.peers.cert", "tls.peers.key", "tls.peers.ca"};
    unsigned line = 0;
    for (unsigned i = 0; i < 3 && line == 0; i++)
        line = reader->lines[config_index_of(parts[i])];
    for (unsigned i = 0; i < 3 && line > 0; i++)
        if (!config_is_given(reader, parts[i]))
            config_report(reader, line, parts[i], "is missing; tls.peers needs cert, key and ca");
}

static void config_check_tls(struct config_reader *reader, const struct config *config)
{
    static const char *const parts[] = {"tls.cert", "tls.key", "tls.ca"};
    for (unsigned i = 0; reader->tls_line > 0 && i < 3; i++)
        if (!config_is_given(reader, parts[i]))
            config_report(reader, reader->tls_line, parts[i],
                          "is missing; the tls section needs cert, key and ca");
    config_check_peers(reader);
    if (config->server_must_use_tls && !config->tls.enabled)
        config_report(reader, reader->lines[config_index_of("serverMustUseTLS")],
                      "serverMustUseTLS", "is true, but the file has no tls section");
}

static void config_check_rate(struct config_reader *reader, const struct config_rate *rate,
                              const char *limit, const char *burst)
{
    config_relate(reader, rate->limit > 0 || rate->burst == 0, burst, limit,
                  "requires a limit greater than 0");
}

/* For the settings around these, 0 means no limit. */
static void config_note_new_scope(struct config_reader *reader, const struct config *config)
{
    const unsigned first = config_index_of("limits.newScope.value_bytes");
    for (unsigned i = 0; i < CONFIG_SCOPE_LIMITS; i++)
        if (config->limits.new_scope[i] == 0 && reader->lines[first + i] > 0)
            config_note(reader, reader->lines[first + i], config_settings[first + i].path,
                        "0 allows a new tenant nothing; write none for no limit", "");
}

static void config_note_log_level(struct config_reader *reader, const struct config *config)
{
    if (config_template_is_development(config)) /* insid itself has chosen its level */
        return;
    if (config->logging.level == LOG_LEVEL_WARN || config->logging.level == LOG_LEVEL_ERROR)
        config_note(reader, reader->lines[config_index_of("logging.level")], "logging.level",
                    "this level leaves out the audit lines; info has them", "");
}

static void config_note_history(struct config_reader *reader, const struct config *config)
{
    if (config->history.max_bytes > 0 && config->history.max_age_ms == 0)
        config_note(reader, reader->lines[config_index_of("history.maxBytes")], "history.maxBytes",
                    "the history is off; also set history.maxAge, such as 48h", "");
}

bool config_has_public_secret(const struct config *config)
{
    const char *secret = config->instance_secret;
    return secret && (strcmp(secret, "example-instance-secret") == 0 ||
                      secret[strspn(secret, " \t\n\v\f\r")] == '\0');
}

static void config_check_secret(struct config_reader *reader, const struct config *config)
{
    const char *path = config->instance_secret_source ? "instanceSecretFile" : "instanceSecret";
    for (unsigned i = 0; config_has_public_secret(config) && i < config->node_count; i++) {
        const struct config_node *node = &config->nodes[i];
        const char *const hosts[] = {node->raft.host, node->http.host, node->admin.host};
        for (unsigned j = 0; j < sizeof(hosts) / sizeof(hosts[0]); j++) {
            if (!hosts[j] || loopback_is_named(hosts[j]))
                continue;
            config_report(reader, reader->lines[config_index_of(path)], path,
                          "anybody can guess this secret, and %s listens on %.64s; write a long "
                          "random one, or listen only on 127.0.0.1",
                          node->id, hosts[j]);
            return;
        }
    }
}

static void config_check_leader(struct config_reader *reader, const struct config *config)
{
    if (config->default_leader && config->node_count > 0 &&
        !config_find_node(config, config->default_leader))
        config_report(reader, reader->lines[config_index_of("defaultLeader")], "defaultLeader",
                      "'%.64s' is not one of the nodes", config->default_leader);
}

/* A node without an explicit address is reached at its binding. If it listens on all addresses and
 * the other nodes run on this machine too, they use the loopback. */
static void config_settle_address(struct config_address *address,
                                  const struct config_address *binding, bool is_here)
{
    if (address->host || !binding->host)
        return;
    const char *host = binding->host;
    if (is_here && config_is_any_host(host))
        host = strchr(host, ':') ? "::1" : "127.0.0.1";
    *address = (struct config_address){mem_copy_string(host), binding->port};
}

/* Defaults adapt to the settings that were given, so that changing one setting does not require
 * changing another. */
void config_settle(const struct config_reader *reader, struct config *config)
{
    struct config_rate *const rates[] = {&config->rate.values,  &config->rate.cache,
                                         &config->rate.atomics, &config->rate.queues,
                                         &config->rate.events,  &config->rate.system};
    uint64_t tenth_ms = config->raft.election_timeout_ms / 10;
    uint64_t ample_bytes = CONFIG_BODY_TIMES * config->limits.max_value_bytes;
    if (!config_is_given(reader, "cache.defaultTTL") &&
        config->cache.default_ttl_ms > config->cache.max_ttl_ms)
        config->cache.default_ttl_ms = config->cache.max_ttl_ms;
    if (!config_is_given(reader, "limits.maxBody") && config_is_given(reader, "limits.maxValue") &&
        config->limits.max_body_bytes < ample_bytes)
        config->limits.max_body_bytes = ample_bytes < LIMIT_BODY_MAX ? ample_bytes : LIMIT_BODY_MAX;
    if (!config_is_given(reader, "limits.maxValue") &&
        config->limits.max_value_bytes > config->limits.max_body_bytes)
        config->limits.max_value_bytes = config->limits.max_body_bytes;
    if (!config_is_given(reader, "raft.heartbeat") && config->raft.heartbeat_ms > tenth_ms)
        config->raft.heartbeat_ms = tenth_ms;
    for (unsigned i = 0; i < config->node_count; i++) {
        struct config_node *node = &config->nodes[i];
        config_settle_address(&node->raft_address, &node->raft, reader->reading->all_here);
        config_settle_address(&node->http_address, &node->http, false);
    }
    for (unsigned i = 0; i < sizeof(rates) / sizeof(rates[0]); i++)
        if (rates[i]->burst == 0)
            rates[i]->burst = rates[i]->limit;
}

void config_check(struct config_reader *reader, const struct config *config)
{
    config_check_bindings(reader, config);
    if (reader->reading->role != CONFIG_FOR_WORKER) /* a worker's text names all addresses */
        config_check_addresses(reader, config);
    config_check_reach(reader, config);
    config_check_leader(reader, config);
    if (reader->reading->role == CONFIG_FOR_NODE) { /* insic would print them at each call */
        config_check_secret(reader, config);
        config_note_new_scope(reader, config);
        config_note_log_level(reader, config);
        config_note_history(reader, config);
    }
    config_check_tls(reader, config);
    config_relate(reader, config->cache.default_ttl_ms <= config->cache.max_ttl_ms,
                  "cache.defaultTTL", "cache.maxTTL", "must not be longer than cache.maxTTL");
    config_relate(reader, config->limits.max_value_bytes <= config->limits.max_body_bytes,
                  "limits.maxValue", "limits.maxBody", "must not be larger than limits.maxBody");
    config_relate(reader,
                  config->limits.bulk_rate == 0 || config->limits.bulk_rate >= LIMIT_BULK_RATE_MIN,
                  "limits.bulkRate", "limits.bulkRate", "must be at least 1MiB, or 0 for no limit");
    config_relate(reader, config->raft.election_timeout_ms >= 2 * config->raft.heartbeat_ms,
                  "raft.electionTimeout", "raft.heartbeat",
                  "must be at least twice raft.heartbeat");
    config_relate(reader, config->history.max_age_ms == 0 || config->history.max_bytes > 0,
                  "history.maxAge", "history.maxBytes",
                  "requires a history.maxBytes greater than 0");
#define CHECK_RATE(name)                                                                           \
    config_check_rate(reader, &config->rate.name, "rateLimiters." #name ".limit",                  \
                      "rateLimiters." #name ".burst")
    CHECK_RATE(values);
    CHECK_RATE(cache);
    CHECK_RATE(atomics);
    CHECK_RATE(queues);
    CHECK_RATE(events);
    CHECK_RATE(system);
#undef CHECK_RATE
}
