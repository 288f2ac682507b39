/* gateways.c - decodes what gateways send. results.c sends the answers. */
#include "procs/worker/gateways.h"

#include "base/check.h"
#include "procs/worker/commit.h"
#include "procs/worker/results.h"
#include "procs/worker/worker.h"
#include "shm/map/map_crashes.h"

#define RECALL_QUEUED_BYTES (1u << 20)

static void gateway_reset(struct worker_gateway *gateway)
{
    gateway->session_count = 0;
    gateway->awaited_index = 0;
    gateway->lacks_applied = false;
    gateway->drops_results = false;
}

static void gateways_on_up(void *arg, const struct link_peer *)
{
    struct worker_gateway *gateway = arg;
    struct worker *worker = gateway->worker;

    gateway_reset(gateway);
    if (worker->kind->gateway_up != NULL)
        worker->kind->gateway_up(worker->kind->arg, worker, results_gateway_index(gateway));
}

static void gateways_repair_map(struct worker *worker, const char *reason)
{
    board_count_repair(worker->board, worker->kind->proc);
    (void)worker_note_health(worker, HEALTH_DISCARDED, NULL);
    worker_restart_empty(worker, reason);
}

static void gateways_on_down(void *arg)
{
    struct worker_gateway *gateway = arg;
    struct worker *worker = gateway->worker;

    gateway_reset(gateway);
    if (worker->kind->gateway_down != NULL)
        worker->kind->gateway_down(worker->kind->arg, worker, results_gateway_index(gateway));
    worker_release_readers(worker); /* it may have died during a read */
    if (board_may_repair(worker->board, worker->kind->proc) && map_crashes_readers(worker->folder))
        gateways_repair_map(worker, "gateways crashed repeatedly while they read this map");
}

static void gateways_on_other(struct worker_gateway *gateway, enum msg type, struct unpack *body)
{
    struct worker *worker = gateway->worker;

    if (worker->kind->gateway_message == NULL) {
        unpack_refuse(body);
        return;
    }
    worker_commit(worker);
    worker->kind->gateway_message(worker->kind->arg, worker, results_gateway_index(gateway), type,
                                  body);
}

static void gateways_on_session(struct worker_gateway *gateway, struct unpack *body)
{
    struct worker *worker = gateway->worker;
    struct msg_session msg;

    if (msg_session_decode(&msg, body) != 0)
        return;
    worker_commit(worker); /* results must be committed before they are sent */
    results_add_session(gateway, msg.session);
}

static void gateways_on_recall(struct worker_gateway *gateway, struct unpack *body)
{
    struct worker *worker = gateway->worker;
    struct msg_recall msg;

    if (msg_recall_decode(&msg, body) != 0)
        return;
    if (link_queued_bytes(gateway->link) > RECALL_QUEUED_BYTES)
        return; /* a large result may be queued; the gateway asks again if needed */
    worker_commit(worker);
    results_recall(gateway, msg.session, msg.sequence);
}

static void gateways_on_wait_applied(struct worker_gateway *gateway, struct unpack *body)
{
    struct worker *worker = gateway->worker;
    struct msg_wait_applied msg;

    if (msg_wait_applied_decode(&msg, body) != 0)
        return;
    worker_commit(worker);
    results_await(gateway, msg.index);
}

static void gateways_on_map_damaged(struct worker_gateway *gateway, struct unpack *body)
{
    struct worker *worker = gateway->worker;
    struct msg_map_damaged msg;

    if (msg_map_damaged_decode(&msg, body) == 0 &&
        msg.generation == board_read_generation(worker->board, worker->kind->proc))
        gateways_repair_map(worker, "a gateway found the map corrupt");
}

static void gateways_on_message(void *arg, enum msg type, struct unpack *body)
{
    switch (type) {
    case MSG_SESSION:
        gateways_on_session(arg, body);
        break;
    case MSG_RECALL:
        gateways_on_recall(arg, body);
        break;
    case MSG_WAIT_APPLIED:
        gateways_on_wait_applied(arg, body);
        break;
    case MSG_MAP_DAMAGED:
        gateways_on_map_damaged(arg, body);
        break;
    default:
        gateways_on_other(arg, type, body);
    }
}

int gateways_open(struct worker *worker)
{
    struct link_options options = {
        .run_dir = worker->process.paths.run,
        .node = worker->process.node,
        .self = worker->kind->proc,
        .peer = PROC_GATEWAY,
        .start_id = worker->process.start_id,
        .handlers = {.on_up = gateways_on_up,
                     .on_down = gateways_on_down,
                     .on_message = gateways_on_message},
    };
    int error = 0;

    buf_init(&worker->details, SESSIONS_RESULTS_BYTES);
    worker->gateway_count = config_gateway_count(&worker->process.config);
    CHECK(worker->gateway_count <= LIMIT_GATEWAYS);
    for (unsigned i = 0; i < worker->gateway_count && error == 0; i++) {
        struct worker_gateway *gateway = &worker->gateways[i];
        gateway->worker = worker;
        options.peer_index = i;
        options.arg = gateway;
        error = link_open(&gateway->link, &options);
        if (error == 0)
            error = link_attach(gateway->link, worker->loop);
    }
    return error;
}
