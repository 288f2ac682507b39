/* config.c - what programs look up in a configuration. */
#include "base/config/config.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/error.h"
#include "base/os/cores.h"

#define CONFIG_MEMORY_BODIES 128           /* times limits.maxBody, ... */
#define CONFIG_MEMORY_BYTES (256ull << 20) /* ... but no more than this, ... */
#define CONFIG_MEMORY_LARGE_BODIES 8       /* ... or than this many bodies need */

const struct config_node *config_find_node(const struct config *config, const char *id)
{
    for (unsigned i = 0; i < config->node_count; i++)
        if (strcmp(config->nodes[i].id, id) == 0)
            return &config->nodes[i];
    return NULL;
}

unsigned config_gateway_count(const struct config *config)
{
    if (config->gateway.processes > 0)
        return config->gateway.processes;
    unsigned half = cores_count() / 2;
    return half < 1 ? 1 : half > LIMIT_GATEWAYS ? LIMIT_GATEWAYS : half;
}

uint64_t config_body_memory_bytes(const struct config *config)
{
    const uint64_t body_bytes = config->limits.max_body_bytes;
    return MIN(CONFIG_MEMORY_BODIES * body_bytes,
               MAX(CONFIG_MEMORY_LARGE_BODIES * body_bytes, CONFIG_MEMORY_BYTES));
}

bool config_is_any_host(const char *host)
{
    struct in_addr v4;
    struct in6_addr v6;
    return host && ((inet_pton(AF_INET, host, &v4) == 1 && v4.s_addr == htonl(INADDR_ANY)) ||
                    (inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_UNSPECIFIED(&v6)));
}

int config_print_address(char *out, size_t size, const char *host, unsigned port)
{
    bool v6 = strchr(host, ':') != NULL;
    int len = snprintf(out, size, "%s%s%s:%u", v6 ? "[" : "", host, v6 ? "]" : "", port);
    return len > 0 && (size_t)len < size ? 0 : E_TOO_LARGE;
}
