/* backup_source.c - see backup_source.h. */
#include "procs/gateway/api/backup_source.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/duty_cycle.h"
#include "base/error.h"
#include "base/file.h"
#include "base/log.h"
#include "base/path.h"
#include "ipc/helper.h"

#define SOURCE_STEP_BYTES (256u << 10)

struct backup_source { /* the thread's, which frees it */
    int files[BACKUP_FILES];
    int out;
    struct backup_head head;
    struct hash_sum *sum;
    uint8_t step[SOURCE_STEP_BYTES];
};

static void source_free(struct backup_source *source)
{
    for (unsigned i = 0; i < BACKUP_FILES; i++)
        if (source->files[i] >= 0)
            close(source->files[i]);
    if (source->out >= 0)
        close(source->out);
    hash_sum_end(&source->sum, NULL);
    free(source);
}

/* ---- the thread --------------------------------------------------------------------------------
 */

static bool source_send_file(struct backup_source *source, unsigned number)
{
    uint64_t left = source->head.files[number].bytes;
    struct duty_cycle cycle;
    duty_cycle_init(&cycle, 0);
    while (left > 0) {
        duty_cycle_begin_step(&cycle);
        size_t wanted = left < SOURCE_STEP_BYTES ? (size_t)left : SOURCE_STEP_BYTES;
        ssize_t got = read(source->files[number], source->step, wanted);
        if (got < 0 && errno == EINTR)
            continue;
        if (got <= 0) {
            LOG_ERROR("backup_not_read", LOG_U64("index", source->head.index),
                      LOG_STR("file", source->head.files[number].name),
                      LOG_STR("error", got < 0 ? log_errno_text(errno) : "the file is too short"));
            return false;
        }
        hash_sum_add(source->sum, source->step, (size_t)got);
        duty_cycle_end_step(&cycle, (uint64_t)got);
        if (file_write(source->out, slice_of(source->step, (size_t)got)) != 0)
            return false; /* nobody reads any more */
        left -= (uint64_t)got;
    }
    return true;
}

static void *source_run(void *arg)
{
    struct backup_source *source = arg;
    uint8_t head[BACKUP_HEAD_BYTES], sum[SHA256_BYTES];
    helper_stand_back();
    backup_encode_head(head, &source->head);
    hash_sum_add(source->sum, head, sizeof(head));
    bool goes_on = file_write(source->out, slice_of(head, sizeof(head))) == 0;
    for (unsigned i = 0; i < BACKUP_FILES && goes_on; i++)
        goes_on = source_send_file(source, i);
    if (goes_on) {
        hash_sum_end(&source->sum, sum);
        (void)file_write(source->out, slice_of(sum, sizeof(sum)));
    }
    source_free(source);
    return NULL;
}

/* ---- opening -----------------------------------------------------------------------------------
 */

/* All at once: a snapshot that is removed meanwhile can still be read to its end. */
static int source_open_files(struct backup_source *source, const char *snapshots)
{
    char path[PATH_BYTES + 64];
    struct stat info;
    for (unsigned i = 0; i < BACKUP_FILES; i++) {
        struct backup_file *file = &source->head.files[i];
        backup_file_name(file->name, i);
        snprintf(path, sizeof(path), "%s/%llu/%s", snapshots,
                 (unsigned long long)source->head.index, file->name);
        source->files[i] = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
        if (source->files[i] < 0 && errno == ENOENT)
            return E_NOT_FOUND;
        if (source->files[i] < 0 || fstat(source->files[i], &info) != 0) {
            LOG_ERROR("backup_not_read", LOG_STR("path", path), LOG_ERRNO(errno));
            return E_IO;
        }
        file->bytes = (uint64_t)info.st_size;
    }
    return 0;
}

static int source_start(struct backup_source *source, int *out)
{
    pthread_t thread;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        LOG_ERROR("backup_not_read", LOG_ERRNO(errno));
        return E_IO;
    }
    source->out = ends[1];
    int error = pthread_create(&thread, NULL, source_run, source);
    if (error) {
        LOG_ERROR("backup_not_read", LOG_ERRNO(error));
        close(ends[0]);
        return E_IO;
    }
    CHECK(pthread_detach(thread) == 0);
    *out = ends[0];
    return 0;
}

int backup_source_open(const char *snapshots, uint64_t index, int *out, uint64_t *bytes)
{
    struct backup_source *source = mem_alloc(sizeof(*source));
    source->head.index = index;
    source->out = -1;
    source->sum = hash_sum_begin();
    for (unsigned i = 0; i < BACKUP_FILES; i++)
        source->files[i] = -1;
    int error = source_open_files(source, snapshots);
    *bytes = error ? 0 : backup_bytes(&source->head);
    error = error ? error : source_start(source, out);
    if (error)
        source_free(source);
    return error;
}
