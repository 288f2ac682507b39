/* cache_limits.c - derives the cluster's cache limit from those of its nodes. */
#include "procs/raft/space/cache_limits.h"

#include "base/log.h"

void cache_limits_init(struct cache_limits *limits, const struct group *group, struct board *board,
                       uint64_t max_bytes)
{
    *limits = (struct cache_limits){.group = group,
                                    .board = board,
                                    .sent_bytes = UINT64_MAX,
                                    .max_bytes = max_bytes,
                                    .logged_bytes = max_bytes};
}

/* ---- known limits ---- */

static struct peer_limit *cache_limits_find(struct peer_limits *known, uint64_t id)
{
    for (uint32_t i = 0; i < known->count; i++)
        if (known->list[i].id == id)
            return &known->list[i];
    return NULL;
}

static void cache_limits_note(struct peer_limits *known, const struct peer_limit *limit)
{
    struct peer_limit *place = cache_limits_find(known, limit->id);
    if (!place && known->count < RAFT_MEMBERS_MAX)
        place = &known->list[known->count++];
    if (place)
        *place = *limit;
}

/* The limit of a removed member no longer counts. Its place is free for others. */
static void cache_limits_forget(struct cache_limits *limits)
{
    struct peer_limits *known = &limits->known;
    for (uint32_t i = known->count; i > 0; i--)
        if (!members_find(&limits->group->members, known->list[i - 1].id))
            known->list[i - 1] = known->list[--known->count];
}

static struct peer_limit cache_limits_least(const struct peer_limits *limits)
{
    struct peer_limit least = {0, UINT64_MAX};
    for (uint32_t i = 0; i < limits->count; i++)
        if (limits->list[i].bytes < least.bytes)
            least = limits->list[i];
    return least;
}

/* Until a member has reported, the board keeps what an earlier raft process knew. */
static void cache_limits_show(struct cache_limits *limits)
{
    cache_limits_forget(limits);
    if (limits->has_heard || limits->group->members.count == 1)
        board_write_cluster_limit(limits->board, cache_limits_least(&limits->known).bytes);
}

static bool cache_limits_is_notable(uint64_t bytes, uint64_t before_bytes)
{
    return bytes < before_bytes / 8 * 7;
}

static void cache_limits_log(struct cache_limits *limits, const struct peer_limit *least,
                             struct peers *peers)
{
    if (least->bytes >= limits->max_bytes)
        limits->logged_bytes = limits->max_bytes;
    if (!cache_limits_is_notable(least->bytes, limits->logged_bytes))
        return;
    limits->logged_bytes = least->bytes;
    LOG_WARN("cache_limited", LOG_STR("id", group_name_of(limits->group, peers, least->id)),
             LOG_U64("limit_bytes", least->bytes), LOG_U64("configured_bytes", limits->max_bytes));
}

/* ---- messages ---- */

bool cache_limits_have_news(const struct cache_limits *limits)
{
    return cache_limits_is_notable(cache_limits_least(&limits->known).bytes, limits->sent_bytes) ||
           cache_limits_is_notable(board_node_limit(limits->board), limits->sent_bytes);
}

void cache_limits_send(struct cache_limits *limits, struct peers *peers)
{
    const struct group *group = limits->group;
    const struct peer_limit own = {group->raft_id, board_node_limit(limits->board)};
    cache_limits_show(limits);
    struct peer_limits all = limits->known;
    if (own.bytes != UINT64_MAX)
        cache_limits_note(&all, &own);
    const struct peer_limit least = cache_limits_least(&all);
    limits->sent_bytes = least.bytes;
    if (!group_leads(group)) {
        (void)peer_send_limits(peers_by_id(peers, group->leader), &all); /* repeated in a second */
        return;
    }
    cache_limits_log(limits, &least, peers);
    for (uint32_t i = 0; i < group->members.count; i++)
        (void)peer_send_limits(peers_by_id(peers, group->members.list[i].id), &all);
}

void cache_limits_on_message(struct cache_limits *limits, const struct peer *from,
                             struct unpack *body)
{
    struct peer_limits received;
    uint64_t id = peer_info(from)->id;
    if (peer_limits_decode(&received, body) != 0)
        return;
    limits->has_heard = true;
    for (uint32_t i = 0; i < received.count; i++) {
        const struct peer_limit *limit = &received.list[i];
        bool is_better = limit->id == id || id == limits->group->leader ||
                         !cache_limits_find(&limits->known, limit->id);
        if (is_better && limit->id != limits->group->raft_id)
            cache_limits_note(&limits->known, limit);
    }
    cache_limits_show(limits);
}
