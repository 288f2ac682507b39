/* blobs.c - see blobs.h. Also deletes and lists blobs. */
#include "procs/gateway/api/blobs.h"

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/api/routes.h"
#include "procs/gateway/http/json.h"
#include "procs/gateway/request/params.h"
#include "shm/blobs.h"

#define BLOBS_FIELDS_BYTES (8 * (size_t)LIMIT_BLOB_TYPE_BYTES)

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

static bool blobs_on_record(struct slice key, const struct value_view *record, void *arg)
{
    struct page *page = arg;
    struct blob_view blob;
    struct buf fields;
    page->error = blob_view_of(record, &blob);
    if (page->error != 0)
        return false;
    buf_init(&fields, BLOBS_FIELDS_BYTES);
    buf_printf(&fields, ",\"bytes\":%llu,\"content_type\":", (unsigned long long)blob.bytes);
    json_append_string(&fields, blob.type);
    buf_printf(&fields, ",\"index\":%llu}", (unsigned long long)blob.index);
    CHECK(buf_append_byte(&fields, '\0') == 0);
    page->fields = (const char *)fields.data;
    bool continues = page_on_key(key, record, page);
    page->fields = NULL;
    buf_fini(&fields);
    return continues;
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
