/* A rescue gets exactly the committed entries, whatever deposed leaders and installed snapshots
 * have left in a drawn history. */
#include <criterion/criterion.h>
#include <sys/param.h>

#include "base/rng.h"
#include "procs/raft/history/rescue_scan.h"
#include "tests/unit/lib/rounds.h"

#define ENTRIES 60
#define STALE_MAX 12
#define RECORDS (ENTRIES * (STALE_MAX + 2))
#define STAMP(index) ((uint64_t)(index) * 10)

struct record {
    uint64_t index, term, stamp_ms;
    bool is_stale;
};

struct past {
    uint64_t terms[ENTRIES + 2]; /* the terms of the committed entries; all are even */
    struct record records[RECORDS];
    size_t record_count;
    struct wal_entry_id proofs[ENTRIES + 2];
    size_t proof_count;
    bool is_whole[ENTRIES + 1], is_installed[ENTRIES + 1];
};

static void past_prove(struct past *past, uint64_t index)
{
    past->proofs[past->proof_count++] = (struct wal_entry_id){index, past->terms[index]};
}

/* The last leader has written more, or one was elected who committed nothing. */
static void past_add_stale(struct past *past, struct rng *rng, uint64_t match)
{
    const uint64_t term = past->terms[match] + rng_below(rng, 2);
    const uint64_t last = match + rng_below(rng, STALE_MAX);
    for (uint64_t index = match + 1; index <= last; index++)
        past->records[past->record_count++] =
            (struct record){index, term, STAMP(match) + rng_below(rng, STAMP(5)), true};
}

static void past_draw(struct past *past, struct rng *rng)
{
    *past = (struct past){.terms = {0, 2}, .is_whole = {false, true}};
    for (uint64_t index = 2; index <= ENTRIES + 1; index++)
        past->terms[index] = past->terms[index - 1] + (rng_below(rng, 5) == 0 ? 2 : 0);
    const uint64_t end = rng_between(rng, ENTRIES - 10, ENTRIES);
    for (uint64_t match = 1;;) {
        if (past->terms[match + 1] > past->terms[match])
            past_add_stale(past, rng, match);
        if (match == end)
            break;
        if (rng_below(rng, 12) == 0) {
            match = rng_between(rng, match + 1, MIN(match + 8, end));
            past->is_whole[match] = past->is_installed[match] = true;
            past_prove(past, match);
            continue;
        }
        match++;
        past->records[past->record_count++] =
            (struct record){match, past->terms[match], STAMP(match), false};
        if (rng_below(rng, 8) == 0) {
            past->is_whole[match] = rng_below(rng, 3) == 0;
            past_prove(past, match);
        }
    }
    past_prove(past, end); /* log-end */
}

/* Returns whether the scan has found and proved the point. */
static bool past_open(const struct past *past, struct rescue_scan *scan, uint64_t before)
{
    bool is_stale[ENTRIES + STALE_MAX + 1] = {false};
    for (size_t i = 0; i < past->record_count && !rescue_scan_is_done(scan); i++) {
        const struct record *record = &past->records[i];
        const struct wal_entry entry = {.index = record->index, .term = record->term};
        if (rescue_scan_take(scan, &entry, record->stamp_ms))
            is_stale[record->index] = record->is_stale;
    }
    if (!rescue_scan_is_done(scan))
        return false;
    cr_assert_eq(scan->before, before);
    cr_assert_geq(MAX(scan->last_index, scan->base_index), before - 1);
    for (uint64_t index = scan->base_index + 1; index < before; index++)
        cr_assert(!is_stale[index]);
    return true;
}

static struct rescue_scan past_scan(const struct past *past, uint64_t before)
{
    struct rescue_scan scan = {
        .limit_index = UINT64_MAX, .proofs = past->proofs, .proof_count = past->proof_count};
    for (uint64_t index = 1; index <= ENTRIES && scan.limit_index == UINT64_MAX; index++) {
        if (past->is_whole[index] && index < before)
            scan.base_index = index;
        else if (past->is_whole[index])
            scan.limit_index = index;
    }
    return scan;
}

Test(rescue_scan, it_opens_only_committed_points_and_all_that_no_install_hides)
{
    static struct past past;
    unsigned hidden = 0;
    for (unsigned seed = 0; seed < rounds(300, 30000); seed++) {
        struct rng rng;
        rng_init(&rng, seed);
        past_draw(&past, &rng);
        const uint64_t committed = past.proofs[past.proof_count - 1].index;
        for (uint64_t before = 2; before <= ENTRIES + STALE_MAX; before++) {
            struct rescue_scan by_index = past_scan(&past, before), by_time = by_index;
            const bool may_hide =
                by_index.limit_index != UINT64_MAX && past.is_installed[by_index.limit_index];
            by_index.before = before;
            by_time.time_ms = STAMP(before) - rng_below(&rng, STAMP(1));
            const bool opens_index = past_open(&past, &by_index, before);
            const bool opens_time = past_open(&past, &by_time, before);
            cr_assert(may_hide || opens_index == (before - 1 <= committed), "seed %u", seed);
            cr_assert(may_hide || opens_time == (before <= committed), "seed %u", seed);
            hidden += may_hide && !opens_index;

            struct rescue_scan of_a_part = past_scan(&past, before); /* has lost later snapshots */
            of_a_part.before = before;
            of_a_part.limit_index = UINT64_MAX;
            (void)past_open(&past, &of_a_part, before);
        }
    }
    cr_assert_gt(hidden, 0);
}

static bool scan_takes(struct rescue_scan *scan, uint64_t index, uint64_t term,
                       enum wal_entry_kind kind)
{
    cr_assert(rescue_scan_take(scan, &(struct wal_entry){index, term, kind, {0}}, 0));
    return rescue_scan_is_done(scan);
}

Test(rescue_scan, a_point_among_fillers_needs_the_committed_end_of_them)
{
    const struct wal_entry_id proofs[] = {{14, 2}};
    const struct rescue_scan start = {.base_index = 10,
                                      .limit_index = UINT64_MAX,
                                      .before = 12,
                                      .proofs = proofs,
                                      .proof_count = 1};
    struct rescue_scan scan = start;
    cr_assert_not(scan_takes(&scan, 11, 2, WAL_EMPTY));
    cr_assert_not(scan_takes(&scan, 12, 2, WAL_EMPTY));
    cr_assert(scan_takes(&scan, 13, 2, WAL_COMMAND));

    scan = start; /* a deposed leader's entry is no proof, but an empty one that log-end names is */
    cr_assert_not(scan_takes(&scan, 11, 1, WAL_EMPTY));
    cr_assert_not(scan_takes(&scan, 12, 1, WAL_EMPTY));
    cr_assert_not(scan_takes(&scan, 13, 1, WAL_COMMAND));
    cr_assert_not(scan_takes(&scan, 13, 2, WAL_EMPTY));
    cr_assert(scan_takes(&scan, 14, 2, WAL_EMPTY));
}
