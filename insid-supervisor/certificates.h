/* certificates.h - loads and checks the certificates and keys of the configuration, because no
 * worker can start without them. */
#ifndef INSI_SUPERVISOR_CERTIFICATES_H
#define INSI_SUPERVISOR_CERTIFICATES_H

#include "base/clock.h"
#include "base/config/config.h"

/* The earliest expiry among the certificates and their signers. Warnings begin two weeks before it,
 * or in the last quarter of the certificate's life if that is shorter. Wall time; zeros: there is
 * no tls section. */
struct certificates_end {
    uint64_t warn_ms, end_ms;
};

/* Returns whether a warning is due. If so, text gets the time at which the certificate expires. */
bool certificates_expire(const struct certificates_end *end, char text[CLOCK_RFC3339_BYTES]);

/* Loads the files into the configuration, and checks them as the workers do. Returns E_INVALID
 * after reporting which file is wrong and why. If clients or peers would refuse a certificate now,
 * for example because it has expired, that is only a warning, because the clock of this machine may
 * be wrong. */
typedef void certificates_report_fn(bool is_warning, const char *message, void *arg);
int certificates_load(struct config *config, struct certificates_end *end,
                      certificates_report_fn *report, void *arg);

#endif
