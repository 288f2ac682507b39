/* excerpts.c - builds the answers to LOG_ASK. */
#include "procs/raft/admin/excerpts.h"

#include <string.h>
#include <sys/param.h>

#include "base/backup/archive/archive_format.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "ipc/entry.h"

#define EXCERPTS_BYTES (1u << 20)
#define EXCERPTS_WANTED_NS (60 * NS_PER_S)
#define EXCERPTS_PAUSE_TIMES 3 /* the pause after a read, in multiples of the read's duration */
#define EXCERPTS_PAUSE_MAX_NS (100 * NS_PER_MS)

struct excerpt {
    struct buf bytes;
    uint64_t from, commit_index;
};

/* The archiver has the first entry already, so that one never fills an excerpt. Neither does a
 * filler, because an archive may end with any excerpt (I13). */
static bool excerpts_add(const struct wal_entry *from, void *arg)
{
    struct excerpt *excerpt = arg;
    struct archive_entry entry = {.index = from->index, .term = from->term};
    if (from->kind == WAL_COMMAND) {
        entry.payload = from->payload;
        (void)entry_stamp(entry.payload, &entry.stamp_ms); /* checked before it was appended */
    }
    return archive_entry_encode(&excerpt->bytes, &entry) == 0 &&
           entry.index < excerpt->commit_index &&
           (entry.index == excerpt->from || from->kind == WAL_EMPTY ||
            excerpt->bytes.len < EXCERPTS_BYTES);
}

static int excerpts_read(struct excerpts *excerpts, struct excerpt *excerpt)
{
    uint8_t bytes[ARCHIVE_HEAD_BYTES];
    struct archive_head head = {.first_index = wal_first_index(excerpts->wal),
                                .commit_index = excerpt->commit_index,
                                .date_ms = board_date_ms(excerpts->board),
                                .date_shift_ms = board_date_shift_ms(excerpts->board)};
    /* This process has just started, and knows less than the gateway. */
    if (head.commit_index < excerpts->ask.committed || !board_has_date(excerpts->board))
        return E_NO_LEADER;
    memcpy(head.cluster, excerpts->streams->lineage, sizeof(head.cluster));
    archive_head_encode(bytes, &head);
    CHECK(buf_append(&excerpt->bytes, bytes, sizeof(bytes)) == 0);
    if (excerpt->from < head.first_index)
        return 0;
    if (excerpt->from <= head.commit_index &&
        wal_read(excerpts->wal, excerpt->from, SIZE_MAX, excerpts_add, excerpt) != 0)
        return E_IO;
    excerpts->wanted_index = excerpt->from;
    loop_timer_set(excerpts->loop, &excerpts->wanted_timer,
                   loop_now_ns(excerpts->loop) + EXCERPTS_WANTED_NS);
    return 0;
}

static void excerpts_on_read_timer(void *arg)
{
    struct excerpts *excerpts = arg;
    struct excerpt excerpt = {.from = excerpts->ask.from,
                              .commit_index = excerpts->streams->commit_index};
    const uint64_t begin_ns = clock_boot_ns();
    buf_init(&excerpt.bytes, ARCHIVE_EXCERPT_BYTES_MAX);
    const int error = excerpts_read(excerpts, &excerpt);
    gateways_answer_log(excerpts->gateways, &excerpts->origin, error,
                        error == 0 ? buf_slice(&excerpt.bytes) : slice_text(""));
    buf_fini(&excerpt.bytes);
    const uint64_t end_ns = clock_boot_ns();
    excerpts->pause_end_ns =
        end_ns + MIN(EXCERPTS_PAUSE_TIMES * (end_ns - begin_ns), EXCERPTS_PAUSE_MAX_NS);
}

static void excerpts_on_wanted_timer(void *arg)
{
    struct excerpts *excerpts = arg;
    excerpts->wanted_index = 0;
}

void excerpts_init(struct excerpts *excerpts)
{
    excerpts->read_timer = (struct loop_timer){.fire = excerpts_on_read_timer, .arg = excerpts};
    excerpts->wanted_timer = (struct loop_timer){.fire = excerpts_on_wanted_timer, .arg = excerpts};
}

void excerpts_ask(struct excerpts *excerpts, const struct request_origin *origin,
                  const struct msg_log_ask *ask)
{
    if (excerpts->read_timer.due_ns != 0) {
        gateways_answer_log(excerpts->gateways, origin, E_BUSY, slice_text(""));
        return;
    }
    excerpts->origin = *origin;
    excerpts->ask = *ask;
    loop_timer_set(excerpts->loop, &excerpts->read_timer,
                   MAX(loop_now_ns(excerpts->loop), excerpts->pause_end_ns));
}
