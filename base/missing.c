/* missing.c - see missing.h. */
#include "base/missing.h"

#include <stdio.h>

#include "base/clock.h"

#define MISSING_NAMES 8 /* fit into MISSING_TEXT_BYTES with the rest of the text */

/* Appends the names to a text of len bytes, and returns its new length. */
static size_t missing_list(char out[MISSING_TEXT_BYTES], size_t len, const struct config *config,
                           uint64_t nodes)
{
    unsigned named = 0, more = 0;
    for (unsigned i = 0; i < config->node_count; i++) {
        if (!(nodes >> i & 1))
            continue;
        if (named == MISSING_NAMES) {
            more++;
            continue;
        }
        len += (size_t)snprintf(out + len, MISSING_TEXT_BYTES - len, "%s %s", named ? "," : "",
                                config->nodes[i].id);
        named++;
    }
    if (more > 0)
        len += (size_t)snprintf(out + len, MISSING_TEXT_BYTES - len, " and %u more", more);
    return len;
}

void missing_describe(char out[MISSING_TEXT_BYTES], const struct config *config, uint64_t nodes)
{
    size_t len = (size_t)snprintf(out, MISSING_TEXT_BYTES, "waits for");
    len = missing_list(out, len, config, nodes);
    snprintf(out + len, MISSING_TEXT_BYTES - len,
             ": insid founds a new cluster when all nodes of the file answer, or with --found");
}

void missing_describe_members(char out[MISSING_TEXT_BYTES], const struct config *config,
                              const char *node, uint64_t nodes, uint64_t since_ms)
{
    char since[CLOCK_RFC3339_BYTES];
    clock_format_rfc3339(since_ms, since);
    size_t len = (size_t)snprintf(out, MISSING_TEXT_BYTES, "has had no majority since %s:", since);
    len = missing_list(out, len, config, nodes);
    snprintf(out + len, MISSING_TEXT_BYTES - len,
             "%s; start enough of them with their data, or, if that is lost for good, follow "
             "docs/operations/runbook.md (insid --as %s --found-anew)",
             (nodes & (nodes - 1)) == 0 ? " does not answer or has lost its data"
                                        : " do not answer or have lost their data",
             node);
}
