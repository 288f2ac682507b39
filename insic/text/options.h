/* options.h - the command line of insic: flags and words.
 *
 * insic [flags] <command> [arguments]
 *
 * Flags may come before or after the command. After the command, a word that begins with a dash and
 * is not a flag of insic is an argument, such as a negative number. After "--" every word is one.
 */
#ifndef INSI_INSIC_TEXT_OPTIONS_H
#define INSI_INSIC_TEXT_OPTIONS_H

#include <stdint.h>

#define OPTIONS_TIMEOUT_MS 10000
#define OPTIONS_TIMEOUT_MAX_MS (24ull * 3600 * 1000)

struct options {
    const char *config;   /* --config; NULL: not given */
    const char *target;   /* --target; NULL: not given */
    const char *endpoint; /* --endpoint, else INSI_ENDPOINT; NULL: ask nodes of the configuration */
    const char *key;      /* --key; NULL: not given */
    bool root;
    bool json;       /* -o json */
    bool exit_codes; /* --exit-codes: a status of its own for "not found" and conflicts */
    bool help, version;
    uint64_t timeout_ms;
    char **words; /* command and arguments, without flags; they point into argv */
    unsigned word_count;
    unsigned plain_from; /* words from this one on came after "--" */
};

/* Uses INSI_ENDPOINT only without --endpoint, --target and --config. Returns E_USAGE after
 * reporting the error. Call options_fini in both cases. */
int insic_options_parse(struct options *options, int argc, char **argv);
void options_fini(struct options *options);

#endif
