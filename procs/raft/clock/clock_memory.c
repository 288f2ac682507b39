/* clock_memory.c - reads and writes the file log/clock. */
#include "procs/raft/clock/clock_memory.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/file.h"

/* ---- the file ---- */

#define RECORD_MAGIC 0x0a314b4349534e49ull /* "INSICK1\n" */

enum {
    CLOCK_AT_BOOT_ID = 8,
    CLOCK_AT_BOOT_OFFSET = 48,
    CLOCK_AT_WALL_OFFSET = 56,
    CLOCK_AT_CRC = 64,
    RECORD_BYTES = 68
};

static bool clock_record_decode(struct clock_record *record, struct slice bytes)
{
    const uint8_t *at = bytes.data;
    if (bytes.len != RECORD_BYTES || bytes_get_u64(at) != RECORD_MAGIC ||
        bytes_get_u32(at + CLOCK_AT_CRC) != hash_crc32c(0, at, CLOCK_AT_CRC))
        return false;
    memcpy(record->boot_id, at + CLOCK_AT_BOOT_ID, CLOCK_BOOT_ID_BYTES - 1);
    record->boot_offset_ms = (int64_t)bytes_get_u64(at + CLOCK_AT_BOOT_OFFSET);
    record->wall_offset_ms = (int64_t)bytes_get_u64(at + CLOCK_AT_WALL_OFFSET);
    return true;
}

void clock_record_load(struct clock_record *record, const char *path)
{
    struct buf bytes;
    *record = (struct clock_record){0};
    buf_init(&bytes, RECORD_BYTES + 1);
    if (file_read(&bytes, path) == 0)
        (void)clock_record_decode(record, buf_slice(&bytes));
    else if (bytes.len == 0 && errno != ENOENT)
        LOG_WARN("mark_not_readable", LOG_STR("file", path), LOG_ERRNO(errno));
    buf_fini(&bytes);
}

int clock_record_store(const struct clock_record *record, const char *path)
{
    uint8_t bytes[RECORD_BYTES] = {0};
    bytes_put_u64(bytes, RECORD_MAGIC);
    memcpy(bytes + CLOCK_AT_BOOT_ID, record->boot_id, CLOCK_BOOT_ID_BYTES - 1);
    bytes_put_u64(bytes + CLOCK_AT_BOOT_OFFSET, (uint64_t)record->boot_offset_ms);
    bytes_put_u64(bytes + CLOCK_AT_WALL_OFFSET, (uint64_t)record->wall_offset_ms);
    bytes_put_u32(bytes + CLOCK_AT_CRC, hash_crc32c(0, bytes, CLOCK_AT_CRC));
    return file_replace(path, slice_of(bytes, sizeof(bytes)));
}

struct clock_report clock_record_report(const struct clock_record *record, const char *boot_id,
                                        uint64_t boot_ms, uint64_t wall_ms)
{
    bool is_same_boot = record->boot_id[0] != '\0' && strcmp(record->boot_id, boot_id) == 0;
    int64_t guess_ms = (int64_t)wall_ms + record->wall_offset_ms - (int64_t)boot_ms;
    int64_t offset_ms = is_same_boot ? record->boot_offset_ms : guess_ms;
    return (struct clock_report){.source = is_same_boot ? CLOCK_REMEMBERED : CLOCK_GUESSED,
                                 .offset_ns = offset_ms * (int64_t)NS_PER_MS};
}

/* ---- updates ---- */

static void clock_memory_run(struct helper_job *job)
{
    struct clock_memory_job *storing = (struct clock_memory_job *)job;
    storing->error = clock_record_store(&storing->record, storing->memory->path);
    storing->cause = errno;
}

static void clock_memory_done(struct helper_job *job)
{
    const struct clock_memory_job *storing = (struct clock_memory_job *)job;
    struct clock_memory *memory = storing->memory;
    memory->is_storing = false;
    if (storing->error != 0 && !memory->is_logged)
        LOG_WARN("clock_not_stored", LOG_STR("file", memory->path),
                 LOG_CAUSE(storing->error, storing->cause));
    memory->is_logged = storing->error != 0;
}

void clock_memory_open(struct clock_memory *memory, const char *folder, struct loop *loop)
{
    *memory = (struct clock_memory){.loop = loop};
    memory->job = (struct clock_memory_job){
        .job = {.run = clock_memory_run, .done = clock_memory_done}, .memory = memory};
    path_join(memory->path, folder, "clock");
    (void)clock_boot_id(memory->boot_id); /* "" on error: then only the wall clock counts */
    clock_record_load(&memory->record, memory->path);
}

struct clock_report clock_memory_report(const struct clock_memory *memory)
{
    return clock_record_report(&memory->record, memory->boot_id, clock_boot_ms(), clock_wall_ms());
}

static struct clock_record clock_memory_now(const struct clock_memory *memory,
                                            int64_t boot_offset_ms)
{
    struct clock_record record = {.boot_offset_ms = boot_offset_ms};
    memcpy(record.boot_id, memory->boot_id, sizeof(record.boot_id));
    record.wall_offset_ms = (int64_t)clock_boot_ms() + boot_offset_ms - (int64_t)clock_wall_ms();
    return record;
}

static int64_t clock_record_distance_ms(const struct clock_record *a, const struct clock_record *b)
{
    int64_t boot_ms = llabs(a->boot_offset_ms - b->boot_offset_ms);
    int64_t wall_ms = llabs(a->wall_offset_ms - b->wall_offset_ms);
    return strcmp(a->boot_id, b->boot_id) != 0 ? INT64_MAX : boot_ms > wall_ms ? boot_ms : wall_ms;
}

void clock_memory_keep(struct clock_memory *memory, int64_t boot_offset_ms)
{
    struct clock_record now = clock_memory_now(memory, boot_offset_ms);
    int64_t change_ms = clock_record_distance_ms(&now, &memory->record);
    uint64_t boot_ms = clock_boot_ms();
    bool is_fresh = memory->stored_ms != 0 && boot_ms - memory->stored_ms < CLOCK_MEMORY_PAUSE_MS;
    bool is_news =
        change_ms >= CLOCK_MEMORY_TOLERANCE_MS || memory->is_logged; /* retry a failure */
    if (memory->is_storing || !is_news || (change_ms < CLOCK_MEMORY_STEP_MS && is_fresh))
        return;
    if (!memory->helper)
        memory->helper = helper_new(memory->loop);
    memory->record = memory->job.record = now;
    memory->stored_ms = boot_ms;
    memory->is_storing = true;
    helper_give(memory->helper, &memory->job.job);
}

void clock_memory_close(struct clock_memory *memory)
{
    if (memory->helper)
        helper_free(&memory->helper);
    if (memory->is_storing) { /* the helper may not have begun the job */
        clock_memory_run(&memory->job.job);
        clock_memory_done(&memory->job.job);
    }
}
