/* stray.c - see stray.h. */
#include "procs/gateway/requests/stray.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/utf8.h"
#include "ipc/transaction.h"
#include "procs/gateway/requests/encoding.h"

#define STRAY_TEXT_BYTES 64
#define STRAY_NAMES_MAX (WRITE_FIELDS_MAX + 2 * ROUTE_NAMES_MAX)
#define STRAY_LIST(...) ((const char *const[]){__VA_ARGS__, NULL})
#define STRAY_FIELD "unknown field '"
#define STRAY_PARAMETER "unknown parameter '"

static bool stray_is_ttl(struct slice name)
{
    static const char *const names[] = {"ttl", "ex", "px", "expire", "expires_in"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (name.len == strlen(names[i]) && strncasecmp(name.data, names[i], name.len) == 0)
            return true;
    }
    return false;
}

/* Whatever the letter case: the same, or one letter is missing, added or changed. */
static bool stray_is_near(struct slice name, const char *wanted)
{
    const char *text = name.data;
    size_t len = strlen(wanted), same = 0;
    if (name.len + 1 < len || name.len > len + 1)
        return false;
    while (same < len && same < name.len && strncasecmp(text + same, wanted + same, 1) == 0)
        same++;
    size_t left = name.len - same, wanted_left = len - same;
    if (left == 0 || wanted_left == 0)
        return true;
    left -= name.len >= len;
    wanted_left -= len >= name.len;
    return strncasecmp(text + name.len - left, wanted + len - wanted_left, left) == 0;
}

static bool stray_refuse(struct request *request, const char *what, struct slice name,
                         const char *meant)
{
    char after[STRAY_TEXT_BYTES];
    snprintf(after, sizeof(after), "'; did you mean '%s'?", meant);
    request_refuse_about(request, REPLY_BAD_REQUEST, what, name, after);
    return false;
}

static bool stray_takes_value(const struct route *route)
{
    for (const struct write_field *field = route->fields; field->name != NULL; field++) {
        if (field->kind == WRITE_VALUE)
            return true;
    }
    return route->command == COMMAND_VALUE_BATCH_SET;
}

/* ---- names that a call takes ----------------------------------------------------------------- */

struct stray_names {
    const char *names[STRAY_NAMES_MAX]; /* ends with NULL */
    unsigned count;
};

static void stray_add(struct stray_names *taken, const char *const *names)
{
    for (; *names != NULL; names++) {
        CHECK(taken->count + 1 < STRAY_NAMES_MAX);
        taken->names[taken->count++] = *names;
    }
}

static bool stray_is_among(struct slice name, const char *const *names)
{
    while (*names != NULL && !slice_equal(name, slice_text(*names)))
        names++;
    return *names != NULL;
}

static void stray_list_conditions(const struct route *route, struct stray_names *taken)
{
    if (route->key_check != NULL)
        stray_add(taken, STRAY_LIST("exists", "old_value", "index"));
    if (route->write_if != NULL)
        stray_add(taken, STRAY_LIST("lock", "fence"));
}

static void stray_list_fields(const struct request *request, struct stray_names *taken)
{
    const struct route *route = request->route;
    for (const struct write_field *field = route->fields; field->name != NULL; field++)
        stray_add(taken, STRAY_LIST(field->name));
    stray_add(taken, route->other_names);
    if (request->call != NULL)
        stray_add(taken, STRAY_LIST("call"));
    if (stray_takes_value(route) ||
        (route->key_check != NULL && stray_takes_value(route->key_check)))
        stray_add(taken, STRAY_LIST(ENCODING_FIELD));
    stray_list_conditions(route, taken);
}

static void stray_list_parameters(const struct route *route, struct stray_names *taken)
{
    if (route->kind != ROUTE_READ && route->kind != ROUTE_SUBSCRIBE)
        return;
    stray_add(taken, route->parameters);
    stray_add(taken, route->other_names);
    stray_add(taken, STRAY_LIST("consistency"));
    if (route->kind == ROUTE_SUBSCRIBE)
        stray_add(taken, STRAY_LIST("token"));
}

/* Programs hand answers to the next call. So "index" is no condition here, and neither is the
 * "fence" of an acquisition. */
static bool stray_is_condition(const struct route *route, struct slice name)
{
    if (route->kind != ROUTE_WRITE)
        return false;
    if (slice_equal(name, slice_text("fence")))
        return route->command != COMMAND_LOCK_ACQUIRE;
    return stray_is_among(name, STRAY_LIST("exists", "old_value", "lock")) ||
           (route->command == COMMAND_TRANSACTION &&
            stray_is_among(name, STRAY_LIST("if", "check", "compare")));
}

static bool stray_refuse_condition(struct request *request, struct slice name)
{
    const enum command_operation command = request->route->command;
    request_refuse_about(request, REPLY_BAD_REQUEST, "the condition '", name,
                         command == COMMAND_TRANSACTION || transaction_allows((int)command)
                             ? "' is not possible here: make it a /check in 'do' of a /transaction"
                             : "' is not possible for this call");
    return false;
}

/* Passes a name that the call takes, or may ignore. what: the beginning of the refusal. */
static bool stray_check_name(struct request *request, const char *what, struct slice name,
                             const char *const *taken)
{
    if (stray_is_among(name, taken))
        return true;
    if (stray_is_condition(request->route, name))
        return stray_refuse_condition(request, name);
    if (!request->is_strict)
        return true;
    for (; *taken != NULL; taken++) {
        if (stray_is_near(name, *taken))
            return stray_refuse(request, what, name, *taken);
    }
    request_refuse_about(
        request, REPLY_BAD_REQUEST, what,
        name.len <= LIMIT_KEY_BYTES && utf8_is_valid(name) ? name : slice_text("..."), "'");
    return false;
}

/* ---- fields and parameters ------------------------------------------------------------------- */

/* The closed list of stray.h, for a name that is not a field of the row. */
static bool stray_check_mistake(struct request *request, struct slice name)
{
    const struct route *route = request->route;
    bool is_ttl = stray_is_ttl(name);
    for (const struct write_field *field = route->fields; field->name != NULL; field++) {
        if (field->is_optional && !field->is_added &&
            (stray_is_near(name, field->name) || (is_ttl && stray_is_ttl(slice_text(field->name)))))
            return stray_refuse(request, STRAY_FIELD, name, field->name);
    }
    if (stray_is_near(name, ENCODING_FIELD) && !slice_equal(name, slice_text(ENCODING_FIELD)) &&
        stray_takes_value(route))
        return stray_refuse(request, STRAY_FIELD, name, ENCODING_FIELD);
    if (!is_ttl || !route->keeps_for_ever)
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, "'", name,
                         "' is for /cache/set: this call keeps the value until it is deleted");
    return false;
}

bool stray_check_field(struct request *request, struct slice name)
{
    for (const struct write_field *field = request->route->fields; field->name != NULL; field++) {
        if (slice_equal(name, slice_text(field->name)))
            return true;
    }
    struct stray_names taken = {0};
    stray_list_fields(request, &taken);
    return stray_check_mistake(request, name) &&
           stray_check_name(request, STRAY_FIELD, name, taken.names);
}

static bool stray_check_item_field(struct request *request, struct slice name)
{
    if (!stray_is_among(name, STRAY_LIST("exists", "old_value", "index", "lock", "fence")))
        return stray_check_mistake(request, name) &&
               stray_check_name(request, STRAY_FIELD, name,
                                STRAY_LIST("key", "value", ENCODING_FIELD));
    request_refuse_about(request, REPLY_BAD_REQUEST,
                         "an item of a batch cannot have the condition '", name,
                         "': make it a /set in a /transaction");
    return false;
}

static bool stray_check_each(struct request *request, const struct body_value *object,
                             bool (*check)(struct request *request, struct slice name))
{
    if (!body_is(object, BODY_OBJECT))
        return true;
    const struct body_value *end = body_next(object);
    for (const struct body_value *name = body_first(object); name < end;
         name = body_next(body_next(name))) {
        if (!check(request, name->text))
            return false;
    }
    return true;
}

bool stray_check_body(struct request *request, const struct body_value *object)
{
    return request->route->checks_own_fields ||
           stray_check_each(request, object, stray_check_field);
}

bool stray_check_item(struct request *request, const struct body_value *item)
{
    return stray_check_each(request, item, stray_check_item_field);
}

/* The optional parameter of this call that may be meant; NULL: none, or it has the right name. */
static const char *stray_find_parameter(const struct route *route, struct slice name)
{
    const char *meant = stray_is_near(name, "consistency") ? "consistency" : NULL;
    for (const char *const *wanted = route->parameters; meant == NULL && *wanted != NULL; wanted++)
        meant = stray_is_near(name, *wanted) ? *wanted : NULL;
    return meant != NULL && slice_equal(name, slice_text(meant)) ? NULL : meant;
}

bool stray_check_query(struct request *request)
{
    const struct query *query = &request->query;
    struct stray_names taken = {0}, conditions = {0};
    stray_list_parameters(request->route, &taken);
    stray_list_conditions(request->route, &conditions);
    for (unsigned i = 0; i < query->count; i++) {
        struct slice name = query->parameters[i].name;
        const char *meant = taken.count > 0 ? stray_find_parameter(request->route, name) : NULL;
        if (meant != NULL)
            return stray_refuse(request, STRAY_PARAMETER, name, meant);
        if (stray_is_among(name, conditions.names)) {
            request_refuse_about(request, REPLY_BAD_REQUEST, "the condition '", name,
                                 "' belongs in the body, not in the query");
            return false;
        }
        if (!stray_check_name(request, STRAY_PARAMETER, name, taken.names))
            return false;
    }
    return true;
}

/* ---- new API keys ---------------------------------------------------------------------------- */

static const struct stray_restriction {
    const char *field;
    const char *words[9]; /* that other names for it contain; ends with NULL */
} stray_restrictions[] = {
    {"scope", {"scope"}},
    {"rights", {"right", "perm", "read", "write", "publish", "subscribe", "access", "role"}},
    {"prefix", {"prefix", "topic"}},
    {"expires_in", {"expir", "ttl", "lifetime", "valid"}},
};
#define STRAY_RESTRICTIONS (sizeof(stray_restrictions) / sizeof(stray_restrictions[0]))

static bool stray_is_shuffled(struct slice name, const char *wanted)
{
    if (name.len != strlen(wanted))
        return false;
    for (size_t i = 0; i < name.len; i++) {
        if (strchr(wanted, tolower(((const uint8_t *)name.data)[i])) == NULL)
            return false;
    }
    return true;
}

static bool stray_resembles(struct slice name, const struct stray_restriction *restriction)
{
    char text[STRAY_TEXT_BYTES] = "";
    memcpy(text, name.data, name.len < sizeof(text) ? name.len : sizeof(text) - 1);
    for (const char *const *word = restriction->words; *word != NULL; word++) {
        if (strcasestr(text, *word) != NULL)
            return true;
    }
    return stray_is_near(name, restriction->field) || stray_is_shuffled(name, restriction->field) ||
           (stray_is_ttl(name) && stray_is_ttl(slice_text(restriction->field)));
}

static bool stray_check_restriction(struct request *request, struct slice name, bool is_strict)
{
    for (size_t i = 0; i < STRAY_RESTRICTIONS; i++) {
        const char *field = stray_restrictions[i].field;
        if (stray_resembles(name, &stray_restrictions[i]))
            return slice_equal(name, slice_text(field)) ||
                   stray_refuse(request, STRAY_FIELD, name, field);
    }
    if (!is_strict || slice_equal(name, slice_text("key_name")))
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, STRAY_FIELD, name, "'");
    return false;
}

bool stray_check_new_key(struct request *request, const struct body_value *object)
{
    const struct body_value *end = body_next(object);
    bool is_strict = false;
    for (size_t i = 0; i < STRAY_RESTRICTIONS; i++)
        is_strict = is_strict || body_find(object, stray_restrictions[i].field) != NULL;
    for (const struct body_value *name = body_first(object); name < end;
         name = body_next(body_next(name))) {
        if (!stray_check_restriction(request, name->text, is_strict))
            return false;
    }
    return true;
}
