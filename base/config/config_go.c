/* config_go.c - advice on the settings that only the Go INSI has (docs/reference/go.md). */
#include <string.h>

#include "base/config/config_table.h"

static const struct {
    const struct setting *settings;
    const char *path, *advice;
} config_go_settings[] = {
    {config_settings, "insiHome", "use dataDir, with an empty folder"},
    {config_settings, "permittedIPs", "remove it, and restrict addresses with a firewall"},
    {config_settings, "trustedProxies", "remove it; no limit depends on a client's address"},
    {config_settings, "cache.standard-ttl", "use cache.defaultTTL"},
    {config_settings, "cache.keys", "remove it; API keys are not cached"},
    {config_settings, "rateLimiters.default", "use rateLimiters.atomics and rateLimiters.queues"},
    {config_settings, "sessions.eventChannelSize", "use sessions.sendBuffer, which counts bytes"},
    {config_settings, "sessions.webSocketReadBufferSize", "remove it; the size is fixed"},
    {config_settings, "sessions.webSocketWriteBufferSize", "remove it; see sessions.sendBuffer"},
    {config_node_settings, "publicBinding", "use httpBinding"},
    {config_node_settings, "privateBinding", "remove it; httpBinding also serves the admin calls"},
};

const char *config_go_advice(const struct setting *settings, const char *path)
{
    for (size_t i = 0; i < sizeof(config_go_settings) / sizeof(config_go_settings[0]); i++)
        if (config_go_settings[i].settings == settings &&
            strcmp(config_go_settings[i].path, path) == 0)
            return config_go_settings[i].advice;
    return NULL;
}
