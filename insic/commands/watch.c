/* watch.c - watch: prints the changes of keys, or runs a command for each. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/hash.h"
#include "insic/child/child.h"
#include "insic/command.h"
#include "insic/net/following.h"
#include "insic/net/url.h"
#include "insic/text/json_text.h"
#include "insic/text/json_tree.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"
#include "insic/text/value.h"

#define WATCH_QUERY_BYTES_MAX (1u << 20)
#define WATCH_VARIABLE_BYTES_MAX (100u << 10) /* the system allows 128 KiB */
#define WATCH_TIMEOUT_MS 2000 /* a short command is not stopped in the middle of its work */

/* After a reset, the server sends the whole state again. insic remembers what it has reported, so
 * it reports only the difference. */
struct watch {
    struct following following;
    char *const *words; /* the command; NULL: print lines */
    bool ends_line;     /* --newline */
    json_t *known;      /* maps each existing key to the hash of its last reported value */
    json_t *old;        /* `known` from before a reset, less the keys received again */
    bool knows_all;     /* known has all keys: the state was sent since the beginning */
    int status;         /* exit status of a command that cannot run */
};

/* ---- the command ---- */

static void watch_set_variables(const char *kind, const char *key, struct slice value)
{
    bool fits = value.len <= WATCH_VARIABLE_BYTES_MAX && !memchr(value.data, '\0', value.len);
    CHECK(setenv("INSI_KIND", kind, 1) == 0 && setenv("INSI_KEY", key, 1) == 0);
    CHECK((fits ? setenv("INSI_VALUE", value.data, 1) : unsetenv("INSI_VALUE")) == 0);
}

/* A command that fails does not end insic, but one that cannot run does. A signal ends insic only
 * after the command. Otherwise the command would still run when the next insic starts one. */
static int watch_run(struct watch *watch, const char *kind, const char *key, struct slice value)
{
    struct child child = {.words = watch->words,
                          .input = child_open_input(value, watch->ends_line),
                          .patience_ms = WATCH_TIMEOUT_MS,
                          .leaves_rest = true};
    watch_set_variables(kind, key, value);
    watch->status = child_start(&child);
    if (watch->status == 0)
        child_wait(&child);
    close(child.input);
    child_unblock(child.signal);
    if (watch->status != 0 || child.is_cut)
        return E_IO;
    if (WIFSIGNALED(child.status))
        print_error("Error", "signal %d ended '%s' for key '%s'", WTERMSIG(child.status),
                    watch->words[0], key);
    else if (WEXITSTATUS(child.status) != 0)
        print_error("Error", "'%s' failed for key '%s' with status %d", watch->words[0], key,
                    WEXITSTATUS(child.status));
    return 0;
}

/* ---- changes ---- */

static int watch_report(struct watch *watch, const char *kind, const char *key, struct slice value)
{
    if (watch->words)
        return watch_run(watch, kind, key, value);
    printf("%s\t", kind);
    terminal_print_name(stdout, slice_text(key));
    if (strcmp(kind, "set") == 0) {
        putchar('\t');
        fwrite(value.data, 1, value.len, stdout);
    }
    putchar('\n');
    return 0;
}

static bool watch_forget(json_t *keys, const char *key)
{
    return keys && json_object_del(keys, key) == 0;
}

/* A key that was set to the same value while insic was away is not a change. */
static int watch_take_value(struct watch *watch, const char *key, struct slice value)
{
    json_int_t hash = (json_int_t)hash_crc64(0, value.data, value.len);
    const json_t *old = watch->old ? json_object_get(watch->old, key) : NULL;
    bool is_same = old && json_integer_value(old) == hash;
    watch_forget(watch->old, key);
    CHECK(json_object_set_new_nocheck(watch->known, key, json_integer(hash)) == 0);
    return is_same ? 0 : watch_report(watch, "set", key, value);
}

/* The server may repeat that an entry has expired. */
static int watch_take_end(struct watch *watch, const char *key, const char *kind)
{
    bool was_known = watch_forget(watch->known, key);
    was_known |= watch_forget(watch->old, key);
    return was_known || !watch->knows_all ? watch_report(watch, kind, key, slice_of("", 0)) : 0;
}

static int watch_take_change(struct watch *watch, json_t *change)
{
    const char *key = json_string_value(json_object_get(change, "key"));
    const json_t *value = json_object_get(change, "value");
    if (!key || !value_decode(change))
        return client_refuse_answer();
    if (json_is_true(json_object_get(change, "evicted")))
        return watch_take_end(watch, key, "evicted");
    if (json_is_true(json_object_get(change, "deleted")))
        return watch_take_end(
            watch, key, json_is_true(json_object_get(change, "expired")) ? "expired" : "deleted");
    if (json_is_string(value))
        return watch_take_value(watch, key,
                                slice_of(json_string_value(value), json_string_length(value)));
    char *text = value ? json_dumps(value, JSON_ENCODE_ANY) : NULL;
    int error = text ? watch_take_value(watch, key, slice_text(text)) : client_refuse_answer();
    free(text);
    return error;
}

static void watch_reset(struct watch *watch)
{
    const struct following *following = &watch->following;
    if (following->resumes && !watch->knows_all) /* so nobody can report what was deleted */
        print_error("Reset",
                    "not all changes after index %" PRIu64
                    " are retained; the keys that exist follow",
                    following->position.index);
    watch->following.resumes = false;
    watch->knows_all = true;
    if (watch->old) /* the last state was not complete */
        CHECK(json_object_update(watch->known, watch->old) == 0);
    json_decref(watch->old);
    watch->old = watch->known;
    watch->known = json_object();
}

/* The state is complete. Keys that are not in it were deleted while insic was away. */
static int watch_end_reset(struct watch *watch)
{
    const char *key;
    json_t *hash, *old = watch->old;
    int error = 0;
    watch->old = NULL;
    json_object_foreach(old, key, hash)
    {
        error = error != 0 ? error : watch_report(watch, "deleted", key, slice_of("", 0));
    }
    json_decref(old);
    return error;
}

static int watch_take_frame(struct watch *watch, struct slice text, const json_t *frame)
{
    const json_t *index = json_object_get(frame, "index");
    json_t *changes = json_object_get(frame, "changes"), *change;
    size_t i;
    int error = json_is_array(changes) ? 0 : client_refuse_answer();
    if (json_is_true(json_object_get(frame, "reset")))
        watch_reset(watch);
    if (watch->following.client->options->json && !watch->words) {
        print_json_line(stdout, text);
    } else {
        json_array_foreach(changes, i, change)
        {
            error = error != 0 ? error : watch_take_change(watch, change);
        }
        if (error == 0 && index && watch->old)
            error = watch_end_reset(watch);
    }
    if (error == 0 && index)
        following_reach(&watch->following, position_at((uint64_t)json_integer_value(index)));
    watch->following.has_moved = true;
    return error;
}

static int watch_on_event(void *arg, const struct sse_event *event)
{
    struct watch *watch = arg;
    uint64_t index;
    if (!event->has_data) {
        watch->following.resumes = json_text_u64(event->id, &index);
        if (watch->following.resumes)
            following_reach(&watch->following, position_at(index));
        return 0;
    }
    json_t *frame = json_tree_read(event->data, nullptr);
    int error = frame ? watch_take_frame(watch, event->data, frame) : client_refuse_answer();
    json_decref(frame);
    return error;
}

/* ---- the request ---- */

static int watch_take_arguments(struct watch *watch, const struct arguments *arguments)
{
    const char *after = arguments_flag(arguments, "--after");
    uint64_t index = 0;
    if (arguments->count > 1 && arguments_check_command(arguments) != 0)
        return E_USAGE;
    if (after && !json_text_u64(slice_text(after), &index)) {
        print_error("Error", "--after must be an index such as 42, not '%s'", after);
        return E_USAGE;
    }
    watch->ends_line = arguments_flag(arguments, "--newline");
    if (watch->ends_line && arguments->count == 1) {
        print_error("Error", "--newline needs a command");
        return E_USAGE;
    }
    if (after)
        following_reach(&watch->following, position_at(index));
    if (arguments->count > 1)
        watch->words = (char *const *)arguments->list + 1;
    return 0;
}

static void watch_encode(struct buf *query, const struct arguments *arguments)
{
    const char *of = arguments_flag(arguments, "--of");
    url_add_text(query, arguments_flag(arguments, "--exact") ? "key" : "prefix",
                 arguments->list[0]);
    if (of)
        url_add_text(query, "of", of);
    CHECK(buf_append_byte(query, '\0') == 0);
}

int command_watch(struct client *client, struct arguments *arguments)
{
    struct watch watch = {.following = {.client = client,
                                        .path = CLIENT_API "/watch",
                                        .on_event = watch_on_event,
                                        .arg = &watch}};
    struct buf query;
    int error = watch_take_arguments(&watch, arguments);
    if (error != 0)
        return error;
    buf_init(&query, WATCH_QUERY_BYTES_MAX);
    watch_encode(&query, arguments);
    watch.following.query = (const char *)query.data;
    watch.known = json_object();
    if (watch.words)
        child_split();
    print_end_on_signals();
    if (watch.words)
        child_unblock(0);
    error = following_run(&watch.following);
    json_decref(watch.known);
    json_decref(watch.old);
    buf_fini(&query);
    return watch.status ? -watch.status : error;
}
