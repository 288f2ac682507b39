/* When a map moves between memory and disk. Sizes are in MiB, and times in seconds. */
#include <criterion/criterion.h>
#include <string.h>

#include "procs/worker/place_policy.h"

#define MIB (1ull << 20)
#define ANY UINT64_MAX
#define NOW 1000
#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))

#define VOLATILE(map, tmpfs, memory) {(map) * MIB, (tmpfs) * MIB, (memory) * MIB, ANY, ANY, ANY}
#define STORAGE(map, setting, spare, max_spare)                                                    \
    {(map) * MIB, ANY, ANY, (setting) * MIB, (spare) * MIB, (max_spare) * MIB}

Test(place_policy, each_event_leads_to_its_state)
{
    const enum place_state memory = PLACE_MEMORY, out = PLACE_COPYING_OUT, frozen = PLACE_FROZEN,
                           disk = PLACE_DISK, in = PLACE_COPYING_IN;
    const enum place_state from[] = {memory, out, frozen, disk, in};
    const enum place_state to[][COUNT(from)] = {
        [PLACE_SHORTAGE] = {frozen, frozen, frozen, disk, in},
        [PLACE_RELIEF] = {memory, out, out, disk, in},
        [PLACE_COPY_BEGUN] = {out, out, frozen, in, in},
        [PLACE_COPY_ABANDONED] = {memory, memory, memory, disk, disk},
        [PLACE_PUT_IN_MEMORY] = {memory, memory, memory, memory, memory},
        [PLACE_PUT_ON_DISK] = {disk, disk, disk, disk, disk},
    };

    for (unsigned event = 0; event < COUNT(to); event++)
        for (unsigned i = 0; i < COUNT(from); i++)
            cr_expect_eq(place_next_state(from[i], (enum place_event)event), to[event][i],
                         "event %u in state %u", event, i);
}

Test(place_policy, a_shortage_names_the_limit)
{
    static const struct {
        struct place_space space;
        const char *word;
    } rows[] = {
        {VOLATILE(900, 4, 4), "none"},
        {VOLATILE(900, 3, 3), "tmpfs"},
        {VOLATILE(900, 4, 3), "exhausted"},
        {STORAGE(96, 100, 100, 100), "none"},
        {STORAGE(97, 100, 100, 100), "storage.maxMemory"},
        {STORAGE(97, 200, 100, 200), "cache"},
        {STORAGE(0, 0, 0, 0), "storage.maxMemory"},
    };

    for (unsigned i = 0; i < COUNT(rows); i++) {
        const char *shortage = place_shortage(&rows[i].space, 4 * MIB);
        cr_expect_not_null(strstr(shortage != NULL ? shortage : "none", rows[i].word), "row %u", i);
    }
}

Test(place_policy, a_map_leaves_above_three_quarters_of_its_bound)
{
    static const struct {
        struct place_space space;
        enum place_state state;
        enum place_move move;
    } rows[] = {
        {STORAGE(75, 100, 900, 900), PLACE_MEMORY, PLACE_STAY},
        {STORAGE(76, 100, 900, 900), PLACE_MEMORY, PLACE_LEAVE},
        {STORAGE(76, 900, 100, 900), PLACE_MEMORY, PLACE_LEAVE},
        {STORAGE(76, 100, 900, 900), PLACE_COPYING_OUT, PLACE_STAY},
        {STORAGE(76, 100, 900, 900), PLACE_FROZEN, PLACE_STAY},
        {VOLATILE(900, 1, 1), PLACE_MEMORY, PLACE_STAY}, /* until a transaction needs more */
    };

    for (unsigned i = 0; i < COUNT(rows); i++) {
        const struct place_decision decision = place_decide(
            rows[i].state, &rows[i].space, MIB, &(struct place_history){0}, NOW * NS_PER_S);
        cr_expect_eq(decision.move, rows[i].move, "row %u", i);
        cr_expect_eq(decision.shortage != NULL, rows[i].move == PLACE_LEAVE, "row %u", i);
    }
}

/* The map has 36 MiB of used pages, and had 12 MiB of free ones when it left. */
Test(place_policy, a_map_returns_when_it_has_fitted_for_a_minute)
{
    static const struct {
        struct place_space space;
        uint64_t fits_since, probation_until, next_fits_since;
        enum place_move move;
        bool is_too_large;
    } rows[] = {
        {VOLATILE(0, 56, 56), 0, 0, NOW, PLACE_STAY, false},
        {VOLATILE(0, 56, 56), NOW - 59, 0, NOW - 59, PLACE_STAY, false},
        {VOLATILE(0, 56, 56), NOW - 60, 0, NOW - 60, PLACE_RETURN, false},
        {VOLATILE(0, 55, 56), 1, 0, 0, PLACE_STAY, false},
        {VOLATILE(0, 56, 55), 1, 0, 0, PLACE_STAY, false},
        /* on probation */
        {VOLATILE(0, 71, 900), 1, NOW + 1, 0, PLACE_STAY, false},
        {VOLATILE(0, 72, 900), 1, NOW + 1, 1, PLACE_RETURN, false},
        {VOLATILE(0, 56, 900), 1, NOW, 1, PLACE_RETURN, false},
        /* at half of the bound */
        {STORAGE(0, 72, 72, 72), 1, 0, 1, PLACE_RETURN, false},
        {STORAGE(0, 71, 72, 72), 1, 0, 0, PLACE_STAY, true},
        {STORAGE(0, 72, 71, 71), 1, 0, 0, PLACE_STAY, true},
        {STORAGE(0, 72, 71, 72), 1, 0, 0, PLACE_STAY, false},
        {STORAGE(0, 72, 72, 72), 1, NOW + 1, 0, PLACE_STAY, false},
    };

    for (unsigned i = 0; i < COUNT(rows); i++) {
        const struct place_history history = {60 * NS_PER_S, rows[i].fits_since * NS_PER_S,
                                              rows[i].probation_until * NS_PER_S, 12 * MIB};
        const struct place_decision decision =
            place_decide(PLACE_DISK, &rows[i].space, 36 * MIB, &history, NOW * NS_PER_S);
        cr_expect_eq(decision.move, rows[i].move, "row %u", i);
        cr_expect_eq(decision.fits_since_ns, rows[i].next_fits_since * NS_PER_S, "row %u", i);
        cr_expect_eq(decision.is_too_large, rows[i].is_too_large, "row %u", i);
    }
}

Test(place_policy, a_saved_map_needs_a_quarter_to_spare_only_within_a_bound)
{
    cr_expect_null(place_saved_shortage(&(struct place_space)VOLATILE(0, 44, 44), 36 * MIB));
    cr_expect_not_null(place_saved_shortage(&(struct place_space)VOLATILE(0, 43, 44), 36 * MIB));
    cr_expect_null(place_saved_shortage(&(struct place_space)STORAGE(0, 56, 56, 56), 36 * MIB));
    cr_expect_not_null(place_saved_shortage(&(struct place_space)STORAGE(0, 55, 56, 56), 36 * MIB));
}
