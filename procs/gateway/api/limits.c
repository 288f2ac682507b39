/* limits.c - sets the limits of a scope, and shows them with its use (shm/records/quota.h). */
#include "procs/gateway/api/limits.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "ipc/transaction.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/audit.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/unknown_fields.h"
#include "shm/records/apikeys.h"
#include "shm/records/quota.h"

struct limits_call {
    struct slice target; /* the id of a scope, or of one of its keys */
    uint8_t wanted[COMMAND_LIMITS_BYTES];
    struct limits_account account;
};

static struct limits_call *limits_begin(struct request *request)
{
    if (request->own == NULL)
        request->own = http_alloc(request->http, sizeof(struct limits_call));
    struct limits_call *call = request->own;
    *call = (struct limits_call){.account.scope = request->who.scope};
    return call;
}

/* ---- the limits of the Go INSI (docs/reference/go.md) ---- */

/* The Go INSI always has a limit, and its clients would crash on null. */
#define GO_LIMITS_NONE INT64_MAX
#define GO_LIMITS_COUNT (sizeof(go_limits) / sizeof(go_limits[0]))

static const struct go_limit {
    const char *name;
    int64_t least;
    unsigned count;
    enum quota_kind kinds[2]; /* it sets each of these, and shows the first one */
} go_limits[] = {
    {"bytes_on_disk", 0, 2, {QUOTA_VALUES, QUOTA_BLOBS}},
    {"bytes_in_memory", 0, 2, {QUOTA_CACHE, QUOTA_QUEUES}},
    {.name = "events_emitted"},
    {"subscribers", 0, 1, {QUOTA_SUBSCRIBERS}},
    {"rate_per_second_data_limit", 1, 1, {QUOTA_REQUESTS}},
    {.name = "rate_per_second_event_limit"},
};

static const struct go_limit *go_limits_find(struct slice name)
{
    for (size_t i = 0; i < GO_LIMITS_COUNT; i++) {
        if (slice_equal(name, slice_text(go_limits[i].name)))
            return &go_limits[i];
    }
    return NULL;
}

static bool go_limits_take_one(struct request *request, const struct json_value *name,
                               uint8_t wanted[COMMAND_LIMITS_BYTES])
{
    const struct go_limit *limit = go_limits_find(name->text);
    const struct json_value *value = json_next(name);
    if (limit == NULL) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "'limits' has an unknown name; GET /limits shows them in 'max_limits'");
        return false;
    }
    if (json_is(value, JSON_KIND_NULL))
        return true;
    if (!json_is(value, JSON_KIND_INTEGER) || value->integer < limit->least) {
        request_refuse_about(request, REPLY_BAD_REQUEST, "'", name->text,
                             limit->least > 0 ? "' must be a whole number from 1"
                                              : "' must be a whole number from 0");
        return false;
    }
    for (unsigned i = 0; i < limit->count; i++)
        bytes_put_u64(wanted + limit->kinds[i] * sizeof(uint64_t),
                      value->integer == GO_LIMITS_NONE ? QUOTA_NONE : (uint64_t)value->integer);
    return true;
}

bool go_limits_take(struct request *request, const struct json_value *body,
                    uint8_t wanted[COMMAND_LIMITS_BYTES])
{
    const struct json_value *limits = json_find(body, "limits");
    if (!json_is(limits, JSON_KIND_OBJECT)) {
        request_refuse(request, REPLY_BAD_REQUEST, "'limits' must be an object");
        return false;
    }
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
        bytes_put_u64(wanted + kind * sizeof(uint64_t), QUOTA_KEPT);
    for (const struct json_value *name = json_first(limits); name < json_next(limits);
         name = json_next(json_next(name))) {
        if (!go_limits_take_one(request, name, wanted))
            return false;
    }
    return true;
}

static uint64_t go_limits_used(const struct go_limit *limit, const struct quota *quota)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < limit->count; i++)
        sum += quota->used[limit->kinds[i]];
    return sum;
}

static uint64_t go_limits_allowed(const struct go_limit *limit, const struct quota *quota)
{
    uint64_t allowed = limit->count > 0 ? quota->limit[limit->kinds[0]] : QUOTA_NONE;
    return allowed == QUOTA_NONE ? GO_LIMITS_NONE : allowed;
}

/* Writes the members "usage" and "max_limits". */
static void go_limits_put(struct buf *out, const struct quota *quota)
{
    json_open_object(out, "usage");
    for (size_t i = 0; i < GO_LIMITS_COUNT; i++)
        json_put_uint(out, go_limits[i].name, go_limits_used(&go_limits[i], quota));
    json_close_object(out);
    json_open_object(out, "max_limits");
    for (size_t i = 0; i < GO_LIMITS_COUNT; i++)
        json_put_uint(out, go_limits[i].name, go_limits_allowed(&go_limits[i], quota));
    json_close_object(out);
}

/* ---- the scope ---- */

/* E_NOT_FOUND: it does not exist. E_QUOTA_COUNTING: the worker is still counting. */
static int limits_check_scope(const struct map *map, MDB_txn *txn, const struct scope *scope)
{
    const MDB_dbi scope_apikeys = map_database(map, MAP_SCOPE_APIKEYS);
    struct apikey_view key;
    bool are_indexed;

    int error = apikey_find_in_scope(txn, scope_apikeys, scope, NULL, &key.id);
    if (error == E_NOT_FOUND)
        error = apikey_find_keyless(txn, map_database(map, MAP_KEYLESS), scope, &key);
    if (error != E_NOT_FOUND)
        return error;
    error =
        apikey_all_are_indexed(txn, map_database(map, MAP_APIKEYS), scope_apikeys, &are_indexed);
    if (error != 0)
        return error;
    return are_indexed ? E_NOT_FOUND : E_QUOTA_COUNTING;
}

int call_limits_find_scope(struct request *request, struct map *map, MDB_txn *txn)
{
    struct limits_call *call = request->own;
    struct apikey_view key = {0};
    int error;

    if (call == NULL || call->target.len == 0)
        return 0;
    if (call->target.len == SCOPE_BYTES) {
        memcpy(&key.scope, call->target.data, SCOPE_BYTES);
        error = limits_check_scope(map, txn, &key.scope);
    } else {
        error = apikey_find_id(txn, map_database(map, MAP_APIKEYS), call->target.data, &key);
    }
    call->account.scope = key.scope;
    error = error != 0 ? error : apikey_check_scope(map, txn, &call->account.scope);
    if (error != E_NOT_FOUND && error != E_QUOTA_COUNTING)
        return error;
    request_refuse_outcome(request, error);
    return 0;
}

/* ---- POST /admin/limits ---- */

/* A missing limit stays as it is in `wanted`. */
static bool limits_take_one(struct request *request, const struct json_value *object,
                            enum quota_kind kind, uint8_t wanted[COMMAND_LIMITS_BYTES])
{
    const struct json_value *value = json_find(object, quota_name(kind));
    const int64_t least = kind == QUOTA_REQUESTS ? 1 : 0;
    const bool is_none = json_is(value, JSON_KIND_NULL);

    if (value == NULL)
        return true;
    if (is_none || (json_is(value, JSON_KIND_INTEGER) && value->integer >= least)) {
        bytes_put_u64(wanted + kind * sizeof(uint64_t),
                      is_none ? QUOTA_NONE : (uint64_t)value->integer);
        return true;
    }
    request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(quota_name(kind)),
                         least > 0 ? "' must be a whole number from 1, or null for no limit"
                                   : "' must be a whole number from 0, or null for no limit");
    return false;
}

/* A misspelt limit that was ignored would leave the tenant without it. */
static bool limits_take_all(struct request *request, const struct json_value *object,
                            bool has_scope, uint8_t wanted[COMMAND_LIMITS_BYTES])
{
    const char *names[QUOTA_KINDS + 2] = {[QUOTA_KINDS] = has_scope ? "scope" : NULL};
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
        names[kind] = quota_name(kind);
    bool is_valid = unknown_fields_check_only(request, object, names,
                                              "'; GET /limits shows the names of limits");
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS && is_valid; kind++)
        is_valid = limits_take_one(request, object, kind, wanted);
    return is_valid;
}

static bool limits_take_body(struct request *request)
{
    const struct json_value *body;
    const struct json_value missing = {.kind = JSON_KIND_NULL};

    if (!params_body(request, REPLY_BAD_REQUEST, &body))
        return false;
    struct limits_call *call = limits_begin(request);
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
        bytes_put_u64(call->wanted + kind * sizeof(uint64_t), QUOTA_KEPT);
    const struct json_value *scope = json_find(body, "scope");
    return limits_take_all(request, body, true, call->wanted) &&
           params_scope(request, scope != NULL ? scope : &missing, &call->target);
}

static_assert(CONFIG_NONE == QUOTA_NONE && CONFIG_SCOPE_LIMITS == QUOTA_KINDS,
              "limits.newScope is an array of quotas");

bool limits_take_new(struct request *request, const struct json_value *limits, uint8_t **out)
{
    const uint64_t *usual = request->shared->process->config.limits.new_scope;
    uint8_t *wanted = http_alloc(request->http, COMMAND_LIMITS_BYTES);

    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
        bytes_put_u64(wanted + kind * sizeof(uint64_t), usual[kind]);
    if (limits != NULL && !json_is(limits, JSON_KIND_OBJECT)) {
        request_refuse(request, REPLY_BAD_REQUEST, "'limits' must be an object");
        return false;
    }
    if (limits != NULL && !limits_take_all(request, limits, false, wanted))
        return false;
    *out = NULL;
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++) {
        if (bytes_get_u64(wanted + kind * sizeof(uint64_t)) != QUOTA_NONE)
            *out = wanted;
    }
    return true;
}

static void limits_on_outcome(struct request *request, const struct inflight_outcome *outcome)
{
    const struct inflight_outcome *cause = outcome->parts != NULL ? outcome->parts : outcome;

    for (unsigned i = 1; outcome->parts != NULL && i < PROC_WORKER_COUNT; i++)
        cause = cause->error == E_ABORTED ? &outcome->parts[i] : cause;
    if (cause->error == E_SCOPE_GONE)
        request_refuse_outcome(request, E_NOT_FOUND);
    else
        write_show_outcome(request, cause);
}

/* Packs a part of a transaction with these calls. */
static void limits_pack_part(struct gather_buf *part, const struct command *calls, unsigned count)
{
    struct gather_buf packed, list;
    struct pack pack;

    gather_buf_init(&list, LIMIT_COMMAND_BYTES);
    for (unsigned i = 0; i < count; i++) {
        gather_buf_init(&packed, LIMIT_COMMAND_BYTES);
        pack_init_gather(&pack, &packed);
        CHECK(command_pack(&pack, &calls[i]) == 0);
        pack_init_gather(&pack, &list);
        pack_gather(&pack, &packed);
        gather_buf_fini(&packed);
    }
    gather_buf_init(part, LIMIT_COMMAND_BYTES);
    pack_init_gather(&pack, part);
    transaction_pack(&pack, &calls[0].scope, 0, &list);
    gather_buf_fini(&list);
}

/* Each worker needs the limits in its own map. In a transaction, all get them or none. */
void limits_propose(struct request *request, const struct scope *scope,
                    const uint8_t wanted[COMMAND_LIMITS_BYTES], const struct command *create)
{
    struct command calls[2] = {{.operation = COMMAND_QUOTA_SET,
                                .scope = *scope,
                                .limits = slice_of(wanted, COMMAND_LIMITS_BYTES)}};
    struct gather_buf for_storage, for_others;
    const struct upload_command parts[] = {
        {PROC_STORAGE, &for_storage}, {PROC_CACHEQ, &for_others}, {PROC_EVENTS, &for_others}};
    unsigned count = 1;

    if (create != NULL)
        calls[count++] = *create;
    audit_about_command(request, &calls[count - 1]);
    limits_pack_part(&for_storage, calls, count);
    limits_pack_part(&for_others, calls, 1);
    write_submit_all(request, parts, PROC_WORKER_COUNT, limits_on_outcome);
    gather_buf_fini(&for_storage);
    gather_buf_fini(&for_others);
}

/* call_limits_find_scope runs between the two steps. */
void call_limits_set(struct request *request)
{
    const struct limits_call *call = request->own;

    if (call != NULL)
        limits_propose(request, &call->account.scope, call->wanted, NULL);
    else if (limits_take_body(request))
        request_again(request);
}

/* ---- GET /limits ---- */

void limits_put_account(struct buf *out, const struct request *request,
                        struct limits_account *account)
{
    struct quota *quota = &account->quota;

    quota->used[QUOTA_SUBSCRIBERS] = traffic_subscribers(request->shared->traffic, &account->scope);
    json_put_hex(out, "scope", account->scope.id, SCOPE_BYTES);
    json_open_object(out, "limits");
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++) {
        if (quota->limit[kind] == QUOTA_NONE)
            json_put_null(out, quota_name(kind));
        else
            json_put_uint(out, quota_name(kind), quota->limit[kind]);
    }
    json_close_object(out);
    if (request->who.is_short_lived) /* a visitor must not learn how busy the tenant is */
        return;
    json_open_object(out, "use");
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++) {
        if (kind != QUOTA_REQUESTS)
            json_put_uint(out, quota_name(kind), quota->used[kind]);
    }
    json_close_object(out);
    if (account->is_counting)
        json_put_bool(out, "counting", true);
    go_limits_put(out, quota);
}

void limits_answer(struct request *request, struct limits_account *account)
{
    struct buf *out = response_begin(request);

    json_begin(out);
    limits_put_account(out, request, account);
    json_end(out);
    response_ok(request);
}

static int limits_take_query(struct request *request, struct map *map, MDB_txn *txn)
{
    struct limits_call *call = limits_begin(request);
    struct json_value scope = {.kind = JSON_KIND_STRING};

    if (!query_find(&request->query, "scope", &scope.text))
        return 0;
    if (!request->who.is_root)
        request_refuse(request, REPLY_FORBIDDEN, "'scope' needs the root token");
    else if (params_scope(request, &scope, &call->target))
        return call_limits_find_scope(request, map, txn);
    return 0;
}

int limits_add_map(struct limits_account *account, const struct map *map, MDB_txn *txn)
{
    struct quota_backfill backfill;
    struct quota quota;

    int error = quota_get(map, txn, &account->scope, &quota);
    error = error != 0 ? error : quota_backfill_get(map, txn, &backfill);
    if (error != 0)
        return error;
    account->is_counting = account->is_counting || backfill.stage != QUOTA_BACKFILL_DONE;
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
        quota.used[kind] += account->quota.used[kind];
    account->quota = quota;
    return 0;
}

int call_limits_get(struct request *request, struct map *map, MDB_txn *txn)
{
    int error = map_kind(map) == MAP_VALUES ? limits_take_query(request, map, txn) : 0;
    if (error != 0 || request->verdict != REQUEST_ADMITTED)
        return error;
    struct limits_call *call = request->own;
    error = limits_add_map(&call->account, map, txn);
    if (error != 0 || map_kind(map) != MAP_EVENTS)
        return error;
    limits_answer(request, &call->account);
    return 0;
}
