/* ready.c - which nodes are ready, and why the others are not. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/config/config.h"
#include "base/error.h"
#include "insic/command.h"
#include "insic/text/print.h"

#define READY_WAIT_FLAG "--wait"
#define READY_WAIT_MAX_MS (24ull * 3600 * 1000)
#define READY_PAUSE_NS (NS_PER_S / 2) /* interval between two rounds of questions */
#define READY_ASK_MS 1000             /* at least this long for each node */
#define READY_STATE "ready"

static json_t *ready_state_of(const struct target *target, const struct http_answer *answer)
{
    if (answer->status == 0)
        return json_sprintf("no response: %s", answer->problem);
    if (target_is_another(target, answer->node))
        return json_sprintf("no response: %s responds at %s instead", answer->node, target->url);
    if (answer->status == 200)
        return json_string(READY_STATE);
    json_t *body = http_answer_json(answer);
    const char *message = json_string_value(json_object_get(body, "message"));
    json_t *reason = message ? json_sprintf("not ready: %s", message)
                             : json_sprintf("no INSI server: HTTP status %ld", answer->status);
    json_decref(body);
    return reason;
}

static bool ready_is(const json_t *row)
{
    return strcmp(json_string_value(json_object_get(row, "state")), READY_STATE) == 0;
}

/* NULL: the node has no row. */
static const json_t *ready_find(const json_t *rows, const char *node)
{
    for (size_t i = 0; i < json_array_size(rows); i++)
        if (strcmp(json_string_value(json_object_get(json_array_get(rows, i), "node")), node) == 0)
            return json_array_get(rows, i);
    return NULL;
}

static void ready_add(json_t *rows, const char *node, json_t *state)
{
    CHECK(json_array_append_new(rows, json_pack("{s:s, s:o}", "node", node, "state", state)) == 0);
}

/* Adds the voters that a node cannot reach, and that the file does not have. A name has no space,
 * but the list may end with " and 5 more". */
static void ready_add_absent(json_t *rows, struct http_answer *answer)
{
    char *save = NULL;
    for (char *name = strtok_r(answer->absent, ",", &save); name;
         name = strtok_r(NULL, ",", &save)) {
        name += strspn(name, " ");
        name[strcspn(name, " ")] = '\0';
        if (!ready_find(rows, name))
            ready_add(rows, name,
                      json_sprintf("not in the configuration: a voter that %s cannot reach",
                                   answer->node));
    }
}

/* Asks all targets at once. Returns a row for each, and for other voters that are down if the
 * question is about the whole cluster. */
static json_t *ready_ask(struct client *client)
{
    const struct targets *targets = &client->targets;
    uint64_t share_ms = client->options->timeout_ms / targets->count;
    struct http_answer *answers = mem_alloc(targets->count * sizeof(*answers));
    json_t *rows = json_array();
    probe_all(client->probe, share_ms > READY_ASK_MS ? share_ms : READY_ASK_MS, answers);
    for (unsigned i = 0; i < targets->count; i++) {
        const struct target *target = &targets->list[i];
        ready_add(rows, target->id ? target->id : target->url, ready_state_of(target, &answers[i]));
        json_t *row = json_array_get(rows, i);
        if (answers[i].is_learner && ready_is(row))
            CHECK(json_object_set_new(row, "learner", json_true()) == 0);
    }
    for (unsigned i = 0; i < targets->count; i++) {
        if (!client->options->target && !client->options->endpoint)
            ready_add_absent(rows, &answers[i]);
        http_answer_fini(&answers[i]);
    }
    free(answers);
    return rows;
}

/* Replaces the rows. Reports a new reason on stderr if the caller is going to wait. Returns whether
 * all are ready. */
static bool ready_update(struct client *client, json_t **rows, bool is_waiting)
{
    json_t *fresh = ready_ask(client), *row;
    size_t index;
    bool all = true;
    json_array_foreach(fresh, index, row)
    {
        const char *node = json_string_value(json_object_get(row, "node"));
        if (is_waiting && !ready_is(row) && !json_equal(row, ready_find(*rows, node)))
            print_note("Waiting for %s: %s", node,
                       json_string_value(json_object_get(row, "state")));
        all &= ready_is(row);
    }
    json_decref(*rows);
    *rows = fresh;
    return all;
}

/* A learner's state is just "ready", because scripts compare it. */
static void ready_print(const json_t *rows, bool as_json)
{
    static const char *const members[] = {"node", "state", NULL};
    static const char *const titles[] = {"NODE", "STATE", NULL};
    if (as_json) {
        print_json_value(stdout, rows);
        putchar('\n');
        return;
    }
    print_table(stdout, rows, members, titles);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        if (json_object_get(row, "learner"))
            print_error("Note", "%s is a learner: it does not vote yet",
                        json_string_value(json_object_get(row, "node")));
    }
}

int command_take_wait(const struct arguments *arguments, uint64_t *out_ms)
{
    const char *wait = arguments_flag(arguments, READY_WAIT_FLAG);
    *out_ms = 0;
    if (wait &&
        (config_parse_duration(slice_text(wait), out_ms) != 0 || *out_ms > READY_WAIT_MAX_MS)) {
        print_error("Error", READY_WAIT_FLAG " must be a duration up to 24h such as 5m, not '%s'",
                    wait);
        return E_USAGE;
    }
    return 0;
}

int command_ready(struct client *client, struct arguments *arguments)
{
    const struct timespec pause = {.tv_nsec = READY_PAUSE_NS};
    uint64_t wait_ms;
    if (command_take_wait(arguments, &wait_ms) != 0)
        return E_USAGE;
    uint64_t deadline_ms = clock_boot_ms() + wait_ms;
    json_t *rows = NULL;
    bool all = ready_update(client, &rows, wait_ms > 0);
    while (!all && clock_boot_ms() < deadline_ms) {
        nanosleep(&pause, NULL);
        all = ready_update(client, &rows, true);
    }
    ready_print(rows, client->options->json);
    json_decref(rows);
    return all ? 0 : E_PEER_DOWN;
}
