/* What time it is when nobody leads: reports of other nodes, memories, wall clocks. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "procs/raft/clock/clock_memory.h"
#include "procs/raft/clock/clock_poll.h"

#define S ((int64_t)NS_PER_S)

static struct clock_poll poll;
static struct clock_report own = {.source = CLOCK_GUESSED, .offset_ns = 100 * S};
static struct clock_voter others[4];
static uint32_t count;
static int64_t decided_ns;

static void report(uint64_t id, enum clock_source source, uint64_t trip_ns, int64_t offset_ns)
{
    const struct clock_report heard = {id, source, trip_ns, offset_ns};
    clock_poll_note(&poll, &heard);
}

static void voters(uint32_t voter_count, uint32_t up_count)
{
    count = voter_count - 1;
    for (uint32_t i = 0; i < count; i++)
        others[i] = (struct clock_voter){.id = i + 1, .can_answer = i < up_count};
}

static bool decide(bool is_late)
{
    return clock_poll_decide(&poll, &own, others, count, is_late, &decided_ns);
}

Test(clock_poll, a_node_alone_asks_nobody)
{
    voters(1, 0);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 100 * S);
}

Test(clock_poll, who_follows_cluster_time_knows_it)
{
    voters(3, 2);
    report(1, CLOCK_GUESSED, 1, 7300 * S);
    cr_assert_not(decide(false), "the other one may know it");
    report(2, CLOCK_FOLLOWED, 50, 90 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 90 * S);
    report(2, CLOCK_FOLLOWED, 60, 91 * S); /* was longer on its way */
    report(1, CLOCK_FOLLOWED, 40, 89 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 89 * S);
}

Test(clock_poll, a_memory_of_this_boot_counts_more_than_clocks)
{
    voters(3, 2);
    report(1, CLOCK_GUESSED, 1, 7300 * S);
    report(2, CLOCK_REMEMBERED, 1, 50 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 50 * S);
}

Test(clock_poll, one_wall_clock_alone_decides_nothing)
{
    own.offset_ns = 7300 * S;
    voters(3, 2);
    cr_assert_not(decide(true), "not even when it is late");
    report(1, CLOCK_GUESSED, 1, 100 * S);
    cr_assert_not(decide(false));
    cr_assert(decide(true), "the third one had its chance");
    cr_assert_eq(decided_ns, 100 * S, "of two the earlier one");
    report(2, CLOCK_GUESSED, 1, 101 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 101 * S);
}

Test(clock_poll, a_better_report_replaces_a_memory)
{
    voters(3, 1);
    report(1, CLOCK_REMEMBERED, S, 50 * S);
    report(1, CLOCK_REMEMBERED, 1, 51 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 51 * S);
    report(1, CLOCK_FOLLOWED, S, 52 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 52 * S);
}

Test(clock_poll, a_corrected_wall_clock_replaces_its_faster_guess)
{
    own.offset_ns = 7300 * S;
    voters(3, 1);
    report(1, CLOCK_GUESSED, 1, 7300 * S);
    report(1, CLOCK_GUESSED, 2, 100 * S);
    report(1, CLOCK_GUESSED, 3 * S, 98 * S); /* its delay explains the difference */
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 100 * S);
    report(1, CLOCK_GUESSED, 4, 200 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 200 * S);
    report(1, CLOCK_REMEMBERED, 5, 50 * S);
    report(1, CLOCK_GUESSED, 1, 7300 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 50 * S, "no guess replaces a memory");
}

Test(clock_poll, nobody_waits_for_nodes_that_are_gone)
{
    voters(5, 2);
    report(1, CLOCK_GUESSED, 1, 99 * S);
    cr_assert_not(decide(true));
    report(2, CLOCK_GUESSED, 1, 98 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 99 * S);
}

Test(clock_poll, learners_have_no_vote_on_the_time)
{
    voters(1, 0);
    report(9, CLOCK_GUESSED, 1, 50 * S);
    cr_assert(decide(false));
    cr_assert_eq(decided_ns, 100 * S);
}

/* ---- memory ---- */

Test(clock_memory, survives_a_restart_and_names_its_boot)
{
    char path[] = "/tmp/insi-clock-XXXXXX";
    const struct clock_record stored = {
        .boot_id = "a-boot", .boot_offset_ms = 1700000000000, .wall_offset_ms = -7200000};
    struct clock_record read;
    close(mkstemp(path));
    clock_record_load(&read, path);
    cr_assert_str_eq(read.boot_id, "", "an empty file says nothing");
    cr_assert_eq(clock_record_store(&stored, path), 0);
    clock_record_load(&read, path);
    struct clock_report report = clock_record_report(&read, "a-boot", 5000, 1);
    cr_assert_eq(report.source, CLOCK_REMEMBERED);
    cr_assert_eq(report.offset_ns, 1700000000 * S, "whatever the wall clock says");
    report = clock_record_report(&read, "another", 5000, 1700007200000 + 5000);
    cr_assert_eq(report.source, CLOCK_GUESSED);
    cr_assert_eq(report.offset_ns, 1700000000 * S, "the wall clock is two hours ahead");
    int fd = open(path, O_WRONLY);
    cr_assert_eq(pwrite(fd, "x", 1, 50), 1);
    close(fd);
    clock_record_load(&read, path);
    cr_assert_str_eq(read.boot_id, "", "a damaged one, too");
    report = clock_record_report(&read, "", 5000, 6000);
    cr_assert_eq(report.source, CLOCK_GUESSED);
    cr_assert_eq(report.offset_ns, S);
    unlink(path);
}
