/* backup_download.c - GET /admin/backup. */
#include "insic/net/backup_download.h"

#include "base/error.h"
#include "insic/net/download.h"
#include "insic/text/print.h"

/* The server responds when it has made a snapshot, which may take hours, or when that has stalled.
 * TCP keepalive detects a dead host, so this limit is only for a node that is frozen. */
#define BACKUP_BEGIN_MS (24ull * 60 * 60 * 1000)
#define BACKUP_SILENCE_MS (5ull * 60 * 1000)

static int backup_on_bytes(void *arg, const struct target *from, struct slice bytes)
{
    if (backup_check_add(arg, bytes) == 0)
        return 0;
    print_error("Error", "the response of %s is not a backup", from->name);
    return E_IO;
}

static int backup_on_end(void *arg)
{
    int fault = backup_check_end(arg);
    if (fault == 0 || fault == E_TRUNCATED)
        return fault;
    if (fault == E_INVALID)
        print_error("Error",
                    "the node's snapshot is damaged, so nothing was saved; ask another node");
    else
        print_error("Error", "bytes of the backup have changed on the way; nothing was saved");
    return E_IO;
}

int backup_download(struct client *client, const char *file, struct backup_check *check)
{
    uint64_t bytes;
    const struct download_params params = {.path = "/admin/backup",
                                           .query = "",
                                           .type = "application/octet-stream",
                                           .file = file,
                                           .mode = 0600,
                                           .begin_ms = BACKUP_BEGIN_MS,
                                           .silence_ms = BACKUP_SILENCE_MS,
                                           .check_bytes = backup_on_bytes,
                                           .check_end = backup_on_end,
                                           .arg = check};
    backup_check_begin(check);
    int error = download_save(client, &params, &bytes);
    backup_check_free(check);
    return error;
}
