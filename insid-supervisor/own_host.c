/* own_host.c - see own_host.h. It finds this machine's addresses by binding them, because
 * getifaddrs needs a netlink socket, which the systemd unit forbids. */
#include "insid-supervisor/own_host.h"

#include <netdb.h>
#include <stdio.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/config/node_paths.h"
#include "base/error.h"

static bool own_host_has_address(const struct addrinfo *address)
{
    int fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    const bool has = bind(fd, address->ai_addr, address->ai_addrlen) == 0;
    close(fd);
    return has;
}

/* Returns NULL if the host is this machine, and otherwise the reason. */
static const char *own_host_verify(const char *host)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found;
    if (getaddrinfo(host, NULL, &hints, &found) != 0)
        return "that name does not resolve";
    bool is_here = false;
    for (const struct addrinfo *address = found; address && !is_here; address = address->ai_next)
        is_here = own_host_has_address(address);
    freeaddrinfo(found);
    return is_here ? NULL : "that is not this machine";
}

/* Skips the host that has just failed, whose record may have arrived since. */
static const struct config_node *own_host_find_node(const struct config *config, const char *failed)
{
    for (unsigned i = 0; i < config->node_count; i++) {
        const char *host = config->nodes[i].raft_address.host;
        if (strcasecmp(host, failed) != 0 && !config_is_any_host(host) && !own_host_verify(host))
            return &config->nodes[i];
    }
    return NULL;
}

int own_host_check(const struct config *config, const char *id, const char *config_name)
{
    struct node_paths paths;
    if (!config->check_host || (path_of_node(&paths, config, id) == 0 && path_has_data(paths.data)))
        return 0;
    const char *host = config_find_node(config, id)->raft_address.host;
    const char *reason = own_host_verify(host);
    if (!reason)
        return 0;
    const struct config_node *here = own_host_find_node(config, host);
    fprintf(stderr, "insid: %s: %s belongs on %s, but ", config_name, id, host);
    if (here)
        fprintf(stderr, "this machine is %s; give it the folder of that host, which runs %s\n",
                here->raft_address.host, here->id);
    else
        fprintf(stderr,
                "%s; give this machine its own folder, or correct DNS. If it is behind NAT, set "
                "checkHost: false, bind the node to 0.0.0.0, and name its outer address only in "
                "raftAddress and httpAddress\n",
                reason);
    return here ? E_USAGE : E_NOT_FOUND;
}

static void own_host_warn_of_binding(const struct config_node *node, const char *key,
                                     const char *host, const char *config_name)
{
    const char *reason = host && !config_is_any_host(host) ? own_host_verify(host) : NULL;
    if (reason)
        fprintf(stderr,
                "insid: %s: warning: %s cannot listen here: its %s has %s, but %s; write an "
                "address of this machine there\n",
                config_name, node->id, key, host, reason);
}

void own_host_warn_of_bindings(const struct config *config, const char *id, const char *config_name)
{
    const struct config_node *node = config_find_node(config, id);
    own_host_warn_of_binding(node, "raftBinding", node->raft.host, config_name);
    own_host_warn_of_binding(node, "httpBinding", node->http.host, config_name);
    own_host_warn_of_binding(node, "adminBinding", node->admin.host, config_name);
}
