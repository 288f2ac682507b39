/* unknown_fields.c - compares the names in a request with those of its row, and finds near
 * misses. */
#include "procs/gateway/request/unknown_fields.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/utf8.h"
#include "ipc/transaction.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/answer.h"
#include "procs/gateway/request/ignored.h"
#include "procs/gateway/request/spelling.h"

#define UNKNOWN_FIELDS_TEXT_BYTES 64
#define UNKNOWN_FIELDS_LOG_NS (60 * NS_PER_S)
#define UNKNOWN_FIELDS_NAMES_MAX (WRITE_FIELDS_MAX + 2 * ROUTE_NAMES_MAX)
#define UNKNOWN_FIELDS_LIST(...) ((const char *const[]){__VA_ARGS__, NULL})
#define UNKNOWN_FIELDS_FIELD "unknown field '"
#define UNKNOWN_FIELDS_PARAMETER "unknown parameter '"

static bool unknown_fields_is_ttl(struct slice name)
{
    static const char *const names[] = {"ttl", "ex", "px", "expire", "expires_in"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (name.len == strlen(names[i]) && strncasecmp(name.data, names[i], name.len) == 0)
            return true;
    }
    return false;
}

/* what, after: the message before and after the name. meant: a similar name, or NULL. */
static bool unknown_fields_refuse_with(struct request *request, const char *what, struct slice name,
                                       const char *after, const char *meant)
{
    if (name.len > LIMIT_KEY_BYTES || !utf8_is_valid(name))
        name = slice_text("...");
    request_refuse_about(request, REPLY_BAD_REQUEST, what, name, after);
    struct buf *out = response_reopen(request);
    const bool is_field = strcmp(what, UNKNOWN_FIELDS_FIELD) == 0;
    json_put_string(out, is_field ? "unknown_field" : "unknown_parameter", name);
    if (meant != NULL)
        json_put_text(out, "suggestion", meant);
    response_close(request);
    return false;
}

static bool unknown_fields_refuse(struct request *request, const char *what, struct slice name,
                                  const char *meant)
{
    char after[UNKNOWN_FIELDS_TEXT_BYTES] = "'";
    if (meant != NULL)
        snprintf(after, sizeof(after), "'; did you mean '%s'?", meant);
    return unknown_fields_refuse_with(request, what, name, after, meant);
}

static bool unknown_fields_takes_value(const struct route *route)
{
    for (const struct write_field *field = route->fields; field->name != NULL; field++) {
        if (field->kind == WRITE_VALUE)
            return true;
    }
    return route->command == COMMAND_VALUE_BATCH_SET;
}

/* ---- names that a call takes ---- */

struct unknown_fields_names {
    const char *names[UNKNOWN_FIELDS_NAMES_MAX]; /* ends with NULL */
    unsigned count;
};

static void unknown_fields_add(struct unknown_fields_names *taken, const char *const *names)
{
    for (; *names != NULL; names++) {
        CHECK(taken->count + 1 < UNKNOWN_FIELDS_NAMES_MAX);
        taken->names[taken->count++] = *names;
    }
}

static bool unknown_fields_is_among(struct slice name, const char *const *names)
{
    while (*names != NULL && !slice_equal(name, slice_text(*names)))
        names++;
    return *names != NULL;
}

static void unknown_fields_list_conditions(const struct route *route,
                                           struct unknown_fields_names *taken)
{
    if (route_conditions(route)->key_check != NULL)
        unknown_fields_add(taken, UNKNOWN_FIELDS_LIST("exists", "old_value", "index"));
    if (route_conditions(route)->handle != NULL)
        unknown_fields_add(taken, UNKNOWN_FIELDS_LIST("lock", "fence"));
}

static void unknown_fields_list_fields(const struct request *request,
                                       struct unknown_fields_names *taken)
{
    const struct route *route = request->route;
    for (const struct write_field *field = route->fields; field->name != NULL; field++)
        unknown_fields_add(taken, UNKNOWN_FIELDS_LIST(field->name));
    if (request->call == NULL || route->kind != ROUTE_READ) /* else they are those of a query */
        unknown_fields_add(taken, route->other_names);
    if (request->call != NULL && json_find(request->call, "call") != NULL) /* else it came alone */
        unknown_fields_add(taken, UNKNOWN_FIELDS_LIST("call"));
    if (unknown_fields_takes_value(route) ||
        (route_conditions(route)->key_check != NULL &&
         unknown_fields_takes_value(route_conditions(route)->key_check)))
        unknown_fields_add(taken, UNKNOWN_FIELDS_LIST(WRITE_ENCODING_FIELD));
    unknown_fields_list_conditions(route, taken);
}

static void unknown_fields_list_parameters(const struct route *route,
                                           struct unknown_fields_names *taken)
{
    if (route->kind != ROUTE_READ && route->kind != ROUTE_SUBSCRIBE)
        return;
    unknown_fields_add(taken, route->parameters);
    if (!route_has(route, ROUTE_BODY_FIRST))
        unknown_fields_add(taken, route->other_names);
    unknown_fields_add(taken, UNKNOWN_FIELDS_LIST("consistency"));
    if (route_takes_query_token(route))
        unknown_fields_add(taken, UNKNOWN_FIELDS_LIST("token"));
}

/* Programs hand answers to the next call. So "index" is no condition here, and neither is the
 * "fence" of an acquisition. */
static bool unknown_fields_is_condition(const struct route *route, struct slice name)
{
    if (route->kind != ROUTE_WRITE)
        return false;
    if (slice_equal(name, slice_text("fence")))
        return route->command != COMMAND_LOCK_ACQUIRE;
    return unknown_fields_is_among(name, UNKNOWN_FIELDS_LIST("exists", "old_value", "lock")) ||
           (route->command == COMMAND_TRANSACTION &&
            unknown_fields_is_among(name, UNKNOWN_FIELDS_LIST("if", "check", "compare")));
}

static bool unknown_fields_refuse_condition(struct request *request, struct slice name)
{
    const enum command_operation command = request->route->command;
    request_refuse_about(request, REPLY_BAD_REQUEST, "the condition '", name,
                         command == COMMAND_TRANSACTION || transaction_allows((int)command)
                             ? "' is not possible here: make it a /check in 'do' of a /transaction"
                             : "' is not possible for this call");
    return false;
}

/* Passes a name that the call takes, or may ignore. what: the beginning of the refusal. */
static bool unknown_fields_check_name(struct request *request, const char *what, struct slice name,
                                      const char *const *taken)
{
    if (unknown_fields_is_among(name, taken))
        return true;
    if (unknown_fields_is_condition(request->route, name))
        return unknown_fields_refuse_condition(request, name);
    if (!request->is_strict)
        return true;
    for (; *taken != NULL; taken++) {
        if (spelling_is_near(name, *taken))
            return unknown_fields_refuse(request, what, name, *taken);
    }
    return unknown_fields_refuse(request, what, name, NULL);
}

/* ---- misspellings that are accepted ---- */

/* missing: the names that the call takes, and the request lacks. A "date" beside "data" is the
 * client's own field. */
static void unknown_fields_report_name(struct request *request, struct slice name,
                                       const char *const *missing)
{
    char reason[UNKNOWN_FIELDS_TEXT_BYTES];
    const char *meant = spelling_suggest(name, missing);
    if (meant == NULL)
        return;
    snprintf(reason, sizeof(reason), "unknown name; did you mean '%s'?", meant);
    ignored_add_unknown(request, name, reason);
}

static void unknown_fields_report_object(struct request *request, const struct json_value *object,
                                         const char *const *taken)
{
    if (request->is_strict || !json_is(object, JSON_KIND_OBJECT))
        return;
    const struct json_value *name = json_first(object), *end = json_next(object);
    while (name < end && unknown_fields_is_among(name->text, taken))
        name = json_next(json_next(name));
    if (name == end)
        return;
    struct unknown_fields_names missing = {0};
    for (const char *const *wanted = taken; *wanted != NULL; wanted++) {
        if (json_find(object, *wanted) == NULL)
            unknown_fields_add(&missing, UNKNOWN_FIELDS_LIST(*wanted));
    }
    for (; name < end; name = json_next(json_next(name))) {
        if (!unknown_fields_is_among(name->text, taken))
            unknown_fields_report_name(request, name->text, missing.names);
    }
}

/* Lists the fields that are only in the query, as in POST /queue/push?delay=60. */
static void unknown_fields_report_misplaced(struct request *request,
                                            const struct json_value *object,
                                            const char *const *taken)
{
    if (request->call != NULL || request->http->input.query_at == SIZE_MAX)
        return; /* it has no parsed query */
    for (struct slice value; *taken != NULL; taken++) {
        if (query_find(&request->query, *taken, &value) && json_find(object, *taken) == NULL)
            ignored_add(request, *taken, "this field belongs in the body, not in the query");
    }
}

static void unknown_fields_report_body(struct request *request, const struct json_value *object)
{
    struct unknown_fields_names taken = {0};
    unknown_fields_list_fields(request, &taken);
    unknown_fields_report_object(request, object, taken.names);
    unknown_fields_report_misplaced(request, object, taken.names);
    if (request->call != NULL && request->route->kind == ROUTE_READ &&
        unknown_fields_is_among(slice_text("raw"), request->route->other_names) &&
        json_is(json_find(object, "raw"), JSON_KIND_TRUE))
        ignored_add(request, "raw", "'raw' has no effect: a transaction returns JSON");
}

static void unknown_fields_report_parameter(struct request *request, struct slice name,
                                            const char *const *taken)
{
    if (unknown_fields_is_among(name, taken))
        return;
    struct unknown_fields_names missing = {0};
    for (struct slice value; *taken != NULL; taken++) {
        if (!query_find(&request->query, *taken, &value))
            unknown_fields_add(&missing, UNKNOWN_FIELDS_LIST(*taken));
    }
    unknown_fields_report_name(request, name, missing.names);
}

/* ---- selections ---- */

/* The names that select some keys or items. Only jobs have a batch. */
static const char *const *unknown_fields_selections(const struct request *call)
{
    static const char *const names[] = {
        "batch",  "from",     "to",        "after",  "limit", "offset", "count", "key",
        "keys",   "prefix",   "job",       "jobs",   "id",    "ids",    "state", "priority",
        "unique", "orderkey", "olderthan", "dryrun", "of",    NULL};
    return call->route->rate_class == RATE_QUEUES ? names : names + 1;
}

/* If the call takes all keys or items, returns what to advise a client that selects some. */
static const char *unknown_fields_selection_advice(const struct request *request)
{
    switch (request->route->command) {
    case COMMAND_VALUE_DELETE_PREFIX:
    case COMMAND_ATOMIC_DELETE_PREFIX:
    case COMMAND_CACHE_DELETE_PREFIX:
        return "'; it deletes all keys with the 'prefix' in its body, unlike /batchdelete";
    case COMMAND_QUEUE_DELETE:
    case COMMAND_QUEUE_PURGE:
        return "'; it deletes all items of the queue, unlike /queue/remove";
    case COMMAND_BATCH_CANCEL:
    case COMMAND_BATCH_DELETE:
        return "'; it concerns the whole batch that 'key' names";
    case COMMAND_QUEUE_MOVE:
        return json_find(request_object(request), "jobs") == NULL
                   ? "'; list the items to move in the field 'jobs'"
                   : NULL;
    default:
        return NULL;
    }
}

/* Compares without regard to letter case, '_' and '-'. So "dryRun" is among {"dryrun"}. */
static bool unknown_fields_is_spelt_as(struct slice name, const char *const *words)
{
    char space[SPELLING_BYTES];
    return unknown_fields_is_among(spelling_fold(name, space), words);
}

/* Whether a selection with this value still takes everything. An empty list or key and a limit of 0
 * do not: a program that computes them may mean to delete nothing. */
static bool unknown_fields_selects_all(struct slice name, struct slice value)
{
    if (value.len == 0)
        return !unknown_fields_is_spelt_as(
            name, UNKNOWN_FIELDS_LIST("key", "keys", "job", "jobs", "id", "ids", "unique",
                                      "orderkey", "batch", "dryrun"));
    return unknown_fields_is_spelt_as(name, UNKNOWN_FIELDS_LIST("dryrun", "offset")) &&
           unknown_fields_is_spelt_as(value, UNKNOWN_FIELDS_LIST("0", "false"));
}

static bool unknown_fields_field_selects(const struct request *call, const struct json_value *name)
{
    const enum command_operation command = call->route->command;
    const struct json_value *value = json_next(name);
    struct slice text;
    /* These calls are easily taken for /queue/remove, and Go sends an empty list as null. */
    if ((command == COMMAND_QUEUE_PURGE || command == COMMAND_QUEUE_MOVE) &&
        unknown_fields_is_among(name->text, UNKNOWN_FIELDS_LIST("job", "jobs", "id", "ids")))
        return true;
    if (json_is(value, JSON_KIND_INTEGER) && value->integer == 0)
        return !unknown_fields_selects_all(name->text, slice_text("0"));
    if (json_text(value, &text))
        return !unknown_fields_selects_all(name->text, text);
    return !json_is(value, JSON_KIND_NULL) && !json_is(value, JSON_KIND_FALSE);
}

/* A parameter that repeats what the body names selects nothing else. */
static bool unknown_fields_parameter_selects(const struct request *call, struct slice name,
                                             struct slice value)
{
    for (const char *const *field = UNKNOWN_FIELDS_LIST("key", "prefix", "of", "to");
         *field != NULL; field++) {
        struct slice text;
        if (slice_equal(name, slice_text(*field)) &&
            json_text(json_find(request_object(call), *field), &text) && slice_equal(text, value))
            return false;
    }
    return !unknown_fields_selects_all(name, value);
}

struct unknown_fields_query { /* walks the query of a write, which may be malformed */
    struct slice rest, name, value;
    bool has_value; /* false: it is malformed */
    char space[LIMIT_HEADER_BYTES];
};

static void unknown_fields_query_begin(struct unknown_fields_query *query,
                                       const http_request_t *http)
{
    query->rest = slice_of(http->input.path.base, http->input.path.len);
    CHECK(query->rest.len < sizeof(query->space)); /* the head was checked */
    slice_cut(&query->rest, http->input.query_at == SIZE_MAX ? SIZE_MAX : http->input.query_at + 1);
}

/* Parses each parameter alone, and skips those without a valid name. False: there are no more. */
static bool unknown_fields_query_next(struct unknown_fields_query *query)
{
    while (query->rest.len > 0) {
        struct slice pair, name;
        struct query one;
        if (!http_cut_until(&query->rest, '&', &pair))
            pair = slice_cut(&query->rest, query->rest.len);
        query->has_value = query_parse(&one, pair, query->space) == NULL;
        const bool has_name = query->has_value || (http_cut_until(&pair, '=', &name) &&
                                                   query_parse(&one, name, query->space) == NULL);
        if (!has_name || one.count == 0)
            continue;
        query->name = one.parameters[0].name;
        query->value = one.parameters[0].value;
        return true;
    }
    return false;
}

static bool unknown_fields_check_selecting_query(struct request *call, const char *advice)
{
    struct unknown_fields_query query;
    unknown_fields_query_begin(&query, call->http);
    while (unknown_fields_query_next(&query)) {
        if (!unknown_fields_is_spelt_as(query.name, unknown_fields_selections(call)) ||
            (query.has_value && !unknown_fields_parameter_selects(call, query.name, query.value)))
            continue;
        request_refuse_about(call, REPLY_BAD_REQUEST, "this call takes no parameter '", query.name,
                             advice);
        return false;
    }
    return true;
}

/* Refuses the call if the request has one of these fields, or any selection in its query. The
 * request is the call itself, or its transaction. */
static bool unknown_fields_check_selection(struct request *call, const struct request *request,
                                           const char *const *fields)
{
    const char *advice = unknown_fields_selection_advice(call);
    const struct json_value *object = request_object(request);
    struct unknown_fields_names taken = {0};
    if (advice == NULL)
        return true;
    unknown_fields_list_fields(request, &taken);
    unknown_fields_add(&taken, UNKNOWN_FIELDS_LIST("of")); /* in a body, it narrows no queue */
    for (const struct json_value *name = json_first(object); name < json_next(object);
         name = json_next(json_next(name))) {
        if (unknown_fields_is_among(name->text, taken.names) ||
            !unknown_fields_is_spelt_as(name->text, fields) ||
            !unknown_fields_field_selects(call, name))
            continue;
        request_refuse_about(call, REPLY_BAD_REQUEST, "this call takes no '", name->text, advice);
        return false;
    }
    return request->call != NULL || unknown_fields_check_selecting_query(call, advice);
}

bool unknown_fields_check_transaction(struct request *call, const struct request *transaction)
{
    return unknown_fields_check_selection(call, transaction, UNKNOWN_FIELDS_LIST("dryrun"));
}

/* ---- fields and parameters ---- */

/* The closed list of unknown_fields.h, for a name that is not a field of the row. */
static bool unknown_fields_check_mistake(struct request *request, struct slice name)
{
    const struct route *route = request->route;
    bool is_ttl = unknown_fields_is_ttl(name);
    for (const struct write_field *field = route->fields; field->name != NULL; field++) {
        if (field->is_optional && !field->is_added &&
            (spelling_is_near(name, field->name) ||
             (is_ttl && unknown_fields_is_ttl(slice_text(field->name)))))
            return unknown_fields_refuse(request, UNKNOWN_FIELDS_FIELD, name, field->name);
    }
    if (spelling_is_near(name, WRITE_ENCODING_FIELD) &&
        !slice_equal(name, slice_text(WRITE_ENCODING_FIELD)) && unknown_fields_takes_value(route))
        return unknown_fields_refuse(request, UNKNOWN_FIELDS_FIELD, name, WRITE_ENCODING_FIELD);
    if (!is_ttl || !route_has(route, ROUTE_KEEPS_FOR_EVER))
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, "'", name,
                         "' is for /cache/set: this call keeps the value until it is deleted");
    return false;
}

bool unknown_fields_check_field(struct request *request, struct slice name)
{
    for (const struct write_field *field = request->route->fields; field->name != NULL; field++) {
        if (slice_equal(name, slice_text(field->name)))
            return true;
    }
    struct unknown_fields_names taken = {0};
    unknown_fields_list_fields(request, &taken);
    return unknown_fields_check_mistake(request, name) &&
           unknown_fields_check_name(request, UNKNOWN_FIELDS_FIELD, name, taken.names);
}

static const char *const unknown_fields_of_item[] = {"key", "value", WRITE_ENCODING_FIELD, NULL};

static bool unknown_fields_check_item_field(struct request *request, struct slice name)
{
    if (!unknown_fields_is_among(
            name, UNKNOWN_FIELDS_LIST("exists", "old_value", "index", "lock", "fence")))
        return unknown_fields_check_mistake(request, name) &&
               unknown_fields_check_name(request, UNKNOWN_FIELDS_FIELD, name,
                                         unknown_fields_of_item);
    request_refuse_about(request, REPLY_BAD_REQUEST,
                         "an item of a batch cannot have the condition '", name,
                         "': make it a /set in a /transaction");
    return false;
}

static bool unknown_fields_check_each(struct request *request, const struct json_value *object,
                                      bool (*check)(struct request *request, struct slice name))
{
    if (!json_is(object, JSON_KIND_OBJECT))
        return true;
    const struct json_value *end = json_next(object);
    for (const struct json_value *name = json_first(object); name < end;
         name = json_next(json_next(name))) {
        if (!check(request, name->text))
            return false;
    }
    return true;
}

bool unknown_fields_check_body(struct request *request, const struct json_value *object)
{
    if (route_has(request->route, ROUTE_OWN_FIELDS))
        return true;
    unknown_fields_report_body(request, object);
    return unknown_fields_check_each(request, object, unknown_fields_check_field) &&
           unknown_fields_check_selection(request, request, unknown_fields_selections(request));
}

bool unknown_fields_check_item(struct request *request, const struct json_value *item)
{
    unknown_fields_report_object(request, item, unknown_fields_of_item);
    return unknown_fields_check_each(request, item, unknown_fields_check_item_field);
}

bool unknown_fields_check_only(struct request *request, const struct json_value *object,
                               const char *const *names, const char *advice)
{
    const struct json_value *end = json_next(object);
    for (const struct json_value *name = json_first(object); name < end;
         name = json_next(json_next(name))) {
        if (!unknown_fields_is_among(name->text, names))
            return unknown_fields_refuse_with(request, UNKNOWN_FIELDS_FIELD, name->text, advice,
                                              NULL);
    }
    return true;
}

/* The optional parameter of this call that may be meant; NULL: none, or it has the right name. */
static const char *unknown_fields_find_parameter(const struct route *route, struct slice name)
{
    const char *meant = spelling_is_near(name, "consistency") ? "consistency" : NULL;
    for (const char *const *wanted = route->parameters; meant == NULL && *wanted != NULL; wanted++)
        meant = spelling_is_near(name, *wanted) ? *wanted : NULL;
    return meant != NULL && slice_equal(name, slice_text(meant)) ? NULL : meant;
}

bool unknown_fields_check_query(struct request *request)
{
    const struct query *query = &request->query;
    struct unknown_fields_names taken = {0}, conditions = {0};
    unknown_fields_list_parameters(request->route, &taken);
    unknown_fields_list_conditions(request->route, &conditions);
    for (unsigned i = 0; i < query->count; i++) {
        struct slice name = query->parameters[i].name;
        const char *meant =
            taken.count > 0 ? unknown_fields_find_parameter(request->route, name) : NULL;
        if (meant != NULL)
            return unknown_fields_refuse(request, UNKNOWN_FIELDS_PARAMETER, name, meant);
        if (unknown_fields_is_among(name, conditions.names)) {
            request_refuse_about(request, REPLY_BAD_REQUEST, "the condition '", name,
                                 "' belongs in the body, not in the query");
            return false;
        }
        if (!unknown_fields_check_name(request, UNKNOWN_FIELDS_PARAMETER, name, taken.names))
            return false;
        unknown_fields_report_parameter(request, name, taken.names);
    }
    return true;
}

static bool unknown_fields_refuse_or_log(struct request *request, const char *mistake)
{
    if (request->is_strict) {
        request_refuse(request, REPLY_BAD_REQUEST, mistake);
        return false;
    }
    if (request->who.is_root ||
        log_limit_allows(&request->shared->field_ignored, clock_boot_ns(), UNKNOWN_FIELDS_LOG_NS))
        LOG_WARN("field_ignored", LOG_STR("call", request->route->path),
                 LOG_STR("reason", mistake));
    return true;
}

bool unknown_fields_tolerate(struct request *request, const char *field, const char *mistake)
{
    ignored_add(request, field, mistake);
    return unknown_fields_refuse_or_log(request, mistake);
}

bool unknown_fields_need_level(struct request *request, uint32_t level)
{
    const struct board *board = request->shared->board;
    if (board_knows_level(board) && board_level(board) < level)
        return false;
    request_need_level(request, level);
    return true;
}

bool unknown_fields_tolerate_upgrade(struct request *request, const char *field, const char *need)
{
    if (!request->is_strict)
        return unknown_fields_tolerate(request, field, need);
    request_refuse_about(request, REPLY_UPGRADE_PENDING, "", slice_text(need),
                         ": upgrade them; nothing was written");
    return false;
}

/* ---- new API keys ---- */

static const struct unknown_fields_restriction {
    const char *field;
    const char *const *words; /* words that other names for it contain; ends with NULL */
} unknown_fields_restrictions[] = {
    {"scope", UNKNOWN_FIELDS_LIST("scope")},
    {"rights", UNKNOWN_FIELDS_LIST("right", "perm", "read", "write", "publish", "subscribe",
                                   "access", "role")},
    {"prefix", UNKNOWN_FIELDS_LIST("prefix", "topic")},
    {"expires_in", UNKNOWN_FIELDS_LIST("expir", "ttl", "lifetime", "valid")},
    {"limits", UNKNOWN_FIELDS_LIST("quota")},
};
#define UNKNOWN_FIELDS_RESTRICTIONS                                                                \
    (sizeof(unknown_fields_restrictions) / sizeof(unknown_fields_restrictions[0]))

static bool unknown_fields_is_shuffled(struct slice name, const char *wanted)
{
    if (name.len != strlen(wanted))
        return false;
    for (size_t i = 0; i < name.len; i++) {
        if (strchr(wanted, tolower(((const uint8_t *)name.data)[i])) == NULL)
            return false;
    }
    return true;
}

static bool unknown_fields_resembles(struct slice name,
                                     const struct unknown_fields_restriction *restriction)
{
    char text[UNKNOWN_FIELDS_TEXT_BYTES] = "";
    memcpy(text, name.data, name.len < sizeof(text) ? name.len : sizeof(text) - 1);
    for (const char *const *word = restriction->words; *word != NULL; word++) {
        if (strcasestr(text, *word) != NULL)
            return true;
    }
    return spelling_is_near(name, restriction->field) ||
           unknown_fields_is_shuffled(name, restriction->field) ||
           (unknown_fields_is_ttl(name) && unknown_fields_is_ttl(slice_text(restriction->field)));
}

static bool unknown_fields_check_stray_limit(struct request *request, struct slice name)
{
    const struct unknown_fields_restriction limit = {
        "subscribers", UNKNOWN_FIELDS_LIST("bytes", "per_second", "persecond")};
    const char *mistake = "a limit has no effect outside the object 'limits'";
    if (!unknown_fields_resembles(name, &limit))
        return true;
    ignored_add_unknown(request, name, mistake);
    return unknown_fields_refuse_or_log(request, mistake);
}

static bool unknown_fields_check_restriction(struct request *request, struct slice name,
                                             bool is_strict)
{
    for (size_t i = 0; i < UNKNOWN_FIELDS_RESTRICTIONS; i++) {
        const char *field = unknown_fields_restrictions[i].field;
        if (unknown_fields_resembles(name, &unknown_fields_restrictions[i]))
            return slice_equal(name, slice_text(field)) ||
                   unknown_fields_refuse(request, UNKNOWN_FIELDS_FIELD, name, field);
    }
    if (!is_strict || unknown_fields_is_among(name, UNKNOWN_FIELDS_LIST("key_name", "hash")))
        return true;
    return unknown_fields_refuse(request, UNKNOWN_FIELDS_FIELD, name, NULL);
}

bool unknown_fields_check_new_key(struct request *request, const struct json_value *object)
{
    const struct json_value *end = json_next(object);
    bool is_strict = false;
    for (size_t i = 0; i < UNKNOWN_FIELDS_RESTRICTIONS; i++)
        is_strict =
            is_strict || json_find_nonnull(object, unknown_fields_restrictions[i].field) != NULL;
    for (const struct json_value *name = json_first(object); name < end;
         name = json_next(json_next(name))) {
        if (!unknown_fields_check_restriction(request, name->text, is_strict) ||
            !unknown_fields_check_stray_limit(request, name->text))
            return false;
    }
    return true;
}

static const char *const unknown_fields_key_bounds[] = {
    "rights", "permissions", "prefix", "expiresin", "expires",
    "ttl",    "limits",      "topics", "topic",     NULL};

bool unknown_fields_check_key_query(struct request *request, const char *advice)
{
    struct unknown_fields_query query;
    unknown_fields_query_begin(&query, request->http);
    while (unknown_fields_query_next(&query)) {
        if (!unknown_fields_check_stray_limit(request, query.name))
            return false;
        if (!unknown_fields_is_spelt_as(query.name, unknown_fields_key_bounds))
            continue;
        request_refuse_about(request, REPLY_BAD_REQUEST, "'", query.name, advice);
        return false;
    }
    return true;
}

bool unknown_fields_check_unread_body(struct request *request, const char *advice)
{
    const http_bytes_t body = request->http->entity;
    for (const char *const *word = unknown_fields_key_bounds; *word != NULL && body.len > 0;
         word++) {
        if (memmem(body.base, body.len, *word, strlen(*word)) == NULL)
            continue;
        request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(*word), advice);
        return false;
    }
    return true;
}
