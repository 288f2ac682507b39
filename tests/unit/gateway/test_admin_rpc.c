/* test_admin_rpc.c - questions about the cluster: their results, and which are asked again. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/cluster/admin_rpc.h"
#include "shm/pages/metrics.h"
#include "tests/unit/gateway/fake_time.h"

#define TIMEOUT_NS NS_PER_S

static struct admin_rpc rpc;
static int wire_error;
static uint64_t sent[256]; /* ids */
static unsigned sent_count;

static int wire_send(void *, const struct admin_call *call, uint64_t id)
{
    cr_assert(call->kind != ADMIN_CALL_CHANGE ||
              slice_equal(call->change.name, slice_text("node3")));
    if (wire_error == 0)
        sent[sent_count++] = id;
    return wire_error;
}

static void start(void)
{
    fake_time_start();
    admin_rpc_init(&rpc, &(struct admin_rpc_wire){.send = wire_send, .timers = &fake_timers});
}

TestSuite(admin_rpc, .init = start);

struct caller {
    struct wait *wait;
    unsigned reports;
    int error;
    bool has_cluster;
    char detail[32];
};

static void on_done(void *arg, const struct admin_result *answer)
{
    struct caller *caller = arg;
    caller->reports++;
    caller->error = answer->error;
    caller->has_cluster = answer->cluster != NULL;
    cr_assert_lt(answer->detail.len, sizeof(caller->detail));
    memset(caller->detail, 0, sizeof(caller->detail));
    if (answer->detail.len > 0)
        memcpy(caller->detail, answer->detail.data, answer->detail.len);
}

static int begin(struct caller *caller, bool is_change)
{
    const struct admin_call call = {
        .kind = is_change ? ADMIN_CALL_CHANGE : ADMIN_CALL_CLUSTER,
        .change = {.kind = MSG_CHANGE_REMOVE, .name = slice_text("node3")}};
    struct wait *wait;
    *caller = (struct caller){0};
    int error = admin_rpc_begin(&rpc, &call, fake_now_ns + TIMEOUT_NS, on_done, caller, &wait);
    if (error == 0)
        wait_hold(wait, &caller->wait);
    return error;
}

static void answer_cluster(uint64_t id)
{
    static struct msg_cluster_answer msg;
    admin_rpc_on_result(&rpc, ADMIN_CALL_CLUSTER, id, &(struct admin_result){.cluster = &msg});
}

static void answer_change(uint64_t id, int error, const char *detail)
{
    admin_rpc_on_result(&rpc, ADMIN_CALL_CHANGE, id,
                        &(struct admin_result){.error = error, .detail = slice_text(detail)});
}

Test(admin_rpc, each_answer_finds_its_question)
{
    struct caller cluster, change;
    cr_assert_eq(begin(&cluster, false), 0);
    cr_assert_eq(begin(&change, true), 0);
    cr_assert_eq(sent_count, 2);
    answer_cluster(sent[1]); /* not of that kind */
    answer_change(sent[0], 0, "");
    answer_cluster(sent[1] + 1);
    cr_assert_eq(cluster.reports + change.reports, 0);
    answer_change(sent[1], E_CONFLICT, "it is a member already");
    cr_assert_eq(change.reports, 1);
    cr_assert_eq(change.error, E_CONFLICT);
    cr_assert_str_eq(change.detail, "it is a member already");
    answer_cluster(sent[0]);
    cr_assert_eq(cluster.reports, 1);
    cr_assert_eq(cluster.error, 0);
    cr_assert(cluster.has_cluster);
    answer_cluster(sent[0]); /* twice */
    answer_change(sent[1], 0, "");
    cr_assert_eq(cluster.reports + change.reports, 2);
    cr_assert_eq(fake_time_next_ns(), UINT64_MAX);
}

Test(admin_rpc, what_cannot_be_sent_waits_for_raft)
{
    struct caller cluster, change;
    wire_error = E_PEER_DOWN;
    begin(&cluster, false);
    begin(&change, true);
    cr_assert_eq(fake_time_next_ns(), fake_now_ns + TIMEOUT_NS); /* nothing polls */
    wire_error = 0;
    admin_rpc_on_up(&rpc);
    cr_assert_eq(sent_count, 2);
    answer_cluster(sent[0]);
    answer_change(sent[1], 0, "");
    cr_assert_eq(cluster.reports + change.reports, 2);
    cr_assert_eq(change.error, 0);
}

Test(admin_rpc, a_busy_link_is_tried_again_after_a_moment)
{
    struct caller cluster;
    wire_error = E_BUSY;
    begin(&cluster, false);
    cr_assert_eq(fake_time_next_ns(), fake_now_ns + ADMIN_RPC_RETRY_MS * NS_PER_MS);
    wire_error = 0;
    fake_now_ns = fake_time_next_ns();
    fake_time_pass(0);
    cr_assert_eq(sent_count, 1);
    answer_cluster(sent[0]);
    cr_assert_eq(cluster.reports, 1);
}

Test(admin_rpc, with_the_connection_a_change_is_lost_and_a_question_asked_again)
{
    struct caller cluster, change, unsent;
    begin(&change, true);
    begin(&cluster, false);
    wire_error = E_PEER_DOWN;
    begin(&unsent, true);
    admin_rpc_on_down(&rpc);
    fake_time_pass(0);
    cr_assert_eq(change.reports, 1);
    cr_assert_eq(change.error, E_OUTCOME_UNKNOWN);
    cr_assert_eq(cluster.reports + unsent.reports, 0);
    answer_cluster(sent[1]); /* a request of the connection that has ended */
    cr_assert_eq(cluster.reports, 0);
    wire_error = 0;
    admin_rpc_on_up(&rpc);
    cr_assert_eq(sent_count, 4);
    answer_cluster(sent[2]);
    answer_change(sent[3], 0, "");
    cr_assert_eq(cluster.reports, 1);
    cr_assert_eq(unsent.error, 0);
}

Test(admin_rpc, at_its_deadline_each_gets_what_can_be_known)
{
    struct caller cluster, change, unsent;
    begin(&cluster, false);
    begin(&change, true);
    wire_error = E_PEER_DOWN;
    begin(&unsent, true);
    fake_now_ns += TIMEOUT_NS - 1;
    fake_time_pass(0);
    cr_assert_eq(cluster.reports + change.reports + unsent.reports, 0);
    fake_now_ns++;
    cr_assert_leq(fake_time_next_ns(), fake_now_ns);
    fake_time_pass(0);
    cr_assert_eq(cluster.error, E_NO_LEADER);
    cr_assert_not(cluster.has_cluster);
    cr_assert_eq(change.error, E_OUTCOME_UNKNOWN);
    cr_assert_eq(unsent.error, E_NO_LEADER);
    answer_change(sent[1], 0, "");
    cr_assert_eq(change.reports, 1);
}

Test(admin_rpc, one_that_is_ended_gets_no_callback)
{
    struct caller caller;
    begin(&caller, false);
    wait_cancel(caller.wait);
    wait_cancel(caller.wait);
    answer_cluster(sent[0]);
    fake_now_ns += TIMEOUT_NS;
    fake_time_pass(0);
    cr_assert_eq(caller.reports, 0);
    cr_assert_eq(fake_time_next_ns(), UINT64_MAX);
}

Test(admin_rpc, their_number_is_bounded)
{
    static struct caller callers[ADMIN_RPC_MAX + 1];
    for (unsigned i = 0; i < ADMIN_RPC_MAX; i++)
        cr_assert_eq(begin(&callers[i], false), 0);
    cr_assert_eq(begin(&callers[ADMIN_RPC_MAX], false), E_BUSY);
    answer_cluster(sent[ADMIN_RPC_MAX / 2]);
    cr_assert_eq(begin(&callers[ADMIN_RPC_MAX], false), 0);
    answer_cluster(sent[ADMIN_RPC_MAX]);
    cr_assert_eq(callers[ADMIN_RPC_MAX].reports, 1);
}

/* Returns how many periods a backup waits. In each one a snapshot advances (a), advances and fails
 * (f), or does nothing. */
static unsigned periods_of_backup(const char *periods)
{
    const uint64_t period_ns = ADMIN_RPC_BACKUP_MS * NS_PER_MS;
    struct caller caller = {0};
    unsigned count = 0;
    sent_count = 0;
    cr_assert_eq(admin_rpc_begin(&rpc, &(struct admin_call){.kind = ADMIN_CALL_BACKUP},
                                 fake_now_ns + period_ns, on_done, &caller, &caller.wait),
                 0);
    for (; caller.reports == 0 && periods[count] != '\0'; count++) {
        metric_add(&metrics->snapshot_progress_bytes_total, periods[count] != '-');
        metric_add(&metrics->snapshot_failures_total, periods[count] == 'f');
        fake_now_ns += period_ns;
        cr_assert_eq(fake_time_next_ns(), fake_now_ns);
        timers_run(&fake_timers);
    }
    cr_assert_eq(caller.error, E_NO_LEADER);
    cr_assert_eq(sent_count, 1);
    return count;
}

Test(admin_rpc, a_backup_waits_while_its_snapshot_makes_progress)
{
    cr_expect_eq(periods_of_backup("aaaaaaaa--"), 9);
    cr_expect_eq(periods_of_backup("--"), 1);
    cr_expect_eq(periods_of_backup("ffaaa--"), 6);
    cr_expect_eq(periods_of_backup("afafafaf"), 6);
}
