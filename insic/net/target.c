/* target.c - servers and token, from the command line, the configuration and the environment. */
#include "insic/net/target.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/model/token.h"
#include "base/os/loopback.h"
#include "insic/net/lookup.h"
#include "insic/text/print.h"

static char *target_format(const char *format, ...) __attribute__((format(printf, 1, 2)));

static char *target_format(const char *format, ...)
{
    char *text = NULL;
    va_list args;
    va_start(args, format);
    CHECK(vasprintf(&text, format, args) >= 0);
    va_end(args);
    return text;
}

static struct lookup *target_lookup_of(const char *text)
{
    CURLU *url = curl_url();
    char *host = NULL, *port = NULL;
    struct lookup *lookup = NULL;
    CHECK(url);
    if (curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK &&
        curl_url_get(url, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
        curl_url_get(url, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT) == CURLUE_OK)
        lookup = lookup_new(host, (unsigned)strtoul(port, NULL, 10));
    curl_free(host);
    curl_free(port);
    curl_url_cleanup(url);
    return lookup;
}

bool target_from_url(struct target *target, const char *url)
{
    if (!endpoints_is_http(url, true))
        return false;
    *target = (struct target){.name = target_format("%.*s", (int)strcspn(url, "?"), url),
                              .url = mem_copy_string(url),
                              .lookup = target_lookup_of(url)};
    return true;
}

bool target_has_tls(const struct target *target)
{
    return strncasecmp(target->url, "https:", strlen("https:")) == 0;
}

bool target_is_loopback(const struct target *target)
{
    CURLU *url = curl_url();
    char *host = NULL;
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    CHECK(url && curl_url_set(url, CURLUPART_URL, target->url, 0) == CURLUE_OK &&
          curl_url_get(url, CURLUPART_HOST, &host, 0) == CURLUE_OK);
    const char *dot = strrchr(host, '.');
    const bool is_loopback =
        strcasecmp(dot ? dot + 1 : host, "localhost") == 0 || strcmp(host, "[::1]") == 0 ||
        (inet_aton(host, &v4.sin_addr) != 0 && loopback_is((struct sockaddr *)&v4));
    curl_free(host);
    curl_url_cleanup(url);
    return is_loopback;
}

/* The host as URLs write it: "h" or "[h]" */
static char *target_bracketed(const char *host)
{
    bool v6 = strchr(host, ':') != NULL;
    return target_format("%s%s%s", v6 ? "[" : "", host, v6 ? "]" : "");
}

/* A node that listens on all addresses is at the host where its peers reach it, if the file names
 * one that the binding covers. */
static const char *target_host_of(const struct config_node *node, const char *loopback)
{
    const char *host = node->http_address.host, *raft = node->raft_address.host;
    if (!config_is_any_host(host))
        return host;
    bool is_other_family = strchr(host, ':') ? strcmp(raft, "127.0.0.1") == 0 : !!strchr(raft, ':');
    return config_is_any_host(raft) || is_other_family ? loopback : raft;
}

/* With a clientDomain the URL has that name, so that libcurl checks the certificate against it, and
 * the connection goes to the binding. For a node that listens on all addresses, DNS decides. A name
 * that DNS does not know may be that of this machine. */
static void target_from_node(struct targets *targets, const struct config *config,
                             const struct config_node *node)
{
    struct target *target = &targets->list[targets->count++];
    const char *scheme = config->tls.enabled ? "https" : "http", *domain = node->client_domain;
    bool is_v6 = strchr(node->http_address.host, ':') != NULL;
    char *host = target_bracketed(target_host_of(node, is_v6 ? "::1" : "127.0.0.1"));
    const char *name = domain[0] ? domain : host, *loopback = is_v6 ? "[::1]" : "127.0.0.1";
    unsigned port = node->http_address.port;
    target->is_guessed = config_is_any_host(node->http_address.host);
    target->url = target_format("%s://%s:%u", scheme, name, port);
    if (target->is_guessed && strcmp(name, loopback) != 0)
        target->fallback =
            target_format("%s:%u:%s:%u", name, port, domain[0] ? host : loopback, port);
    else if (domain[0])
        target->connect_to = target_format("%s:%u:%s:%u", domain, port, host, port);
    target->lookup = lookup_new(target->connect_to ? host : name, port);
    if (target->fallback && domain[0])
        target->fallback_lookup = lookup_new(host, port);
    target->id = node->id;
    target->name = target_format("%s (%s)", node->id, target->url);
    free(host);
}

bool target_is_another(const struct target *target, const char *node)
{
    return target->id && node[0] && strcmp(target->id, node) != 0;
}

void target_refuse_node(const struct config *config, const char *flag, const char *id)
{
    char names[512] = "";
    for (unsigned i = 0; i < config->node_count && strlen(names) < sizeof(names) - 1; i++) {
        size_t len = strlen(names);
        snprintf(names + len, sizeof(names) - len, " %s", config->nodes[i].id);
    }
    print_error("Error", "%sno node '%s' in the configuration; it has:%s", flag, id, names);
}

static int target_from_named(struct targets *targets, const struct config *config, const char *id)
{
    const struct config_node *node = config_find_node(config, id);
    if (!node) {
        target_refuse_node(config, "--target: ", id);
        return E_USAGE;
    }
    target_from_node(targets, config, node);
    return 0;
}

int targets_choose(struct targets *targets, const struct options *options,
                   const struct endpoints *endpoints, const struct config *config)
{
    *targets = (struct targets){.list = mem_alloc(LIMIT_NODES * sizeof(struct target))};
    for (; targets->count < endpoints->count; targets->count++) {
        const char *url = endpoints->urls[targets->count];
        targets->list[targets->count] = (struct target){.name = mem_copy_string(url),
                                                        .url = mem_copy_string(url),
                                                        .lookup = target_lookup_of(url)};
    }
    if (targets->count > 0)
        return 0;
    CHECK(config);
    if (options->target)
        return target_from_named(targets, config, options->target);
    const struct config_node *leader = config_find_node(config, config->default_leader);
    CHECK(leader); /* config_read checked it */
    target_from_node(targets, config, leader);
    for (unsigned i = 0; i < config->node_count; i++)
        if (&config->nodes[i] != leader)
            target_from_node(targets, config, &config->nodes[i]);
    return 0;
}

void target_fini(struct target *target)
{
    free(target->name);
    free(target->url);
    free(target->connect_to);
    free(target->fallback);
}

void targets_fini(struct targets *targets)
{
    for (unsigned i = 0; i < targets->count; i++)
        target_fini(&targets->list[i]);
    free(targets->list);
    *targets = (struct targets){0};
}

struct slice target_token_trim(const char *text)
{
    while (isspace((unsigned char)*text))
        text++;
    size_t len = strlen(text);
    while (len > 0 && isspace((unsigned char)text[len - 1]))
        len--;
    return slice_of(text, len);
}

int target_token_parse(char out[TARGET_TOKEN_BYTES], const char *text, const char *origin)
{
    const struct slice trimmed = target_token_trim(text);
    const char *token = trimmed.data;
    size_t len = trimmed.len;
    if (len >= TARGET_TOKEN_BYTES) {
        print_error("Error", "%s is too long for a token", origin);
        return E_USAGE;
    }
    for (size_t i = 0; i < len; i++)
        if (token[i] <= ' ' || token[i] > '~') {
            print_error(
                "Error",
                "%s has a space, a line break or another character that is invalid in a token",
                origin);
            return E_USAGE;
        }
    memcpy(out, token, len);
    out[len] = '\0';
    return 0;
}

const char *target_given_token(const struct options *options, const struct endpoints *endpoints)
{
    const char *token = options->key       ? options->key
                        : endpoints->token ? endpoints->token
                                           : getenv("INSI_API_KEY");
    return token && target_token_trim(token).len > 0 ? token : nullptr;
}

int target_token(char out[TARGET_TOKEN_BYTES], const struct options *options,
                 const struct endpoints *endpoints, const struct config *config)
{
    const char *token = target_given_token(options, endpoints);
    if (options->root) {
        char root[TOKEN_ROOT_BYTES];
        CHECK(config);
        token_root(slice_text(config->instance_secret), root);
        memcpy(out, root, sizeof(root));
        return 0;
    }
    if (!token) {
        print_error("Error", "no token: use --root, set INSI_API_KEY, or use --key TOKEN");
        return E_USAGE;
    }
    return target_token_parse(out, token,
                              options->key       ? "--key"
                              : endpoints->token ? "the URL's token"
                                                 : "INSI_API_KEY");
}
