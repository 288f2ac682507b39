/* stray.c - see stray.h. */
#include "procs/gateway/requests/stray.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "procs/gateway/requests/encoding.h"

#define STRAY_TEXT_BYTES 64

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

static bool stray_check_field(struct request *request, struct slice name)
{
    const struct route *route = request->route;
    bool is_ttl = stray_is_ttl(name);
    for (const struct write_field *field = route->fields; field->name != NULL; field++) {
        if (slice_equal(name, slice_text(field->name)))
            return true;
    }
    for (const struct write_field *field = route->fields; field->name != NULL; field++) {
        if (field->is_optional &&
            (stray_is_near(name, field->name) || (is_ttl && stray_is_ttl(slice_text(field->name)))))
            return stray_refuse(request, "unknown field '", name, field->name);
    }
    if (stray_is_near(name, ENCODING_FIELD) && !slice_equal(name, slice_text(ENCODING_FIELD)) &&
        stray_takes_value(route))
        return stray_refuse(request, "unknown field '", name, ENCODING_FIELD);
    if (!is_ttl || !route->keeps_for_ever)
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, "'", name,
                         "' is for /cache/set: this call keeps the value until it is deleted");
    return false;
}

bool stray_check_body(struct request *request, const struct body_value *object)
{
    if (!body_is(object, BODY_OBJECT))
        return true;
    const struct body_value *end = body_next(object);
    for (const struct body_value *name = body_first(object); name < end;
         name = body_next(body_next(name))) {
        if (!stray_check_field(request, name->text))
            return false;
    }
    return true;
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
    for (unsigned i = 0; i < query->count; i++) {
        struct slice name = query->parameters[i].name;
        const char *meant = stray_find_parameter(request->route, name);
        if (meant != NULL)
            return stray_refuse(request, "unknown parameter '", name, meant);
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
                   stray_refuse(request, "unknown field '", name, field);
    }
    if (!is_strict || slice_equal(name, slice_text("key_name")))
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, "unknown field '", name, "'");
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
