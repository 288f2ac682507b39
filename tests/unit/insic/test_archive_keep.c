/* test_archive_keep.c - the promises of --keep hold in drawn lives of an archive: schedules,
 * changes of the value, outages, failed backups and killed runs.
 *
 * The files, the check of --keep and the pruning are real. The test plays the order of a run's
 * steps, which tests/system/history/test_archive.py covers. */
#include <criterion/criterion.h>
#include <string.h>
#include <sys/param.h>

#include "base/backup/backup.h"
#include "base/config/config.h"
#include "base/os/file.h"
#include "base/rng.h"
#include "insic/archive/chores.h"
#include "insic/archive/prune.h"
#include "tests/unit/insic/capture.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/lib/scratch.h"

#define SEEDS rounds(50, 500)
#define RUNS 10
#define MINUTE_MS 60000ull
#define HOUR_MS (60 * MINUTE_MS)
#define DAY_MS (24 * HOUR_MS)
#define DRAW(list) (&(list)[chance(sizeof(list) / sizeof((list)[0]))])
#define PROMISE(holds, fault)                                                                      \
    do {                                                                                           \
        if (!(holds))                                                                              \
            cr_assert_fail("seed %u, run %u, --keep '%s': %s", life.seed, life.run,                \
                           life.value->text, fault);                                               \
    } while (0)

enum meaning { CLEAR, LIKELY_MONTHS, MAYBE_MONTHS };

static const struct value {
    const char *text;
    uint64_t ms;
    enum meaning meaning;
} values[] = {
    {"1m", MINUTE_MS, LIKELY_MONTHS},      {"3 m", 3 * MINUTE_MS, LIKELY_MONTHS},
    {"6M ", 6 * MINUTE_MS, LIKELY_MONTHS}, {"12m", 12 * MINUTE_MS, LIKELY_MONTHS},
    {"13m", 13 * MINUTE_MS, MAYBE_MONTHS}, {"24m", 24 * MINUTE_MS, MAYBE_MONTHS},
    {"30m", 30 * MINUTE_MS, MAYBE_MONTHS}, {"36m", 36 * MINUTE_MS, MAYBE_MONTHS},
    {"37m", 37 * MINUTE_MS, CLEAR},        {"3min", 3 * MINUTE_MS, CLEAR},
    {"3m0s", 3 * MINUTE_MS, CLEAR},        {"12h", 12 * HOUR_MS, CLEAR},
    {"168h", 168 * HOUR_MS, CLEAR},        {"12w", 84 * DAY_MS, CLEAR},
};
static const uint64_t pauses_ms[] = {MINUTE_MS, HOUR_MS, DAY_MS, 7 * DAY_MS};

static struct life {
    unsigned seed, run;
    struct rng rng;
    uint64_t now_ms, index, written_ms;
    const struct value *value;
    uint64_t pause_ms;
    bool follows;
    bool has_changed;   /* the value, ever */
    bool had_long_wait; /* a day or so without a backup, ever */
    bool missed_prune;  /* a run was killed before it had pruned, ever */
    bool was_assured;   /* "nothing is deleted", since the last change of the value */
} life;

static struct {
    unsigned likely_spared, maybe_spared, frequent_pruned, rare_pruned;
} met;

static char scratch[SCRATCH_PATH_BYTES];
static struct archive_store store;
static const uint8_t cluster[ARCHIVE_CLUSTER_BYTES] = "a cluster's id";

static void start(void)
{
    scratch_make(scratch, "keep");
}

static void finish(void)
{
    (void)path_remove_tree(scratch);
}

TestSuite(archive_keep, .init = start, .fini = finish, .timeout = 300);

static unsigned chance(unsigned bound)
{
    return (unsigned)rng_below(&life.rng, bound);
}

/* Unlike cr_assert, this sends the runner no message if all is well. */
static void must(int error)
{
    PROMISE(error == 0, "a file operation has failed");
}

/* ---- the archiver ---- */

static void write_log(void)
{
    const struct archive_entry entry = {.index = ++life.index, .term = 1};
    const struct archive_end end = {.next_index = life.index + 1};
    struct archive_head head = {.date_ms = life.now_ms};
    struct buf bytes;
    memcpy(head.cluster, cluster, sizeof(cluster));
    buf_init(&bytes, ARCHIVE_ENTRY_HEAD_BYTES);
    must(archive_entry_encode(&bytes, &entry));
    must(archive_store_append(&store, &head, buf_slice(&bytes), &end));
    must(archive_store_sync(&store));
    buf_fini(&bytes);
    life.written_ms = life.now_ms;
}

static void write_backup(void)
{
    struct {
        uint8_t head[BACKUP_HEAD_BYTES];
        struct {
            uint8_t cluster[ARCHIVE_CLUSTER_BYTES], sums[BACKUP_FILES - 1][SHA256_BYTES];
        } manifest;
        uint8_t manifest_sum[SHA256_BYTES], maps[BACKUP_FILES - 1], sum[SHA256_BYTES];
    } backup = {0};
    struct backup_head head = {.index = life.index};
    for (unsigned i = 0; i < BACKUP_FILES; i++) {
        backup_file_name(head.files[i].name, i);
        head.files[i].bytes = i == 0 ? sizeof(backup.manifest) + SHA256_BYTES : 1;
        if (i > 0)
            hash_sha256(slice_of(backup.maps, 1), backup.manifest.sums[i - 1]);
    }
    backup_encode_head(backup.head, &head);
    memcpy(backup.manifest.cluster, cluster, sizeof(cluster));
    hash_sha256(slice_of(&backup.manifest, sizeof(backup.manifest)), backup.manifest_sum);
    hash_sha256(slice_of(&backup, sizeof(backup) - SHA256_BYTES), backup.sum);
    must(file_replace(store.backup_part, slice_of(&backup, sizeof(backup))));
    life.now_ms += 1000 + chance(20000);
    must(archive_store_add_backup(&store, life.index, life.now_ms));
    life.written_ms = life.now_ms;
}

/* ---- the judge ---- */

struct past {
    uint64_t begin_ms; /* the earliest point that can be restored */
    unsigned days;     /* dates that have a backup */
    unsigned expired;  /* backups that are older than the value, read literally */
};

static struct past read_past(void)
{
    struct archive_list backups;
    must(archive_list_backups(&store.archive, &backups));
    struct past past = {.begin_ms = backups.count > 0 ? backups.files[0].date_ms : life.now_ms};
    for (unsigned i = 0; i < backups.count; i++) {
        const uint64_t date_ms = backups.files[i].date_ms;
        past.days += i == 0 || date_ms / DAY_MS != backups.files[i - 1].date_ms / DAY_MS;
        past.expired += date_ms < life.now_ms - life.value->ms;
    }
    free(backups.files);
    return past;
}

static void prune_and_judge(uint64_t keep_ms, struct past at_start, uint64_t end_at_start_ms)
{
    const enum meaning meaning = life.value->meaning;
    const struct past before = read_past();
    must(archive_prune(&store.archive, life.now_ms - MIN(life.now_ms, keep_ms)));
    const struct past after = read_past();
    const bool has_deleted = after.begin_ms != before.begin_ms;

    PROMISE(!has_deleted || after.expired > 0, "a point within --keep was lost");
    if (life.was_assured)
        PROMISE(!has_deleted, "it deleted, although a warning had ruled that out");
    else
        PROMISE(after.expired <= 1, "old backups pile up without a warning");

    if (meaning == LIKELY_MONTHS && end_at_start_ms > at_start.begin_ms + DAY_MS) {
        PROMISE(!has_deleted, "a past of more than a day was lost");
        met.likely_spared += after.expired > 1;
    }
    if (meaning == MAYBE_MONTHS && at_start.days >= 4) {
        PROMISE(!has_deleted, "a past with backups of four days was lost");
        met.maybe_spared += after.expired > 1;
    }

    if (meaning == CLEAR) {
        PROMISE(after.expired <= 1, "a clear value was not obeyed");
    } else if (!life.has_changed && !life.had_long_wait) {
        PROMISE(after.expired <= 1, "frequent runs that always kept minutes no longer delete");
        met.frequent_pruned += has_deleted;
    } else if (!life.has_changed && meaning == MAYBE_MONTHS && !life.missed_prune) {
        PROMISE(after.expired <= 1, "rare runs that always kept minutes no longer delete");
        met.rare_pruned += has_deleted;
    }
}

/* ---- a life ---- */

static void pass_time(uint64_t ms)
{
    life.now_ms += ms + chance(20000) - 10000;
    life.had_long_wait |= ms >= DAY_MS;
}

/* Returns the retention that the archiver has chosen. */
static uint64_t begin_run(const char *folder)
{
    struct archive_chores chores = {.store = &store};
    must(config_parse_duration(slice_text(life.value->text), &chores.keep_ms));
    must(archive_store_open(&store, folder));
    capture_begin();
    archive_chores_check_keep(&chores, life.value->text);
    char *output = capture_end();
    PROMISE((strstr(output, "means minutes") != NULL) == (life.value->meaning != CLEAR),
            "exactly the values that may mean months get a warning");
    life.was_assured |= strstr(output, "nothing is deleted until you correct --keep") != NULL;
    free(output);
    if (!store.has_id) {
        must(archive_store_set_id(&store, cluster));
        must(archive_store_skip(&store, life.index + 1));
    }
    return chores.keep_ms;
}

static void run(const char *folder)
{
    const uint64_t keep_ms = begin_run(folder), backup_ms = MIN(keep_ms, DAY_MS);
    const uint64_t end_ms = life.written_ms;
    const struct past past = read_past();
    if (life.index == 0 || chance(4) > 0)
        write_log();
    if (chance(20) == 0) {
        life.missed_prune = true;
        return;
    }
    prune_and_judge(keep_ms, past, end_ms);
    for (unsigned turns = life.follows ? chance(4) : 0; chance(8) > 0; turns--) {
        const bool fails = chance(8) == 0;
        if (!fails && life.now_ms - store.backup.date_ms >= backup_ms)
            write_backup();
        if (chance(12) == 0)
            return;
        prune_and_judge(keep_ms, past, end_ms);
        if (turns == 0)
            return;
        pass_time(fails ? 2 * DAY_MS : backup_ms + 10000);
        write_log();
        if (fails) /* each failed attempt is followed by pruning */
            prune_and_judge(keep_ms, past, end_ms);
    }
}

static void draw_schedule(void)
{
    life.pause_ms = *DRAW(pauses_ms);
    life.follows = chance(3) == 0;
}

static void live(unsigned seed)
{
    char folder[SCRATCH_PATH_BYTES + 16];
    snprintf(folder, sizeof(folder), "%s/archive", scratch);
    life = (struct life){.seed = seed, .now_ms = 15000 * DAY_MS};
    rng_init(&life.rng, seed);
    life.value = DRAW(values);
    draw_schedule();
    for (life.run = 0; life.run < RUNS; life.run++) {
        run(folder);
        archive_store_close(&store);
        pass_time(chance(12) == 0 ? 3 * DAY_MS : life.pause_ms);
        if (chance(12) == 0)
            draw_schedule();
        if (chance(8) == 0) {
            life.value = DRAW(values);
            life.has_changed = true;
            life.was_assured = false;
        }
    }
    must(path_remove_tree(folder));
}

Test(archive_keep, the_promises_hold_in_drawn_lives)
{
    for (unsigned seed = 1; seed <= SEEDS; seed++)
        live(seed);
    cr_assert(met.likely_spared >= 10 && met.maybe_spared >= 10 && met.frequent_pruned >= 10 &&
                  met.rare_pruned >= 10,
              "too few situations: %u, %u, %u, %u", met.likely_spared, met.maybe_spared,
              met.frequent_pruned, met.rare_pruned);
}
