/* config_edit.c - see config_edit.h. libyaml would drop the comments, so this works on lines, and
 * then lets the parser judge the result. */
#include "insid-supervisor/config_edit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "insid-supervisor/config_file.h"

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

char *config_edit_add_node(const char *text, const char *name, const struct config_machine *machine)
{
    struct buf out;
    int indent = 0;
    const char *end = config_edit_find_end(text, &indent);
    buf_init(&out, SIZE_MAX / 2); /* the text is bounded, and grows by one section */
    if (end) {
        CHECK(buf_append(&out, text, (size_t)(end - text)) == 0);
        CHECK(end[-1] == '\n' || buf_append_byte(&out, '\n') == 0);
        config_template_add_machine(&out, machine, indent);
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
