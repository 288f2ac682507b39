/* config_table.h - the table of all settings of cluster.yaml: name, type, range, default and place
 * in the struct. Private to the config_*.c files. Keys are written as paths ("cache.maxTTL"). */
#ifndef INSI_BASE_CONFIG_TABLE_H
#define INSI_BASE_CONFIG_TABLE_H

#include "base/config/config.h"

#define CONFIG_NONE_TEXT "none" /* CONFIG_NONE, for the amounts that have it as their default */
#define CONFIG_AUTO_TEXT "auto" /* CONFIG_AUTO, for the sizes that have it as their choices */
#define CONFIG_SETTINGS_MAX 80
#define CONFIG_NODE_SETTINGS_MAX 12
#define CONFIG_NAME_BYTES 254          /* a host name with its NUL */
#define CONFIG_PEM_BYTES_MAX (1 << 20) /* the bundles of all public CAs have about 200 KiB */

enum setting_kind {
    SETTING_TEXT,     /* char * */
    SETTING_SECRET,   /* char *; any text may be one */
    SETTING_PATH,     /* char * */
    SETTING_LOADED,   /* char *, the content of a file; only insid writes it, for the workers */
    SETTING_NAME,     /* char *, a host name or empty */
    SETTING_BOOL,     /* bool */
    SETTING_NUMBER,   /* uint64_t */
    SETTING_SMALL,    /* uint32_t / unsigned */
    SETTING_DURATION, /* uint64_t, ms */
    SETTING_SIZE,     /* uint64_t, bytes */
    SETTING_ADDRESS,  /* struct config_address */
    SETTING_CHOICE,   /* enum; choices "a|b|c" in the order of the enumerators */
    SETTING_ORIGINS   /* struct config_origins */
};

struct setting {
    const char *path;
    enum setting_kind kind;
    size_t offset;
    bool required;
    uint64_t low, high;    /* range of numbers, durations and sizes; length of texts */
    const char *otherwise; /* default, as written in the file; NULL: none */
    const char *choices;
};

/* Returns whether the setting is a char *. */
bool config_is_text(const struct setting *setting);

extern const struct setting config_settings[];      /* cluster-wide; ends with path NULL */
extern const struct setting config_node_settings[]; /* per node; ends with path NULL */

#endif
