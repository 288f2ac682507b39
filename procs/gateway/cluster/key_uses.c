/* key_uses.c - see key_uses.h. */
#include "procs/gateway/cluster/key_uses.h"

#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "ipc/command.h"

#define KEY_USES_TIMEOUT_NS (1 * NS_PER_S) /* short, because a gateway that stops waits for it */
#define KEY_USES_PAUSE_NS (5 * NS_PER_S)

static void key_uses_on_outcome(void *arg, const struct inflight_outcome *outcome);

static void key_uses_give_up(struct key_uses *uses)
{
    uses->count = uses->proposed = 0;
    uses->pause_until_ns = clock_boot_ns() + KEY_USES_PAUSE_NS;
}

static void key_uses_propose(struct key_uses *uses)
{
    const struct command command = {.operation = COMMAND_APIKEY_USED,
                                    .apikey_ids =
                                        slice_of(uses->ids, uses->count * sizeof(*uses->ids)),
                                    .created_ms = uses->hour_ms};
    struct buf bytes;
    uint64_t ticket;
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    CHECK(command_encode(&bytes, &command) == 0);
    const struct entry_part part = {PROC_STORAGE, buf_slice(&bytes)};
    const struct inflight_write write = {.parts = &part,
                                         .part_count = 1,
                                         .origin = INFLIGHT_NO_ORIGIN,
                                         .deadline_ns = clock_boot_ns() + KEY_USES_TIMEOUT_NS,
                                         .done = key_uses_on_outcome,
                                         .arg = uses};
    uses->proposed = uses->count;
    if (inflight_add(uses->inflight, &write, &ticket) != 0)
        key_uses_give_up(uses);
    buf_fini(&bytes);
}

static void key_uses_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    struct key_uses *uses = arg;
    if (outcome->error != 0) {
        key_uses_give_up(uses);
        return;
    }
    uses->count -= uses->proposed;
    memmove(uses->ids, uses->ids + uses->proposed, uses->count * sizeof(*uses->ids));
    uses->proposed = 0;
    if (uses->count > 0)
        key_uses_propose(uses);
}

void key_uses_note(struct key_uses *uses, struct token_id id, uint64_t hour_ms)
{
    if (uses->count == KEY_USES_MAX || clock_boot_ns() < uses->pause_until_ns)
        return;
    for (unsigned i = 0; i < uses->count; i++) {
        if (token_id_equal(&uses->ids[i], &id))
            return;
    }
    uses->ids[uses->count++] = id;
    uses->hour_ms = hour_ms;
    if (uses->proposed == 0)
        key_uses_propose(uses);
}
