/* seats.h - counts the subscribers of a node over all its gateway processes.
 *
 * A small file in the node's folder on tmpfs has one counter per gateway process. Each process
 * writes only its own counter, starting at 0, and holds a lock on it. The lock ends with the
 * process, so the counter of a killed process no longer counts. That frees its seats however the
 * process ends. The file does not contain the limit: each process uses that of its configuration.
 */
#ifndef INSI_SHM_SEATS_H
#define INSI_SHM_SEATS_H

#include <stdbool.h>
#include <stdint.h>

struct seats;

/* Creates the file (mode 0600) if it does not exist. index: number of this gateway process, below
 * LIMIT_GATEWAYS. Returns E_IO with errno, E_INVALID if the file is something else, or E_BUSY if
 * another process holds this counter. */
int seats_open(struct seats **out, const char *path, unsigned index);
void seats_close(struct seats **seats); /* gives back all seats of this process */

/* Returns false if the node already has max subscribers. If several processes ask for the last seat
 * at the same time, all of them may be refused. */
bool seats_take(struct seats *seats, uint64_t max);
void seats_give_back(struct seats *seats);

uint64_t seats_taken(const struct seats *seats); /* by living processes */
bool seats_are_in_use(const struct seats *seats,
                      unsigned index); /* that process lives, and has any */

#endif
