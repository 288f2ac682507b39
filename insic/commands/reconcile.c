/* reconcile.c - makes the members of the cluster those of the configuration.
 *
 * Each round reads the state of the cluster and makes what change it can, so any round may fail or
 * be repeated. Nodes join before any member is removed, and a member is only removed while all
 * nodes that stay are voters that answer. So the cluster can lose a node right afterwards.
 */
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "insic/command.h"
#include "insic/text/print.h"

#define RECONCILE_PAUSE_MS 500 /* interval between two rounds */
#define RECONCILE_TEXT_BYTES 768

struct reconcile {
    struct client *client;
    bool prepares; /* --prepare */
    bool is_dry;   /* --dry-run */
    bool has_printed_plan;
    const char *any_node;                   /* --if-up; NULL: not given */
    struct http_answer probes[LIMIT_NODES]; /* this round's responses, indexed by target */
    bool was_member[LIMIT_NODES];           /* in any round, by target */
    bool is_off;                         /* in this round, --if-up has found nothing that listens */
    bool has_removed;                    /* this round removed a member, so another one follows */
    char obstacle[RECONCILE_TEXT_BYTES]; /* why this round has not finished */
    char last_obstacle[RECONCILE_TEXT_BYTES]; /* the one that was reported last */
};

/* Returns E_BUSY: another round may get further. */
__attribute__((format(printf, 2, 3))) static int reconcile_wait(struct reconcile *reconcile,
                                                                const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reconcile->obstacle, sizeof(reconcile->obstacle), format, arguments);
    va_end(arguments);
    return E_BUSY;
}

static const char *reconcile_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text ? text : "";
}

/* Returns 0, E_BUSY, or E_DENIED, which no further round can change. */
static int reconcile_call(struct reconcile *reconcile, const char *path, json_t *body, json_t **out)
{
    json_t *refusal = NULL;
    const struct call call = {.path = path, .body = body, .refusal = &refusal};
    int error = client_call(reconcile->client, &call, out);
    if (error != 0)
        (void)reconcile_wait(reconcile, "%s: %s", path,
                             refusal ? reconcile_text(refusal, "message") : "no response");
    json_decref(refusal);
    return error != 0 && error != E_DENIED ? E_BUSY : error;
}

static int reconcile_change(struct reconcile *reconcile, const char *path, json_t *body)
{
    json_t *answer = NULL;
    int error = reconcile_call(reconcile, path, body, &answer);
    json_decref(answer);
    return error;
}

/* NULL: the cluster has no such member. */
static const json_t *reconcile_find_member(const json_t *members, const char *id)
{
    for (size_t i = 0; i < json_array_size(members); i++)
        if (strcmp(reconcile_text(json_array_get(members, i), "id"), id) == 0)
            return json_array_get(members, i);
    return NULL;
}

/* A member that the configuration lacks; NULL: none. Members that are down go first, because each
 * of them brings the cluster closer to losing its majority. */
static const char *reconcile_find_surplus(const struct config *config, const json_t *members)
{
    const char *found = NULL;
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (!config_find_node(config, reconcile_text(member, "id")) &&
            (!found || strcmp(reconcile_text(member, "state"), "unreachable") == 0))
            found = reconcile_text(member, "id");
    }
    return found;
}

/* Invites the nodes that run outside of the cluster. Returns 0 if all nodes of the configuration
 * are voters that answer.
 *
 * A node that has left since an earlier round stays out: a run with a newer file has removed it,
 * and the node is about to be stopped. */
static int reconcile_gather(struct reconcile *reconcile, const json_t *members)
{
    const struct client *client = reconcile->client;
    int error = 0;
    for (unsigned i = 0; i < client->targets.count && error != E_DENIED; i++) {
        const char *id = client->targets.list[i].id;
        const json_t *member = reconcile_find_member(members, id);
        reconcile->was_member[i] |= member != NULL;
        if (reconcile->probes[i].status == 0) {
            error = reconcile_wait(reconcile, "%s does not respond: %s", id,
                                   reconcile->probes[i].problem);
        } else if (!member && reconcile->was_member[i]) {
            error = reconcile_wait(reconcile, "%s was removed meanwhile", id);
        } else if (!member) {
            error = reconcile_change(reconcile, "/admin/cluster/join",
                                     command_join_body(config_find_node(&client->config, id)));
            if (error == 0)
                error = reconcile_wait(reconcile, "%s has joined, and is not a voter yet", id);
        } else if (strcmp(reconcile_text(member, "state"), "unreachable") == 0) {
            error = reconcile_wait(reconcile, "the leader cannot reach %s", id);
        } else if (strcmp(reconcile_text(member, "role"), "voter") != 0) {
            error = reconcile_wait(reconcile, "%s has joined, and is not a voter yet", id);
        }
    }
    return error;
}

static void reconcile_print_ids(const char *title, const json_t *ids)
{
    fputs(title, stdout);
    for (size_t i = 0; i < json_array_size(ids); i++) {
        putchar(' ');
        print_json_name(stdout, json_array_get(ids, i));
    }
    puts(json_array_size(ids) > 0 ? "" : " none");
}

/* Prints all that the rounds would change. */
static int reconcile_print_plan(struct reconcile *reconcile, const json_t *members)
{
    const struct client *client = reconcile->client;
    json_t *joining = json_array(), *leaving = json_array();
    json_t *plan = json_pack("{s:o, s:o}", "join", joining, "remove", leaving);
    for (unsigned i = 0; i < client->targets.count; i++) {
        const char *id = client->targets.list[i].id;
        if (!reconcile_find_member(members, id))
            json_array_append_new(joining, json_string(id));
        if (reconcile->probes[i].status == 0)
            print_error("Note", "%s does not respond; no member is removed until it does", id);
    }
    for (size_t i = 0; i < json_array_size(members); i++) {
        const char *id = reconcile_text(json_array_get(members, i), "id");
        if (!config_find_node(&client->config, id))
            json_array_append_new(leaving, json_string(id));
    }
    if (client->options->json) {
        print_json_value(stdout, plan);
        putchar('\n');
    } else {
        reconcile_print_ids("Would join:", joining);
        reconcile_print_ids("Would remove:", leaving);
    }
    json_decref(plan);
    reconcile->has_printed_plan = true;
    return 0;
}

static int reconcile_members(struct reconcile *reconcile, const json_t *cluster)
{
    const struct config *config = &reconcile->client->config;
    const json_t *members = json_object_get(cluster, "members");
    const char *leader = reconcile_text(cluster, "leader");
    const char *surplus = reconcile_find_surplus(config, members);
    int error = leader[0] ? 0 : reconcile_wait(reconcile, "the cluster has no leader");
    if (reconcile->is_dry)
        return error != 0 ? error : reconcile_print_plan(reconcile, members);
    error = error != 0 ? error : reconcile_gather(reconcile, members);
    if (!surplus && reconcile->prepares)
        return 0;
    if (error != 0 || !surplus)
        return error;
    if (!config_find_node(config, leader)) {
        error = reconcile_change(reconcile, "/admin/cluster/transfer",
                                 json_pack("{s:s}", "id", config->default_leader));
        if (error != 0)
            return error;
    }
    error = reconcile_change(reconcile, "/admin/cluster/remove", json_pack("{s:s}", "id", surplus));
    if (error != 0)
        return error;
    print_note("Removed %s.", surplus);
    reconcile->has_removed = true;
    return 0;
}

/* No node of the file responds. A server that is silent, or whose certificate is refused, may still
 * run. */
static int reconcile_without_nodes(struct reconcile *reconcile)
{
    struct client *client = reconcile->client;
    if (reconcile->any_node) {
        struct target target = {.url = mem_copy_string(reconcile->any_node)};
        struct http_answer answer;
        const struct http_request request =
            http_probe_request(&target, "/healthz", client->options->timeout_ms);
        (void)http_send(client->http, &request, &answer);
        http_answer_fini(&answer);
        free(target.url);
        reconcile->is_off = answer.is_down;
    }
    return reconcile_wait(reconcile, "%s does not respond: %s", client->targets.list[0].id,
                          reconcile->probes[0].problem);
}

/* E_BUSY, E_DENIED: see obstacle. */
static int reconcile_round(struct reconcile *reconcile)
{
    struct client *client = reconcile->client;
    const char *responding = NULL;
    json_t *cluster = NULL;
    int error;
    probe_all(client->probe, client->options->timeout_ms / 2 + 1, reconcile->probes);
    for (unsigned i = 0; i < client->targets.count; i++) {
        long status = reconcile->probes[i].status;
        if (status == 200 || (status != 0 && !responding)) /* a ready node knows the leader */
            responding = client->targets.list[i].id;
        http_answer_fini(&reconcile->probes[i]);
    }
    if (!responding)
        return reconcile_without_nodes(reconcile);
    client_prefer(client, responding);
    error = reconcile_call(reconcile, "/admin/cluster", NULL, &cluster);
    error = error != 0 ? error : reconcile_members(reconcile, cluster);
    json_decref(cluster);
    return error;
}

/* A cluster counts as off only if every round until the deadline finds it so. In a new pod, name
 * lookups and network policies may fail at first, with the same symptoms. */
static int reconcile_run(struct reconcile *reconcile, uint64_t deadline_ms)
{
    for (bool stays_off = true;;) {
        reconcile->has_removed = reconcile->is_off = false;
        int error = reconcile_round(reconcile);
        stays_off = stays_off && reconcile->is_off;
        if (reconcile->has_removed)
            continue;
        if (stays_off && clock_boot_ms() >= deadline_ms) {
            print_note("No node runs, so nothing was changed.");
            return 0;
        }
        if (error != E_BUSY || clock_boot_ms() >= deadline_ms)
            return error;
        if (strcmp(reconcile->obstacle, reconcile->last_obstacle) != 0)
            print_note("Waiting: %s", reconcile->obstacle);
        memcpy(reconcile->last_obstacle, reconcile->obstacle, sizeof(reconcile->obstacle));
        (void)poll(NULL, 0, RECONCILE_PAUSE_MS);
    }
}

int command_reconcile(struct client *client, struct arguments *arguments)
{
    uint64_t wait_ms;
    if (client->options->target || client->options->endpoint) {
        print_error("Error", "reconcile asks all nodes of the configuration: leave out --target, "
                             "--endpoint and INSI_ENDPOINT");
        return E_USAGE;
    }
    if (command_take_wait(arguments, &wait_ms) != 0)
        return E_USAGE;
    struct reconcile *reconcile = mem_alloc(sizeof(*reconcile));
    reconcile->client = client;
    reconcile->prepares = arguments_flag(arguments, "--prepare") != NULL;
    reconcile->is_dry = arguments_flag(arguments, "--dry-run") != NULL;
    reconcile->any_node = arguments_flag(arguments, "--if-up");
    int error = reconcile_run(reconcile, clock_boot_ms() + wait_ms);
    if (error != 0)
        print_error("Error", "%s", reconcile->obstacle);
    else if (!reconcile->has_printed_plan)
        puts(client->options->json ? "{\"status\":\"ok\"}" : "OK");
    free(reconcile);
    return error;
}
