/* test_steps.c - the line of long work: whose turn it is, and how much of the loop it gets. */
#include <criterion/criterion.h>

#include "base/error.h"
#include "procs/gateway/cluster/throttle.h"
#include "procs/gateway/request/steps.h"

#define TIMES_MAX 64

static struct steps steps;
static uint64_t now_ns;

static uint64_t clock_ns(void)
{
    return now_ns;
}

static void start(void)
{
    now_ns = 1000 * STEPS_TURN_NS;
    steps_init(&steps, clock_ns);
    steps.rested_ns = now_ns;
}

TestSuite(steps, .init = start);

struct work {
    struct step step;
    char name;
    unsigned left; /* steps */
};

static char order[TIMES_MAX];
static unsigned done;

static void work_on_step(void *arg)
{
    struct work *work = arg;
    order[done++] = work->name;
    now_ns += STEP_NS;
    if (--work->left > 0)
        cr_assert_eq(step_begin(&steps, &work->step), 0);
}

static void begin(struct work *work, char name, unsigned count)
{
    *work = (struct work){.step = {.run = work_on_step, .arg = work}, .name = name, .left = count};
    cr_assert_eq(step_begin(&steps, &work->step), 0);
}

Test(steps, a_turn_does_one_step_and_all_work_advances_at_the_same_pace)
{
    struct work a, b, c;
    begin(&a, 'a', 3);
    begin(&b, 'b', 1);
    begin(&c, 'c', 2);
    for (unsigned turn = 1; turn <= 6; turn++) {
        steps_run(&steps);
        cr_assert_eq(done, turn);
    }
    cr_assert_str_eq(order, "abcaca");
    cr_assert_eq(steps.count, 0);
}

Test(steps, a_busy_loop_gives_a_part_of_its_time_and_never_more_than_the_bound)
{
    struct work work;
    begin(&work, 'a', 20);
    now_ns += 6 * STEP_NS; /* other things */
    steps_run(&steps);
    cr_assert_eq(done, 2);
    now_ns += 1000 * STEP_NS;
    steps_run(&steps);
    cr_assert_eq(done, 2 + STEPS_TURN_NS / STEP_NS);
}

Test(steps, what_has_left_the_line_is_not_run)
{
    struct work a, b;
    begin(&a, 'a', 1);
    begin(&b, 'b', 1);
    step_end(&steps, &a.step);
    step_end(&steps, &a.step);
    steps_run(&steps);
    cr_assert_str_eq(order, "b");
    steps_run(&steps);
    cr_assert_eq(done, 1);
}

Test(steps, the_line_is_bounded_but_whoever_is_in_it_stays)
{
    static struct work all[STEPS_MAX], other;
    for (unsigned i = 0; i < STEPS_MAX; i++)
        begin(&all[i], 'a', 2);
    cr_assert_eq(step_begin(&steps, &other.step), E_BUSY);
    steps_run(&steps);
    cr_assert_eq(steps.count, STEPS_MAX);
    step_end(&steps, &all[7].step);
    cr_assert_eq(step_begin(&steps, &other.step), 0);
}

Test(steps, bulk_work_rests_only_while_other_clients_are_answered)
{
    struct work bulk, other;
    begin(&bulk, 'b', 5);
    bulk.step.is_bulk = true;
    steps_note_company(&steps, now_ns);
    steps_run(&steps);
    steps_run(&steps);
    cr_assert_eq(steps_due_ns(&steps), now_ns + STEPS_REST_NS);
    begin(&other, 'o', 1);
    cr_assert_eq(steps_due_ns(&steps), 0);
    steps_run(&steps);
    steps_run(&steps);
    cr_assert_str_eq(order, "bbo");
    now_ns += THROTTLE_COMPANY_NS;
    steps_run(&steps);
    cr_assert_str_eq(order, "bbobbb");
    cr_assert_eq(steps_due_ns(&steps), UINT64_MAX);
}
