/* copy.c - the commands that bring data back from a rescue node. They check all their input before
 * they write. insic/copy/ does the work. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/hash.h"
#include "insic/command.h"
#include "insic/copy/keys.h"
#include "insic/copy/queue.h"
#include "insic/copy/tenant.h"
#include "insic/print.h"

typedef int copy_run_fn(struct copy *copy, const struct arguments *arguments);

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
        print_error("Error", "the target has no scope '%s'; use 'copy tenant' if it was deleted",
                    source->scope);
        return E_NOT_FOUND;
    }
    error = copy_side_enter(source, false);
    return error != 0 ? error : copy_side_enter(target, !copy->is_dry);
}

/* ---- results ---- */

static uint64_t copy_total(const struct copy_count *count)
{
    return count->copied + count->overwritten + count->kept;
}

static bool copy_is_empty(const struct copy *copy)
{
    for (enum copy_kind kind = 0; kind < COPY_KINDS; kind++)
        if (copy_total(&copy->counts[kind]) > 0)
            return false;
    return true;
}

static void copy_print_json(const struct copy *copy)
{
    json_t *result =
        json_pack("{s:s?, s:b}", "scope", copy->target.scope[0] ? copy->target.scope : NULL,
                  "dry_run", copy->is_dry);
    for (enum copy_kind kind = 0; kind < COPY_KINDS; kind++) {
        const struct copy_count *count = &copy->counts[kind];
        json_t *numbers =
            json_pack("{s:I, s:I, s:I}", "copied", (json_int_t)count->copied, "overwritten",
                      (json_int_t)count->overwritten, "kept", (json_int_t)count->kept);
        CHECK(json_object_set_new(result, copy_kind_names[kind], numbers) == 0);
    }
    print_json_value(stdout, result);
    putchar('\n');
    json_decref(result);
}

static void copy_print_text(const struct copy *copy)
{
    if (copy->is_tenant && copy->target.scope[0])
        printf("scope: %s\n", copy->target.scope);
    for (enum copy_kind kind = 0; kind < COPY_KINDS; kind++) {
        const struct copy_count *count = &copy->counts[kind];
        if (copy_total(count) == 0)
            continue;
        printf("%s: %" PRIu64 " %s, ", copy_kind_names[kind], count->copied,
               copy->is_dry ? "to copy" : "copied");
        if (copy->overwrite_before > 0)
            printf("%" PRIu64 " %s, ", count->overwritten,
                   copy->is_dry ? "to overwrite" : "overwritten");
        printf("%" PRIu64 " %s\n", count->kept, copy->is_dry ? "to keep" : "kept");
    }
}

static void copy_print(const struct copy *copy, bool is_json, int error)
{
    print_progress_end();
    if (error != 0 && copy_is_empty(copy))
        return;
    (is_json ? copy_print_json : copy_print_text)(copy);
    if (error != 0 && !copy->is_dry)
        print_note("The copy is not complete. Remove the cause, and run the same command again.");
    else if (error == 0 && !is_json)
        puts(copy->is_dry ? "Dry run: nothing was copied" : "OK");
}

/* ---- the commands ---- */

/* -o json shows the counts, and none of the many responses. */
static int copy_run(struct client *target, const struct arguments *arguments, struct copy *copy,
                    copy_run_fn *run)
{
    const struct options *given = target->options;
    const struct options from = {.config = arguments_flag(arguments, "--from"),
                                 .root = true,
                                 .timeout_ms = given->timeout_ms};
    struct options quiet = *given;
    struct client source;
    if (!from.config || !from.config[0]) {
        print_error("Error", "--from must name the configuration of a rescue node");
        return E_USAGE;
    }
    quiet.json = false;
    target->options = &quiet;
    copy->is_dry = arguments_flag(arguments, "--dry-run");
    int error = client_open(&source, &from, true);
    error = error != 0 ? error : copy_open(copy, &source, target);
    error = error != 0 ? error : run(copy, arguments);
    print_progress_end();
    copy_close(copy);
    copy_print(copy, given->json, error);
    client_close(&source);
    target->options = given;
    return error;
}

static int copy_run_keys(struct copy *copy, const struct arguments *arguments)
{
    /* Such an index would overwrite all newer data, and what this copy has written. */
    if (copy->overwrite_before > copy->target_index + 1) {
        print_error("Error",
                    "--overwrite-before is after the target's last write, which has index "
                    "%" JSON_INTEGER_FORMAT,
                    copy->target_index);
        return E_DENIED;
    }
    int error = copy_enter(copy, arguments);
    error = error != 0 ? error : copy_keys(copy, arguments->list[0]);
    if (error != 0 || !copy_is_empty(copy))
        return error;
    print_error("Error", "the rescue node has no key that begins with '%s' in %s",
                arguments->list[0],
                arguments_flag(arguments, "--scope")
                    ? "this scope"
                    : "root's data; give --scope, or check its rootPrefix");
    return E_NOT_FOUND;
}

int command_copy_keys(struct client *client, struct arguments *arguments)
{
    json_t *index;
    int error = arguments_flag_number(arguments, "--overwrite-before", &index);
    struct copy copy = {.overwrite_before = json_integer_value(index)};
    if (index && copy.overwrite_before == 0) {
        print_error("Error", "--overwrite-before must be an index above 0");
        error = E_USAGE;
    }
    json_decref(index);
    error = error != 0 ? error : arguments_refuse_flags(arguments, "copy keys", 0, 1);
    error = error != 0 ? error : copy_check_scope_name(arguments_flag(arguments, "--scope"));
    return error != 0 ? error : copy_run(client, arguments, &copy, copy_run_keys);
}

static int copy_run_queue(struct copy *copy, const struct arguments *arguments)
{
    int error = copy_enter(copy, arguments);
    return error != 0 ? error : copy_queue(copy, arguments->list[0]);
}

int command_copy_queue(struct client *client, struct arguments *arguments)
{
    int error = copy_check_scope_name(arguments_flag(arguments, "--scope"));
    return error != 0 ? error : copy_run(client, arguments, &(struct copy){0}, copy_run_queue);
}

static int copy_run_tenant(struct copy *copy, const struct arguments *arguments)
{
    bool is_root;
    int error = copy_find_source(copy, arguments->list[0], &is_root);
    if (error == 0 && is_root) {
        print_error("Error", "this scope is root's data; use 'copy keys' and 'copy queue'");
        error = E_DENIED;
    }
    if (error != 0)
        return error;
    json_t *except = arguments_flag(arguments, "--api-keys")
                         ? arguments_flag_texts(arguments, "--except")
                         : NULL;
    error = copy_tenant(copy, except);
    json_decref(except);
    return error;
}

int command_copy_tenant(struct client *client, struct arguments *arguments)
{
    if (arguments_flag(arguments, "--except") && !arguments_flag(arguments, "--api-keys")) {
        print_error("Error", "--except needs --api-keys");
        return E_USAGE;
    }
    int error = copy_check_scope_name(arguments->list[0]);
    return error != 0 ? error : copy_run(client, arguments, &(struct copy){0}, copy_run_tenant);
}
