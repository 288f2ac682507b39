/* audit.c - the record of a request is an object in its memory pool, whose destructor notices a
 * client that has left. */
#include "procs/gateway/request/audit.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/log.h"
#include "base/table.h"
#include "procs/gateway/http/tcp.h"
#include "shm/records/apikeys.h"

#define AUDIT_CALLS_MIN 4
#define AUDIT_SCOPE_BYTES (2 * SCOPE_BYTES + 1)

/* ---- calls ---- */

static const struct audit_deletion {
    enum command_operation command;
    const char *of;
    size_t detail_bytes; /* detail size of a result that begins with the number deleted */
} audit_deletions[] = {
    {COMMAND_VALUE_DELETE_PREFIX, "values", sizeof(uint64_t) + 1},
    {COMMAND_ATOMIC_DELETE_PREFIX, "atomics", sizeof(uint64_t) + 1},
    {COMMAND_CACHE_DELETE_PREFIX, "cache", sizeof(uint64_t) + 1},
    {COMMAND_QUEUE_PURGE, "jobs", sizeof(uint64_t)},
    {COMMAND_QUEUE_DELETE, "jobs", sizeof(uint64_t)},
};

struct audit_call {
    const struct route *route;
    const struct audit_deletion *deletion; /* NULL: it is not a bulk delete */
    uint64_t deleted;
    bool knows_deleted;
};

static const struct audit_deletion *audit_find_deletion(const struct route *route)
{
    for (size_t i = 0; i < sizeof(audit_deletions) / sizeof(audit_deletions[0]); i++)
        if (audit_deletions[i].command == route->command)
            return &audit_deletions[i];
    return NULL;
}

/* Writes up to two fields, and returns their number. */
static unsigned audit_put_deletion(struct log_field *out, const struct audit_call *call)
{
    unsigned count = 0;
    if (call->deletion != NULL)
        out[count++] = LOG_STR("of", call->deletion->of);
    if (call->knows_deleted)
        out[count++] = LOG_U64("deleted", call->deleted);
    return count;
}

static bool audit_is_same_kind(const struct audit_call *one, const struct audit_call *other)
{
    return one->deletion == other->deletion && strcmp(one->route->path, other->route->path) == 0;
}

/* ---- floods ---- */

struct audit_log {
    struct table counts;
    struct timer timer; /* ends the period */
    bool is_stopping;   /* no summary would follow, so no line is omitted */
};

struct audit_caller { /* has no padding */
    struct scope scope;
    char by[TOKEN_ID_TEXT_BYTES]; /* empty: all aliases of the scope, and their tokens */
    bool is_token, is_alias;
};

struct audit_count { /* the lines of one caller and call in this period */
    struct table_entry entry;
    struct audit_caller caller;
    struct audit_call call; /* the call, with the sum that the omitted ones have deleted */
    uint64_t written, omitted;
    uint64_t lowest_index; /* lowest index of the omitted lines; 0: none has an index */
};

static void audit_count_end(struct table_entry *entry, void *)
{
    struct audit_count *count = (struct audit_count *)entry;
    char scope[AUDIT_SCOPE_BYTES];
    hash_hex(&count->caller.scope, SCOPE_BYTES, scope);
    struct log_field fields[8] = {LOG_STR("call", count->call.route->path), LOG_STR("scope", scope),
                                  LOG_U64("count", count->omitted),
                                  LOG_STR("by", count->caller.by)};
    unsigned used = 4;
    if (count->lowest_index != 0)
        fields[used++] = LOG_U64("index", count->lowest_index);
    used += audit_put_deletion(&fields[used], &count->call);
    if (count->caller.is_token)
        fields[used++] = LOG_STR("via", "token");
    if (count->omitted > 0 && log_enabled(LOG_LEVEL_INFO))
        log_write(LOG_LEVEL_INFO, "audit_omitted", fields, used);
    free(count);
}

static void audit_log_end_period(void *arg)
{
    struct audit_log *log = arg;
    table_visit(&log->counts, audit_count_end, NULL);
    table_free(&log->counts);
}

void audit_log_stop(struct audit_log *log)
{
    audit_log_end_period(log);
    log->is_stopping = true;
}

struct audit_log *audit_log_new(struct timers *timers)
{
    struct audit_log *log = mem_alloc(sizeof(*log));
    timer_init(&log->timer, timers, audit_log_end_period, log);
    return log;
}

static struct audit_count *audit_log_count(struct audit_log *log, const struct audit_caller *caller,
                                           const struct audit_call *call)
{
    const uint64_t hash = hash_crc64(0, caller, sizeof(*caller));
    struct audit_count *count = (struct audit_count *)table_first(&log->counts, hash);
    while (count != NULL && (memcmp(&count->caller, caller, sizeof(*caller)) != 0 ||
                             !audit_is_same_kind(&count->call, call)))
        count = (struct audit_count *)table_next(&count->entry);
    if (count == NULL) {
        count = mem_alloc(sizeof(*count));
        *count = (struct audit_count){.caller = *caller,
                                      .call = {.route = call->route, .deletion = call->deletion}};
        table_add(&log->counts, &count->entry, hash);
    }
    return count;
}

static bool audit_log_allows(struct audit_log *log, const struct audit_caller *caller,
                             const struct audit_call *call, uint64_t index)
{
    if (log->is_stopping)
        return true;
    struct audit_count *own = audit_log_count(log, caller, call);
    struct audit_count *aliases =
        audit_log_count(log, &(struct audit_caller){.scope = caller->scope}, call);
    if (!timer_is_set(&log->timer))
        timer_set_in(&log->timer, AUDIT_PERIOD_MS);
    const bool is_crowded = caller->is_alias && aliases->written >= AUDIT_ALIAS_LINES;
    if (own->written >= (is_crowded ? 1 : AUDIT_LINES)) {
        own->omitted++;
        own->call.deleted += call->deleted;
        own->call.knows_deleted |= call->knows_deleted;
        if (index != 0 && (own->lowest_index == 0 || index < own->lowest_index))
            own->lowest_index = index;
        return false;
    }
    own->written++;
    aliases->written += caller->is_alias;
    return true;
}

/* ---- the record of a request ---- */

struct audit {
    struct audit_log *log;
    struct audit_call *calls; /* the calls whose outcome the audit waits for */
    unsigned count, capacity;
    unsigned results;           /* how many of them have their result */
    struct audit_caller caller; /* for calls of root, with the scope that they concern */
    bool has_scope;
    uint64_t index; /* 0: the call has none, or it is not known */
    char target[LIMIT_NODE_ID_BYTES], client[TCP_ADDRESS_BYTES];
    char subject[LIMIT_TOKEN_SUBJECT_BYTES + 1];
};

static void audit_write(struct audit *audit, const struct audit_call *call, const char *outcome)
{
    char scope[AUDIT_SCOPE_BYTES];
    struct log_field fields[11] = {LOG_STR("call", call->route->path), LOG_STR("outcome", outcome),
                                   LOG_STR("by", audit->caller.by),
                                   LOG_STR("client", audit->client)};
    unsigned count = 4;
    if (call->route->right != ROUTE_ROOT &&
        !audit_log_allows(audit->log, &audit->caller, call, audit->index))
        return;
    hash_hex(&audit->caller.scope, SCOPE_BYTES, scope);
    if (audit->has_scope)
        fields[count++] = LOG_STR("scope", scope);
    if (audit->target[0] != '\0')
        fields[count++] = LOG_STR("target", audit->target);
    if (audit->index != 0)
        fields[count++] = LOG_U64("index", audit->index);
    count += audit_put_deletion(&fields[count], call);
    if (audit->caller.is_token)
        fields[count++] = LOG_STR("via", "token");
    if (audit->subject[0] != '\0')
        fields[count++] = LOG_STR("subject", audit->subject);
    log_write(LOG_LEVEL_INFO, "audit", fields, count);
}

static void audit_write_all(struct audit *audit, const char *outcome)
{
    for (unsigned i = 0; i < audit->count && log_enabled(LOG_LEVEL_INFO); i++)
        audit_write(audit, &audit->calls[i], outcome);
}

static void audit_on_freed(void *memory)
{
    struct audit *audit = memory;
    audit_write_all(audit, "unknown");
    free(audit->calls);
}

static struct audit *audit_of(struct request *request)
{
    if (request->audit != NULL)
        return request->audit;
    struct audit *audit = http_alloc_with_fini(request->http, sizeof(*audit), audit_on_freed);
    *audit = (struct audit){.log = request->shared->audit_log,
                            .caller = {.scope = request->who.scope,
                                       .by = "root",
                                       .is_token = request->who.is_short_lived,
                                       .is_alias = request->who.is_alias},
                            .has_scope = request->route->right != ROUTE_ROOT};
    if (request->claims.subject.len > 0)
        memcpy(audit->subject, request->claims.subject.data, request->claims.subject.len);
    if (!request->who.is_root)
        token_id_format(token_id_of(request->token_hash), audit->caller.by);
    tcp_peer_address(socket_fd(http_socket_of(request->http)), audit->client);
    return request->audit = audit;
}

struct audit_search {
    struct audit *audit;
    const struct token_id *id;
};

static int audit_find_scope(struct map *map, MDB_txn *txn, void *arg)
{
    const struct audit_search *search = arg;
    struct apikey_view key;
    int error = apikey_find_id(txn, map_database(map, MAP_APIKEYS), search->id, &key);
    search->audit->has_scope = error == 0;
    if (error == 0)
        search->audit->caller.scope = key.scope;
    return error;
}

/* The target of a command is a scope or an API key. A new key has a hash, and its target only
 * chooses its scope. */
void audit_about_command(struct request *request, const struct command *command)
{
    if (request->call != NULL || !route_has(request->route, ROUTE_AUDITED))
        return;
    struct audit *audit = audit_of(request);
    const struct slice key = command->apikey_hash.len > 0 ? command->apikey_hash : command->target;
    if (key.len == SHA256_BYTES || key.len == TOKEN_ID_BYTES)
        token_id_format(token_id_of(key.data), audit->target);
    if (audit->has_scope)
        return;
    if (command->target.len == TOKEN_ID_BYTES) { /* now, because the call may remove the key */
        (void)read_now(request_reads(request->shared, PROC_STORAGE), READ_STALE, 0,
                       audit_find_scope, &(struct audit_search){audit, command->target.data});
        return;
    }
    memcpy(&audit->caller.scope, command->target.len > 0 ? command->target.data : &command->scope,
           SCOPE_BYTES);
    audit->has_scope = true;
}

void audit_about_node(struct request *request, struct slice name)
{
    struct audit *audit = audit_of(request);
    snprintf(audit->target, sizeof(audit->target), "%.*s", (int)name.len, (const char *)name.data);
}

static void audit_record(struct request *request, const struct route *route)
{
    struct audit *audit = audit_of(request);
    if (audit->count == audit->capacity)
        audit->calls =
            mem_grow(audit->calls, &audit->capacity, sizeof(*audit->calls), AUDIT_CALLS_MIN);
    audit->calls[audit->count++] =
        (struct audit_call){.route = route, .deletion = audit_find_deletion(route)};
}

void audit_add_call(struct request *request, const struct route *route)
{
    if (route_has(route, ROUTE_AUDITED))
        audit_record(request, route);
}

void audit_begin_read(struct request *request)
{
    if (request->audit == NULL)
        audit_record(request, request->route);
}

void audit_begin(struct request *request, const struct route *route)
{
    if (request->audit == NULL || request->audit->count == 0)
        audit_add_call(request, route);
}

void audit_set_index(const struct request *request, uint64_t index)
{
    if (request->audit != NULL)
        request->audit->index = index;
}

void audit_add_result(const struct request *request, const struct route *route, struct slice detail)
{
    struct audit *audit = request->audit;
    if (audit == NULL || audit->results == audit->count || !route_has(route, ROUTE_AUDITED))
        return;
    struct audit_call *call = &audit->calls[audit->results++];
    call->knows_deleted = call->deletion != NULL && detail.len == call->deletion->detail_bytes;
    if (call->knows_deleted)
        call->deleted = bytes_get_u64(detail.data);
}

void audit_end(const struct request *request, unsigned status)
{
    if (request->audit == NULL)
        return;
    if (status == 200)
        audit_write_all(request->audit, request->reply.is_replay ? "replayed" : "ok");
    else if (request->reply.is_outcome_unknown)
        audit_write_all(request->audit, "unknown");
    request->audit->count = request->audit->results = 0;
}
