/* throttle.h - when the next piece of a blob may leave, so that other clients hardly notice it.
 *
 * Each piece takes processor and disk on every node. Without other clients, pieces are not held
 * back. With them, a piece leaves every THROTTLE_PARTS times as long as the last one took, but they
 * are never held below THROTTLE_LEAST_SPEED. Writes and uploads at other gateways count as such
 * company, too: they show as gaps between the log indexes of our own entries.
 *
 * After a hiccup of the cluster, pieces leave a third faster until up to five seconds are made up.
 * A pause of more than a second is not made up for. So an upload keeps its speed on a busy machine,
 * and never comes in a burst.
 *
 * A throttle is zeroed before its first use. Times are of one clock, in ns.
 */
#ifndef INSI_GATEWAY_THROTTLE_H
#define INSI_GATEWAY_THROTTLE_H

#include <stddef.h>
#include <stdint.h>

#define THROTTLE_PARTS 4
#define THROTTLE_LEAST_SPEED (19u << 20) /* bytes a second: 1 GiB takes less than a minute */
#define THROTTLE_COMPANY_NS 100000000ull /* how long one sign of other clients counts */

struct throttle {
    uint64_t due_ns;     /* the next piece may leave from then on */
    uint64_t planned_ns; /* the same, if no piece had been late */
    uint64_t company_until_ns;
    uint64_t index;    /* of our last entry */
    uint64_t taken_ns; /* from its proposal to its outcome */
};

/* The gateway has answered another client at this time. */
void throttle_note_company(struct throttle *throttle, uint64_t when_ns);
void throttle_on_sent(struct throttle *throttle, size_t bytes, uint64_t now_ns);
/* An entry of an upload was applied at this index. */
void throttle_on_applied(struct throttle *throttle, uint64_t index, uint64_t sent_ns,
                         uint64_t now_ns);

#endif
