/* system.c - how the node is. */

#include <string.h>

#include "base/amount.h"
#include "base/clock.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/json.h"

/* Adds what the token may do. The name does not show that: an API key may be called "root". */
static void system_say_access(struct buf *out, const struct identity *who)
{
    buf_printf(out, ",\"role\":\"%s\",\"rights\":\"", who->is_root ? "root" : "tenant");
    for (unsigned left = who->rights; left != 0; left &= left - 1)
        buf_printf(out, "%s%s", left == who->rights ? "" : ",", token_right_name(left));
    buf_append_byte(out, '"');
    if (who->prefix_len == 0)
        return;
    buf_append_text(out, ",\"prefix\":");
    json_append_string(out, auth_prefix(who));
}

/* All fields are strings, because clients may decode the answer as a map of strings. */
void call_system_ping(struct request *request)
{
    const struct request_shared *shared = request->shared;
    char uptime[AMOUNT_BYTES];
    struct board_lease lease;
    struct buf *out = request_answer(request);
    if (board_read_lease(shared->board, &lease) != 0)
        lease.leader[0] = '\0';
    amount_print_duration(uptime, (clock_boot_ns() - shared->started_ns) / NS_PER_S);
    buf_append_text(out, "{\"status\":\"ok\",\"entity\":");
    json_append_string(out, slice_of(request->who.name, request->who.name_len));
    buf_append_text(out, ",\"node\":");
    json_append_string(out, slice_text(shared->process->node));
    buf_append_text(out, ",\"leader\":");
    json_append_string(out, slice_text(lease.leader));
    buf_printf(out, ",\"uptime\":\"%s\"", uptime);
    system_say_access(out, &request->who);
    buf_append_byte(out, '}');
    request_reply(request);
}

/* Names this node and the voters that it cannot reach, for `insic ready`. These are headers,
 * because health checks may compare the whole body. */
static void system_reply_with_names(struct request *request)
{
    struct {
        struct reply_header list[3];
        char absent[MISSING_LIST_BYTES];
    } *headers = h2o_mem_alloc_pool(&request->http->pool, sizeof(*headers));
    memset(headers->list, 0, sizeof(headers->list));
    headers->list[0] = (struct reply_header){"insi-node", request->shared->process->node};
    if (board_read_absent(request->shared->board, headers->absent) &&
        slice_is_printable(slice_text(headers->absent)))
        headers->list[1] = (struct reply_header){"insi-absent", headers->absent};
    request_reply(request);
    request->reply.headers = headers->list;
}

/* insic asks for the level before it writes. The answer needs neither a token nor a map. */
void call_system_healthz(struct request *request)
{
    const struct board *board = request->shared->board;
    struct buf *out = request_answer(request);
    if (board_knows_level(board))
        buf_printf(out, "{\"status\":\"ok\",\"level\":%" PRIu32 "}", board_level(board));
    else
        buf_append_text(out, "{\"status\":\"ok\",\"level_known\":false}");
    system_reply_with_names(request);
}

/* A linearizable read calls this, so the node is ready, unless a worker cannot start or waits for
 * room. Then the node serves what it has, and falls behind. */
int call_system_readyz(struct request *request, struct map *map, MDB_txn *txn)
{
    (void)map;
    (void)txn;
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        const char *broken = read_broken(request->shared->board, worker);
        if (broken) {
            request_refuse(request, REPLY_NO_LEADER, broken);
            return 0;
        }
        if (board_read_lack(request->shared->board, worker) != BOARD_LACKS_ALL)
            continue;
        request_refuse_about(request, REPLY_NO_LEADER, "this node has no room for the data of its ",
                             slice_text(proc_name(worker)), " process; see its log");
        return 0;
    }
    buf_append_text(request_answer(request), "{\"status\":\"ok\"}");
    system_reply_with_names(request);
    return 0;
}
