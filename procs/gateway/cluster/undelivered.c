/* undelivered.c - see undelivered.h. */
#include "procs/gateway/cluster/undelivered.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "ipc/command.h"
#include "ipc/popped.h"

#define UNDELIVERED_LEASES_BYTES ((size_t)LIMIT_BATCH_ITEMS * LEASE_ID_BYTES)

struct undelivered_orphan { /* a QUEUE_TAKE or LOCK_ACQUIRE without its client */
    struct undelivered returns;
    struct undelivered_place place;
    uint8_t key[LIMIT_KEY_BYTES];
};

/* If this fails, the lease ends by itself. */
static void undelivered_propose(const struct undelivered *returns, enum proc worker,
                                const struct command *command)
{
    struct buf bytes;
    uint64_t ticket;
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    CHECK(command_encode(&bytes, command) == 0);
    const struct entry_part part = {worker, buf_slice(&bytes)};
    const struct inflight_write write = {.parts = &part,
                                         .part_count = 1,
                                         .origin = INFLIGHT_NO_ORIGIN,
                                         .deadline_ns =
                                             clock_boot_ns() + returns->patience_ms * NS_PER_MS};
    (void)inflight_add(returns->inflight, &write, &ticket);
    buf_fini(&bytes);
}

void undelivered_give_back(const struct undelivered *returns, const struct undelivered_place *place,
                           struct slice leases)
{
    const struct command command = {.operation = COMMAND_QUEUE_NACK,
                                    .scope = place->scope,
                                    .key = place->key,
                                    .leases = leases,
                                    .uncounted = true};
    if (leases.len > 0)
        undelivered_propose(returns, PROC_CACHEQ, &command);
}

void undelivered_release(const struct undelivered *returns, const struct undelivered_place *place,
                         uint64_t fence)
{
    const struct command command = {.operation = COMMAND_LOCK_RELEASE,
                                    .scope = place->scope,
                                    .key = place->key,
                                    .fence = fence};
    undelivered_propose(returns, PROC_STORAGE, &command);
}

void undelivered_find_leases(struct buf *out, struct slice popped)
{
    struct popped item;
    while (popped_next(&popped, &item)) {
        uint8_t id[LEASE_ID_BYTES];
        lease_id_put(id, &item.id);
        if (item.lease_ms > 0)
            CHECK(buf_append(out, id, sizeof(id)) == 0);
    }
}

void undelivered_give_back_result(const struct undelivered *returns,
                                  const struct undelivered_place *place,
                                  const struct inflight_outcome *outcome)
{
    struct buf leases;
    if (place->is_lock) {
        undelivered_release(returns, place, outcome->index);
        return;
    }
    buf_init(&leases, UNDELIVERED_LEASES_BYTES);
    undelivered_find_leases(&leases, outcome->detail);
    undelivered_give_back(returns, place, buf_slice(&leases));
    buf_fini(&leases);
}

static void undelivered_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    struct undelivered_orphan *orphan = arg;
    if (outcome->error == 0)
        undelivered_give_back_result(&orphan->returns, &orphan->place, outcome);
    free(orphan);
}

void undelivered_follow(const struct undelivered *returns, const struct undelivered_place *place,
                        uint64_t ticket)
{
    struct undelivered_orphan *orphan = mem_alloc(sizeof(*orphan));
    orphan->returns = *returns;
    orphan->place = *place;
    memcpy(orphan->key, place->key.data, place->key.len);
    orphan->place.key.data = orphan->key;
    inflight_follow(returns->inflight, ticket, undelivered_on_outcome, orphan);
}
