/* run.c - finds the scopes, and checks all input before the first write. */
#include "insic/copy/run.h"

#include <string.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "insic/copy/cache.h"
#include "insic/copy/deletions.h"
#include "insic/copy/keys.h"
#include "insic/copy/queue.h"
#include "insic/copy/report.h"
#include "insic/copy/tenant.h"
#include "insic/text/print.h"

/* ---- scopes ---- */

/* The text is not repeated in the message, because it may be an API key. */
static int copy_check_scope_name(const char *name)
{
    struct token_id id;
    struct scope scope;
    if (!name || token_id_parse(slice_text(name), &id) ||
        hash_parse_hex(slice_text(name), &scope, sizeof(scope)))
        return 0;
    print_error("Error", "a scope is 32 hex digits, as in an audit line, or the id of an API key");
    return E_USAGE;
}

/* Audit lines show root's data as a scope, so that name works too. name: NULL for root's data. */
static int copy_find_source(struct copy *copy, const char *name, bool *out_is_root)
{
    struct copy_side *source = &copy->source;
    int error = copy_find_scope(source, NULL, source->scope, NULL);
    *out_is_root = !name || strcmp(name, source->scope) == 0;
    if (error != 0 || *out_is_root)
        return error;
    error = copy_find_scope(source, name, source->scope, NULL);
    if (error != 0 || source->scope[0])
        return error;
    print_error("Error",
                "the rescue node has no scope '%s'; check that, and the point of the rescue", name);
    return E_NOT_FOUND;
}

/* Opens the scope of --scope on both sides. */
static int copy_enter(struct copy *copy, const struct arguments *arguments)
{
    struct copy_side *source = &copy->source, *target = &copy->target;
    bool is_root;
    int error = copy_find_source(copy, arguments_flag(arguments, "--scope"), &is_root);
    if (error == 0)
        error = copy_find_scope(target, is_root ? NULL : source->scope, target->scope, NULL);
    if (error != 0 || is_root)
        return error;
    if (!target->scope[0]) {
        print_error("Error", "the target has no scope '%s'; use '%s tenant' if it was deleted",
                    source->scope, copy_verb(copy));
        return E_NOT_FOUND;
    }
    error = copy_side_enter(source, false);
    return error != 0 ? error : copy_side_enter(target, !copy->is_dry);
}

/* ---- the subjects ---- */

static int copy_run_keys(struct copy *copy, const struct arguments *arguments)
{
    /* Such an index would overwrite all newer data, and what this copy has written. */
    if (copy->overwrite_before > copy->target_index + 1) {
        print_error("Error",
                    "%s is after the target's last write, which has index "
                    "%" JSON_INTEGER_FORMAT,
                    copy->is_undo ? "--until" : "--overwrite-before", copy->target_index);
        return E_DENIED;
    }
    int error = copy_enter(copy, arguments);
    error = error != 0 ? error : copy_keys(copy, arguments->list[0]);
    error = error != 0 ? error : copy_cache_report(copy, arguments->list[0]);
    if (error == 0 && copy->is_undo && !copy->is_confirmed)
        copy_deletions_warn(copy, arguments->list[0]);
    if (error != 0 || !copy_report_is_empty(copy))
        return error;
    print_error("Error",
                "the rescue node has no value, counter or blob that begins with '%s' in %s",
                arguments->list[0],
                arguments_flag(arguments, "--scope")
                    ? "this scope"
                    : "root's data; give --scope, or check its rootPrefix");
    print_note("If such keys were deleted before that state, take an earlier point.");
    return E_NOT_FOUND;
}

static int copy_run_queue(struct copy *copy, const struct arguments *arguments)
{
    int error = copy_enter(copy, arguments);
    return error != 0 ? error : copy_queue(copy, arguments->list[0]);
}

static int copy_run_tenant(struct copy *copy, const struct arguments *arguments)
{
    bool is_root;
    int error = copy_find_source(copy, arguments->list[0], &is_root);
    if (error == 0 && is_root) {
        print_error("Error", "this scope is root's data; use '%s keys' and '%s queue'",
                    copy_verb(copy), copy_verb(copy));
        error = E_DENIED;
    }
    if (error != 0)
        return error;
    json_t *except = arguments_flag(arguments, "--api-keys")
                         ? arguments_flag_texts(arguments, "--except")
                         : NULL;
    error = copy_tenant(copy, except, !arguments_flag(arguments, "--no-cache"));
    json_decref(except);
    return error;
}

/* ---- a run ---- */

int copy_check_arguments(const struct copy *copy, const struct arguments *arguments)
{
    if (arguments_flag(arguments, "--except") && !arguments_flag(arguments, "--api-keys")) {
        print_error("Error", "--except needs --api-keys");
        return E_USAGE;
    }
    return copy_check_scope_name(copy->subject == COPY_OF_TENANT
                                     ? arguments->list[0]
                                     : arguments_flag(arguments, "--scope"));
}

static int copy_run_subject(struct copy *copy, const struct arguments *arguments)
{
    char date[CLOCK_RFC3339_BYTES];
    clock_format_rfc3339(copy->date_ms, date);
    if (!copy->is_undo) /* undo has printed it before the replay */
        copy_report_state((uint64_t)copy->before, date);
    if (copy->subject == COPY_OF_KEYS)
        return copy_run_keys(copy, arguments);
    return copy->subject == COPY_OF_QUEUE ? copy_run_queue(copy, arguments)
                                          : copy_run_tenant(copy, arguments);
}

/* -o json shows the report, and none of the many responses. */
int copy_run(struct copy *copy, const char *from, struct client *target,
             const struct arguments *arguments)
{
    const struct options *given = target->options;
    const struct options of_source = {
        .config = from, .root = true, .timeout_ms = given->timeout_ms};
    struct options quiet = *given;
    struct client source;
    quiet.json = false;
    target->options = &quiet;
    copy->is_json = given->json;
    copy->is_again = arguments_flag(arguments, "--again");
    int error = client_init(&source, &of_source);
    error = error != 0 ? error : client_open(&source, true);
    error = error != 0 ? error : copy_open(copy, &source, target);
    error = error != 0 ? error : copy_run_subject(copy, arguments);
    print_progress_end();
    if (error != 0 && copy->is_undo)
        copy->source.key_id[0] = '\0'; /* that node has failed, or is about to be removed */
    copy_close(copy);
    copy_report_end(copy, error);
    client_close(&source);
    target->options = given;
    return error;
}
