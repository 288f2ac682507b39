/* slowness.c - see slowness.h, whose rules are cited by number. */
#include "procs/raft/members/slowness.h"

#include <stddef.h>

/* ---- rule 1 ---- */

static void slowness_count_wait(struct slowness_meter *meter, uint64_t now_ns)
{
    if (meter->since_ns == 0)
        return;
    const double wait = (double)(now_ns - meter->since_ns);
    meter->sum += wait;
    meter->squares += wait * wait;
}

void slowness_note(struct slowness_meter *meter, uint64_t done, uint64_t wanted, uint64_t now_ns)
{
    if (done == meter->done && meter->since_ns != 0)
        return;
    slowness_count_wait(meter, now_ns);
    meter->done = done;
    meter->since_ns = done < wanted ? now_ns : 0;
}

/* Each wait is weighted by its length, because a longer one holds up more requests. A wait that has
 * not ended counts too. Returns whether there was work. */
static bool slowness_end_second(struct slowness_meter *meter, uint64_t now_ns)
{
    slowness_count_wait(meter, now_ns);
    if (meter->sum <= 0)
        return false;
    meter->delay_ns = (uint64_t)(meter->squares / meter->sum);
    meter->sum = meter->squares = 0;
    return true;
}

/* ---- rules 2 to 4 ---- */

void slowness_note_report(struct slowness *slowness, uint64_t id, uint64_t delay_ns,
                          uint64_t now_ns)
{
    struct slowness_member *member = &slowness->members[0]; /* its own slot, or else the oldest */
    for (unsigned i = 1; i < RAFT_MEMBERS_MAX && member->id != id; i++)
        if (slowness->members[i].id == id || slowness->members[i].reported_ns < member->reported_ns)
            member = &slowness->members[i];
    *member =
        (struct slowness_member){id, delay_ns, now_ns, member->id == id ? member->seconds : 0};
}

void slowness_tick(struct slowness *slowness, uint64_t now_ns)
{
    bool was_busy = slowness_end_second(&slowness->disk, now_ns);
    was_busy |= slowness_end_second(&slowness->workers, now_ns);
    const uint64_t delay_ns = slowness->disk.delay_ns + slowness->workers.delay_ns;
    slowness->delay_ns = delay_ns;
    if (now_ns - slowness->attempted_ns >= SLOWNESS_FORGET_NS)
        slowness->attempts = 0;
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct slowness_member *member = &slowness->members[i];
        const bool is_faster =
            delay_ns >= SLOWNESS_DELAY_NS && member->delay_ns <= delay_ns / SLOWNESS_FACTOR;
        if (member->id == RAFT_NONE || now_ns - member->reported_ns > SLOWNESS_REPORT_NS)
            member->seconds = 0;
        else if (was_busy && is_faster)
            member->seconds++;
        else if (was_busy && member->seconds > 0)
            member->seconds--;
    }
}

const struct slowness_member *slowness_choose(const struct slowness *slowness)
{
    const struct slowness_member *best = NULL;
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++) {
        const struct slowness_member *member = &slowness->members[i];
        if (member->seconds >= SLOWNESS_SECONDS << slowness->attempts &&
            (!best || member->delay_ns < best->delay_ns))
            best = member;
    }
    return best;
}

void slowness_note_attempt(struct slowness *slowness, uint64_t now_ns)
{
    slowness->attempts++;
    slowness->attempted_ns = now_ns;
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++)
        slowness->members[i].seconds = 0;
}
