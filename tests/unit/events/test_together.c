/* The events of a transaction share an index, and sending may stop between any two of them. */
#include <string.h>

#include "feeding.h"
#include "ipc/transaction.h"

#define COST ((uint64_t)EVENT_COST_BYTES + 2)
#define EACH ((uint64_t)RING_EVENT_BYTES + 2)
#define ONE slice_text("1")

static char most[TRANSACTION_CALLS + 1]; /* the topics of the largest transaction */

static void start(void)
{
    feeding_init();
    raise_level(); /* index 1 */
    commit();
    memset(most, 't', TRANSACTION_CALLS);
}

TestSuite(together, .init = start, .fini = feeding_fini, .timeout = 120);

static void resume(uint64_t subscriber, const char *text, uint64_t window)
{
    struct position after;
    cr_assert(position_parse(slice_text(text), &after));
    const struct msg_subscribe msg = {.subscriber = subscriber,
                                      .scope = scope,
                                      .topic = slice_text("t"),
                                      .after = after.index,
                                      .after_extra = after.extra,
                                      .window = window};
    cr_assert_eq(subscribe_as(0, &msg), 0);
}

Test(together, each_subscriber_gets_its_events_with_the_date_of_the_first)
{
    subscribe(1, "t");
    subscribe(2, "u");
    publish_together("tutt", ONE);
    turns();
    cr_assert_str_eq(heard(1), "+1 e2-1 e2-3 e2");
    cr_assert_str_eq(heard(2), "+1 e2-2");
    cr_assert_str_eq(last_data, "t=1@900000000");
}

Test(together, a_refused_transaction_leaves_nothing)
{
    subscribe(1, "t");
    publish_together("tt", ONE);
    publish_together("tt!", ONE);
    cr_assert_eq(last_error, E_BAD_COMMAND);
    publish_together("tt", ONE);
    turns();
    cr_assert_str_eq(heard(1), "+1 e2-1 e2 e4-1 e4");
    cr_assert_eq(events.ring.bytes, 4 * EACH);
}

Test(together, a_subscriber_resumes_inside_an_index_that_is_past_or_to_come)
{
    publish_together("ttt", ONE);
    commit();
    feeding_restart();
    resume(1, "2-1", WINDOW);
    resume(2, "3-2", WINDOW);
    turns();
    publish_together("ttt", ONE);
    turns();
    cr_assert_str_eq(heard(1), "+1 e2-2 e2 l2 e3-1 e3-2 e3");
    cr_assert_str_eq(heard(2), "+2 l2 e3");
}

Test(together, a_window_fills_up_inside_an_index)
{
    resume(1, "1", 2 * COST);
    publish_together("ttttt", ONE);
    turns();
    cr_assert_str_eq(heard(1), "+1 l1 e2-1 e2-2 b1");
    credit(1, 2 * COST);
    turns();
    cr_assert_str_eq(heard(1), "e2-3 e2-4");
    credit(1, 2 * COST);
    turns();
    cr_assert_str_eq(heard(1), "e2 l2");
}

Test(together, the_link_fills_up_inside_an_index)
{
    static const char data[2 * EVENT_LINK_WINDOW_BYTES / TRANSACTION_CALLS] = "1";
    gateways[0].pays = false;
    resume(1, "1", UINT64_MAX);
    publish_together(most, slice_of(data, sizeof(data)));
    turns();
    send_reached();
    cr_assert_lt(gateways[0].clients[1].events, TRANSACTION_CALLS / 2);
    cr_assert_lt(gateways[0].reached, 2);
    resume(2, "2-420", UINT64_MAX);
    turns();
    cr_assert_not_null(strstr(heard(2), " l1"), "its sweep ends where the live ones wait");
    gateways[0].pays = true;
    turns();
    cr_assert_eq(gateways[0].clients[1].events, TRANSACTION_CALLS);
    cr_assert_eq(gateways[0].clients[2].events, TRANSACTION_CALLS - 420);
}

Test(together, steps_of_sweeps_and_purges_end_inside_an_index)
{
    for (unsigned i = 0; i < 10; i++)
        publish_together(most, ONE);
    publish_in(&other_scope, "t", ONE);
    resume(1, "0", UINT64_MAX);
    turns();
    cr_assert_eq(gateways[0].clients[1].events, 10 * (uint64_t)TRANSACTION_CALLS);
    cr_assert_eq(purge(&scope, 0), 0);
    turns();
    cr_assert_eq(events.ring.bytes, EACH);
}

Test(together, the_rest_of_an_index_is_never_dropped_silently)
{
    events.retention_bytes = 4 * EACH;
    resume(1, "1", COST);
    publish_together("tttt", ONE);
    turns();
    publish("t", "1");
    resume(2, "2-3", WINDOW);
    turns();
    cr_assert_str_eq(heard(1), "+1 l1 e2-1 b1 o1");
    cr_assert_str_eq(heard(2), "+1 g2-2 e3 l3");
    cr_assert_eq(events.ring.bytes, EACH);
}
