/* absent.c - tracks and logs the members that do not answer. */
#include "procs/raft/members/absent.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "procs/raft/peers/peers.h"

static struct absent_member absent_find(const struct absent *absent, uint64_t id, uint64_t now_ns)
{
    for (uint32_t i = 0; i < absent->count; i++)
        if (absent->list[i].id == id)
            return absent->list[i];
    return (struct absent_member){.id = id, .since_ns = now_ns};
}

static void absent_log(struct absent_member *one, const struct member *member, bool is_active,
                       uint64_t now_ns)
{
    if (is_active && one->is_logged)
        LOG_INFO("member_answers", LOG_STR("member", member->name),
                 LOG_U64("after_s", (now_ns - one->since_ns) / NS_PER_S));
    if (is_active || one->is_logged || now_ns - one->since_ns < ABSENT_NS)
        return;
    one->is_logged = true;
    LOG_WARN("member_unreachable", LOG_STR("member", member->name),
             LOG_STR("address", member->raft_address));
}

/* Another leader, or a later term of this one, starts with an empty list. */
void absent_check(struct absent *absent, const struct group *group, uint64_t now_ns)
{
    struct absent now = {0};
    for (uint32_t i = 0; i < group->members.count && group_leads(group); i++) {
        const struct member *member = &group->members.list[i];
        struct absent_member one = absent_find(absent, member->id, now_ns);
        bool is_active = group_is_active(group, member->id);
        absent_log(&one, member, is_active, now_ns);
        if (!is_active)
            now.list[now.count++] = one;
    }
    *absent = now;
}

static int absent_compare(const void *left, const void *right)
{
    return strcmp(*(const char *const *)left, *(const char *const *)right);
}

/* A connection to a frozen node stays up. Only a node that expects answers notices its silence. */
bool absent_list_voters(char out[MISSING_LIST_BYTES], const struct group *group,
                        struct peers *peers, uint64_t due_ns)
{
    const char *names[RAFT_MEMBERS_MAX] = {0};
    unsigned voters = 0, count = 0;
    for (uint32_t i = 0; i < group->members.count; i++) {
        const struct member *member = &group->members.list[i];
        const struct peer *peer = peers_by_id(peers, member->id);
        voters += member->voter;
        if (!member->voter || member->id == group->raft_id)
            continue;
        if (!peer || !peer_info(peer)->is_up || peer_info(peer)->heard_ns < due_ns ||
            (group_leads(group) && !group_is_active(group, member->id)))
            names[count++] = member->name;
    }
    qsort(names, count, sizeof(names[0]), absent_compare);
    missing_list(out, names, count);
    return count == 0 || 2 * (voters - count) > voters;
}
