/* Batches that belong to a job, on drawn workloads in which children have children too. */
#include <stdio.h>

#include "drawing.h"
#include "shm/records/queue_batches.h"
#include "tests/unit/lib/rounds.h"

#define STEPS 900
#define MOST_CHILDREN 3
#define SLEEP_MS 86400000

TestSuite(children, .init = caching_init, .fini = caching_fini, .timeout = 600);

static struct model {
    size_t count, call_count;
    struct model_job {
        struct job_id id;
        struct model_call *call; /* that has pushed it; nullptr: none */
        bool has_succeeded, is_listed, is_open, is_asleep;
    } jobs[MOST_CHILDREN * STEPS];
    struct model_call {
        struct model_job *parent, *first;
        size_t size;
        bool is_deleted;
    } calls[STEPS];
} model;

static struct {
    unsigned results, failures, orphans, reopened, nested, ended;
} met;

static struct model_job *job_of(const struct job_id *id)
{
    struct model_job *job = model.jobs;
    while (job < model.jobs + model.count && !job_id_equal(&job->id, id))
        job++;
    return job;
}

static struct command batch_call(enum command_operation operation, const struct model_call *call)
{
    static char name[16];
    snprintf(name, sizeof(name), "b%td", call - model.calls);
    return (struct command){operation,
                            scope,
                            .batch = slice_text(name),
                            .then = slice_text("q"),
                            .seal_ms = 1000,
                            .limit_bytes = LIMIT_NONE};
}

static void push_for(struct model_call *call)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    struct model_job *job = &model.jobs[model.count++];
    push.batch = call != nullptr ? batch_call(COMMAND_BATCH_NEW, call).batch : slice_text("");
    push.fair_key = slice_of("ff", drawn_below(3));
    (void)drawn_apply(&push, 0);
    (void)pushed_split(buf_slice(&applier.result.detail), &job->id);
    job->call = call;
    job->is_open = call != nullptr;
}

/* Does what a library does for job.call_many. */
static void begin_call(const struct popped *popped)
{
    char entry[64];
    uint8_t parent[JOB_ID_BYTES];
    struct model_call *call = &model.calls[model.call_count];
    struct command command = settle_command(COMMAND_QUEUE_STEP, "q", &popped->id, 1);
    snprintf(entry, sizeof(entry), "{\"step\":\"%u\",\"value\":\"1\"}\n", (unsigned)last_index);
    command.journal_entry = slice_text(entry);
    command.lease_ms = 500;
    (void)drawn_apply(&command, 0);
    command = batch_call(COMMAND_BATCH_NEW, call);
    command.jobs = slice_of(parent, job_id_put(parent, &popped->job));
    bool has_call = false;
    for (struct model_call *other = model.calls; other < call; other++)
        has_call |= other->parent == job_of(&popped->job) && !other->is_deleted;
    DRAWN_EXPECT(drawn_apply(&command, E_CONFLICT) != has_call);
    if (has_call)
        return;
    *call = (struct model_call){job_of(&popped->job), &model.jobs[model.count],
                                .size = 1 + drawn_below(MOST_CHILDREN)};
    model.call_count++;
    met.nested += popped->is_child;
    for (size_t i = 0; i < call->size; i++)
        push_for(call);
    command = batch_call(COMMAND_BATCH_SEAL, call);
    (void)drawn_apply(&command, 0);
    DRAWN_EXPECT(refund("q", popped->id, SLEEP_MS) == 0);
}

/* A child's result is its place in the model. */
static void draw_ack(const struct popped *lease)
{
    struct command ack = settle_command(COMMAND_QUEUE_ACK_OPTIONS, "q", &lease->id, 1);
    struct model_job *job = job_of(&lease->job);
    const size_t place = (size_t)(job - model.jobs);
    ack.result = slice_of(&place, sizeof(place));
    (void)drawn_apply(&ack, 0);
    job->has_succeeded |= applier.result.detail.len == sizeof(uint64_t);
}

static void list_job(MDB_txn *, const struct queue_job *listed_job)
{
    struct model_job *job = job_of(&listed_job->item.job);
    const bool is_open = queue_item_is_child(&listed_job->item);
    met.reopened += is_open && !job->is_open;
    job->is_listed = true;
    job->is_open = is_open;
    job->is_asleep = listed_job->state == QUEUE_DELAYED && listed_job->until_ms > now_ms + 1000;
}

static void judge_results(MDB_txn *txn, const struct model_call *call, uint64_t id)
{
    for (const struct model_job *child = call->first; child < call->first + call->size; child++) {
        const size_t place = (size_t)(child - model.jobs);
        struct batch_failure end;
        const int error =
            batch_find_failure(applier.map, txn, id, (uint64_t)(child - call->first), &end);
        DRAWN_EXPECT(error == (child->is_listed && child->is_open ? E_NOT_FOUND : 0));
        if (error != 0)
            continue;
        DRAWN_EXPECT(job_id_equal(&end.job, &child->id));
        DRAWN_EXPECT((end.departure == DEPARTURE_COMPLETED) == child->has_succeeded);
        DRAWN_EXPECT(!child->has_succeeded ||
                     slice_equal(end.value, slice_of(&place, sizeof(place))));
        ++*(child->has_succeeded ? &met.results : &met.failures);
    }
}

static void judge_call(MDB_txn *txn, struct model_call *call)
{
    struct batch_view batch;
    uint64_t open = 0;
    for (size_t i = 0; i < call->size; i++)
        open += call->first[i].is_listed && call->first[i].is_open;
    met.orphans += !call->parent->is_listed && !call->is_deleted;
    call->is_deleted |= !call->parent->is_listed;
    const int error =
        batch_get(applier.map, txn, &scope, batch_call(COMMAND_BATCH_NEW, call).batch, &batch);
    DRAWN_EXPECT(call->is_deleted ? error == E_NOT_FOUND && open == 0 : error == 0);
    if (call->is_deleted)
        return;
    DRAWN_EXPECT(batch.open == open && (open > 0 || !call->parent->is_asleep));
    met.ended += open == 0;
    judge_results(txn, call, batch.id);
}

static void judge(void)
{
    drawn_settle();
    for (size_t i = 0; i < model.count; i++)
        model.jobs[i].is_listed = false;
    drawn_scan("q", list_job);
    drawn_scan("dead", list_job);
    MDB_txn *txn = begin_reading(nullptr, nullptr);
    for (size_t i = 0; i < model.call_count; i++)
        judge_call(txn, &model.calls[i]);
    end_reading();
}

static void draw_by_hand(void)
{
    if (drawn_chance(30)) {
        purge(drawn_chance(2) ? "q" : "dead");
    } else if (drawn_chance(2) && model.count > 0) {
        (void)remove_jobs(drawn_chance(4) ? "dead" : "q", &model.jobs[drawn_below(model.count)].id,
                          1);
    } else if (model.call_count > 0) {
        struct model_call *call = &model.calls[drawn_below(model.call_count)];
        const struct command delete = batch_call(COMMAND_BATCH_DELETE, call);
        call->is_deleted = drawn_apply(&delete, 0);
    }
}

static uint64_t run(unsigned seed, bool restarts)
{
    struct popped popped;
    drawn_begin(seed);
    model = (struct model){};
    for (unsigned step = 0; step < STEPS; step++) {
        const uint64_t kind = drawn_below(100);
        if (kind < 7)
            push_for(nullptr);
        else if (kind < 45 && drawn_take(&popped) && drawn_chance(5))
            begin_call(&popped);
        else if (kind >= 45 && kind < 70)
            draw_ack(drawn_lease());
        else if (kind >= 70 && kind < 74)
            draw_by_hand();
        else if (kind >= 74)
            drawn_disturb(restarts);
        judge();
    }
    return drawn_end();
}

Test(children, a_parent_wakes_with_each_result_and_no_child_outlives_it)
{
    for (unsigned seed = 1; seed <= rounds(8, 500); seed++)
        (void)run(seed, false);
    const unsigned tally[] = {met.results,  met.failures, met.orphans,
                              met.reopened, met.nested,   met.ended};
    for (size_t i = 0; i < sizeof(tally) / sizeof(tally[0]); i++)
        cr_expect_gt(tally[i], 20, "the workloads have met case %zu %u times", i, tally[i]);
}

Test(children, a_replica_that_restarts_agrees)
{
    for (unsigned seed = 1; seed <= rounds(2, 40); seed++)
        cr_assert_eq(run(seed, false), run(seed, true), "seed %u", seed);
}
