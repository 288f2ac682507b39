/* cluster_space.c - admits or refuses proposals by the members' free space. */
#include "procs/raft/space/cluster_space.h"

#include "base/log.h"
#include "ipc/growth.h"

/* ---- reports ---- */

static void cluster_space_note(struct cluster_space *space, uint64_t id, uint32_t lacks)
{
    uint32_t at = 0;
    while (at < space->report_count && space->reports[at].id != id)
        at++;
    if (at == RAFT_MEMBERS_MAX)
        return;
    if (lacks != 0) {
        space->reports[at] = (struct cluster_space_report){id, lacks};
        space->report_count += at == space->report_count;
    } else if (at < space->report_count) {
        space->reports[at] = space->reports[--space->report_count];
    }
}

static uint32_t cluster_space_reported(const struct cluster_space *space, uint64_t id)
{
    for (uint32_t i = 0; i < space->report_count; i++)
        if (space->reports[i].id == id)
            return space->reports[i].lacks;
    return 0;
}

/* Clients only learn that some node has no space. This line names it. */
static void cluster_space_log(const struct cluster_space *space, const struct peer_info *from,
                              uint32_t lacks)
{
    const uint32_t shown = SPACE_LACKS_GROWTH | SPACE_LACKS_LOG | SPACE_LACKS_CACHE;
    if (!group_leads(space->options.group) ||
        ((lacks ^ cluster_space_reported(space, from->id)) & shown) == 0)
        return;
    if ((lacks & shown) == 0)
        LOG_INFO("member_has_room", LOG_STR("member", from->name));
    else
        LOG_WARN("member_lacks_room", LOG_STR("member", from->name),
                 LOG_STR("refused", (lacks & SPACE_LACKS_LOG) != 0      ? "all"
                                    : (lacks & SPACE_LACKS_GROWTH) != 0 ? "growing"
                                                                        : "cache"));
}

void cluster_space_on_message(struct cluster_space *space, const struct peer *from,
                              struct unpack *body)
{
    uint32_t lacks;
    if (peer_space_decode(&lacks, body) != 0)
        return;
    cluster_space_log(space, peer_info(from), lacks);
    cluster_space_note(space, peer_info(from)->id, lacks);
}

void cluster_space_on_connected(struct cluster_space *space, const struct peer *from)
{
    cluster_space_note(space, peer_info(from)->id, 0);
}

static uint32_t cluster_space_others(const struct cluster_space *space)
{
    uint32_t lacks = 0;
    for (uint32_t i = 0; i < space->report_count; i++) {
        const struct cluster_space_report *report = &space->reports[i];
        const struct member *member = members_find(&space->options.group->members, report->id);
        if (member && member->voter && group_is_active(space->options.group, member->id))
            lacks |= report->lacks;
    }
    return lacks;
}

/* ---- this node ---- */

/* The SPACE_LACKS_LARGE bits of the workers that have no space for large commands. */
static uint32_t cluster_space_large(const struct cluster_space *space)
{
    uint32_t lacks = 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        if (board_read_lack(space->options.board, (enum proc)(PROC_FIRST_WORKER + i)) ==
            BOARD_LACKS_LARGE)
            lacks |= (uint32_t)SPACE_LACKS_LARGE << i;
    return lacks;
}

static uint32_t cluster_space_own(struct cluster_space *space, size_t bytes)
{
    space->guard.data_bytes = board_read_data(space->options.board, PROC_STORAGE);
    enum disk_state state =
        disk_guard_state(&space->guard, loop_now_ns(space->options.loop), bytes);
    if (!wal_has_reserve(space->options.wal)) {
        if (state != DISK_FULL && space->guard.measured)
            wal_retry_reserve(space->options.wal);
        if (!space->options.free_space || !space->options.free_space(space->options.arg))
            state = DISK_FULL;
    }
    uint32_t lacks = cluster_space_large(space);
    if (board_read_lack(space->options.board, PROC_CACHEQ) == BOARD_LACKS_ALL)
        lacks |= SPACE_LACKS_CACHE;
    if (state != DISK_HAS_SPACE)
        lacks |= SPACE_LACKS_GROWTH;
    return state == DISK_FULL ? lacks | SPACE_LACKS_LOG : lacks;
}

void cluster_space_send(struct cluster_space *space, struct peer *leader)
{
    uint32_t lacks = cluster_space_own(space, 0);
    if (peer_send_space(leader, lacks) == 0)
        space->sent_lacks = lacks;
}

bool cluster_space_has_news(const struct cluster_space *space)
{
    return cluster_space_large(space) !=
           (space->sent_lacks & (uint32_t)SPACE_LACKS_LARGE * GROWTH_ALL);
}

/* Members report only to their leader. If this node leads again, it must not use reports
 * from its earlier term, because another leader may have learned since that there is space. */
void cluster_space_on_leader(struct cluster_space *space)
{
    space->sent_lacks = 0;
    space->report_count = 0;
}

/* ---- the leader ---- */

static uint32_t cluster_space_lacks(struct cluster_space *space, size_t bytes)
{
    return cluster_space_own(space, bytes) | cluster_space_others(space);
}

bool cluster_space_refuses_all(struct cluster_space *space, size_t bytes)
{
    return (cluster_space_lacks(space, bytes) & SPACE_LACKS_LOG) != 0;
}

bool cluster_space_refuses(struct cluster_space *space, struct slice entry)
{
    uint32_t lacks = cluster_space_lacks(space, entry.len);
    if (lacks == 0 || (lacks & SPACE_LACKS_LOG) != 0)
        return lacks != 0;
    uint32_t refused = 0;
    if ((lacks & SPACE_LACKS_GROWTH) != 0)
        refused = GROWTH_ALL;
    else if ((lacks & SPACE_LACKS_CACHE) != 0)
        refused = GROWTH_OF(PROC_CACHEQ);
    return (growth_of_entry(entry) & refused) != 0 ||
           (growth_of_pieces(entry) & lacks / SPACE_LACKS_LARGE) != 0;
}

void cluster_space_init(struct cluster_space *space, const struct cluster_space_options *options)
{
    *space = (struct cluster_space){.options = *options};
    disk_guard_init(&space->guard, options->folder);
    space->guard.needs = options->needs;
    space->guard.free_space = options->free_space;
    space->guard.arg = options->arg;
}
