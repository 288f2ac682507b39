/* growth.h - finds the workers whose data an entry may make larger.
 *
 * When a node runs out of space, the leader refuses the entries that may make data larger long
 * before the others. While there is any space, it accepts entries that keep an earlier promise (a
 * renewal, a cancel, a session) or free space (a delete, a pop, expiry). Each command has its class
 * in its row (ipc/command_list.h); an entry has those of its parts.
 */
#ifndef INSI_IPC_GROWTH_H
#define INSI_IPC_GROWTH_H

#include <stdint.h>

#include "base/model/proc.h"
#include "base/slice.h"

#define GROWTH_OF(worker) (1u << PROC_WORKER_SLOT(worker))
#define GROWTH_ALL ((1u << PROC_WORKER_COUNT) - 1)

/* A bit for each state worker whose data this encoded entry (ipc/entry.h) may make larger. 0: it
 * grows nothing. An entry, or a command in it, that is not understood counts as one that grows. */
uint32_t growth_of_entry(struct slice bytes);

/* Like growth_of_entry, for the pieces of large commands, and for the entries that apply these
 * commands. */
uint32_t growth_of_pieces(struct slice bytes);

#endif
