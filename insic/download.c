/* download.c - see download.h. */
#include "insic/download.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/file.h"
#include "base/path.h"
#include "insic/print.h"

struct download {
    struct client *client;
    const struct download_wish *wish;
    const struct client_attempt *attempt; /* the present one */
    char name[PATH_MAX];                  /* of the file that is written */
    int fd;                               /* -1: the content has not begun */
    bool is_stdout;
    bool has_part; /* the file has yet to be renamed or removed */
    uint64_t bytes;
    int error; /* why insic ended it; reported */
};

/* ---- the file -------------------------------------------------------------------------------- */

/* The lock keeps two downloads from mixing their bytes in one file. */
static int download_open_part(struct download *download)
{
    const char *file = download->wish->file;
    if (snprintf(download->name, sizeof(download->name), "%s.part", file) >= PATH_MAX) {
        errno = ENAMETOOLONG;
        return print_file_error("create", file);
    }
    download->fd =
        open(download->name, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, download->wish->mode);
    if (download->fd < 0)
        return print_file_error("create", download->name);
    if (flock(download->fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        print_error("Error", "another download is writing %s", download->name);
        return E_IO;
    }
    download->has_part = true;
    return ftruncate(download->fd, 0) == 0 ? 0 : print_file_error("write", download->name);
}

static int download_open(struct download *download)
{
    const char *file = download->wish->file;
    struct stat status;
    if (!download->is_stdout && (stat(file, &status) != 0 || S_ISREG(status.st_mode)))
        return download_open_part(download);
    snprintf(download->name, sizeof(download->name), "%s", download->is_stdout ? "stdout" : file);
    download->fd = download->is_stdout ? STDOUT_FILENO : open(file, O_WRONLY | O_CLOEXEC);
    return download->fd >= 0 ? 0 : print_file_error("create", file);
}

/* The file gets its name when all of it is on the disk. */
static int download_keep(struct download *download)
{
    const char *file = download->wish->file;
    char folder[PATH_MAX];
    if (!download->has_part)
        return 0;
    snprintf(folder, sizeof(folder), "%s", file);
    if (fsync(download->fd) != 0)
        return print_file_error("write", download->name);
    if (rename(download->name, file) != 0)
        return print_file_error("create", file);
    download->has_part = false;
    return path_sync_folder(dirname(folder)) == 0 ? 0 : print_file_error("write", file);
}

static void download_close(const struct download *download)
{
    if (download->has_part)
        (void)unlink(download->name);
    if (download->fd >= 0 && !download->is_stdout)
        close(download->fd);
}

/* ---- the response ---------------------------------------------------------------------------- */

static int download_on_bytes(void *arg, struct slice bytes)
{
    struct download *download = arg;
    const struct download_wish *wish = download->wish;
    if (download->fd < 0)
        download->error = download_open(download);
    if (!download->error && file_write(download->fd, bytes) != 0)
        download->error = print_file_error("write", download->name);
    if (!download->error && wish->check_bytes)
        download->error = wish->check_bytes(wish->arg, download->attempt->target, bytes);
    download->bytes += bytes.len;
    if (!download->is_stdout || !isatty(STDOUT_FILENO))
        print_progress_bytes(download->bytes, download->attempt->answer.length);
    return download->error;
}

/* Reports why the file is not complete. 0: it is. */
static int download_judge(const struct download *download, const struct client_attempt *attempt)
{
    const struct download_wish *wish = download->wish;
    if (download->error)
        return download->error;
    int error = attempt->answer.status == 200 ? 0 : E_TRUNCATED;
    if (wish->check_end)
        error = wish->check_end(wish->arg);
    if (error != E_TRUNCATED)
        return error;
    print_error("Error", "%s stopped sending before the end: %s%s", attempt->target->name,
                attempt->answer.problem, download->has_part ? "; nothing was saved" : "");
    return attempt->error ? attempt->error : E_IO;
}

static void download_try(struct download *download, struct client_attempt *attempt)
{
    const struct client *client = download->client;
    const struct download_wish *wish = download->wish;
    uint64_t share_ms = client->options->timeout_ms / client->targets.count;
    char path[CLIENT_PATH_BYTES];
    CHECK((size_t)snprintf(path, sizeof(path), CLIENT_API "%s", wish->path) < sizeof(path));
    const struct http_request request = {.target = attempt->target,
                                         .path = path,
                                         .query = wish->query,
                                         .token = client->token,
                                         .timeout_ms = wish->begin_ms,
                                         .connect_ms = share_ms > 0 ? share_ms : 1};
    const struct http_stream stream = {.type = wish->type,
                                       .on_bytes = download_on_bytes,
                                       .arg = download,
                                       .silence_ms = wish->silence_ms};
    download->attempt = attempt;
    attempt->error = http_stream(client->http, &request, &stream, &attempt->answer);
    download->attempt = NULL;
    if (attempt->error == E_CLOSED) {
        errno = EPIPE;
        download->error = print_file_error("write", "stdout");
    }
}

static int download_run(struct download *download)
{
    struct client *client = download->client;
    struct client_attempt attempts[LIMIT_NODES];
    unsigned count = client->targets.count, made = 0, refused = count;
    while (made < count && download->fd < 0) {
        struct client_attempt *attempt = &attempts[made];
        attempt->target = &client->targets.list[(client->first + made) % count];
        download_try(download, attempt);
        if (attempt->error == 0)
            refused = made;
        made++;
        if (download->error || (attempt->error == 0 && attempt->answer.status < 500))
            break;
    }
    print_progress_end();
    CHECK(made > 0); /* there is always a server to ask */
    int error;
    if (download->fd >= 0 || download->error)
        error = download_judge(download, &attempts[made - 1]);
    else if (refused < count)
        error = client_report_answer(client, &attempts[refused], download->wish->path);
    else
        error = client_report_unreachable(attempts, made);
    while (made > 0)
        http_answer_fini(&attempts[--made].answer);
    return error;
}

int download_save(struct client *client, const struct download_wish *wish, uint64_t *bytes)
{
    struct download download = {
        .client = client, .wish = wish, .fd = -1, .is_stdout = strcmp(wish->file, "-") == 0};
    int error = download_run(&download);
    error = error ? error : download_keep(&download);
    download_close(&download);
    *bytes = download.bytes;
    return error;
}
