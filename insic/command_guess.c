/* command_guess.c - finds the command that a misspelt one was meant to be. */
#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "insic/command.h"

#define GUESS_BYTES_MAX 32 /* a longer word is not a misspelt command */

/* Words of the libraries and of other tools, which no rule of spelling would find. */
static const struct guess_synonym {
    const char *typed, *first;
    const char *second; /* the second word, unless the user has typed one that fits */
} guess_synonyms[] = {
    {"counter", "atomic", "get"},  {"counters", "atomic", "iterate"},
    {"incr", "atomic", "add"},     {"keys", "iterate", "prefix"},
    {"list", "iterate", "prefix"}, {"ls", "iterate", "prefix"},
    {"scan", "iterate", "prefix"}, {"queues", "queue", "list"},
    {"jobs", "queue", "items"},    {"push", "queue", "push"},
    {"pop", "queue", "pop"},       {"locks", "lock", "list"},
    {"blobs", "blob", "list"},     {"tenants", "api", "list"},
    {"status", "cluster", ""},     {"put", "set", ""},
    {"rm", "delete", ""},
};

static unsigned guess_least(unsigned a, unsigned b)
{
    return a < b ? a : b;
}

/* How many letters have to be inserted, deleted, replaced or swapped with their neighbour to make a
 * word of a name from what was typed. An abbreviation such as "del" counts as one mistake. */
static unsigned guess_distance(const char *typed, const char *name)
{
    unsigned rows[GUESS_BYTES_MAX + 1][GUESS_BYTES_MAX + 1];
    size_t typed_len = strlen(typed), name_len = strlen(name);
    if (typed_len > GUESS_BYTES_MAX || name_len > GUESS_BYTES_MAX)
        return GUESS_BYTES_MAX;
    if (typed_len >= 3 && typed_len < name_len && strncasecmp(typed, name, typed_len) == 0)
        return 1;
    for (unsigned i = 0; i <= typed_len; i++)
        for (unsigned j = 0; j <= name_len; j++) {
            unsigned best = i + j;
            if (i > 0 && j > 0) {
                best = guess_least(rows[i - 1][j], rows[i][j - 1]) + 1;
                best =
                    guess_least(best, rows[i - 1][j - 1] + (tolower(typed[i - 1]) != name[j - 1]));
            }
            if (i > 1 && j > 1 && typed[i - 1] == name[j - 2] && typed[i - 2] == name[j - 1])
                best = guess_least(best, rows[i - 2][j - 2] + 1);
            rows[i][j] = best;
        }
    return rows[typed_len][name_len];
}

/* Both words of a name count: "queue psh", "qeue push". */
static unsigned guess_command(const struct insic_command *command, const char *first,
                              const char *second)
{
    char name[2 * GUESS_BYTES_MAX];
    snprintf(name, sizeof(name), "%s", command->name);
    char *space = strchr(name, ' ');
    if (!space)
        return guess_distance(first, name);
    *space = '\0';
    return guess_distance(first, name) + guess_distance(second, space + 1);
}

static const struct insic_command *guess_by_spelling(const struct insic_command *table,
                                                     const char *first, const char *second)
{
    const struct insic_command *best = NULL;
    unsigned least = 3; /* two mistakes are still a similar word */
    for (const struct insic_command *command = table; command->name; command++) {
        unsigned distance = guess_command(command, first, second);
        if (distance < least && 2ul * distance < strlen(command->name)) {
            best = command;
            least = distance;
        }
    }
    return best;
}

static const struct guess_synonym *guess_find_synonym(const char *typed)
{
    for (size_t i = 0; i < sizeof(guess_synonyms) / sizeof(guess_synonyms[0]); i++)
        if (strcasecmp(typed, guess_synonyms[i].typed) == 0)
            return &guess_synonyms[i];
    return NULL;
}

const struct insic_command *command_guess(const struct insic_command *table, const char *first,
                                          const char *second)
{
    const struct guess_synonym *synonym = guess_find_synonym(first);
    if (strcasecmp(first, "list") == 0 && guess_find_synonym(second))
        synonym = guess_find_synonym(second); /* "list queues" */
    if (!synonym)
        return guess_by_spelling(table, first, second);
    const struct insic_command *similar = guess_by_spelling(table, synonym->first, second);
    if (similar && strchr(similar->name, ' '))
        return similar;
    return guess_by_spelling(table, synonym->first, synonym->second);
}
