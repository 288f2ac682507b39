/* loopback.h - addresses that only this machine can reach. */
#ifndef INSI_BASE_LOOPBACK_H
#define INSI_BASE_LOOPBACK_H

#include <sys/socket.h>

bool loopback_is(const struct sockaddr *address);
/* Whether the host is "localhost", or such an address in digits. It asks no name server. */
bool loopback_is_named(const char *host);

/* Logs binding_is_loopback if the host of a setting resolves to such an address, and does not say
 * so itself, as "localhost" and "127.0.0.1" do. Debian gives a machine's own name 127.0.1.1. */
void loopback_warn(const char *setting, const char *host, const struct sockaddr *address,
                   socklen_t len);

#endif
