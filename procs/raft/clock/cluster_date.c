/* cluster_date.c - determines, adopts and publishes the date. */
#include "procs/raft/clock/cluster_date.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"

void cluster_date_init(struct cluster_date *date, const struct group *group, struct board *board)
{
    *date = (struct cluster_date){.group = group, .board = board};
}

/* ---- at the leader ---- */

static void cluster_date_settle(struct cluster_date *date)
{
    const struct members *members = &date->group->members;
    uint64_t voters[RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < members->count; i++)
        if (members->list[i].voter)
            voters[count++] = members->list[i].id;
    wall_clocks_keep(&date->walls, voters, count);
    if (wall_clocks_settle(&date->walls, count, clock_boot_ns()))
        board_write_date_shift(date->board, date->walls.shift_ms);
}

static void cluster_date_make(struct cluster_date *date)
{
    int64_t ahead_ms = (int64_t)clock_wall_ms() - (int64_t)board_cluster_time_ms(date->board);
    wall_clocks_note(&date->walls, date->group->raft_id, ahead_ms, clock_boot_ns());
    cluster_date_settle(date);
}

void cluster_date_lead(struct cluster_date *date)
{
    if (date->is_early)
        wall_clocks_move(&date->walls, -board_clock_offset_ms(date->board));
    date->is_early = false;
    date->walls.has_shift = board_has_date(date->board);
    date->walls.shift_ms = board_date_shift_ms(date->board);
    cluster_date_make(date);
}

bool cluster_date_is_news(struct cluster_date *date)
{
    int64_t shift_ms = board_date_shift_ms(date->board);
    bool is_news = group_leads(date->group) && shift_ms != date->sent_shift_ms;
    date->sent_shift_ms = shift_ms;
    return is_news;
}

/* ---- checks ---- */

/* Deadlines do not depend on the wall clock, but people should know that it is wrong. */
static void cluster_date_judge_time(struct cluster_date *date)
{
    int64_t shift_ms = board_date_shift_ms(date->board);
    bool is_wrong = group_leads(date->group) && llabs(shift_ms) >= CLUSTER_DATE_WRONG_MS;
    if (is_wrong && !date->is_logged)
        LOG_WARN("cluster_time_differs", LOG_I64("ahead_ms", -shift_ms),
                 LOG_STR("reason",
                         "the machines' clocks were wrong when the cluster was founded, or were "
                         "changed since; TTLs are not affected, and dates are corrected"));
    date->is_logged |= is_wrong;
}

static void cluster_date_judge_clock(struct cluster_date *date)
{
    int64_t ahead_ms = (int64_t)clock_wall_ms() - (int64_t)board_date_ms(date->board);
    if (date->is_logged_own && llabs(ahead_ms) < CLUSTER_DATE_WRONG_MS / 2) {
        date->is_logged_own = false;
        LOG_INFO("clock_agrees", LOG_I64("ahead_ms", ahead_ms));
    }
    date->wrong_checks = llabs(ahead_ms) >= CLUSTER_DATE_WRONG_MS ? date->wrong_checks + 1 : 0;
    if (date->wrong_checks < CLUSTER_DATE_CHECKS || date->is_logged_own)
        return;
    date->is_logged_own = true;
    LOG_WARN("clock_differs", LOG_I64("ahead_ms", ahead_ms),
             LOG_STR("reason", "this machine's clock differs from those of the other members"));
}

void cluster_date_check(struct cluster_date *date)
{
    if (group_leads(date->group))
        cluster_date_make(date);
    if (!board_has_date(date->board))
        return;
    cluster_date_judge_time(date);
    cluster_date_judge_clock(date);
}

/* ---- between nodes ---- */

uint64_t cluster_date_report_ms(const struct cluster_date *date, uint64_t cluster_ns)
{
    if (!group_leads(date->group))
        return clock_wall_ms();
    if (!board_has_date(date->board))
        return 0;
    return cluster_ns / NS_PER_MS + (uint64_t)board_date_shift_ms(date->board);
}

void cluster_date_hear(struct cluster_date *date, uint64_t id, const struct peer_time *report)
{
    int64_t shift_ms = (int64_t)report->date_ms - (int64_t)(report->cluster_ns / NS_PER_MS);
    if (report->date_ms == 0)
        return;
    if (group_leads(date->group)) {
        wall_clocks_note(&date->walls, id, shift_ms, clock_boot_ns());
        cluster_date_settle(date);
    } else if (id == date->group->leader &&
               (!board_has_date(date->board) || shift_ms != board_date_shift_ms(date->board)))
        board_write_date_shift(date->board, shift_ms);
}

void cluster_date_hear_wall(struct cluster_date *date, uint64_t id, uint64_t wall_ms)
{
    if (wall_ms == 0 || board_has_cluster_time(date->board))
        return;
    date->is_early = true;
    wall_clocks_note(&date->walls, id, (int64_t)wall_ms - (int64_t)clock_boot_ms(),
                     clock_boot_ns());
}
