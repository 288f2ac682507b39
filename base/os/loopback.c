/* loopback.c - recognizes loopback addresses, and names that hide one. */
#include "base/os/loopback.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <string.h>

#include "base/log.h"

bool loopback_is(const struct sockaddr *address)
{
    const struct sockaddr_in *v4 = (const void *)address;
    const struct sockaddr_in6 *v6 = (const void *)address;
    if (address->sa_family == AF_INET)
        return ntohl(v4->sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    return address->sa_family == AF_INET6 && IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr);
}

bool loopback_is_named(const char *host)
{
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST};
    struct addrinfo *found;
    if (getaddrinfo(host, nullptr, &hints, &found) != 0)
        return strcasecmp(host, "localhost") == 0;
    const bool is_loopback = loopback_is(found->ai_addr);
    freeaddrinfo(found);
    return is_loopback;
}

void loopback_warn(const char *setting, const char *host, const struct sockaddr *address,
                   socklen_t len)
{
    char resolved[INET6_ADDRSTRLEN];
    if (loopback_is(address) && !strcasestr(host, "localhost") &&
        getnameinfo(address, len, resolved, sizeof(resolved), NULL, 0, NI_NUMERICHOST) == 0 &&
        strcmp(host, resolved) != 0)
        LOG_WARN("binding_is_loopback", LOG_STR("setting", setting), LOG_STR("host", host),
                 LOG_STR("resolved", resolved),
                 LOG_STR("detail", "other machines cannot connect; correct /etc/hosts, or give "
                                   "the setting an IP address"));
}
