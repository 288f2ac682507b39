/* tenant.c - limits come after the data, which they might refuse. API keys come last, so the
 * tenant's programs never see a part of their data. */
#include "insic/copy/tenant.h"

#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "insic/command.h"
#include "insic/copy/cache.h"
#include "insic/copy/jobs.h"
#include "insic/copy/keys.h"
#include "insic/copy/queue.h"
#include "insic/net/url.h"
#include "insic/text/print.h"

/* ---- the new scope ---- */

/* The new scope is created with a key "copy of SCOPE", whose hash is the old scope and zeros. No
 * token has that hash. Its id finds the scope again, and lets only one copy create it. Its
 * prefix records the point. */
static int copy_tenant_create(struct copy *copy, const char *point, json_t *limits)
{
    const char *old = copy->source.scope, *name;
    char hash[2 * SHA256_BYTES + 1];
    json_t *none = json_object(), *limit, *refusal = NULL;
    snprintf(hash, sizeof(hash), "%s%0*d", old, 2 * (SHA256_BYTES - SCOPE_BYTES), 0);
    json_object_foreach(limits, name, limit) /* instead of limits.newScope */
        CHECK(json_object_set_new(none, name, json_null()) == 0);
    const struct call call = {.path = "/admin/api/create",
                              .body = json_pack("{s:s+, s:s, s:s, s:[s], s:o}", "key_name",
                                                "copy of ", old, "hash", hash, "prefix", point,
                                                "rights", "read", "limits", none),
                              .refusal = &refusal};
    int error = copy_call_as_root(&copy->target, call, NULL);
    json_decref(refusal);
    return error;
}

/* The values of another point, as of a rehearsal, would stay as if they were newer. */
static int copy_tenant_check_point(const struct copy_side *target, const char *id,
                                   const char *point)
{
    json_t *row;
    int error = copy_find_api_key(target, "id", id, &row);
    if (error == 0 && strcmp(copy_text(row, "prefix"), point) != 0) {
        print_error("Conflict",
                    "scope '%s' is a copy of this tenant from %s; delete that scope, or revoke its "
                    "key %s to get a second copy",
                    target->scope, copy_text(row, "prefix"), id);
        error = E_CONFLICT;
    }
    json_decref(row);
    return error;
}

static void copy_tenant_marker_id(const struct copy *copy, char out[TOKEN_ID_TEXT_BYTES])
{
    snprintf(out, TOKEN_ID_TEXT_BYTES, "key_%.*s", 2 * TOKEN_ID_BYTES, copy->source.scope);
}

static int copy_tenant_find(struct copy *copy, json_t *limits)
{
    struct copy_side *target = &copy->target;
    const char *old = copy->source.scope;
    char id[TOKEN_ID_TEXT_BYTES], point[LIMIT_KEY_BYTES];
    copy_tenant_marker_id(copy, id);
    snprintf(point, sizeof(point), "before index %" JSON_INTEGER_FORMAT, copy->before);
    int error = copy_find_scope(target, id, target->scope, NULL);
    if (error == 0 && !target->scope[0] && !copy->is_dry) {
        const int refused = copy_tenant_create(copy, point, limits);
        if (refused != 0 && refused != E_CONFLICT)
            return copy_report(target, refused, "the copy of scope", old);
        error = copy_find_scope(target, id, target->scope, NULL);
    }
    if (error == 0 && target->scope[0])
        return copy_tenant_check_point(target, id, point);
    if (error != 0 || copy->is_dry)
        return error;
    print_error("Conflict", "an earlier copy of scope '%s' is still being deleted; try again", old);
    return E_CONFLICT;
}

static void copy_tenant_warn_of_batches(struct copy *copy)
{
    json_t *answer = NULL, *refusal = NULL;
    const struct call call = {
        .path = "/queue/batch/list", .query = "?limit=1", .refusal = &refusal};
    (void)client_call(copy->source.client, &call, &answer);
    const json_t *first = json_array_get(json_object_get(answer, "data"), 0);
    copy->lacks_batches = first;
    if (first)
        print_error("Warning",
                    "the tenant's batches, such as '%s', are not copied; those that had not ended "
                    "get no final job, and the final jobs of the others find no batch",
                    copy_text(first, "key"));
    json_decref(answer);
    json_decref(refusal);
}

static int copy_tenant_queues(struct copy *copy, bool only_checks)
{
    struct copy_list list;
    json_t *row;
    int error;
    copy_list_open(&list, &copy->source, "/queue/list", URL_QUERY("prefix", ""));
    while ((error = copy_list_next(&list, &row)) == 0 && row) {
        error = only_checks ? copy_jobs_check_sizes(copy, row, nullptr)
                            : copy_queue(copy, copy_text(row, "key"));
        if (error != 0)
            break;
    }
    copy_list_close(&list);
    return error;
}

static bool copy_tenant_has_limit(json_t *limits)
{
    const char *name;
    json_t *limit;
    json_object_foreach(limits, name, limit)
    {
        if (!json_is_null(limit))
            return true;
    }
    return false;
}

/* A repeated copy keeps the limits that somebody has set meanwhile. */
static int copy_tenant_limits(struct copy *copy, json_t *limits)
{
    char scope[COPY_SCOPE_BYTES];
    json_t *present;
    int error = copy_find_scope(&copy->target, copy->target.scope, scope, &present);
    if (error == 0 && copy_tenant_has_limit(limits) && !copy_tenant_has_limit(present)) {
        json_t *body = json_copy(limits);
        CHECK(json_object_set_new(body, "scope", json_string(copy->target.scope)) == 0);
        error = copy_call_as_root(&copy->target,
                                  (struct call){.path = "/admin/limits", .body = body}, NULL);
    } else if (error == 0) {
        copy->has_other_limits = !json_equal(limits, present);
    }
    json_decref(present);
    return error;
}

/* ---- API keys ---- */

/* The rows of the scope's keys, without those that copies have made for themselves. */
static int copy_api_keys_list(const struct copy_side *side, json_t *keys)
{
    struct copy_list list;
    json_t *row;
    int error;
    copy_list_open(&list, side, "/admin/api/list", URL_QUERY("hashes", "true"));
    while ((error = copy_list_next(&list, &row)) == 0 && row) {
        const bool is_own = strcmp(copy_text(row, "key_name"), COPY_KEY_NAME) == 0 &&
                            copy_date_ms(row, "expires_at") > 0;
        if (strcmp(copy_text(row, "scope"), side->scope) == 0 && !is_own && copy_text(row, "id")[0])
            CHECK(json_object_set(keys, copy_text(row, "id"), row) == 0);
    }
    copy_list_close(&list);
    return error;
}

/* A mistyped id would let a leaked key work again. */
static int copy_api_keys_except(json_t *keys, const json_t *except)
{
    for (size_t i = 0; i < json_array_size(except); i++) {
        const char *id = json_string_value(json_array_get(except, i));
        json_t *row = json_object_get(keys, id);
        if (!row) {
            print_error("Error", "--except takes the id of one of the scope's API keys; "
                                 "--dry-run lists them");
            return E_NOT_FOUND;
        }
        CHECK(json_object_set_new(row, "is_excepted", json_true()) == 0);
    }
    return 0;
}

/* lifetime_ms: 0 for a key that never expires. */
static int copy_api_key_create(struct copy *copy, const json_t *row, uint64_t lifetime_ms)
{
    static const char *const members[] = {"key_name", "hash", "rights", NULL};
    const char *prefix = copy_text(row, "prefix");
    json_t *body = copy_members(row, members), *refusal = NULL;
    json_t *more = json_pack("{s:s, s:s*, s:o*}", "scope", copy->target.scope, "prefix",
                             prefix[0] ? prefix : NULL, "expires_in",
                             lifetime_ms > 0 ? command_seconds(lifetime_ms) : NULL);
    CHECK(json_object_update_new(body, more) == 0);
    const struct call call = {.path = "/admin/api/create", .body = body, .refusal = &refusal};
    int error = copy_call_as_root(&copy->target, call, NULL);
    json_decref(refusal);
    return error != 0 ? copy_report(&copy->target, error, "API key", copy_text(row, "id")) : 0;
}

static int copy_api_key(struct copy *copy, const json_t *row, const char **out_outcome)
{
    const uint64_t expires_ms = copy_date_ms(row, "expires_at"), now_ms = clock_wall_ms();
    struct copy_count *count = &copy->counts[COPY_API_KEYS];
    char scope[COPY_SCOPE_BYTES];
    *out_outcome = json_object_get(row, "is_excepted")      ? "left out (--except)"
                   : json_object_get(row, "alias_of")       ? "left out (an alias)"
                   : expires_ms > 0 && expires_ms <= now_ms ? "left out (expired)"
                                                            : NULL;
    if (*out_outcome)
        return 0;
    if (!copy_text(row, "hash")[0])
        return client_refuse_answer();
    int error = copy_find_scope(&copy->target, copy_text(row, "id"), scope, NULL);
    const bool is_kept = scope[0] && strcmp(scope, copy->target.scope) == 0;
    if (error == 0 && !is_kept && !copy->is_dry)
        error = copy_api_key_create(copy, row, expires_ms > 0 ? expires_ms - now_ms : 0);
    if (error != 0)
        return error;
    ++*(is_kept ? &count->kept : &count->copied);
    *out_outcome = is_kept ? "kept" : copy->is_dry ? "would work again" : "works again";
    return 0;
}

static int copy_api_keys(struct copy *copy, json_t *keys)
{
    const char *id, *outcome;
    json_t *row;
    json_object_foreach(keys, id, row)
    {
        int error = copy_api_key(copy, row, &outcome);
        if (error != 0)
            return error;
        print_note("API key %s '%s': %s", id, copy_text(row, "key_name"), outcome);
    }
    return 0;
}

/* ---- the tenant ---- */

/* Once the tenant's programs can run, a missing entry may be a session that they have ended. */
static int copy_tenant_cache(struct copy *copy)
{
    char marker[TOKEN_ID_TEXT_BYTES];
    json_t *keys = json_object();
    int error = copy_api_keys_list(&copy->target, keys);
    copy_tenant_marker_id(copy, marker);
    (void)json_object_del(keys, marker);
    if (error == 0 && json_object_size(keys) > 0) {
        print_note(
            "No cache entries are copied, because an API key of the new scope already works.");
        error = copy_cache_report(copy, "");
    } else if (error == 0) {
        error = copy_cache(copy);
    }
    json_decref(keys);
    return error;
}

static int copy_tenant_data(struct copy *copy, json_t *limits, bool with_cache)
{
    int error = copy_side_enter(&copy->source, false);
    error = error != 0 ? error : copy_tenant_queues(copy, true);
    error = error != 0 ? error : copy_tenant_find(copy, limits);
    if (error == 0 && copy->target.scope[0])
        error = copy_side_enter(&copy->target, !copy->is_dry);
    if (error == 0)
        copy_tenant_warn_of_batches(copy);
    error = error != 0 ? error : copy_tenant_queues(copy, false);
    error = error != 0 ? error : copy_keys(copy, "");
    error = error != 0 || !with_cache ? error : copy_tenant_cache(copy);
    return error != 0 || copy->is_dry ? error : copy_tenant_limits(copy, limits);
}

int copy_tenant(struct copy *copy, const json_t *except, bool with_cache)
{
    char scope[COPY_SCOPE_BYTES];
    json_t *keys = json_object(), *limits = NULL;
    int error = copy_find_scope(&copy->target, copy->source.scope, scope, NULL);
    if (error == 0 && scope[0]) {
        print_error("Conflict", "the target still has scope '%s'; use '%s keys' and '%s queue'",
                    scope, copy_verb(copy), copy_verb(copy));
        error = E_CONFLICT;
    }
    error = error != 0 ? error : copy_find_scope(&copy->source, copy->source.scope, scope, &limits);
    error = error != 0 || !except ? error : copy_api_keys_list(&copy->source, keys);
    error = error != 0 ? error : copy_api_keys_except(keys, except);
    error = error != 0 ? error : copy_tenant_data(copy, limits, with_cache);
    error = error != 0 ? error : copy_api_keys(copy, keys);
    json_decref(limits);
    json_decref(keys);
    return error;
}
