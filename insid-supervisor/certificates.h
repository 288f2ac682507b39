/* certificates.h - loads and checks the certificates and keys of the configuration, because no
 * worker can start without them. */
#ifndef INSI_SUPERVISOR_CERTIFICATES_H
#define INSI_SUPERVISOR_CERTIFICATES_H

#include "base/clock.h"
#include "base/config/config.h"

/* When the first certificate expires, of those that the files name and those that signed them. An
 * operator should know some time before: two weeks, or the last quarter of its life if that is
 * less. Wall time; zeros: there is no tls section. */
struct certificates_end {
    uint64_t warn_ms, end_ms;
};

/* Whether an operator should know now. Then text is the time at which the certificate expires. */
bool certificates_expire(const struct certificates_end *end, char text[CLOCK_RFC3339_BYTES]);

/* Loads the files into the configuration, and checks them as the workers do. Returns E_INVALID
 * after reporting which file is wrong and why. If clients or peers would refuse a certificate now,
 * for example because it has expired, that is only a warning, because the clock of this machine may
 * be wrong. */
typedef void certificates_report_fn(bool is_warning, const char *message, void *arg);
int certificates_load(struct config *config, struct certificates_end *end,
                      certificates_report_fn *report, void *arg);

#endif
