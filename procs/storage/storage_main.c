/* storage_main.c - insi-storage: durable values, counters, locks and API keys, in values.mdb. */
#include <stddef.h>

#include "procs/storage/purger.h"
#include "procs/storage/storage.h"
#include "procs/worker/map_room.h"
#include "procs/worker/sweeper.h"

#define STORAGE_KEYS_PAUSE_MS 5
#define STORAGE_WAKE_PAUSE_MS 1
#define STORAGE_SWEEP_PAUSE_MS 2
#define STORAGE_LEASE_LATE_MS 1000 /* a new leader may be late, and renewals with it */

static struct storage storage;
static struct purger purger;
static struct sweeper waker;
static struct sweeper key_sweeper;
static struct sweeper blob_sweeper;

/* At the very time at which locks end, because somebody may wait for one. Also when waiters have to
 * leave, because their gateway has died. */
static uint64_t storage_next_wake(const void *state, struct command *command)
{
    const struct storage *of = state;

    *command = (struct command){.operation = COMMAND_LOCK_WAKE};
    uint64_t due_ms = waiting_lease_end_ms(&of->waiting);
    due_ms = due_ms < UINT64_MAX ? due_ms + STORAGE_LEASE_LATE_MS : UINT64_MAX;
    return due_ms < of->lock_wake_ms ? due_ms : of->lock_wake_ms;
}

static uint64_t storage_next_sweep(const void *state, struct command *command)
{
    const struct storage *of = state;

    *command = (struct command){.operation = COMMAND_BLOB_SWEEP};
    return of->blob_due_ms;
}

static void storage_on_committed(void *arg, struct worker *worker)
{
    (void)arg;
    purger_on_committed(&purger, worker);
    sweeper_on_committed(&key_sweeper, worker);
    sweeper_on_committed(&waker, worker);
    sweeper_on_committed(&blob_sweeper, worker);
}

static void storage_on_role_changed(void *arg, struct worker *worker)
{
    (void)arg;
    purger_on_role_changed(&purger, worker);
    sweeper_on_role_changed(&key_sweeper, worker);
    sweeper_on_role_changed(&waker, worker);
    sweeper_on_role_changed(&blob_sweeper, worker);
}

int main(int argc, char **argv)
{
    static const struct worker_kind kind = {
        .proc = PROC_STORAGE,
        .map_kind = MAP_VALUES,
        .folder = offsetof(struct node_paths, values),
        .reserve_bytes = MAP_ROOM_LEAST_BYTES, /* of the ballast */
        .load = storage_load,
        .rewind = storage_rewind,
        .apply = storage_apply,
        .committed = storage_on_committed,
        .role_changed = storage_on_role_changed,
        .arg = &storage,
    };

    purger_init(&purger, &storage.deleted_scopes);
    sweeper_init(&key_sweeper, &(struct sweeper_job){apikeys_next_sweep, &storage.keys,
                                                     &storage.keys.sweeps, STORAGE_KEYS_PAUSE_MS});
    sweeper_init(&waker, &(struct sweeper_job){storage_next_wake, &storage, &storage.lock_wakings,
                                               STORAGE_WAKE_PAUSE_MS});
    sweeper_init(&blob_sweeper,
                 &(struct sweeper_job){storage_next_sweep, &storage, &storage.blob_sweeps,
                                       STORAGE_SWEEP_PAUSE_MS});
    worker_run(&kind, argc, argv);
}
