/* config_table.h - the table of all settings of cluster.yaml: name, type, range, default and place
 * in the struct. Private to the config_*.c files. Keys are written as paths ("cache.maxTTL"). */
#ifndef INSI_BASE_CONFIG_TABLE_H
#define INSI_BASE_CONFIG_TABLE_H

#include <yaml.h>

#include "base/config/config.h"

#define CONFIG_SETTINGS_MAX 72
#define CONFIG_NODE_SETTINGS_MAX 12
#define CONFIG_NAME_BYTES 254          /* a host name with its NUL */
#define CONFIG_PEM_BYTES_MAX (1 << 20) /* the bundles of all public CAs have some 200 KiB */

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

extern const struct setting config_settings[];      /* of the cluster; ends with path NULL */
extern const struct setting config_node_settings[]; /* of one node; ends with path NULL */

struct config_reader {
    const char *name;
    config_error_fn *report;
    void *arg;
    const struct config_reading *reading;
    struct config *config; /* gets the notes */
    unsigned errors;
    bool has_kept;                       /* config_object has kept a text */
    unsigned lines[CONFIG_SETTINGS_MAX]; /* line of each of config_settings; 0: not given */
    bool wrong[CONFIG_SETTINGS_MAX];     /* given, but invalid */
    unsigned tls_line;                   /* line of the tls section; 0: none */
    unsigned node_lines[LIMIT_NODES][CONFIG_NODE_SETTINGS_MAX]; /* the same per node */
    yaml_document_t document;
};

/* Reports "<name>:<line>: <path>: <what>", without the line if it is 0. */
void config_report(struct config_reader *reader, unsigned line, const char *path,
                   const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Implements config_parse and config_read. The configuration is empty, except keeps_text. */
int config_load_bytes(struct config *config, struct slice bytes, const char *name,
                      const struct config_reading *reading, config_error_fn *report, void *arg);

/* Replaces control characters, because text from the file must not control the terminal. */
void config_make_printable(char *text);

bool config_is_utf8(const char *text);

/* Adds "<name>:<line>: <path>: <what><outcome>" to the notes of the configuration. */
void config_note(struct config_reader *reader, unsigned line, const char *path, const char *what,
                 const char *outcome);

/* Handles a text that cannot work, but that release 0.1.0 accepted. Returns true after reporting
 * it as an error. Returns false if this reader does not need the setting, or if the node keeps the
 * text. */
bool config_object(struct config_reader *reader, unsigned line, const char *path,
                   const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Returns the text of a setting with its variables replaced, which the caller frees. Returns NULL
 * after reporting an error. */
char *config_fill(struct config_reader *reader, const struct setting *setting, unsigned line,
                  const char *path, const char *text);

/* Reads the secret from its file. Returns false after reporting an error. */
bool config_load_secret(struct config_reader *reader, char **secret, char **file, unsigned line,
                        const char *path);

/* Returns the name of a character that people do not see or mistake for another one, such as "a
 * no-break space (U+00A0)"; NULL if the text has none. */
const char *config_odd_character(const char *text);

/* Returns what to do about a setting of the Go INSI; NULL if the path names none. settings: the
 * table that lacks the path. */
const char *config_go_advice(const struct setting *settings, const char *path);

/* Returns false after reporting an origin that no browser sends. */
bool config_check_origin(struct config_reader *reader, unsigned line, const char *path,
                         const char *text);

/* Parses a value from the file, or a default, into the struct at base. Returns false after
 * reporting an error. */
bool config_store(struct config_reader *reader, const struct setting *setting, void *base,
                  const char *path, const yaml_node_t *node, const char *text);

/* Returns whether the file has so many errors that no more are reported. Loops over the file then
 * end. */
bool config_gave_up(const struct config_reader *reader);

/* Returns whether the value is null: empty, "~" or "null" without quotes. */
bool config_is_null(const yaml_node_t *node);

/* Returns the text in UTF-8 without a byte order mark. The caller frees *own, which may be NULL. */
struct slice config_decode(struct slice text, char **own);

/* Reads the whole file as YAML, and reports syntax errors and unsupported features. Returns false
 * if there is no document to walk. */
bool config_scan(struct config_reader *reader, struct slice text);
void config_parser_init(yaml_parser_t *parser, struct slice text);
void config_report_yaml(struct config_reader *reader, const yaml_parser_t *parser,
                        struct slice text);

/* Sets the defaults that depend on other settings. */
void config_settle(const struct config_reader *reader, struct config *config);

/* Checks bindings, secrets and relations between settings. */
void config_check(struct config_reader *reader, const struct config *config);

#endif
