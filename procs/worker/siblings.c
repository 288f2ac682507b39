/* siblings.c - exchanges verdicts, and acts on their outcome. */
#include "procs/worker/siblings.h"

#include "base/check.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "ipc/link_private.h"
#include "procs/worker/commit.h"
#include "procs/worker/worker.h"

/* While this much is queued for a sibling, the next message is postponed. */
#define SIBLINGS_QUEUED_BYTES (1u << 20)

static unsigned siblings_slot(const struct worker_sibling *sibling)
{
    return (unsigned)(sibling - sibling->worker->siblings);
}

static void siblings_on_up(void *arg, const struct link_peer *)
{
    struct worker_sibling *sibling = arg;

    verdicts_on_link_up(&sibling->worker->verdicts, siblings_slot(sibling));
}

static void siblings_on_message(void *arg, enum msg type, struct unpack *body)
{
    struct worker_sibling *sibling = arg;
    struct msg_verdicts msg;

    CHECK(type == MSG_VERDICTS); /* the link lets no other through */
    if (msg_verdicts_decode(&msg, body) == 0)
        verdicts_receive(&sibling->worker->verdicts, siblings_slot(sibling), &msg);
}

int siblings_open(struct worker *worker)
{
    struct link_options options = {
        .run_dir = worker->process.paths.run,
        .node = worker->process.node,
        .self = worker->kind->proc,
        .start_id = worker->process.start_id,
        .handlers = {.on_up = siblings_on_up, .on_message = siblings_on_message},
    };
    int error = 0;

    verdicts_init(&worker->verdicts, &worker->applier);
    for (enum proc peer = PROC_FIRST_WORKER; peer <= PROC_LAST_WORKER && error == 0; peer++) {
        struct worker_sibling *sibling = &worker->siblings[PROC_WORKER_SLOT(peer)];
        if (peer == options.self)
            continue;
        sibling->worker = worker;
        options.peer = peer;
        options.arg = sibling;
        error = link_open(&sibling->link, &options);
        if (error == 0)
            error = link_attach(sibling->link, worker->loop);
    }
    return error;
}

void siblings_send(struct worker *worker)
{
    /* Until raft has accepted it, the map may belong to another log. */
    if (worker->stream != STREAM_FLOWING && worker->stream != STREAM_HELD)
        return;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        struct link *link = worker->siblings[i].link;
        if (link == NULL || !worker->verdicts.siblings[i].is_owed || !link_is_up(link) ||
            link_queued_bytes(link) > SIBLINGS_QUEUED_BYTES)
            continue;
        struct msg_verdicts msg;
        int error = verdicts_compose(&worker->verdicts, i, &msg);
        if (error != 0)
            worker_fail(worker, "verdicts", error);
        CHECK(msg_verdicts_send(link, &msg) == 0);
    }
}

bool siblings_apply(struct worker *worker, const struct backlog_item *first)
{
    const struct msg_apply *entry = &first->apply;
    const char *self = proc_name(worker->kind->proc);
    enum verdicts_step step;

    int error = verdicts_decide(&worker->verdicts, first, &step);
    if (error != 0)
        worker_fail(worker, "rehearse", error);
    FAILPOINT_OF("verdict_given", self);
    if (step == VERDICTS_FORGOTTEN)
        worker_restart_empty(worker, "another worker continues from a later snapshot");
    if (step == VERDICTS_WAIT)
        return false;
    FAILPOINT_OF("verdict_heard", self);
    worker_apply(worker, entry, step == VERDICTS_VETO);
    const bool agrees = verdicts_pass(&worker->verdicts, entry);
    if (!agrees) /* the state hashes will show who is wrong */
        LOG_ERROR("verdicts_differ", LOG_U64("index", entry->index));
    if (!agrees || step == VERDICTS_VETO)
        (void)worker_note_health(worker, HEALTH_VETOED,
                                 "the damaged map may have decided a transaction");
    FAILPOINT_OF("shared_applied", self);
    return true;
}
