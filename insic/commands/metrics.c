/* metrics.c - the metrics of one node. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "insic/command.h"
#include "insic/text/print.h"

/* Adds a line such as `insi_subscribers 3` to an object: {"insi_subscribers":3}. */
static void metrics_add(json_t *object, const char *line, size_t len)
{
    const char *space = memrchr(line, ' ', len);
    if (!space)
        return;
    double value = strtod(space + 1, NULL);
    json_t *number =
        value == (double)(json_int_t)value ? json_integer((json_int_t)value) : json_real(value);
    char *name = mem_copy(line, (size_t)(space - line) + 1);
    name[space - line] = '\0';
    CHECK(json_object_set_new(object, name, number) == 0);
    free(name);
}

/* Comments name their metric in the second word: "# HELP insi_subscribers ...". */
static bool metrics_wants(const char *line, size_t len, const char *name)
{
    static const char comment[] = "# HELP ";
    const size_t comment_len = sizeof(comment) - 1;
    if (len > comment_len && line[0] == '#') {
        line += comment_len;
        len -= comment_len;
    }
    return len >= strlen(name) && memcmp(line, name, strlen(name)) == 0;
}

int command_metrics(struct client *client, struct arguments *arguments)
{
    json_t *answer = NULL, *object = json_object();
    const char *name = arguments->count > 0 ? arguments->list[0] : "";
    const struct call call = {.path = "/metrics", .is_text = true};
    int error = client_call(client, &call, &answer);
    const char *line = error != 0 ? "" : json_string_value(answer);
    for (const char *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
        size_t len = (size_t)(end - line);
        if (!metrics_wants(line, len, name))
            continue;
        if (!client->options->json) {
            print_printable(stdout, slice_of(line, len)); /* tenants choose the names of queues */
            putchar('\n');
        } else if (line[0] != '#') {
            metrics_add(object, line, len);
        }
    }
    if (error == 0 && client->options->json) {
        print_json_value(stdout, object);
        putchar('\n');
    }
    json_decref(object);
    json_decref(answer);
    return error;
}
