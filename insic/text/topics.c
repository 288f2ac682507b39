/* topics.c - warns of topics that would lose events in silence. */
#include "insic/text/topics.h"

#include <regex.h>
#include <string.h>

#include "base/check.h"
#include "insic/text/print.h"

/* The wildcards of NATS, RabbitMQ, MQTT and Redis, and a list in one string. */
#define TOPICS_FOREIGN_PATTERN "[*].|[,?]|(^|[./:])[>#+]($|[./:])"

void topics_check_pattern(const char *topic)
{
    regex_t foreign;
    CHECK(regcomp(&foreign, TOPICS_FOREIGN_PATTERN, REG_EXTENDED | REG_NOSUB) == 0);
    if (regexec(&foreign, topic, 0, NULL, 0) == 0)
        print_error("Warning", "topic '%s' is taken literally: the only wildcard is a * at the end",
                    topic);
    regfree(&foreign);
}

static bool topics_cover(const json_t *patterns, const char *topic)
{
    for (size_t i = 0; i < json_array_size(patterns); i++) {
        const char *pattern = json_string_value(json_array_get(patterns, i));
        size_t len = strlen(pattern);
        bool is_prefix = len > 0 && pattern[len - 1] == '*';
        if (is_prefix ? strncmp(pattern, topic, len - 1) == 0 : strcmp(pattern, topic) == 0)
            return true;
    }
    return false;
}

void topics_check_replacement(const char *queue, const json_t *old, const json_t *given)
{
    for (size_t i = 0; json_is_string(json_array_get(old, i)); i++) {
        const char *topic = json_string_value(json_array_get(old, i));
        if (!topics_cover(given, topic))
            print_error("Warning", "queue '%s' no longer gets '%s': --topic replaces all topics",
                        queue, topic);
    }
}
