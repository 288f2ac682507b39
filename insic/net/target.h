/* target.h - the servers that insic asks, in order, and the token that it sends. */
#ifndef INSI_INSIC_NET_TARGET_H
#define INSI_INSIC_NET_TARGET_H

#include "base/config/config.h"
#include "insic/net/endpoints.h"
#include "insic/text/options.h"

#define TARGET_TOKEN_BYTES 4096 /* above the longest short-lived token, with its NUL */

struct target {
    const char *id;   /* node id from the configuration; NULL: --endpoint */
    char *name;       /* for messages: the node's id and URL, or the URL of --endpoint */
    char *url;        /* scheme, host, port and path up to the API's own, without a last '/' */
    char *connect_to; /* for CURLOPT_CONNECT_TO: the address of the host; NULL: ask DNS */
    char *fallback;   /* the same, if DNS does not know the host; NULL: none */
    bool is_guessed;  /* the node listens on all addresses, and the file has no httpAddress */
    /* Lookups of the hosts that it connects to (lookup.h). */
    struct lookup *lookup, *fallback_lookup;
};

struct targets {
    struct target *list;
    unsigned count;
};

/* Chooses the servers: those of --endpoint, or that of --target, or defaultLeader and then the
 * other nodes of the file. config may be NULL with an endpoint. Returns E_USAGE after reporting the
 * error. Call targets_fini in both cases. */
int targets_choose(struct targets *targets, const struct options *options,
                   const struct endpoints *endpoints, const struct config *config);
void targets_fini(struct targets *targets);

/* A target other than a node: `url` is the whole URL, and `name` omits its query. Returns false
 * unless it is one of HTTP or HTTPS without a user or a fragment. */
bool target_from_url(struct target *target, const char *url);
void target_fini(struct target *target);

bool target_has_tls(const struct target *target);

/* Whether the URL names this machine by a loopback address, or as localhost. */
bool target_is_loopback(const struct target *target);

/* Whether the node that has responded is not the one that was meant. node: "" if it is not
 * known. */
bool target_is_another(const struct target *target, const char *node);

/* Reports that the configuration has no such node. */
void target_refuse_node(const struct config *config, const char *flag, const char *id);

/* --key, else the token of a URL, else INSI_API_KEY. nullptr: there is none, or it is blank. */
const char *target_given_token(const struct options *options, const struct endpoints *endpoints);

/* The root token with --root, else the given one. config is needed for --root alone. Returns
 * E_USAGE after reporting the error. */
int target_token(char out[TARGET_TOKEN_BYTES], const struct options *options,
                 const struct endpoints *endpoints, const struct config *config);

/* A token without the white space around it, such as the line break of the file that held it. */
struct slice target_token_trim(const char *text);

/* Copies the trimmed token if it is valid in a header: visible ASCII, and not too long. Returns
 * E_USAGE after reporting the error, which names the origin of the token, never the token. */
int target_token_parse(char out[TARGET_TOKEN_BYTES], const char *text, const char *origin);

#endif
