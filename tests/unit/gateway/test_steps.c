/* test_steps.c - the line of long work: whose turn it is, and how much of the loop it gets. */
#include <criterion/criterion.h>

#include "base/error.h"
#include "procs/gateway/loop/steps.h"
#include "tests/unit/gateway/fake_time.h"

#define TIMES_MAX 64

static struct steps steps;

static void start(void)
{
    fake_time_start();
    steps_init(&steps, &fake_timers);
    steps.paused_ns = fake_now_ns;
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
    fake_now_ns += STEP_NS;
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
        timers_run(&fake_timers);
        cr_assert_eq(done, turn);
    }
    cr_assert_str_eq(order, "abcaca");
    cr_assert_eq(steps.count.of_all, 0);
}

Test(steps, a_busy_loop_gives_a_part_of_its_time_and_never_more_than_the_bound)
{
    struct work work;
    begin(&work, 'a', 20);
    fake_now_ns += 6 * STEP_NS; /* other things */
    timers_run(&fake_timers);
    cr_assert_eq(done, 2);
    fake_now_ns += 1000 * STEP_NS;
    timers_run(&fake_timers);
    cr_assert_eq(done, 2 + BUDGET_TURN_NS / STEP_NS);
}

Test(steps, what_has_left_the_line_is_not_run)
{
    struct work a, b;
    begin(&a, 'a', 1);
    begin(&b, 'b', 1);
    wait_cancel(&a.step.wait);
    step_end(&steps, &a.step);
    timers_run(&fake_timers);
    cr_assert_str_eq(order, "b");
    timers_run(&fake_timers);
    cr_assert_eq(done, 1);
}

Test(steps, the_line_is_bounded_but_whoever_is_in_it_stays)
{
    static struct work all[STEPS_MAX], other;
    for (unsigned i = 0; i < STEPS_MAX; i++)
        begin(&all[i], 'a', 2);
    cr_assert_eq(step_begin(&steps, &other.step), E_BUSY);
    timers_run(&fake_timers);
    cr_assert_eq(steps.count.of_all, STEPS_MAX);
    step_end(&steps, &all[7].step);
    cr_assert_eq(step_begin(&steps, &other.step), 0);
}

Test(steps, a_scope_with_little_work_joins_a_full_line_and_pushes_nobody_out)
{
    static struct work all[STEPS_MAX];
    struct work quiet = {.step = {.run = work_on_step, .scope = &(struct scope){{1}}}};
    for (unsigned i = 0; i < STEPS_MAX; i++)
        begin(&all[i], 'a', 2);
    cr_assert_eq(step_begin(&steps, &quiet.step), 0);
    timers_run(&fake_timers);
    cr_assert_eq(steps.count.of_all, STEPS_MAX + 1);
}

Test(steps, scopes_take_turns_however_much_work_they_have)
{
    struct work busy[4];
    struct work quiet = {
        .step = {.run = work_on_step, .arg = &quiet, .scope = &(struct scope){{1}}},
        .name = 'Q',
        .left = 3};
    for (unsigned i = 0; i < 4; i++)
        begin(&busy[i], (char)('a' + i), 2);
    cr_assert_eq(step_begin(&steps, &quiet.step), 0);
    while (steps.count.of_all > 0)
        timers_run(&fake_timers);
    cr_assert_str_eq(order, "aQbQcQdabcd");
}
