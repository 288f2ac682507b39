/* config.h - cluster.yaml as a struct (keys, defaults and ranges: docs/reference/configuration.md).
 *
 * config_parse reads the whole text and reports all errors in one run, each with file, line and
 * key. It fills the struct only if there are no errors. It refuses unknown keys, duplicate keys,
 * wrong types, values out of range, and two nodes with the same binding. If cache.defaultTTL,
 * limits.maxValue or raft.heartbeat is not given, its default shrinks to fit cache.maxTTL,
 * limits.maxBody or raft.electionTimeout. The run time is linear in the length of the text,
 * whatever it contains. The struct owns its strings; config_fini frees them. Durations are in ms,
 * sizes in bytes.
 */
#ifndef INSI_BASE_CONFIG_H
#define INSI_BASE_CONFIG_H

#include <stdint.h>

#include "base/buf.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/slice.h"

#define CONFIG_NONE UINT64_MAX       /* the value of a limit that is not set */
#define CONFIG_AUTO (UINT64_MAX - 1) /* the value of a size that the node chooses */
#define CONFIG_SCOPE_LIMITS 7

struct config_address {
    char *host; /* without brackets */
    uint16_t port;
};

struct config_node {
    char *id;                   /* key in the nodes section */
    struct config_address raft; /* raftBinding: where the node listens */
    struct config_address
        raft_address;           /* raftAddress: where other nodes reach it; else raftBinding */
    struct config_address http; /* httpBinding */
    struct config_address http_address; /* httpAddress: where clients reach it; else httpBinding */
    struct config_address admin;        /* adminBinding; host is NULL if not set */
    char *client_domain;                /* clientDomain; "" if not set */
    char *node_secret;      /* NULL if not set, or in a file that only the node itself reads */
    char *node_secret_file; /* NULL if not set, or already read */
};

struct config_rate {
    uint64_t limit; /* requests per second; 0: unlimited */
    uint64_t burst; /* defaults to limit */
};

enum config_reads { CONFIG_READS_READINDEX, CONFIG_READS_UNSAFE_LEASE };

struct config_pem {
    char *path; /* NULL if not set */
    char *text; /* the file's contents; NULL until config_load_certificates */
};

struct config_origins { /* the web origins that the configuration lists */
    char **texts;
    unsigned count;
};

struct config {
    char *instance_secret;        /* NULL if insic cannot read the file */
    char *instance_secret_file;   /* NULL if not set, or already read */
    char *instance_secret_source; /* the file that it was read from; NULL: none */
    char *root_prefix;
    char *root_prefix_file;                        /* like instance_secret_file */
    char *root_prefix_source, *node_secret_source; /* like instance_secret_source */
    char *default_leader;
    char *data_dir;
    char *run_dir; /* "" if not set: <dataDir>/<node-id>/run */
    char *shm_dir;
    bool confine;
    bool check_host;
    bool server_must_use_tls;
    bool client_skip_verify;
    struct config_tls {
        bool enabled; /* the tls section exists; then all three paths are set */
        bool auto_reload;
        struct config_pem cert, key, ca;
        struct { /* tls.peers: for links between nodes; if not set, they use the files above */
            struct config_pem cert, key, ca;
        } peers;
    } tls;
    struct {
        uint64_t max_memory_bytes; /* 0: its map is always on the disk; may be CONFIG_AUTO */
    } storage;
    struct {
        uint64_t default_ttl_ms, max_ttl_ms, max_bytes;
    } cache;
    struct {
        uint64_t retention_bytes;
    } events;
    struct {
        uint64_t retention_bytes;
    } watch;
    struct {
        uint32_t max_connections;
        uint64_t send_buffer_bytes, ping_interval_ms;
        struct config_origins allowed_origins;
    } sessions;
    struct {
        struct config_origins allowed_origins;
    } cors;
    struct {
        uint64_t max_body_bytes, max_value_bytes, request_timeout_ms, max_idempotency_keys;
        uint64_t max_blob_bytes, idle_timeout_ms;
        uint64_t bulk_rate;                      /* bytes a second; 0: no limit */
        uint64_t new_scope[CONFIG_SCOPE_LIMITS]; /* by enum quota_kind; each may be CONFIG_NONE */
    } limits;
    struct {
        struct config_rate values, cache, atomics, queues, events, system;
    } rate;
    struct {
        uint64_t election_timeout_ms, heartbeat_ms, snapshot_log_bytes;
        enum config_reads reads;
    } raft;
    struct {
        uint64_t max_age_ms; /* 0: the node keeps no history */
        uint64_t max_bytes;
    } history;
    struct {
        unsigned processes; /* as in the file; 0: half the cores, at least 1 */
        bool http2;
    } gateway;
    struct {
        enum log_level level;
        enum log_format format;
    } logging;
    struct config_node *nodes; /* in the order of the file */
    unsigned node_count;
    char **notes; /* complete messages about a valid file that the operator should see */
    unsigned note_count;
    bool keeps_text;    /* see config_read */
    bool shows_secrets; /* the text contains a secret, and not only names of variables or files */
};

/* The reader of the file, which decides what must be readable. */
enum config_role {
    CONFIG_FOR_WORKER, /* reads what config_print has written */
    CONFIG_FOR_NODE,   /* insid starts a node, or checks the file */
    CONFIG_FOR_CTL,    /* insid finds a running node: folders only */
    CONFIG_FOR_CLIENT  /* insic: addresses and the root token */
};

struct config_reading {
    enum config_role role;
    const char *node; /* the node that starts; NULL: any of the file */
    bool all_here;    /* all nodes run on this machine */
    bool is_found; /* the file is CONFIG_SYSTEM_FILE: relative paths would depend on the reader */
};

#define CONFIG_SYSTEM_FILE "/etc/insi/cluster.yaml" /* the last place that is searched */

/* Receives one complete error message: "cluster.yaml:12: cache.maxTTL: must be a duration ...". */
typedef void config_error_fn(const char *message, void *arg);

/* Returns 0, or E_INVALID after reporting all errors. name is the file's name in the messages. It
 * uses secrets and paths literally, as release 0.1.0 does. */
int config_parse(struct config *config, struct slice text, const char *name,
                 config_error_fn *report, void *arg);

/* Does the same for the file that people write. It replaces ${VARIABLE}, reads the files of
 * secrets, and refuses secrets, paths, origins and bindings that cannot work.
 *
 * Release 0.1.0 used such texts literally: the secret of a node may be "${INSI_SECRET}". A node
 * with data from that time (see PATH_FILLED_IN) must continue to work. For such a node config_read
 * uses these texts literally, too, sets keeps_text, and adds a note about each of them. */
int config_read(struct config *config, struct slice text, const char *name,
                const struct config_reading *reading, config_error_fn *report, void *arg);

/* Reads the certificates and keys that the tls section names, except those that have a text.
 * Returns E_INVALID after reporting every file that cannot be read. It does not check what they
 * contain. */
int config_load_certificates(struct config *config, config_error_fn *report, void *arg);

/* Returns the configuration as a text for config_parse, with all variables replaced and with the
 * loaded certificates and keys; the caller frees it. */
char *config_print(const struct config *config);
/* The same without certificates and keys, and with a stand-in for each required secret. */
char *config_print_without_secrets(const struct config *config);

/* For a text that config_parse refuses: fills in only dataDir, runDir, shmDir and the ids of the
 * nodes, as far as the errors allow. So an operator can still query a running node whose file has
 * been damaged since its start. */
void config_find_places(struct config *config, struct slice text);
void config_fini(struct config *config);

const struct config_node *config_find_node(const struct config *config, const char *id);

/* Whether anybody could guess instanceSecret: it is that of the example, or only white space. */
bool config_has_public_secret(const struct config *config);

/* Returns gateway.processes; if that is 0, half of cores_count(), at least 1 and at most
 * LIMIT_GATEWAYS. */
unsigned config_gateway_count(const struct config *config);

/* How much memory the requests of one gateway process may take together. */
uint64_t config_body_memory_bytes(const struct config *config);

enum config_template {
    CONFIG_TEMPLATE_CLUSTER,     /* three nodes on the loopback, with their data in ./insi-data */
    CONFIG_TEMPLATE_DEVELOPMENT, /* node0 of those alone, which logs only warnings and errors */
    CONFIG_TEMPLATE_SINGLE       /* node0 for clients on all addresses, with its data in ./node0 */
};

/* Returns the text of a commented configuration with new random secrets; the caller frees it. */
char *config_template(enum config_template kind);

/* Deletes the line "reads: lease" from a text of a release before 2.0.0, if insid has written that
 * text for a node of its own: DEVELOPMENT or SINGLE. Returns whether it has done so. */
bool config_template_drop_lease(char *text);

#define CONFIG_RAFT_PORT 2222
#define CONFIG_HTTP_PORT 8443
#define CONFIG_ADMIN_PORT 8450

/* A node with a machine of its own. Its texts are valid ids, DNS names or IP addresses. */
struct config_machine {
    const char *id, *host;
    bool is_named;          /* host is a DNS name */
    const char *admin_host; /* of adminBinding */
};

/* Like config_template, for a cluster in production: with TLS, a history, and the paths of the
 * package. The first machine founds the cluster. */
char *config_template_for_machines(const struct config_machine *machines, unsigned count);
/* Appends the section that such a file has for one node, with indent spaces before its id. */
void config_template_add_machine(struct buf *out, const struct config_machine *machine, int indent);

#define CONFIG_ADDRESS_BYTES 272 /* fits every address of a configuration, with the NUL */
/* Writes "host:port", or "[host]:port" for IPv6. Returns E_TOO_LARGE if it does not fit. */
int config_print_address(char *out, size_t size, const char *host, unsigned port);

/* Returns whether the host is 0.0.0.0 or ::, which mean all addresses of a machine. */
bool config_is_any_host(const char *host);

/* Convert "1h30m" or "5 min" to ms, and "64MiB" or "64MB" (both mean 64 * 1024 * 1024) to bytes;
 * return E_INVALID for any other text. insic also uses them for its arguments. */
int config_parse_duration(struct slice text, uint64_t *out_ms);
int config_parse_size(struct slice text, uint64_t *out_bytes);

#endif
