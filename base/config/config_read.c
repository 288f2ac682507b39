/* config_read.c - reads the file that people write, as this machine's data needs it. */
#include <stdio.h>
#include <unistd.h>

#include "base/config/config_table.h"
#include "base/path.h"

static void config_ignore(const char *message, void *arg)
{
    (void)message;
    (void)arg;
}

enum data_age { DATA_NONE, DATA_OLD, DATA_NEW };

/* Returns whether the data of a node on this machine was created by release 0.1.0. */
static enum data_age config_data_age(const struct config *config, const char *node)
{
    struct node_paths paths;
    char mark[PATH_BYTES + sizeof(PATH_FILLED_IN)];
    if (path_of_node(&paths, config, node) != 0)
        return DATA_NONE;
    snprintf(mark, sizeof(mark), "%s/" PATH_FILLED_IN, paths.data);
    if (access(mark, F_OK) == 0)
        return DATA_NEW;
    return access(paths.log, F_OK) == 0 ? DATA_OLD : DATA_NONE;
}

/* A node without data follows the other nodes on this machine, because they share its secrets. */
static bool config_is_old(struct slice text, const struct config_reading *reading)
{
    struct config config;
    enum data_age age = DATA_NONE;
    if (config_parse(&config, text, "", config_ignore, NULL) != 0)
        return false; /* release 0.1.0 refuses it too */
    if (reading->node && config_find_node(&config, reading->node))
        age = config_data_age(&config, reading->node);
    for (unsigned i = 0; i < config.node_count && age == DATA_NONE; i++)
        age = config_data_age(&config, config.nodes[i].id);
    config_fini(&config);
    return age == DATA_OLD;
}

int config_read(struct config *config, struct slice text, const char *name,
                const struct config_reading *reading, config_error_fn *report, void *arg)
{
    *config = (struct config){.keeps_text = config_is_old(text, reading)};
    return config_load_bytes(config, text, name, reading, report, arg);
}
