/* key_uses.h - records through the log in which hour an API key was last used.
 *
 * Only the first request of a key in an hour comes here, and it does not wait. One command is in
 * flight at a time, and the next one takes all keys that were used meanwhile. If a key does not fit
 * or its command fails, its next request notes it again.
 */
#ifndef INSI_GATEWAY_KEY_USES_H
#define INSI_GATEWAY_KEY_USES_H

#include "base/token.h"
#include "procs/gateway/cluster/inflight.h"

#define KEY_USES_MAX 512
#define KEY_USES_HOUR_MS 3600000

struct key_uses { /* zeroed before first use */
    struct inflight *inflight;
    struct token_id ids[KEY_USES_MAX];
    unsigned count, proposed; /* the first ones are in flight */
    uint64_t hour_ms;
    uint64_t pause_until_ns; /* after a failure */
};

/* hour_ms: the date at which this hour began. */
void key_uses_note(struct key_uses *uses, struct token_id id, uint64_t hour_ms);

#endif
