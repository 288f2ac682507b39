/* cluster.c - the members of the cluster, and join. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "insic/command.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"

/* Peers reach the node at its binding, or at clientDomain if it listens on all addresses. */
json_t *command_join_body(const struct config_node *node)
{
    const char *host = node->raft_address.host;
    char text[CONFIG_ADDRESS_BYTES];
    if (node->client_domain[0] && (strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0))
        host = node->client_domain;
    CHECK(config_print_address(text, sizeof(text), host, node->raft_address.port) == 0);
    return json_pack("{s:s, s:s}", "id", node->id, "raft_address", text);
}

static const struct config_node *cluster_find_node(const struct client *client, const char *id)
{
    const struct config_node *node = config_find_node(&client->config, id);
    if (!node)
        target_refuse_node(&client->config, "", id);
    return node;
}

int command_join(struct client *client, struct arguments *arguments)
{
    const struct config_node *leader = cluster_find_node(client, arguments->list[0]);
    const struct config_node *follower =
        leader ? cluster_find_node(client, arguments->list[1]) : NULL;
    if (!follower)
        return E_USAGE;
    if (leader == follower) {
        print_error("Error", "a node cannot join itself");
        return E_USAGE;
    }
    const struct call call = {.path = "/admin/cluster/join", .body = command_join_body(follower)};
    client_prefer(client, leader->id);
    return client_call_ok(client, &call);
}

/* A member's level and version are null before the first contact. */
static void cluster_name_unknown(const json_t *list)
{
    static const char *const names[] = {"level", "version"};
    size_t index;
    json_t *member;
    json_array_foreach(list, index, member)
    {
        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
            const json_t *value = json_object_get(member, names[i]);
            if (json_is_null(value))
                CHECK(json_object_set_new(member, names[i], json_string("unknown")) == 0);
        }
    }
}

/* ---- tables ---- */

struct cluster_column {
    const char *member, *title;
    void (*print)(char out[AMOUNT_BYTES], uint64_t amount); /* NULL: the value as it is */
};

#define CLUSTER_COLUMNS_MAX 16

static void cluster_print_number(char out[AMOUNT_BYTES], uint64_t number)
{
    snprintf(out, AMOUNT_BYTES, "%" PRIu64, number);
}

static const struct cluster_column cluster_members[] = {
    {"id", "ID", NULL},
    {"raft_address", "RAFT", NULL},
    {"http_address", "HTTP", NULL},
    {"role", "ROLE", NULL},
    {"state", "STATE", NULL},
    {"match_index", "MATCH", NULL},
    {"lag", "LAG", NULL},
    {"level", "LEVEL", NULL},
    {"version", "VERSION", NULL},
    {"data_bytes", "DATA", amount_print_size},
    {"snapshot_age_seconds", "SNAPSHOT", amount_print_duration},
    {NULL, NULL, NULL},
};

static const struct cluster_column cluster_load[] = {
    {"time", "TIME", NULL}, /* not on a terminal */
    {"id", "ID", NULL},
    {"state", "STATE", NULL},
    {"lag", "LAG", NULL},
    {"reads_per_second", "READS/S", cluster_print_number},
    {"read_p50_us", "P50", amount_print_latency},
    {"read_p99_us", "P99", amount_print_latency},
    {"writes_per_second", "WRITES/S", cluster_print_number},
    {"write_p50_us", "P50", amount_print_latency},
    {"write_p99_us", "P99", amount_print_latency},
    {"memory_bytes", "MEMORY", amount_print_size},
    {"data_bytes", "DATA", amount_print_size},
    {NULL, NULL, NULL},
};

static_assert(sizeof(cluster_members) <= sizeof(struct cluster_column[CLUSTER_COLUMNS_MAX]) &&
                  sizeof(cluster_load) <= sizeof(struct cluster_column[CLUSTER_COLUMNS_MAX]),
              "raise CLUSTER_COLUMNS_MAX");

/* A node that is down reports no figures. */
static void cluster_word_figure(json_t *member, const struct cluster_column *column)
{
    const json_t *figure = json_object_get(member, column->member);
    char text[AMOUNT_BYTES] = "-";
    if (json_is_integer(figure) && json_integer_value(figure) >= 0)
        column->print(text, (uint64_t)json_integer_value(figure));
    if (json_is_object(member))
        CHECK(json_object_set_new(member, column->member, json_string(text)) == 0);
}

static void cluster_print_table(const json_t *list, const struct cluster_column *columns,
                                bool with_titles)
{
    const char *members[CLUSTER_COLUMNS_MAX] = {NULL}, *titles[CLUSTER_COLUMNS_MAX] = {NULL};
    json_t *member;
    size_t index;
    for (size_t i = 0; columns[i].member; i++) {
        members[i] = columns[i].member;
        titles[i] = columns[i].title;
        json_array_foreach(list, index, member)
        {
            if (columns[i].print)
                cluster_word_figure(member, &columns[i]);
        }
    }
    if (with_titles)
        print_table(stdout, list, members, titles);
    else
        print_rows(stdout, list, members, titles, nullptr);
}

/* Prints the level of the cluster if the levels of its members differ. */
static void cluster_print_level(const json_t *answer, const json_t *list)
{
    const json_t *at = json_object_get(answer, "level");
    size_t index;
    json_t *member;
    if (!json_is_integer(at))
        return;
    json_array_foreach(list, index, member)
    {
        const json_t *level = json_object_get(member, "level");
        if (json_equal(level, at))
            continue;
        print_note("The cluster is at level %lld: see docs/operations/upgrade.md.",
                   (long long)json_integer_value(at));
        return;
    }
}

static int cluster_print(const json_t *answer)
{
    const json_t *list = json_object_get(answer, "members");
    const char *leader = json_string_value(json_object_get(answer, "leader"));
    const char *node = json_string_value(json_object_get(json_object_get(answer, "node"), "id"));
    if (!json_is_array(list) || !leader || !node)
        return client_refuse_answer();
    cluster_name_unknown(list);
    cluster_print_table(list, cluster_members, true);
    cluster_print_level(answer, list);
    if (!leader[0])
        print_note("No leader is known; this is the view of %s.", node);
    return 0;
}

/* ---- watching ---- */

#define CLUSTER_WATCH_MS 1000
#define CLUSTER_CLEAR "\033[H\033[J" /* the terminal, from its first line on */

/* Prints a new table on a terminal, and otherwise more rows of one table. */
static int cluster_print_load(const json_t *answer, bool is_first)
{
    const json_t *list = json_object_get(answer, "members");
    char time[CLOCK_RFC3339_BYTES];
    json_t *member;
    size_t index;
    if (!json_is_array(list))
        return client_refuse_answer();
    if (isatty(STDOUT_FILENO)) {
        (void)terminal_write_raw(STDOUT_FILENO, slice_text(CLUSTER_CLEAR));
        cluster_print_table(list, cluster_load + 1, true);
        return 0;
    }
    clock_format_rfc3339(clock_wall_ms(), time);
    json_array_foreach(list, index, member)
    {
        (void)json_object_set_new(member, "time", json_string(time)); /* if it is an object */
    }
    cluster_print_table(list, cluster_load, is_first);
    return 0;
}

static int cluster_poll(struct client *client, bool is_first)
{
    json_t *answer = NULL;
    const struct call call = {.path = "/admin/cluster"};
    int error = client_call(client, &call, &answer);
    if (error == 0 && !client->options->json)
        error = cluster_print_load(answer, is_first);
    json_decref(answer);
    return error;
}

/* Nodes may be down for a while, so only the first call's error and a refused token end insic. */
static int cluster_watch(struct client *client)
{
    uint64_t next_ms = clock_boot_ms();
    print_end_on_signals();
    for (bool is_first = true;; is_first = false) {
        int error = cluster_poll(client, is_first);
        if (error != 0 && (is_first || error == E_DENIED))
            return error;
        if (print_finish() != 0)
            return print_reader_is_gone() ? 0 : E_IO;
        uint64_t now_ms = clock_boot_ms();
        next_ms = next_ms + CLUSTER_WATCH_MS > now_ms ? next_ms + CLUSTER_WATCH_MS : now_ms;
        usleep((useconds_t)(next_ms - now_ms) * 1000);
    }
}

int command_cluster(struct client *client, struct arguments *arguments)
{
    json_t *answer = NULL;
    const struct call call = {.path = "/admin/cluster"};
    if (arguments_flag(arguments, "--watch"))
        return cluster_watch(client);
    int error = client_call(client, &call, &answer);
    if (error != 0)
        return error;
    if (!client->options->json)
        error = cluster_print(answer);
    json_decref(answer);
    return error;
}
