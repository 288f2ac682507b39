/* peer_snapshot.c - encodes and decodes the messages about snapshots. */
#include "procs/raft/snapshots/peer_snapshot.h"

#include "ipc/raft_worker.h"
#include "procs/raft/peers/peers.h"

/* ---- transfers ---- */

static void peer_snapshot_offer_fields(const struct fields *fields,
                                       struct peer_snapshot_offer *offer)
{
    field_u64(fields, &offer->transfer);
    field_u64(fields, &offer->term);
    field_bytes(fields, &offer->manifest, 1, SNAPSHOT_MANIFEST_BYTES);
    fields_refuse_unless(fields, offer->term != 0);
}
FIELDS_BOTH_WAYS(peer_snapshot_offer, struct peer_snapshot_offer, offer)
PEER_SEND(snapshot_offer, PEER_SNAPSHOT_OFFER, peer_snapshot_offer_pack,
          const struct peer_snapshot_offer *, offer)

static void peer_snapshot_chunk_fields(const struct fields *fields,
                                       struct peer_snapshot_chunk *chunk)
{
    field_u64(fields, &chunk->transfer);
    field_u64(fields, &chunk->position);
    field_bytes(fields, &chunk->bytes, 1, PEER_SNAPSHOT_CHUNK_BYTES);
}
FIELDS_BOTH_WAYS(peer_snapshot_chunk, struct peer_snapshot_chunk, chunk)
PEER_SEND(snapshot_chunk, PEER_SNAPSHOT_CHUNK, peer_snapshot_chunk_pack,
          const struct peer_snapshot_chunk *, chunk)

static void peer_snapshot_ack_fields(const struct fields *fields, struct peer_snapshot_ack *ack)
{
    field_u64(fields, &ack->transfer);
    field_u64(fields, &ack->position);
}
FIELDS_BOTH_WAYS(peer_snapshot_ack, struct peer_snapshot_ack, ack)
PEER_SEND(snapshot_ack, PEER_SNAPSHOT_ACK, peer_snapshot_ack_pack, const struct peer_snapshot_ack *,
          ack)

static void peer_snapshot_abort_fields(const struct fields *fields,
                                       struct peer_snapshot_abort *abort)
{
    field_u64(fields, &abort->transfer);
    field_error(fields, &abort->error);
    fields_refuse_unless(fields, abort->error != 0);
}
FIELDS_BOTH_WAYS(peer_snapshot_abort, struct peer_snapshot_abort, abort)
PEER_SEND(snapshot_abort, PEER_SNAPSHOT_ABORT, peer_snapshot_abort_pack,
          const struct peer_snapshot_abort *, abort)

static void peer_snapshot_wanted_fields(const struct fields *fields, uint64_t *index)
{
    field_u64(fields, index);
}
FIELDS_OF_VALUE(peer_snapshot_wanted, uint64_t, index)
PEER_SEND(snapshot_wanted, PEER_SNAPSHOT_WANTED, peer_snapshot_wanted_pack, uint64_t, index)

/* ---- state hashes ---- */

static void peer_state_hash_fields(const struct fields *fields, struct peer_state_hash *state)
{
    unsigned slot = PROC_WORKER_SLOT(state->worker);
    field_enum(fields, &slot, PROC_WORKER_COUNT);
    field_u64(fields, &state->index);
    field_u64(fields, &state->hash);
    fields_refuse_unless(fields, state->index != 0 && state->index % RAFT_CHECKPOINT == 0);
    if (!fields->is_packing)
        state->worker = (enum proc)(PROC_FIRST_WORKER + slot);
}
FIELDS_BOTH_WAYS(peer_state_hash, struct peer_state_hash, state)
PEER_SEND(state_hash, PEER_STATE_HASH, peer_state_hash_pack, const struct peer_state_hash *, state)
PEER_SEND(state_differs, PEER_STATE_DIFFERS, peer_state_hash_pack, const struct peer_state_hash *,
          state)
