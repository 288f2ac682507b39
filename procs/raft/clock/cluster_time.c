/* cluster_time.c - drives the node's clock: its messages, timers and file. */
#include "procs/raft/clock/cluster_time.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"

#define TIME_CHECK_NS NS_PER_S

static void cluster_time_on_timer(void *arg);

void cluster_time_init(struct cluster_time *time, const struct group *group, struct board *board)
{
    *time = (struct cluster_time){.group = group, .board = board};
    if (board_has_cluster_time(board))
        node_clock_resume(&time->clock, board_clock_offset_ms(board));
    cluster_date_init(&time->date, group, board);
}

void cluster_time_open(struct cluster_time *time, const struct cluster_time_options *options)
{
    time->options = *options;
    time->timer = (struct loop_timer){.fire = cluster_time_on_timer, .arg = time};
    clock_memory_open(&time->memory, options->folder, options->loop);
}

void cluster_time_close(struct cluster_time *time)
{
    clock_memory_close(&time->memory);
}

void cluster_time_stop(struct cluster_time *time, uint64_t before, uint64_t time_ms,
                       int64_t date_shift_ms)
{
    time->stopped_ms = time_ms > 0 ? time_ms : 1;
    node_clock_resume(&time->clock, 0);
    board_write_date_shift(time->board, date_shift_ms);
    board_write_rescue(time->board, before, time->stopped_ms);
}

bool cluster_time_is_known(const struct cluster_time *time)
{
    return time->clock.is_known;
}

static int64_t cluster_time_now_ns(const struct cluster_time *time)
{
    return (int64_t)clock_boot_ns() + time->clock.offset_ms * (int64_t)NS_PER_MS;
}

/* ---- requests ---- */

/* Only nodes of the same cluster exchange the time. */
static bool cluster_time_is_ours(const struct cluster_time *time, const struct peer *peer)
{
    return group_has_cluster(time->group) && group_is_of(time->group, peer_info(peer)->cluster);
}

/* Disconnected nodes are asked when they connect. */
static void cluster_time_ask_peer(const struct cluster_time *time, struct peer *peer)
{
    if (cluster_time_is_ours(time, peer))
        (void)peer_send_clock_ask(peer, clock_boot_ns());
}

static void cluster_time_set_timer(struct cluster_time *time)
{
    loop_timer_set(time->options.loop, &time->timer, clock_boot_ns() + time->ask_ms * NS_PER_MS);
    time->ask_ms =
        2 * time->ask_ms < CLUSTER_TIME_ASK_MAX_MS ? 2 * time->ask_ms : CLUSTER_TIME_ASK_MAX_MS;
}

static void cluster_time_ask_all(struct cluster_time *time)
{
    for (struct peer *peer = NULL; (peer = peers_next(time->options.peers, peer));)
        cluster_time_ask_peer(time, peer);
}

static void cluster_time_report(struct cluster_time *time, struct peer *to, uint64_t asked_ns);

/* Events that are published at other nodes need the new date at once. */
static void cluster_time_send_date(struct cluster_time *time)
{
    if (!cluster_date_is_news(&time->date))
        return;
    for (struct peer *peer = NULL; (peer = peers_next(time->options.peers, peer));)
        if (cluster_time_is_ours(time, peer))
            cluster_time_report(time, peer, 0);
}

/* ---- the board ---- */

static void cluster_time_show(struct cluster_time *time)
{
    const struct node_clock *clock = &time->clock;
    if (!clock->is_known || (board_has_cluster_time(time->board) &&
                             clock->offset_ms == board_clock_offset_ms(time->board)))
        return;
    board_write_clock_offset(time->board, clock->offset_ms);
    loop_timer_clear(time->options.loop, &time->timer);
}

void cluster_time_check(struct cluster_time *time)
{
    uint64_t now_ns = loop_now_ns(time->options.loop);
    if (now_ns < time->check_ns || !cluster_time_is_known(time) || time->stopped_ms != 0)
        return;
    time->check_ns = now_ns + TIME_CHECK_NS;
    clock_memory_keep(&time->memory, time->clock.offset_ms);
    cluster_date_check(&time->date);
    cluster_time_send_date(time);
}

/* ---- at the leader ---- */

void cluster_time_note(struct cluster_time *time, uint64_t stamp_ms)
{
    int64_t shown_ms = time->clock.offset_ms;
    node_clock_note(&time->clock, clock_boot_ms(), stamp_ms);
    if (time->clock.offset_ms != shown_ms)
        board_write_clock_offset(time->board, time->clock.offset_ms);
}

uint64_t cluster_time_last_ms(const struct cluster_time *time)
{
    return time->clock.stamps.last_ms;
}

uint64_t cluster_time_stamp(struct cluster_time *time)
{
    CHECK(cluster_time_is_known(time));
    if (time->stopped_ms != 0)
        return time->stopped_ms;
    return cluster_clock_stamp(&time->clock.stamps, clock_boot_ms());
}

static void cluster_time_poll(const struct cluster_time *time, struct clock_electorate *electorate)
{
    const struct members *members = &time->group->members;
    electorate->own = clock_memory_report(&time->memory);
    electorate->count = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (!member->voter || member->id == time->group->raft_id)
            continue;
        const struct peer *peer = peers_by_id(time->options.peers, member->id);
        bool is_there = peer && (peer_info(peer)->is_up || peer_info(peer)->is_heard);
        electorate->others[electorate->count++] =
            (struct clock_voter){.id = member->id, .can_answer = is_there};
    }
}

/* This node leads, and knows cluster time. */
static void cluster_time_begin(struct cluster_time *time, bool was_known, uint64_t last_ms)
{
    uint64_t now_ms = clock_boot_ms() + (uint64_t)time->clock.offset_ms;
    cluster_time_show(time);
    cluster_date_lead(&time->date);
    if (!was_known)
        LOG_INFO("cluster_time_resumed", LOG_U64("reports", time->clock.poll.count),
                 LOG_U64("after_last_entry_ms", last_ms ? now_ms - last_ms : 0));
}

void cluster_time_lead(struct cluster_time *time)
{
    struct clock_electorate electorate;
    bool was_known = cluster_time_is_known(time);
    uint64_t last_ms = cluster_time_last_ms(time);
    if (time->stopped_ms != 0)
        return;
    cluster_time_poll(time, &electorate);
    node_clock_lead(&time->clock, clock_boot_ns(), &electorate);
    if (cluster_time_is_known(time))
        cluster_time_begin(time, was_known, last_ms);
}

static void cluster_time_decide(struct cluster_time *time)
{
    struct clock_electorate electorate;
    uint64_t last_ms = cluster_time_last_ms(time);
    cluster_time_poll(time, &electorate);
    if (!node_clock_decide(&time->clock, clock_boot_ns(), &electorate))
        return;
    cluster_time_begin(time, false, last_ms);
    time->options.on_known(time->options.arg);
}

/* ---- while cluster time is unknown ---- */

static void cluster_time_on_timer(void *arg)
{
    struct cluster_time *time = arg;
    if (!cluster_time_is_known(time) && group_leads(time->group))
        cluster_time_decide(time);
    if (cluster_time_is_known(time))
        return;
    cluster_time_ask_all(time);
    cluster_time_set_timer(time);
}

static void cluster_time_seek(struct cluster_time *time)
{
    if (cluster_time_is_known(time))
        return;
    time->ask_ms = CLUSTER_TIME_ASK_MIN_MS;
    cluster_time_set_timer(time);
}

void cluster_time_on_leader(struct cluster_time *time)
{
    if (!group_leads(time->group))
        node_clock_follow(&time->clock, time->group->leader);
    cluster_time_seek(time);
}

void cluster_time_on_peer(struct cluster_time *time, struct peer *peer)
{
    if (cluster_time_is_known(time))
        return;
    cluster_time_ask_peer(time, peer);
    cluster_time_seek(time);
}

/* ---- answers ---- */

static void cluster_time_report(struct cluster_time *time, struct peer *to, uint64_t asked_ns)
{
    struct peer_time report = {.asked_ns = asked_ns, .source = CLOCK_FOLLOWED};
    int64_t now_ns = cluster_time_now_ns(time);
    if (!cluster_time_is_known(time)) {
        const struct clock_report own = clock_memory_report(&time->memory);
        report.source = own.source;
        now_ns = (int64_t)clock_boot_ns() + own.offset_ns;
    }
    report.cluster_ns = now_ns > 0 ? (uint64_t)now_ns : 0;
    report.date_ms = cluster_date_report_ms(&time->date, report.cluster_ns);
    (void)peer_send_time(to, &report);
}

static void cluster_time_on_ask(struct cluster_time *time, struct peer *from, struct unpack *body)
{
    uint64_t asked_ns;
    if (peer_id_decode(&asked_ns, body) == 0)
        cluster_time_report(time, from, asked_ns);
}

void cluster_time_ask(struct cluster_time *time, struct peer *leader)
{
    (void)peer_send_clock_ask(leader, clock_boot_ns());
    if (cluster_time_is_known(time))
        cluster_time_report(time, leader, 0);
}

static void cluster_time_on_answer(struct cluster_time *time, struct peer *from,
                                   const struct clock_answer *answer, struct unpack *body)
{
    bool ask_again;
    if (!node_clock_hear(&time->clock, answer, clock_boot_ns(), &ask_again)) {
        unpack_refuse(body);
        return;
    }
    if (ask_again)
        cluster_time_ask_peer(time, from);
    if (group_leads(time->group) && !cluster_time_is_known(time))
        cluster_time_decide(time);
    cluster_time_show(time);
}

static void cluster_time_on_time(struct cluster_time *time, struct peer *from, struct unpack *body)
{
    struct peer_time report;
    if (peer_time_decode(&report, body) != 0)
        return;
    if (report.source == CLOCK_FOLLOWED) {
        cluster_date_hear(&time->date, peer_info(from)->id, &report);
        cluster_time_send_date(time);
    } else {
        cluster_date_hear_wall(&time->date, peer_info(from)->id, report.date_ms);
    }
    const struct clock_answer answer = {peer_info(from)->id, report.source, report.asked_ns,
                                        report.cluster_ns};
    if (report.asked_ns != 0)
        cluster_time_on_answer(time, from, &answer, body);
}

void cluster_time_on_message(struct cluster_time *time, struct peer *from, enum peer_message number,
                             struct unpack *body)
{
    if (number == PEER_CLOCK_ASK)
        cluster_time_on_ask(time, from, body);
    else
        cluster_time_on_time(time, from, body);
}
