/* wall_clocks.c - derives one date from the members' wall clocks. */
#include "procs/raft/clock/wall_clocks.h"

#include <stdlib.h>

void wall_clocks_note(struct wall_clocks *clocks, uint64_t id, int64_t ahead_ms, uint64_t now_ns)
{
    uint32_t place = 0;
    while (place < clocks->count && clocks->list[place].id != id)
        place++;
    if (place == LIMIT_NODES)
        return;
    if (place == clocks->count)
        clocks->list[clocks->count++] = (struct wall_clock){.id = id};
    clocks->list[place].ahead_ms = ahead_ms;
    clocks->list[place].heard_ns = now_ns;
}

void wall_clocks_move(struct wall_clocks *clocks, int64_t by_ms)
{
    for (uint32_t i = 0; i < clocks->count; i++)
        clocks->list[i].ahead_ms += by_ms;
}

void wall_clocks_keep(struct wall_clocks *clocks, const uint64_t *voters, uint32_t count)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < clocks->count; i++) {
        uint32_t voter = 0;
        while (voter < count && voters[voter] != clocks->list[i].id)
            voter++;
        if (voter < count)
            clocks->list[kept++] = clocks->list[i];
    }
    clocks->count = kept;
}

static int wall_clocks_compare(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

bool wall_clocks_settle(struct wall_clocks *clocks, uint32_t voters, uint64_t now_ns)
{
    int64_t ahead_ms[LIMIT_NODES];
    uint32_t count = 0;
    for (uint32_t i = 0; i < clocks->count; i++)
        if (now_ns - clocks->list[i].heard_ns <= WALL_CLOCKS_KEEP_NS)
            ahead_ms[count++] = clocks->list[i].ahead_ms;
    if (count == 0 || count <= voters / 2)
        return false;
    qsort(ahead_ms, count, sizeof(*ahead_ms), wall_clocks_compare);
    int64_t least_ms = ahead_ms[(count - 1) / 2], most_ms = ahead_ms[count / 2];
    int64_t shift_ms = clocks->shift_ms;
    if (!clocks->has_shift || shift_ms < least_ms - WALL_CLOCKS_TOLERANCE_MS)
        shift_ms = least_ms;
    else if (shift_ms > most_ms + WALL_CLOCKS_TOLERANCE_MS)
        shift_ms = most_ms;
    bool is_new = !clocks->has_shift || shift_ms != clocks->shift_ms;
    clocks->has_shift = true;
    clocks->shift_ms = shift_ms;
    return is_new;
}
