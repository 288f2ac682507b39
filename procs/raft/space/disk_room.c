/* disk_room.c - admits or refuses proposals by the members' free space. */
#include "procs/raft/space/disk_room.h"

#include "base/log.h"
#include "base/version.h"
#include "ipc/growth.h"

/* ---- reports ---- */

static void disk_room_note(struct disk_room *room, uint64_t id, uint32_t lacks)
{
    uint32_t at = 0;
    while (at < room->report_count && room->reports[at].id != id)
        at++;
    if (at == RAFT_MEMBERS_MAX)
        return;
    if (lacks != 0) {
        room->reports[at] = (struct disk_room_report){id, lacks};
        room->report_count += at == room->report_count;
    } else if (at < room->report_count) {
        room->reports[at] = room->reports[--room->report_count];
    }
}

static uint32_t disk_room_reported(const struct disk_room *room, uint64_t id)
{
    for (uint32_t i = 0; i < room->report_count; i++)
        if (room->reports[i].id == id)
            return room->reports[i].lacks;
    return 0;
}

/* Clients only learn that some node has no space. This line names it. */
static void disk_room_log(const struct disk_room *room, const struct peer_info *from,
                          uint32_t lacks)
{
    const uint32_t shown = ROOM_LACKS_GROWTH | ROOM_LACKS_LOG | ROOM_LACKS_CACHE;
    if (!group_leads(room->options.group) ||
        ((lacks ^ disk_room_reported(room, from->id)) & shown) == 0)
        return;
    if ((lacks & shown) == 0)
        LOG_INFO("member_has_room", LOG_STR("member", from->name));
    else
        LOG_WARN("member_lacks_room", LOG_STR("member", from->name),
                 LOG_STR("refused", (lacks & ROOM_LACKS_LOG) != 0      ? "all"
                                    : (lacks & ROOM_LACKS_GROWTH) != 0 ? "growing"
                                                                       : "cache"));
}

/* A node of level 0 reports only that its disk is nearly full, not how much it can still write. */
void disk_room_on_message(struct disk_room *room, const struct peer *from, enum peer_message number,
                          struct unpack *body)
{
    uint32_t lacks = 0;
    bool is_full = false;
    int error =
        number == PEER_ROOM ? peer_room_decode(&lacks, body) : peer_disk_decode(&is_full, body);
    if (error != 0)
        return;
    if (is_full)
        lacks = ROOM_LACKS_GROWTH | ROOM_LACKS_LOG;
    disk_room_log(room, peer_info(from), lacks);
    disk_room_note(room, peer_info(from)->id, lacks);
}

void disk_room_on_heard(struct disk_room *room, const struct peer *from)
{
    disk_room_note(room, peer_info(from)->id, 0);
}

static uint32_t disk_room_others(const struct disk_room *room)
{
    uint32_t lacks = 0;
    for (uint32_t i = 0; i < room->report_count; i++) {
        const struct disk_room_report *report = &room->reports[i];
        const struct member *member = members_find(&room->options.group->members, report->id);
        if (member && member->voter && group_is_active(room->options.group, member->id))
            lacks |= report->lacks;
    }
    return lacks;
}

/* ---- this node ---- */

static uint32_t disk_room_large(const struct disk_room *room)
{
    uint32_t lacks = 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        if (board_read_lack(room->options.board, (enum proc)(PROC_FIRST_WORKER + i)) ==
            BOARD_LACKS_LARGE)
            lacks |= (uint32_t)ROOM_LACKS_LARGE << i;
    return lacks;
}

static uint32_t disk_room_own(struct disk_room *room, size_t bytes)
{
    room->guard.data_bytes = board_read_data(room->options.board, PROC_STORAGE);
    enum disk_state state = disk_guard_state(&room->guard, loop_now_ns(room->options.loop), bytes);
    if (!wal_has_reserve(room->options.wal)) {
        if (state != DISK_FULL && room->guard.looked)
            wal_retry_reserve(room->options.wal);
        state = DISK_FULL;
    }
    uint32_t lacks = disk_room_large(room);
    if (board_read_lack(room->options.board, PROC_CACHEQ) == BOARD_LACKS_ALL)
        lacks |= ROOM_LACKS_CACHE;
    if (state != DISK_HAS_ROOM)
        lacks |= ROOM_LACKS_GROWTH;
    return state == DISK_FULL ? lacks | ROOM_LACKS_LOG : lacks;
}

void disk_room_say(struct disk_room *room, struct peer *leader)
{
    uint32_t lacks = disk_room_own(room, 0);
    if (lacks == 0 && room->said == 0)
        return;
    int error = peer_info(leader)->level >= PEER_REPORTS_LEVEL
                    ? peer_say_room(leader, lacks)
                    : peer_say_disk(leader, (lacks & ROOM_LACKS_GROWTH) != 0);
    if (error == 0)
        room->said = lacks;
}

bool disk_room_has_news(const struct disk_room *room)
{
    return disk_room_large(room) != (room->said & (uint32_t)ROOM_LACKS_LARGE * GROWTH_ALL);
}

/* Members report only changes to their leader. If this node leads again, it must not use reports
 * from its earlier term, because another leader may have learned since that there is space. */
void disk_room_on_leader(struct disk_room *room)
{
    room->said = 0;
    room->report_count = 0;
}

/* ---- the leader ---- */

static uint32_t disk_room_lacks(struct disk_room *room, size_t bytes)
{
    return disk_room_own(room, bytes) | disk_room_others(room);
}

bool disk_room_refuses_all(struct disk_room *room, size_t bytes)
{
    return (disk_room_lacks(room, bytes) & ROOM_LACKS_LOG) != 0;
}

bool disk_room_refuses(struct disk_room *room, struct slice entry)
{
    uint32_t lacks = disk_room_lacks(room, entry.len);
    if (lacks == 0 || (lacks & ROOM_LACKS_LOG) != 0)
        return lacks != 0;
    uint32_t refused = 0;
    if ((lacks & ROOM_LACKS_GROWTH) != 0)
        refused = GROWTH_ALL;
    else if ((lacks & ROOM_LACKS_CACHE) != 0)
        refused = GROWTH_OF(PROC_CACHEQ);
    return (growth_of_entry(entry) & refused) != 0 ||
           (growth_of_pieces(entry) & lacks / ROOM_LACKS_LARGE) != 0;
}

void disk_room_init(struct disk_room *room, const struct disk_room_options *options)
{
    *room = (struct disk_room){.options = *options};
    disk_guard_init(&room->guard, options->folder);
    room->guard.needs = options->needs;
    room->guard.arg = options->arg;
}
