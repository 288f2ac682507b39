/* missing.h - describes which nodes are missing, with the same text for the log, clients and
 * operators. */
#ifndef INSI_BASE_MISSING_H
#define INSI_BASE_MISSING_H

#include "base/config/config.h"

#define MISSING_TEXT_BYTES 1024
#define MISSING_LIST_BYTES 576

/* "node1, node2". A long list ends with " and 5 more". */
void missing_list(char out[MISSING_LIST_BYTES], const char *const *names, unsigned count);

/* For a new cluster: "waits for node1, node2: insid founds ...". Bit i of nodes stands for
 * config->nodes[i]. At least one bit must be set. has_refusals: a peer runs, but no connection to
 * it is accepted, so a new cluster would be the wrong remedy. */
void missing_describe(char out[MISSING_TEXT_BYTES], const struct config *config, uint64_t nodes,
                      bool has_refusals);
/* For a cluster without a majority: "has had no majority since ...: node1 does not answer or ...".
 * node: the reporting node. list: from missing_list. since_ms: wall time. */
void missing_describe_members(char out[MISSING_TEXT_BYTES], const char *node, const char *list,
                              uint64_t since_ms, bool has_refusals);

#endif
