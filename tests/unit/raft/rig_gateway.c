/* rig_gateway.c - the rig's gateway: it proposes, asks, and records what raft answers. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "ipc/command.h"
#include "ipc/entry.h"
#include "tests/unit/raft/rig.h"

static void rig_gateway_on_up(void *arg, const struct link_peer *)
{
    struct rig_gateway *gateway = arg;
    gateway->ups++;
    gateway->leaders = 0;
}

static void rig_gateway_on_down(void *arg)
{
    struct rig_gateway *gateway = arg;
    gateway->leader_is_known = false;
}

/* Copies the name, because slices end with the message. */
static void rig_keep_leader(struct rig_gateway *gateway)
{
    struct msg_cluster_answer *cluster = &gateway->cluster;
    snprintf(gateway->cluster_leader, sizeof(gateway->cluster_leader), "%.*s",
             (int)cluster->leader.len, (const char *)cluster->leader.data);
    cluster->leader = slice_text(gateway->cluster_leader);
}

static void rig_gateway_on_message(void *arg, enum msg type, struct unpack *body)
{
    struct rig_gateway *gateway = arg;
    struct msg_refuse refuse;
    struct msg_leader leader;
    struct msg_read_index_reply reply;
    struct msg_change_answer change;
    struct msg_backup_answer backup;
    switch (type) {
    case MSG_REFUSE:
        cr_assert_eq(msg_refuse_decode(&refuse, body), 0);
        gateway->refused++;
        gateway->refused_session = refuse.session;
        gateway->refused_sequence = refuse.sequence;
        gateway->refused_error = refuse.error;
        break;
    case MSG_LEADER:
        cr_assert_eq(msg_leader_decode(&leader, body), 0);
        gateway->leaders++;
        gateway->leader_is_known = leader.is_known;
        gateway->term = leader.term;
        break;
    case MSG_READ_INDEX_REPLY:
        cr_assert_eq(msg_read_index_reply_decode(&reply, body), 0);
        gateway->answered += reply.error == 0;
        gateway->unanswered += reply.error != 0;
        gateway->answer_index = reply.index;
        break;
    case MSG_CLUSTER_ANSWER:
        cr_assert_eq(msg_cluster_answer_decode(&gateway->cluster, body), 0);
        gateway->shown++;
        rig_keep_leader(gateway);
        break;
    case MSG_CHANGE_ANSWER:
        cr_assert_eq(msg_change_answer_decode(&change, body), 0);
        gateway->changed++;
        gateway->change_error = change.error;
        snprintf(gateway->change_detail, sizeof(gateway->change_detail), "%.*s",
                 (int)change.detail.len, (const char *)change.detail.data);
        break;
    case MSG_BACKUP_ANSWER:
        cr_assert_eq(msg_backup_answer_decode(&backup, body), 0);
        cr_assert_eq(backup.error, 0);
        gateway->backup_index = backup.index;
        break;
    default:
        cr_assert_fail("%s to a gateway", msg_name(type));
    }
}

void rig_open_gateway(void)
{
    const struct link_options options = {.run_dir = rig.paths.run,
                                         .node = "node0",
                                         .self = PROC_GATEWAY,
                                         .peer = PROC_RAFT,
                                         .start_id = RIG_SESSION,
                                         .handlers = {.on_up = rig_gateway_on_up,
                                                      .on_down = rig_gateway_on_down,
                                                      .on_message = rig_gateway_on_message},
                                         .arg = &rig.gateway};
    cr_assert_eq(link_open(&rig.gateway.link, &options), 0);
}

void rig_propose_bytes(struct slice entry)
{
    const struct msg_propose propose = {entry};
    cr_assert_eq(msg_propose_send(rig.gateway.link, &propose), 0);
}

static uint64_t rig_propose_command(enum proc worker, struct slice command)
{
    struct buf out;
    struct entry entry = {.session = RIG_SESSION,
                          .sequence = rig.sequence,
                          .part_count = 1,
                          .parts = {{worker, command}}};
    buf_init(&out, LIMIT_ENTRY_BYTES);
    cr_assert_eq(entry_encode(&out, &entry), 0);
    rig_propose_bytes(buf_slice(&out));
    buf_fini(&out);
    return rig.sequence;
}

uint64_t rig_propose(enum proc worker, size_t bytes)
{
    char *command = mem_alloc(bytes + 32);
    int len = snprintf(command, bytes + 32, "%lu.", ++rig.sequence);
    if ((size_t)len < bytes)
        memset(command + len, '.', bytes - (size_t)len);
    rig_propose_command(worker, slice_of(command, bytes > (size_t)len ? bytes : (size_t)len));
    free(command);
    return rig.sequence;
}

static uint64_t rig_propose_real(enum proc worker, const struct command *command)
{
    struct buf out;
    buf_init(&out, 1000);
    cr_assert_eq(command_encode(&out, command), 0);
    rig.sequence++;
    rig_propose_command(worker, buf_slice(&out));
    buf_fini(&out);
    return rig.sequence;
}

uint64_t rig_propose_delete(void)
{
    const struct command command = {.operation = COMMAND_VALUE_DELETE, .key = slice_text("key")};
    return rig_propose_real(PROC_STORAGE, &command);
}

uint64_t rig_propose_large(enum proc worker)
{
    const struct command command = {
        .operation = COMMAND_PIECE_RUN, .pieces = 1, .total_bytes = LIMIT_COMMAND_BYTES};
    return rig_propose_real(worker, &command);
}

void rig_ask(uint64_t id)
{
    const struct msg_read_index ask = {id};
    cr_assert_eq(msg_read_index_send(rig.gateway.link, &ask), 0);
}

void rig_ask_cluster(uint64_t id)
{
    const struct msg_cluster_ask ask = {id};
    cr_assert_eq(msg_cluster_ask_send(rig.gateway.link, &ask), 0);
}

void rig_ask_backup(uint64_t id, uint64_t index)
{
    const struct msg_backup_ask ask = {id, index};
    cr_assert_eq(msg_backup_ask_send(rig.gateway.link, &ask), 0);
}

void rig_change(enum msg_change_kind kind, const char *name, const char *address)
{
    const struct msg_change change = {
        .id = 1, .kind = kind, .name = slice_text(name), .raft_address = slice_text(address)};
    cr_assert_eq(msg_change_send(rig.gateway.link, &change), 0);
}
