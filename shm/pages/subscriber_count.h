/* subscriber_count.h - counts the subscribers of a node over all its gateway processes.
 *
 * A small file in the node's folder on tmpfs has one counter per gateway process. Each process
 * writes only its own counter, starting at 0, and holds a lock on it. The lock ends with the
 * process, so the counter of a killed process no longer counts. So its subscribers stop counting
 * however the process ends. The file does not contain the limit: each process uses that of its
 * configuration.
 */
#ifndef INSI_SHM_SUBSCRIBER_COUNT_H
#define INSI_SHM_SUBSCRIBER_COUNT_H

#include <stdint.h>

struct subscriber_count;

/* Creates the file (mode 0600) if it does not exist. index: number of this gateway process, below
 * LIMIT_GATEWAYS. Returns E_IO with errno, E_INVALID if the file is something else, or E_BUSY if
 * another process holds this counter. */
int subscriber_count_open(struct subscriber_count **out, const char *path, unsigned index);
void subscriber_count_close(
    struct subscriber_count **counts); /* this process's subscribers no longer count */

/* Returns false if the node already has max subscribers. If several processes ask for the last
 * place at the same time, all of them may be refused. */
bool subscriber_count_take(struct subscriber_count *counts, uint64_t max);
void subscriber_count_give_back(struct subscriber_count *counts);

uint64_t subscriber_count_taken(const struct subscriber_count *counts); /* by living processes */
bool subscriber_count_is_in_use(const struct subscriber_count *counts,
                                unsigned index); /* that process lives and has subscribers */

#endif
