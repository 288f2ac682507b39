/* map_crashes.h - notices that a map crashes the processes that use it.
 *
 * LMDB trusts its file, so a damaged page may cause a fault (SIGSEGV, SIGBUS, SIGILL, SIGFPE or
 * SIGABRT) instead of an error. A reader that dies of one during a read adds a byte to the file
 * "reader-crashes" in the map's folder. The writer counts these bytes when a reader has gone.
 * The walk of a snapshot counts as a reader; procs/worker/store/store.h counts other crashes.
 */
#ifndef INSI_SHM_MAP_CRASHES_H
#define INSI_SHM_MAP_CRASHES_H

#define MAP_READER_CRASHES 2 /* one crash may have another cause */

/* Installs the handler for all faults. Only the first call of a process does anything. */
void map_crashes_catch(void (*handler)(int signal_number));
/* For that handler: counts a fault during a read, and gives it to the previous handler. */
void map_crashes_pass_on(int signal_number);

/* For a process that only reads maps: installs a handler that counts faults during reads. */
void map_crashes_watch_reads(void);
/* A read of the map in this folder begins. The name is borrowed until NULL ends the read. */
void map_crashes_set_reading(const char *folder);
/* Whether the map has crashed MAP_READER_CRASHES readers. Removing the folder resets the count. */
bool map_crashes_readers(const char *folder);

#endif
