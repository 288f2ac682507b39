/* peer_append.c - encodes and decodes APPEND. */
#include "procs/raft/peers/peer_append.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "ipc/entry.h"

#define APPEND_CAPACITY_MIN 64

/* ---- fields ---- */

/* All fields except the entries. */
FIELDS_HOT peer_append_fields(const struct fields *fields, struct raft_message *message)
{
    field_u64(fields, &message->term);
    field_u64(fields, &message->append.prev_index);
    field_u64(fields, &message->append.prev_term);
    field_u64(fields, &message->append.last_term);
    field_u64(fields, &message->append.commit);
    field_u64(fields, &message->append.match);
    field_u64(fields, &message->append.round);
    field_u64(fields, &message->append.sent_ns);
    field_u64(fields, &message->append.round_floor);
    field_list(fields, &message->append.count, 1, PEER_APPEND_ENTRIES);
}

FIELDS_HOT peer_append_entry_fields(const struct fields *fields, struct wal_entry *entry)
{
    field_array(fields, 3);
    field_u64(fields, &entry->term);
    field_enum(fields, &entry->kind, WAL_EMPTY + 1);
    field_bytes(fields, &entry->payload, 0, UINT32_MAX);
}

/* ---- packing ---- */

struct peer_append_copy {
    struct pack *pack;
    uint32_t left;
    uint64_t next_index, last_term;
};

static bool peer_append_copy_entry(const struct wal_entry *entry, void *arg)
{
    struct peer_append_copy *copy = arg;
    if (copy->left == 0)
        return false;
    CHECK(entry->index == copy->next_index);
    const struct fields fields = {.is_packing = true, .pack = copy->pack};
    peer_append_entry_fields(&fields, (struct wal_entry *)entry);
    copy->next_index++;
    copy->last_term = entry->term;
    return --copy->left > 0;
}

int peer_append_pack(struct pack *pack, const struct raft_message *message, struct wal *wal)
{
    uint64_t first = message->append.prev_index + 1;
    const struct fields fields = {.is_packing = true, .pack = pack};
    struct peer_append_copy copy = {
        .pack = pack, .left = message->append.count, .next_index = first};
    peer_append_fields(&fields, (struct raft_message *)message);
    if (copy.left == 0)
        return 0;
    int error = wal_read(wal, first, SIZE_MAX, peer_append_copy_entry, &copy);
    if (error != 0)
        return error;
    return copy.left == 0 && copy.last_term == message->append.last_term ? 0 : E_NOT_FOUND;
}

/* ---- unpacking ---- */

static void peer_append_reserve(struct peer_append *append, uint32_t count)
{
    if (count <= append->capacity)
        return;
    uint32_t capacity = append->capacity ? append->capacity : APPEND_CAPACITY_MIN;
    while (capacity < count)
        capacity *= 2;
    append->entries = mem_resize(append->entries, capacity * sizeof(append->entries[0]));
    append->payloads = mem_resize(append->payloads, capacity * sizeof(append->payloads[0]));
    append->capacity = capacity;
}

/* Returns E_INVALID or another error unless the payload is a list of members. */
static int peer_append_take_config(struct peer_append *append, struct slice payload)
{
    if (append->config_count == append->config_capacity)
        append->configs =
            mem_grow(append->configs, &append->config_capacity, sizeof(append->configs[0]), 1);
    struct members *members = mem_alloc(sizeof(*members));
    int error = members_decode(members, payload);
    if (error == 0)
        members_to_config(members, &append->configs[append->config_count++]);
    free(members);
    return error;
}

static int peer_append_check_payload(struct peer_append *append, const struct wal_entry *entry)
{
    uint64_t stamp_ms = 0;
    int error = 0;
    switch (entry->kind) {
    case WAL_COMMAND:
        if (entry->payload.len > LIMIT_ENTRY_BYTES)
            return E_TOO_LARGE;
        error = entry_stamp(entry->payload, &stamp_ms);
        if (stamp_ms > append->last_stamp_ms)
            append->last_stamp_ms = stamp_ms;
        return error;
    case WAL_CONFIG:
        return peer_append_take_config(append, entry->payload);
    case WAL_EMPTY:
        return entry->payload.len == 0 ? 0 : E_INVALID;
    }
    return E_INVALID;
}

static int peer_append_take_entry(struct peer_append *append, struct unpack *body, uint32_t number)
{
    const struct fields fields = {.is_packing = false, .body = body};
    struct wal_entry *payload = &append->payloads[number];
    payload->index = 0;
    peer_append_entry_fields(&fields, payload);
    if (body->error != 0)
        return body->error;
    append->entries[number] =
        (struct raft_entry){.term = payload->term, .bytes = (uint32_t)payload->payload.len};
    return peer_append_check_payload(append, payload);
}

/* Only after all configs were added, because their array may have moved while it grew. */
static void peer_append_link_configs(struct peer_append *append)
{
    uint32_t next = 0;
    for (uint32_t i = 0; i < append->message.append.count; i++)
        if (append->payloads[i].kind == WAL_CONFIG)
            append->entries[i].config = &append->configs[next++];
}

int peer_append_decode(struct peer_append *append, struct unpack *body)
{
    const struct fields fields = {.is_packing = false, .body = body};
    struct raft_message *message = &append->message;
    *message = (struct raft_message){.kind = RAFT_MESSAGE_APPEND};
    append->config_count = 0;
    append->last_stamp_ms = 0;
    peer_append_fields(&fields, message);
    if (body->error != 0)
        return body->error;
    uint32_t count = message->append.count;
    peer_append_reserve(append, count);
    message->append.entries = append->entries;
    for (uint32_t i = 0; i < count; i++) {
        int error = peer_append_take_entry(append, body, i);
        if (error != 0) {
            unpack_refuse(body);
            return error;
        }
    }
    peer_append_link_configs(append);
    return unpack_end(body);
}

void peer_append_fini(struct peer_append *append)
{
    free(append->entries);
    free(append->payloads);
    free(append->configs);
    *append = (struct peer_append){0};
}
