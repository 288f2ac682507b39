/* api_key_list.c - the list of API keys, in steps. So keys that come or go meanwhile may be in the
 * list or not; a key that exists all the time is.
 *
 * The list follows the map's index. Until that is complete, which it is soon after the cluster has
 * reached level 2, the first steps scan and sort the keys (key_list.h). */
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/key_list.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"

#define ADMIN_LOOK_KEYS 64    /* between two looks at the clock */
#define ADMIN_ROW_BYTES 8192u /* more than a row and the end of the answer take */

enum admin_stage { ADMIN_BEGINS, ADMIN_SCANS, ADMIN_SORTS, ADMIN_WRITES, ADMIN_HAS_ENDED };

struct admin_list {
    unsigned steps; /* of the request: what is here was found in them, and counts */
    enum admin_stage stage;
    bool is_indexed, has_more;
    struct apikey_place place; /* the last one that was passed */
    unsigned limit, written;
    struct buf out;
    /* without the index */
    struct key_list keys;
    uint8_t last[SHA256_BYTES]; /* scanned */
    unsigned scanned, taken;
};

/* ---- what is asked for ----------------------------------------------------------------------- */

/* "1795508130123-0d41...", as admin_append_next writes it. */
static bool admin_parse_place(struct slice text, struct apikey_place *out)
{
    const size_t digits = 2 * (size_t)SCOPE_BYTES;
    const char *at = text.data, *dash = memchr(at, '-', text.len);
    if (dash == NULL || !params_parse_number(slice_of(at, (size_t)(dash - at)), &out->created_ms))
        return false;
    size_t left = text.len - (size_t)(dash + 1 - at);
    if (left < digits || !hash_parse_hex(slice_of(dash + 1, digits), &out->scope, SCOPE_BYTES))
        return false;
    memset(&out->id, UINT8_MAX, TOKEN_ID_BYTES);
    return left == digits ||
           hash_parse_hex(slice_of(dash + 1 + digits, left - digits), &out->id, TOKEN_ID_BYTES);
}

static bool admin_take_query(struct request *request, struct apikey_place *after, uint64_t *limit)
{
    struct slice text;
    if (!params_limit(request, 0, limit))
        return false;
    if (!query_find(&request->query, "after", &text) || text.len == 0 ||
        admin_parse_place(text, after))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST, "'after' must be the 'next' of an earlier page");
    return false;
}

/* ---- its memory ------------------------------------------------------------------------------ */

static void admin_list_fini(void *memory)
{
    struct admin_list *list = memory;
    key_list_fini(&list->keys);
    buf_fini(&list->out);
}

static void admin_list_begin(struct admin_list *list, const struct request *request,
                             const struct apikey_place *after, unsigned limit)
{
    *list = (struct admin_list){.steps = request->steps, .place = *after, .limit = limit};
    key_list_init(&list->keys, after, limit);
    buf_init(&list->out, request->shared->answer.max);
    json_begin(&list->out);
    json_open_array(&list->out, "data");
}

/* NULL after a refusal. What a step has found that does not count is forgotten, and with it all
 * that was found before: that is rare. */
static struct admin_list *admin_list_of(struct request *request)
{
    struct admin_list *list = request->own;
    struct apikey_place after = {0};
    uint64_t limit;
    if (list != NULL && list->steps == request->steps)
        return list;
    if (!admin_take_query(request, &after, &limit))
        return NULL;
    if (list != NULL)
        admin_list_fini(list);
    else
        list = h2o_mem_alloc_shared(&request->http->pool, sizeof(*list), admin_list_fini);
    admin_list_begin(list, request, &after, (unsigned)limit);
    request->own = list;
    return list;
}

/* ---- the answer ------------------------------------------------------------------------------ */

static void admin_append_date(struct buf *out, const char *name, uint64_t date_ms)
{
    char text[CLOCK_RFC3339_BYTES];
    clock_format_rfc3339(date_ms, text);
    json_put_text(out, name, date_ms != 0 ? text : NULL);
}

static void admin_append_id(struct buf *out, const char *name, struct token_id id)
{
    char text[TOKEN_ID_TEXT_BYTES];
    token_id_format(id, text);
    json_put_text(out, name, token_id_is_set(&id) ? text : NULL);
}

static void admin_append_rights(struct buf *out, unsigned rights)
{
    json_open_array(out, "rights");
    for (unsigned left = rights; left != 0; left &= left - 1)
        json_put_text(out, NULL, token_right_name(left));
    json_close_array(out);
}

static void admin_append_row(struct buf *out, const struct apikey_view *key)
{
    const bool has_key = token_id_is_set(&key->id);
    json_open_object(out, NULL);
    json_put_string(out, "key_name", has_key ? key->name : slice_text(""));
    if (!has_key)
        json_put_string(out, "last_key_name", key->name);
    json_put_hex(out, "scope", key->scope.id, SCOPE_BYTES);
    admin_append_date(out, "created_at", key->created_ms);
    admin_append_id(out, "id", key->id);
    admin_append_rights(out, TOKEN_ALL_RIGHTS & ~key->withheld);
    json_put_string(out, "prefix", key->prefix);
    admin_append_date(out, "expires_at", key->expires_ms);
    admin_append_date(out, "last_used_at", key->used_ms);
    if (token_id_is_set(&key->parent))
        admin_append_id(out, "alias_of", key->parent);
    json_close_object(out);
}

/* Nodes below level 2 take no id here, and need none, because each scope has one key. */
static void admin_append_next(struct buf *out, const struct apikey_place *last,
                              const struct board *board)
{
    char scope[2 * SCOPE_BYTES + 1], id[2 * TOKEN_ID_BYTES + 1] = "";
    char text[sizeof(H2O_UINT64_LONGEST_STR "-") + sizeof(scope) + sizeof(id)];
    hash_hex(&last->scope, SCOPE_BYTES, scope);
    if (!board_knows_level(board) || board_level(board) >= command_level(COMMAND_APIKEY_ADD))
        hash_hex(&last->id, TOKEN_ID_BYTES, id);
    snprintf(text, sizeof(text), "%llu-%s%s", (unsigned long long)last->created_ms, scope, id);
    json_put_text(out, "next", text);
}

/* ---- the steps ------------------------------------------------------------------------------- */

static bool admin_on_key(const uint8_t hash[SHA256_BYTES], const struct apikey_view *key, void *arg)
{
    struct admin_list *list = arg;
    key_list_add(&list->keys, &(struct apikey_place){key->created_ms, key->scope, key->id});
    if (++list->scanned % ADMIN_LOOK_KEYS != 0)
        return true;
    memcpy(list->last, hash, SHA256_BYTES);
    list->stage = ADMIN_SCANS;
    return false;
}

/* E_NOT_FOUND: the list ends. */
static int admin_next_place(struct admin_list *list, const struct map *map, MDB_txn *txn,
                            struct apikey_place *out)
{
    *out = list->place;
    if (list->is_indexed)
        return apikey_next_place(map, txn, out);
    if (list->taken == list->keys.count)
        return E_NOT_FOUND;
    *out = list->keys.places[list->taken++];
    return 0;
}

static bool admin_is_full(const struct admin_list *list)
{
    return list->written > 0 &&
           (list->written == list->limit || list->out.len + ADMIN_ROW_BYTES > list->out.max);
}

static int admin_write_next(struct admin_list *list, const struct map *map, MDB_txn *txn)
{
    struct apikey_place place;
    struct apikey_view key;
    int error = admin_next_place(list, map, txn, &place);
    if (error != 0) {
        list->stage = ADMIN_HAS_ENDED;
        list->has_more = list->keys.is_cut;
        return error == E_NOT_FOUND ? 0 : error;
    }
    error = apikey_find_place(map, txn, &place, &key);
    if (error == 0 && admin_is_full(list)) {
        list->stage = ADMIN_HAS_ENDED;
        list->has_more = true;
        return 0;
    }
    list->place = place;
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    list->written++;
    admin_append_row(&list->out, &key);
    return 0;
}

/* Does a small part of the work. */
static int admin_advance(struct admin_list *list, const struct map *map, MDB_txn *txn)
{
    const MDB_dbi apikeys = map_database(map, MAP_APIKEYS);
    int error;
    switch (list->stage) {
    case ADMIN_BEGINS:
        error = apikey_all_are_indexed(txn, apikeys, map_database(map, MAP_SCOPE_APIKEYS),
                                       &list->is_indexed);
        list->stage = list->is_indexed ? ADMIN_WRITES : ADMIN_SCANS;
        return error;
    case ADMIN_SCANS:
        list->stage = ADMIN_SORTS; /* unless the visitor stops early */
        return apikey_scan(txn, apikeys, list->scanned > 0 ? list->last : NULL, admin_on_key, list);
    case ADMIN_SORTS:
        if (key_list_sort(&list->keys))
            list->stage = ADMIN_WRITES;
        return 0;
    default:
        return admin_write_next(list, map, txn);
    }
}

int call_admin_list(struct request *request, struct map *map, MDB_txn *txn)
{
    const uint64_t until_ns = clock_boot_ns() + STEP_NS;
    struct admin_list *list = admin_list_of(request);
    if (list == NULL)
        return 0;
    list->steps = UINT_MAX; /* an answer that is not sent is built again */
    do {
        int error = admin_advance(list, map, txn);
        if (error != 0)
            return error;
    } while (list->stage != ADMIN_HAS_ENDED && clock_boot_ns() < until_ns);
    if (list->stage != ADMIN_HAS_ENDED) {
        list->steps = request->steps + 1;
        request_again(request);
        return 0;
    }
    json_close_array(&list->out);
    if (list->has_more)
        admin_append_next(&list->out, &list->place, request->shared->board);
    json_end(&list->out);
    request_reply_with(request, &list->out);
    return 0;
}
