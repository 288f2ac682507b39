/* rig_worker.c - the rig's state workers: they record what raft streams to them. */
#include "base/check.h"
#include "base/hash.h"
#include "ipc/command.h"
#include "tests/unit/raft/rig.h"

struct rig_worker *rig_worker_of(enum proc proc)
{
    return &rig.workers[PROC_WORKER_SLOT(proc)];
}

void rig_resume(struct rig_worker *worker)
{
    struct msg_resume resume = {.applied_index = worker->applied_index,
                                .state_hash = rig_state_hash(worker)};
    if (!worker->wants_zero && worker->applied_index > 0)
        memcpy(resume.lineage, worker->lineage, sizeof(resume.lineage));
    worker->is_flowing = false;
    board_write_applied(rig.board, worker->proc, worker->applied_index);
    cr_assert_eq(msg_resume_send(worker->link, &resume), 0);
}

static void rig_worker_on_up(void *arg, const struct link_peer *)
{
    struct rig_worker *worker = arg;
    worker->pending = 0;
    worker->held_bytes = 0;
    if (!worker->is_silent)
        rig_resume(worker);
}

static void rig_worker_on_down(void *arg)
{
    struct rig_worker *worker = arg;
    worker->pending = 0;
}

static void rig_worker_take(struct rig_worker *worker, const struct msg_apply *msg)
{
    size_t at = worker->count + worker->pending;
    uint64_t before = at > 0 ? worker->applied[at - 1].index : 0;
    struct command command;
    cr_assert_gt(msg->index, worker->applied_index, "what was applied comes again");
    cr_assert_geq(msg->index, before);
    if (at > 0)
        cr_assert_geq(msg->stamp_ms, worker->applied[at - 1].stamp_ms, "time goes back");
    cr_assert_gt(msg->stamp_ms, 0);
    if (command_decode(&command, msg->command) == 0 && command.operation == COMMAND_LEVEL_RAISE) {
        worker->level = command.level;
        return;
    }
    if (at == worker->capacity) {
        worker->capacity = worker->capacity ? worker->capacity * 2 : 1024;
        worker->applied =
            mem_resize(worker->applied, worker->capacity * sizeof(worker->applied[0]));
    }
    worker->applied[at] =
        (struct rig_applied){.index = msg->index,
                             .session = msg->session,
                             .sequence = msg->sequence,
                             .stamp_ms = msg->stamp_ms,
                             .crc = hash_crc32c(0, msg->command.data, msg->command.len),
                             .bytes = (uint32_t)msg->command.len};
    worker->pending++;
    worker->held_bytes += msg->command.len;
}

static void rig_worker_end(struct rig_worker *worker, uint64_t last_index)
{
    cr_assert_gt(last_index, worker->applied_index);
    if (worker->pending > 0)
        cr_assert_leq(worker->applied[worker->count + worker->pending - 1].index, last_index);
    worker->ends++;
    if (worker->holds)
        return;
    worker->count += worker->pending;
    worker->pending = 0;
    worker->applied_index = last_index;
    board_write_applied(rig.board, worker->proc, last_index);
    const struct msg_applied applied = {.index = last_index, .state_hash = rig_state_hash(worker)};
    cr_assert_eq(msg_applied_send(worker->link, &applied), 0);
}

static void rig_worker_on_message(void *arg, enum msg type, struct unpack *body)
{
    struct rig_worker *worker = arg;
    struct msg_apply apply;
    struct msg_apply_end end;
    struct msg_resume_ok ok;
    struct msg_role role;
    switch (type) {
    case MSG_APPLY:
        cr_assert_eq(msg_apply_decode(&apply, body), 0);
        if (worker->is_flowing)
            rig_worker_take(worker, &apply);
        break;
    case MSG_APPLY_END:
        cr_assert_eq(msg_apply_end_decode(&end, body), 0);
        if (worker->is_flowing)
            rig_worker_end(worker, end.last_index);
        break;
    case MSG_RESUME_OK:
        cr_assert_eq(msg_resume_ok_decode(&ok, body), 0);
        memcpy(worker->lineage, ok.lineage, sizeof(ok.lineage));
        memcpy(rig.lineage, ok.lineage, sizeof(ok.lineage));
        worker->resumed++;
        worker->is_flowing = true;
        break;
    case MSG_REBUILD:
        cr_assert_eq(msg_rebuild_decode(body), 0);
        worker->rebuilt++;
        break;
    case MSG_ROLE:
        cr_assert_eq(msg_role_decode(&role, body), 0);
        cr_assert_gt(worker->resumed, 0, "a role before RESUME_OK");
        worker->roles++;
        worker->is_leader = role.is_leader;
        worker->is_awaited = role.is_awaited;
        break;
    case MSG_SNAPSHOT_MAKE:
        rig_on_make(worker, body);
        break;
    case MSG_SNAPSHOT_DROP:
        rig_on_drop(worker, body);
        break;
    case MSG_SNAPSHOT_LOAD:
        rig_on_load(worker, body);
        break;
    default:
        cr_assert_fail("%s to a worker", msg_name(type));
    }
}

void rig_open_worker(enum proc proc)
{
    struct rig_worker *worker = rig_worker_of(proc);
    const struct link_options options = {.run_dir = rig.paths.run,
                                         .node = "node0",
                                         .self = proc,
                                         .peer = PROC_RAFT,
                                         .start_id = 77,
                                         .handlers = {.on_up = rig_worker_on_up,
                                                      .on_down = rig_worker_on_down,
                                                      .on_message = rig_worker_on_message},
                                         .arg = worker};
    cr_assert_null(worker->link);
    cr_assert_eq(link_open(&worker->link, &options), 0);
}

void rig_open_workers(void)
{
    for (enum proc proc = PROC_FIRST_WORKER; proc <= PROC_LAST_WORKER; proc++)
        rig_open_worker(proc);
}

void rig_close_worker(enum proc proc)
{
    struct rig_worker *worker = rig_worker_of(proc);
    link_close(&worker->link);
    worker->pending = 0;
}

void rig_forget_worker(enum proc proc, uint64_t above)
{
    struct rig_worker *worker = rig_worker_of(proc);
    cr_assert_null(worker->link);
    while (worker->count > 0 && worker->applied[worker->count - 1].index > above)
        worker->count--;
    worker->applied_index = above;
    board_write_applied(rig.board, proc, above);
}

uint64_t rig_applied_index(enum proc proc)
{
    return board_read_applied(rig.board, proc);
}

const struct rig_applied *rig_find(enum proc proc, uint64_t sequence)
{
    const struct rig_worker *worker = rig_worker_of(proc);
    for (size_t i = worker->count; i > 0; i--)
        if (worker->applied[i - 1].sequence == sequence)
            return &worker->applied[i - 1];
    return NULL;
}

bool rig_has(enum proc proc, uint64_t sequence)
{
    return rig_find(proc, sequence) != NULL;
}
