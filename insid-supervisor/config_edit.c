/* config_edit.c - see config_edit.h. libyaml would drop the comments, so this works on lines, and
 * then lets the parser judge the result. */
#include "insid-supervisor/config_edit.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "insid-supervisor/config_file.h"

static const struct config_edit_setting {
    const char *key;
    size_t offset;
} config_edit_settings[] = {{"raftBinding", offsetof(struct config_node, raft)},
                            {"httpBinding", offsetof(struct config_node, http)},
                            {"adminBinding", offsetof(struct config_node, admin)},
                            {"raftAddress", offsetof(struct config_node, raft_address)},
                            {"httpAddress", offsetof(struct config_node, http_address)}};
#define CONFIG_EDIT_SETTINGS (sizeof(config_edit_settings) / sizeof(config_edit_settings[0]))

static const struct config_address *config_edit_address(const struct config_node *node,
                                                        const struct config_edit_setting *setting)
{
    return (const void *)((const char *)node + setting->offset);
}

int config_edit_parse(struct config *config, const char *text, const char *name)
{
    static const struct config_reading reading = {.role = CONFIG_FOR_CTL};
    return config_read(config, slice_text(text), name, &reading, config_file_to_stderr, NULL);
}

static const char *config_edit_next_line(const char *line)
{
    line += strcspn(line, "\n");
    return *line ? line + 1 : line;
}

/* Returns the end of the last line in the section of the nodes, and the indent of their ids.
 * Returns NULL if the nodes do not stand on lines of their own. */
static const char *config_edit_find_end(const char *text, int *indent)
{
    const char *line = text, *end = NULL;
    while (*line && strncmp(line, "nodes:", strlen("nodes:")) != 0)
        line = config_edit_next_line(line);
    if (!*line || line[strcspn(line, "{#\n")] == '{')
        return NULL;
    for (line = config_edit_next_line(line); *line; line = config_edit_next_line(line)) {
        const size_t spaces = strspn(line, " ");
        if (strchr("#\r\n", line[spaces]))
            continue;
        if (spaces == 0)
            break;
        if (!end)
            *indent = (int)spaces;
        end = config_edit_next_line(line);
    }
    return end;
}

static bool config_edit_has_node(const char *text, const char *name, const char *id)
{
    struct config config;
    if (config_edit_parse(&config, text, name) != 0)
        return false;
    const bool has = config_find_node(&config, id) != NULL;
    config_fini(&config);
    return has;
}

/* Returns the port that all nodes have for the setting that begins this line, or 0. */
static unsigned config_edit_common_port(const struct config *model, const char *line)
{
    for (size_t i = 0; i < CONFIG_EDIT_SETTINGS; i++) {
        const struct config_edit_setting *setting = &config_edit_settings[i];
        if (strncmp(line, setting->key, strlen(setting->key)) != 0)
            continue;
        const unsigned port = config_edit_address(&model->nodes[0], setting)->port;
        for (unsigned j = 1; j < model->node_count; j++)
            if (config_edit_address(&model->nodes[j], setting)->port != port)
                return 0;
        return port;
    }
    return 0;
}

static void config_edit_add_section(struct buf *out, const struct config_machine *machine,
                                    int indent, const struct config *model)
{
    struct buf section;
    buf_init(&section, out->max);
    config_template_add_machine(&section, machine, indent);
    CHECK(buf_append_byte(&section, '\0') == 0);
    for (char *rest = (char *)section.data; *rest;) {
        const char *line = strsep(&rest, "\n");
        const unsigned port = config_edit_common_port(model, line + strspn(line, " "));
        if (port != 0)
            buf_printf(out, "%.*s:%u\"\n", (int)(strrchr(line, ':') - line), line, port);
        else
            buf_printf(out, "%s\n", line);
    }
    CHECK(out->error == 0);
    buf_fini(&section);
}

char *config_edit_add_node(const char *text, const char *name, const struct config_machine *machine,
                           const struct config *model)
{
    struct buf out;
    int indent = 0;
    const char *end = config_edit_find_end(text, &indent);
    buf_init(&out, SIZE_MAX / 2); /* the text is bounded, and grows by one section */
    if (end) {
        CHECK(buf_append(&out, text, (size_t)(end - text)) == 0);
        CHECK(end[-1] == '\n' || buf_append_byte(&out, '\n') == 0);
        config_edit_add_section(&out, machine, indent, model);
        CHECK(buf_append(&out, end, strlen(end) + 1) == 0);
        if (config_edit_has_node((const char *)out.data, name, machine->id))
            return (char *)out.data;
    }
    buf_fini(&out);
    fprintf(stderr,
            "insid: cannot add %s to %s; write its section into that file yourself, and repeat "
            "the command\n",
            machine->id, name);
    return NULL;
}

static bool config_edit_is_like(const struct config_address *own,
                                const struct config_address *other)
{
    return other->host && own->port == other->port &&
           (!config_is_any_host(own->host) || strcmp(own->host, other->host) == 0);
}

void config_edit_note_unlike(const struct config_node *node, const struct config *model)
{
    for (size_t i = 0; i < CONFIG_EDIT_SETTINGS; i++) {
        char text[CONFIG_ADDRESS_BYTES];
        const struct config_edit_setting *setting = &config_edit_settings[i];
        const struct config_address *own = config_edit_address(node, setting);
        bool is_like = !own->host;
        for (unsigned j = 0; !is_like && j < model->node_count; j++)
            is_like = config_edit_is_like(own, config_edit_address(&model->nodes[j], setting));
        if (is_like)
            continue;
        CHECK(config_print_address(text, sizeof(text), own->host, own->port) == 0);
        fprintf(stderr,
                "insid: warning: %s.%s is %s, unlike that of the other nodes; if that is wrong, "
                "change it in each cluster.yaml\n",
                node->id, setting->key, text);
    }
}
