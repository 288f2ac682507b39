/* excerpt.c - GET /admin/log: passes an excerpt of the log from raft to an archiver. */
#include <errno.h>

#include "base/backup/archive/archive_mark.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/request/audit.h"
#include "procs/gateway/request/hold.h"
#include "procs/gateway/request/params.h"

#define EXCERPT_WARN_NS (60 * NS_PER_S)

static void excerpt_note_archived(const struct request_shared *shared, uint64_t date_s)
{
    static struct log_limit limit;
    const struct node_paths *paths = &shared->process->paths;
    if (date_s == 0 || date_s == archive_mark_read_s(paths, date_s))
        return;
    if (archive_mark_store(paths, date_s) != 0 &&
        log_limit_allows(&limit, clock_boot_ns(), EXCERPT_WARN_NS))
        LOG_WARN("archive_not_noted", LOG_STR("folder", paths->data), LOG_ERRNO(errno));
}

static void excerpt_answer(struct request *request, struct slice excerpt)
{
    static const struct reply_header headers[] = {{"cache-control", "no-store"}, {0}};
    struct http_connection *connection = http_connection_of(request->http);
    buf_append(response_begin(request), excerpt.data, excerpt.len);
    response_ok(request);
    if (request->reply.status != 200)
        return;
    request->reply.type = "application/octet-stream";
    request->reply.headers = headers;
    if (connection->has_read_log)
        return;
    /* At once, because a refusal of this response would leave the later ones without a line. */
    connection->has_read_log = true;
    audit_begin_read(request);
    audit_end(request, 200);
}

static void excerpt_on_result(struct request *request, const struct admin_result *result)
{
    if (result->error == 0)
        excerpt_answer(request, result->detail);
    else if (result->error == E_BUSY)
        request_refuse_later(request, "another request is reading the log", 0);
    else if (result->error == E_NO_LEADER)
        request_refuse(request, REPLY_NO_LEADER, "this node does not know yet what is committed");
    else
        request_refuse(request, REPLY_INTERNAL,
                       "this node could not read these entries; ask another node");
}

void call_excerpt(struct request *request)
{
    struct admin_call call = {.kind = ADMIN_CALL_LOG,
                              .index = backup_index(request->shared->board)};
    uint64_t archived_s;
    if (!params_number(request, "from", 0, 0, INT64_MAX, &call.from) ||
        !params_number(request, "archived", 0, 0, INT64_MAX, &archived_s))
        return;
    excerpt_note_archived(request->shared, archived_s);
    request_rpc(request, &call, excerpt_on_result);
}
