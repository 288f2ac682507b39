/* blobs.c - see blobs.h. Also deletes and lists blobs. */
#include "procs/gateway/api/blobs.h"

#include "base/error.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/api/routes.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"
#include "shm/blobs.h"

static bool blobs_take_key(struct request *request, struct slice *key)
{
    if (!request->route->has_key_in_path)
        return params_query_key(request, "key", key);
    struct slice text = routes_key_in_path(request->route, request->http);
    if (query_decode_path(text, h2o_mem_alloc_pool(&request->http->pool, text.len + 1), key))
        return params_check_key(request, "key", *key);
    request_refuse(request, REPLY_BAD_REQUEST,
                   "the key in the path must be percent-encoded UTF-8 without a NUL byte");
    return false;
}

bool blobs_take(struct request *request, struct command *command)
{
    *command = (struct command){.operation = request->route->command, .scope = request->who.scope};
    return blobs_take_key(request, &command->key) && params_tags(request, command);
}

bool blobs_take_type(struct request *request, struct slice type, struct command *command)
{
    command->content_type = type.len > 0 ? type : slice_text("application/octet-stream");
    if (type.len <= LIMIT_BLOB_TYPE_BYTES && slice_is_printable(type))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST,
                   "Content-Type must be up to 255 printable characters");
    return false;
}

void call_blobs_stored(struct request *request, const struct inflight_outcome *outcome)
{
    write_answer(request, outcome);
    request->reply.etag = outcome->index;
}

void call_blobs_delete(struct request *request)
{
    struct command command;
    if (blobs_take(request, &command))
        write_propose(request, &command);
}

static void blobs_put_members(struct buf *out, const void *item)
{
    const struct blob_view *blob = item;
    json_put_uint(out, "bytes", blob->bytes);
    json_put_string(out, "content_type", blob->type);
    json_put_uint(out, "index", blob->index);
}

static bool blobs_on_record(struct slice key, const struct value_view *record, void *arg)
{
    struct page *page = arg;
    struct blob_view blob;
    page->error = blob_view_of(record, &blob);
    return page->error == 0 && page_add(page, key, 0, blobs_put_members, &blob);
}

static int blobs_scan(struct request *request, const struct map *map, MDB_txn *txn,
                      value_visit_fn *visit)
{
    struct page page;
    if (!page_begin(&page, request))
        return 0;
    page.with_values = false;
    int error = value_scan(txn, map_database(map, MAP_BLOBS), &request->who.scope, page.prefix,
                           page.after, 0, visit, &page);
    return page_end(&page, request, error);
}

int call_blobs_list(struct request *request, struct map *map, MDB_txn *txn)
{
    return blobs_scan(request, map, txn, blobs_on_record);
}

int call_blobs_iterate(struct request *request, struct map *map, MDB_txn *txn)
{
    return blobs_scan(request, map, txn, page_on_key);
}
