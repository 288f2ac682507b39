/* place.h - whether a worker's map is in memory (on tmpfs) or on the disk, and when that changes.
 *
 * A map leaves memory when tmpfs or memory is short for its next transaction.
 * From then on nothing is written to it. Entries wait in the backlog while a compaction copies it
 * to the data folder (worker_compaction.h). A write that finds no space in spite of that check ends
 * the process with a SIGBUS, and the next process begins with the move. A new map, or that of a
 * snapshot, is made on the disk if it does not fit into memory.
 *
 * The map returns by another compaction, while the worker applies, when it has fitted with a
 * quarter to spare for a minute. The board names the place, for gateways and for the worker's next
 * process. The other folder holds nothing but a map that is being made.
 *
 * When the node stops, the worker copies the file to the disk, and the next run copies it back.
 * Either copy may fail: then the map is rebuilt, or stays on the disk.
 *
 * Storage's map also has a bound: storage.maxMemory, or what the other maps cannot claim if that is
 * less (base/node/tmpfs_budget.h). At three quarters of the bound it begins to leave by an ordinary
 * compaction. The last sixth of the bound is released as that copy advances, so fast writers wait
 * often and briefly, instead of once for the whole copy. If the disk has no space for the map, the
 * bound is ignored.
 */
#ifndef INSI_PROCS_WORKER_PLACE_H
#define INSI_PROCS_WORKER_PLACE_H

#include "procs/worker/worker_state.h"

/* Takes the state to its successor (place_policy.h). Nothing else changes it. */
void place_notify(struct worker *worker, enum place_event event);
bool place_is_on_disk(const struct worker *worker);
/* Whether nothing may be written to the map, because it moves to the disk. */
bool place_is_frozen(const struct worker *worker);

/* Finds the place of the map, and empties the other one. */
void place_open(struct worker *worker);
const char *place_folder(const struct worker *worker, bool is_on_disk);
/* Makes the folder ready for a new map. */
void place_prepare(struct worker *worker, bool is_on_disk);
/* Records the new place of the map. The board must show the map as withdrawn
 * (shm/pages/board.h). */
void place_set(struct worker *worker, bool is_on_disk);
/* Call after readers can see the map: logs a change of place, and removes the old map. */
void place_settle(struct worker *worker);

/* The boot time by which a start or a stop must be done with a pass over the whole map. */
uint64_t place_copy_deadline_ns(const struct worker *worker);
/* When the node stops: replaces a map in memory by a copy on the disk, if space and time allow. */
void place_save(struct worker *worker);
/* The reverse, at the node's start. Call it with the map open, before readers can see it. */
void place_load_saved(struct worker *worker);

/* Whether another worker's volatile map is on the disk. */
bool place_has_displaced_sibling(const struct worker *worker);

/* Whether the map may have to move although nothing is written to it. */
bool place_needs_polling(const struct worker *worker);

/* Measures memory, unless that was done within the last 20 ms. */
void place_refresh(struct worker *worker);
/* Call after each commit. The next turn then refreshes, when the results have left. */
void place_on_committed(struct worker *worker);
/* Whether tmpfs and memory have this many bytes free, within the bound of storage's map. */
bool place_has_memory(struct worker *worker, uint64_t bytes);
/* The free space of the map's place that no write, snapshot, history or other map will need. */
uint64_t place_unclaimed_bytes(struct worker *worker);
/* Decides whether a compaction should move the map, and records that for later decisions. Call it
 * about once a second while the map changes, or place_needs_polling. */
enum place_move place_review(struct worker *worker, const struct map_usage *usage);
/* Admits a transaction that takes this many bytes of memory, or else begins to leave it, as
 * with place_leave_memory. Measuring memory takes longer than a small write, so this relies on the
 * refresh after the last commit, unless that shows a shortage. If memory ran short in a pause, one
 * transaction takes its pages from the memory that is kept for work (base/node/tmpfs_budget.h). */
bool place_admit(struct worker *worker, uint64_t bytes, uint64_t disk_bytes);
/* Call after each step of a compaction. Entries that wait for storage's move then try again. */
void place_on_step(struct worker *worker);

/* Begins the move to the disk, if that has space for the map and this many more bytes. No
 * transaction may be open. */
void place_leave_memory(struct worker *worker, uint64_t bytes, const char *reason);
/* Begins the move to the disk if place_open found it necessary. Call once the loop exists. */
void place_start(struct worker *worker);
/* Call when a compaction has failed. If it was the move to the disk, the next move waits for a
 * second, and the worker applies nothing meanwhile. */
void place_on_failed(struct worker *worker);

/* For store_options.faulted. */
bool place_on_fault(void *arg, int signal_number);

#endif
