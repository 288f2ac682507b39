/* A refused log begins after a snapshot that covers its damage, and only then. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/error.h"
#include "procs/raft/wal/wal_meta.h"
#include "procs/raft/wal/wal_salvage.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/raft/log_folder.h"

#define TERM 2
#define VOTE 77
#define ENTRY_BYTES 500

static struct log_folder folder;

static void begin(void)
{
    log_folder_init(&folder, false);
}

static void end(void)
{
    log_folder_fini(&folder);
}

TestSuite(salvage, .init = begin, .fini = end, .timeout = 300);

/* One batch for each entry. Term and vote come first, and again after entry `repeated`. */
static void make_log(size_t segment_bytes, uint64_t last, uint64_t repeated)
{
    folder.options.segment_bytes = segment_bytes;
    cr_assert_eq(log_open(&folder), 0);
    log_add_hard_state(&folder, TERM, VOTE);
    log_sync(&folder);
    for (uint64_t i = 1; i <= last; i++) {
        log_add(&folder, i, 1, TERM, ENTRY_BYTES);
        log_sync(&folder);
        if (i == repeated)
            wal_repeat_hard_state(folder.wal);
    }
    log_close(&folder);
}

/* Inverts these bits of bytes, from this distance to the entry's payload on. */
static void spoil_bits(uint64_t index, int distance, size_t count, uint8_t bits)
{
    char name[PATH_JOIN_BYTES], head[32];
    const int head_bytes = snprintf(head, sizeof(head), "%c%lu.%d.", 0, index, TERM);
    uint8_t *found = NULL;
    for (uint64_t sequence = 1; !found; sequence++) {
        uint8_t *bytes;
        log_file_name(&folder, name, sequence);
        const size_t len = log_file_load(name, &bytes);
        found = memmem(bytes, len, head, (size_t)head_bytes);
        for (size_t i = 0; found && i < count; i++)
            (found + 1 + distance)[i] ^= bits;
        log_file_store(name, bytes, len);
        free(bytes);
    }
}

static void spoil(uint64_t index, int distance, size_t count)
{
    spoil_bits(index, distance, count, 0xff);
}

static int salvage(uint64_t index, uint64_t term)
{
    struct wal_identity identity;
    cr_assert_eq(log_open(&folder), E_CORRUPT);
    cr_assert_eq(wal_load_identity(folder.path, LOG_NODE, &identity), 0);
    return wal_salvage(&folder.options, &identity, index, term);
}

static void expect_log(uint64_t base, uint64_t last)
{
    for (unsigned round = 0; round < 2; round++, last++) {
        log_reopen(&folder);
        cr_assert_eq(folder.state.base_index, base);
        cr_assert_eq(folder.state.last_index, last);
        cr_assert(folder.state.term == TERM && folder.state.vote == VOTE);
        (void)log_entries(&folder, base + 1); /* checks each payload */
        log_add(&folder, last + 1, 1, TERM, ENTRY_BYTES);
    }
    log_close(&folder);
}

Test(salvage, a_damaged_entry_is_cut_exactly_if_the_snapshot_covers_it)
{
    const size_t sizes[] = {LOG_SMALL_BYTES, 16 * WAL_HEADER_BYTES};
    const int distances[] = {20, -WAL_ENTRY_HEAD_BYTES - WAL_BATCH_HEADER_BYTES};
    for (unsigned kind = 0; kind < 4; kind++) {
        for (uint64_t index = 1; index <= 20; index++) {
            make_log(sizes[kind / 2], 20, 12);
            spoil(index, distances[kind % 2], 1);
            cr_assert_eq(salvage(12, TERM), index <= 12 ? 0 : E_CORRUPT, "%u %lu", kind, index);
            if (index > 12)
                spoil(index, distances[kind % 2], 1); /* nothing else has changed */
            expect_log(index <= 12 ? 12 : 0, 20);
            end();
            begin();
        }
    }
}

Test(salvage, a_missing_segment_must_be_covered)
{
    make_log(LOG_SMALL_BYTES, 60, 0);
    log_remove_segment(&folder, 1);
    log_remove_segment(&folder, 3);
    cr_assert_eq(salvage(10, TERM), E_CORRUPT);
    cr_assert_eq(salvage(61, TERM), E_CORRUPT, "the log does not reach the snapshot");
    cr_assert_eq(salvage(40, TERM + 1), E_CORRUPT, "the log has another entry there");
    cr_assert_eq(salvage(40, TERM), 0);
    expect_log(40, 60);
}

Test(salvage, a_damaged_header_is_replaced)
{
    make_log(0, 20, 12);
    spoil(1, -(int)WAL_HEADER_BYTES, 100);
    cr_assert_eq(salvage(12, TERM), 0);
    expect_log(12, 20);
}

Test(salvage, a_lost_floor_is_replaced)
{
    char name[PATH_JOIN_BYTES];
    make_log(LOG_SMALL_BYTES, 20, 0);
    snprintf(name, sizeof(name), "%s/floor", folder.path);
    cr_assert_eq(unlink(name), 0);
    cr_assert_eq(salvage(10, TERM), 0);
    expect_log(10, 20);
}

Test(salvage, damage_that_may_hide_a_vote_stays)
{
    make_log(0, 20, 3);
    spoil(5, 20, 1);
    cr_assert_eq(salvage(12, TERM), E_CORRUPT);
}

static void keep_end_record(void)
{
    static char path[PATH_JOIN_BYTES];
    snprintf(path, sizeof(path), "%s/log-end", folder.path);
    folder.options.end_path = path;
}

Test(salvage, the_record_of_the_end_states_term_and_vote)
{
    keep_end_record();
    make_log(0, 20, 0);
    spoil(5, 20, 1);
    cr_assert_eq(salvage(12, TERM), 0);
    expect_log(12, 20);
}

Test(salvage, a_record_from_before_the_damage_states_nothing)
{
    keep_end_record();
    make_log(0, 4, 0);
    folder.options.end_path = NULL;
    log_reopen(&folder);
    log_add_hard_state(&folder, TERM + 1, VOTE);
    log_add(&folder, 5, 1, TERM, ENTRY_BYTES);
    log_close(&folder);
    keep_end_record();
    spoil(5, 20, 1);
    cr_assert_eq(salvage(4, TERM), E_CORRUPT);
    cr_assert_eq(salvage(5, TERM), E_CORRUPT);
}

Test(salvage, a_damaged_last_entry_is_cut_if_the_record_shows_that_it_is_the_last)
{
    keep_end_record();
    make_log(0, 12, 12);
    spoil(12, -WAL_ENTRY_HEAD_BYTES - WAL_BATCH_HEADER_BYTES, 200);
    cr_assert_eq(salvage(11, TERM), E_CORRUPT);
    cr_assert_eq(salvage(12, TERM), 0);
    expect_log(12, 12);
}

/* One bit of its index turns entry 13 into entry 12. */
Test(salvage, a_damaged_entry_never_passes_for_that_of_the_snapshot)
{
    keep_end_record();
    make_log(0, 13, 13);
    spoil_bits(13, 2 - WAL_ENTRY_HEAD_BYTES, 1, 1);
    cr_assert_eq(salvage(12, TERM), E_CORRUPT);
}

Test(salvage, a_copy_of_old_batches_after_the_end_is_not_taken_for_the_end)
{
    char name[PATH_JOIN_BYTES];
    uint8_t *bytes;
    make_log(16 * WAL_HEADER_BYTES, 20, 2);
    log_file_name(&folder, name, 1);
    const size_t len = log_file_load(name, &bytes);
    memcpy(bytes + 10 * WAL_HEADER_BYTES, bytes + WAL_HEADER_BYTES, WAL_HEADER_BYTES);
    log_file_store(name, bytes, len);
    free(bytes);
    cr_assert_eq(salvage(2, TERM), E_CORRUPT);
}

/* ---- random logs with random damage ---- */

#define RANDOM_STEPS 40

struct history {
    uint64_t term, vote, last, snapshot;
    uint64_t terms[3 * RANDOM_STEPS + 1]; /* the term of each entry */
};

static unsigned seed;

static size_t below(size_t limit)
{
    return (size_t)rand_r(&seed) % limit;
}

/* Entries, votes, and new leaders that override what the snapshot does not cover. */
static void make_random_log(struct history *history)
{
    const size_t snapshot_step = RANDOM_STEPS - below(RANDOM_STEPS / 2);
    *history = (struct history){.term = 1};
    folder.options.segment_bytes = (2 + below(8)) * WAL_HEADER_BYTES;
    cr_assert_eq(log_open(&folder), 0);
    log_add_hard_state(&folder, 1, 0);
    for (size_t step = 1; step <= RANDOM_STEPS; step++) {
        if (below(6) == 0) {
            history->vote = 1 + below(9);
            log_add_hard_state(&folder, ++history->term, history->vote);
            history->last -= below(MIN(history->last - history->snapshot, 4) + 1);
        }
        const uint32_t count = 1 + (uint32_t)below(3);
        log_add(&folder, history->last + 1, count, history->term, 30 + below(600));
        for (uint32_t i = 0; i < count; i++)
            history->terms[++history->last] = history->term;
        log_sync(&folder);
        if (step == snapshot_step) {
            history->snapshot = history->last - below(2);
            wal_repeat_hard_state(folder.wal);
        }
    }
    log_close(&folder);
}

/* A flipped bit, a lost sector, a misplaced one, or a missing segment. */
static void spoil_randomly(uint64_t segment_count)
{
    const size_t sector = 512, kind = below(8);
    char name[PATH_JOIN_BYTES];
    uint8_t *bytes;
    log_file_name(&folder, name, 1 + below(segment_count));
    if (access(name, F_OK) != 0 || (kind == 0 && unlink(name) == 0))
        return;
    const size_t len = log_file_load(name, &bytes);
    uint8_t *to = bytes + below(len / sector) * sector;
    if (kind <= 2)
        to[below(sector)] ^= 1u << below(8);
    else if (kind <= 4)
        memset(to, 0, sector);
    else
        memmove(to, bytes + below(len / sector) * sector, sector);
    log_file_store(name, bytes, len);
    free(bytes);
}

static bool check_entry(const struct wal_entry *entry, void *arg)
{
    const struct history *history = arg;
    cr_assert(entry->term == history->terms[entry->index] && log_payload_is_right(entry));
    return true;
}

Test(salvage, a_log_that_opens_after_any_damage_has_all_that_it_promised)
{
    unsigned salvaged = 0;
    for (unsigned round = 0; round < rounds(100, 300); round++, end(), begin()) {
        struct history history;
        seed = round;
        keep_end_record();
        make_random_log(&history);
        const uint64_t segment_count = log_segment_count(&folder, NULL);
        for (size_t left = 1 + below(3); left > 0; left--)
            spoil_randomly(segment_count);
        const bool is_refused = log_open(&folder) != 0;
        if (is_refused && (salvage(history.snapshot, history.terms[history.snapshot]) != 0 ||
                           log_open(&folder) != 0))
            continue;
        const struct wal_state *state = &folder.state;
        if (wal_has_lost_end(state, history.snapshot))
            continue;
        salvaged += is_refused;
        cr_assert(state->term == history.term && state->vote == history.vote, "seed %u", round);
        cr_assert_eq(MAX(state->last_index, history.snapshot), history.last, "seed %u", round);
        if (history.last > history.snapshot)
            cr_assert_eq(
                wal_read(folder.wal, history.snapshot + 1, SIZE_MAX, check_entry, &history), 0);
    }
    cr_assert_gt(salvaged, rounds(17, 50), "%u", salvaged);
}
