/* backup.c - a backup: asks raft for a snapshot, and sends its files.
 *
 * A thread of its own reads the files, adds the head and the checksum (base/backup/backup.h), and
 * writes everything into a socket. It stops while the socket is full, and ends when the other end
 * is closed. It uses processor and disk only when others leave them, and pauses between its steps,
 * so that writes keep their speed.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/backup/backup.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/duty_cycle.h"
#include "base/os/file.h"
#include "base/os/path.h"
#include "ipc/helper.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/await.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/response_stream.h"
#include "procs/gateway/request/hold.h"

#define SOURCE_STEP_BYTES (256u << 10)
#define BACKUP_PIECE_BYTES (256u << 10)

struct backup_source { /* owned and freed by the thread */
    int files[BACKUP_FILES];
    int out;
    struct backup_head head;
    struct backup_check check;
    uint8_t step[SOURCE_STEP_BYTES];
};

static void source_free(struct backup_source *source)
{
    for (unsigned i = 0; i < BACKUP_FILES; i++)
        if (source->files[i] >= 0)
            close(source->files[i]);
    if (source->out >= 0)
        close(source->out);
    backup_check_free(&source->check);
    free(source);
}

/* ---- the thread ---- */

/* A damaged backup ends early, so that no client takes it for complete. */
static bool source_check(struct backup_source *source, struct slice bytes)
{
    if (backup_check_add(&source->check, bytes) == 0 && source->check.damaged == NULL)
        return true;
    LOG_ERROR("backup_not_read", LOG_U64("index", source->head.index),
              LOG_STR("file", source->check.damaged != NULL ? source->check.damaged : ""),
              LOG_STR("error", "the snapshot does not match its manifest"));
    return false;
}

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
        if (!source_check(source, slice_of(source->step, (size_t)got)))
            return false;
        duty_cycle_end_step(&cycle, (uint64_t)got);
        if (file_write(source->out, slice_of(source->step, (size_t)got)) != 0)
            return false; /* the gateway has closed its end */
        left -= (uint64_t)got;
    }
    return true;
}

static void *source_run(void *arg)
{
    struct backup_source *source = arg;
    uint8_t head[BACKUP_HEAD_BYTES], sum[SHA256_BYTES];
    helper_lower_priority();
    backup_encode_head(head, &source->head);
    bool continues = source_check(source, slice_of(head, sizeof(head))) &&
                     file_write(source->out, slice_of(head, sizeof(head))) == 0;
    for (unsigned i = 0; i < BACKUP_FILES && continues; i++)
        continues = source_send_file(source, i);
    if (continues) {
        hash_sum_end(&source->check.sum, sum);
        (void)file_write(source->out, slice_of(sum, sizeof(sum)));
    }
    source_free(source);
    return NULL;
}

/* ---- opening ---- */

/* Opens all files first, so a snapshot that is removed meanwhile can be read to its end. */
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
    if (error != 0) {
        LOG_ERROR("backup_not_read", LOG_ERRNO(error));
        close(ends[0]);
        return E_IO;
    }
    CHECK(pthread_detach(thread) == 0);
    *out = ends[0];
    return 0;
}

/* snapshots: the node's folder of them. out: the socket to read from, until it ends. bytes: how
 * many will come; if it ends earlier, the files could not be read, and that is logged. E_NOT_FOUND:
 * there is no such snapshot any more. E_IO, logged. */
static int backup_source_open(const char *snapshots, uint64_t index, int *out, uint64_t *bytes)
{
    struct backup_source *source = mem_alloc(sizeof(*source));
    source->head.index = index;
    source->out = -1;
    backup_check_begin(&source->check);
    for (unsigned i = 0; i < BACKUP_FILES; i++)
        source->files[i] = -1;
    int error = source_open_files(source, snapshots);
    *bytes = error != 0 ? 0 : backup_bytes(&source->head);
    error = error != 0 ? error : source_start(source, out);
    if (error != 0)
        source_free(source);
    return error;
}

/* ---- asking raft ---- */

struct backup_stream { /* in the request's memory, and freed with it */
    struct response_stream response;
    const char *mark; /* node_paths.backup */
    socket_t *source;
    uint64_t left; /* bytes that the client still gets */
    uint8_t *piece;
};

/* The token and this node's state have just been checked by a linearizable read. So the workers of
 * this node have applied every acknowledged write. */
uint64_t backup_index(const struct board *board)
{
    uint64_t index = 0;
    for (enum proc proc = PROC_FIRST_WORKER; proc <= PROC_LAST_WORKER; proc++) {
        uint64_t applied_index = board_read_applied(board, proc);
        index = applied_index > index ? applied_index : index;
    }
    return index;
}

/* ---- sending ---- */

static void backup_stream_on_gone(void *memory)
{
    struct backup_stream *stream = memory;
    if (stream->source != NULL)
        socket_close(stream->source); /* the thread notices that */
    stream->source = NULL;
}

static void backup_stream_next(void *arg);

static void backup_stream_on_readable(socket_t *source, const char *)
{
    socket_read_stop(source);
    backup_stream_next(source->data);
}

/* The file's time shows operators the age of the last backup. On a full disk the old time stays. */
static void backup_note(const char *mark)
{
    if (file_touch(mark) != 0)
        LOG_WARN("backup_not_noted", LOG_STR("path", mark), LOG_ERRNO(errno));
}

/* If the source ends early, the client gets fewer bytes than announced, and notices that. */
static void backup_stream_next(void *arg)
{
    struct backup_stream *stream = arg;
    ssize_t got = recv(socket_fd(stream->source), stream->piece, BACKUP_PIECE_BYTES, MSG_DONTWAIT);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) {
        socket_read_start(stream->source, backup_stream_on_readable);
        return;
    }
    if (got <= 0) {
        response_stream_fail(&stream->response);
        return;
    }
    stream->left -= (uint64_t)got;
    if (stream->left == 0)
        backup_note(stream->mark);
    response_stream_send(&stream->response, slice_of(stream->piece, (size_t)got),
                         stream->left == 0);
}

static void backup_stream_open(http_request_t *http, int source, uint64_t bytes, const char *mark)
{
    struct backup_stream *stream =
        http_alloc_with_fini(http, sizeof(*stream), backup_stream_on_gone);
    *stream = (struct backup_stream){.mark = mark,
                                     .source = socket_new(http->conn->ctx->loop, source, stream),
                                     .left = bytes,
                                     .piece = http_alloc(http, BACKUP_PIECE_BYTES)};
    http_set_status(http, 200, "OK", bytes);
    http_add_header(http, "content-type", "application/octet-stream");
    http_add_header(http, "cache-control", "no-store");
    http_vary(http, "Authorization");
    response_stream_begin(&stream->response, http, backup_stream_next, stream);
    /* Send later: the last write may free the request, which request_rpc still uses. */
    socket_read_start(stream->source, backup_stream_on_readable);
}

/* ---- raft's answer ---- */

static void backup_refuse(struct request *request, int error)
{
    if (error == E_STORAGE_FULL)
        request_refuse(request, REPLY_STORAGE_FULL,
                       "this node's disk has no room for a snapshot; ask another node");
    else if (error == E_BUSY)
        request_refuse_later(request, "too many backups are in progress", 0);
    else if (error == E_NO_LEADER)
        request_refuse(request, REPLY_NO_LEADER, "this node did not make a snapshot in time");
    else
        request_refuse(request, REPLY_INTERNAL,
                       "this node could not read its snapshot; see its log");
}

static void backup_ask(struct request *request);

static void backup_on_snapshot(struct request *request, const struct admin_result *answer)
{
    const char *snapshots = request->shared->process->paths.snapshots;
    uint64_t bytes;
    int source, error = answer->error;
    error = error != 0 ? error : backup_source_open(snapshots, answer->index, &source, &bytes);
    if (error == E_NOT_FOUND) { /* two newer snapshots were made in the meantime */
        backup_ask(request);
        return;
    }
    if (error != 0) {
        backup_refuse(request, error);
        return;
    }
    http_awaited(request->http, true);
    request_count(request, 200, bytes);
    backup_stream_open(request->http, source, bytes, request->shared->process->paths.backup);
}

static void backup_ask(struct request *request)
{
    request->deadline_ns = clock_boot_ns() + ADMIN_RPC_BACKUP_MS * NS_PER_MS;
    request_rpc(request, request->own, backup_on_snapshot);
}

void call_backup_begin(struct request *request)
{
    struct admin_call *call = http_alloc(request->http, sizeof(*call));
    *call = (struct admin_call){.kind = ADMIN_CALL_BACKUP,
                                .index = backup_index(request->shared->board)};
    request->own = call;
    backup_ask(request);
}
