/* store.h - a map's folder: decides whether the existing map may be used, and removes it if not.
 *
 * A map is a cache of the log and is written without syncing. So it can be in any state once the
 * page cache has lost pages of it: after a crash of the operating system, after a write error, or
 * when its file system was shut down and mounted again. A killed worker loses no pages, and the
 * insid that restarts it has kept the file system mounted. Therefore the folder has a mark. It
 * names the run during which the map was opened, and shows whether the map has been synced and
 * closed since. A run is named by a random token, which the worker keeps on the board. It ends with
 * the board, that is with insid, or when the worker gives the map up. These are the rules:
 *
 *   1. If the mark names this run, the map is used. Otherwise it is used only if it was closed
 *      cleanly. Without a readable mark, it is not used.
 *   2. Before anything is written to a map that is used, the device has a mark that names this run
 *      and is not clean. A new map has no mark until readers have been notified of it.
 *   3. A map is removed with a warning and made again if it is not used, or if it cannot be used
 *      because it is corrupt, or of another format or kind. Raft then sends everything again. If a
 *      map cannot be opened for other reasons (permissions, disk), it is left alone: E_IO.
 *   4. A map that will replace this one (from a snapshot) is staged in a folder inside this one.
 *      While its files are moved there is no mark, so a crash leaves nothing that could be taken
 *      for a map.
 *   5. A map that crashes its process again and again is removed. The file "crashes" counts the
 *      processes in a row that ended by a fault of their own (a signal such as SIGSEGV, SIGBUS or
 *      SIGABRT, not a kill from outside) within STORE_CRASH_S seconds of opening the map. After
 *      STORE_CRASHES of them the map is removed, as in rule 3.
 *   6. If the disk did not store all of a map, the map is corrupt, although it may seem complete
 *      while the page cache has it. map_check_written checks this when the map is opened, while it
 *      is used, before a copy of it counts as a snapshot, and when it is synced at the end.
 *   7. A compact map (shm/map/map_compaction.h) has the same content as this one when it replaces
 *      it, so the mark is valid for both. If a crash comes between the moves of its two files, the
 *      file "whole" is next to them, and the next opening completes the moves.
 *   8. A clean mark names the map's file. If another file is in its place, somebody has copied the
 *      folder, and the copy is dropped from the page cache. It may be there in large folios, and
 *      then each small change would be written back with all of its folio.
 *   9. The map of an earlier run is verified, and removed as in rule 3 if it is damaged. Its clean
 *      mark has the CRC of the file, which shows any change since the stop. A walk then compares
 *      the records with their checksum, which shows damage from before the stop. Both are left out
 *      if the file is larger than STORE_VERIFY_BYTES, or when time is up. A read error is damage
 *      only if it lasts (base/node/read_error.h).
 *  10. A damaged map of an earlier run may be the last copy of its data. Its file stays as
 *      <folder>.damaged, unless the rebuild may need the space.
 *
 * Everything is logged here, with the folder.
 */
#ifndef INSI_PROCS_WORKER_STORE_STORE_H
#define INSI_PROCS_WORKER_STORE_STORE_H

#include <stdint.h>

#include "base/os/path.h"
#include "shm/map/map.h"

#define STORE_CRASHES 5
#define STORE_CRASH_S 5
#define STORE_VERIFY_BYTES (2ull << 30)
#define STORE_PATH_BYTES (PATH_BYTES + 32)

struct store_options {
    const char *folder;
    enum map_kind kind;
    uint64_t token;           /* identifies this run */
    uint64_t needed_bytes;    /* needed to make a map (a full disk would cause a SIGBUS later) */
    uint64_t verify_until_ns; /* rule 9, in boot time; 0: this run has used the map before */
    void (*unverified)(void *arg); /* called if the walk of rule 9 was not completed */
    /* Called before a damaged map is removed; may be NULL. was_at_rest: its file has changed since
     * it was saved, so the damage has not affected any outcome. */
    void (*damaged)(void *arg, bool was_at_rest);
    /* Called before an existing map is replaced by an empty one, and before the first one is made.
     * May be NULL. */
    void (*losing)(void *arg);
    /* Rule 7, after a crash: readers may have another file open than the one in place. May be
     * NULL. */
    void (*replaced)(void *arg);
    /* Called in the handler of a fault. True: it was a write to a full tmpfs, so the process
     * exits, and rule 5 does not count it. May be NULL. */
    bool (*faulted)(void *arg, int signal_number);
    void *arg;
};
/* E_IO. E_STORAGE_FULL, not logged: there is no space to make a map. A new map (map_is_fresh) is
 * used after a restart only if store_accept was called. Readers must be notified before that. */
int store_open(struct map **out, const struct store_options *options);
int store_accept(const char *folder, uint64_t token);

/* Removes the map and its mark durably, whether the map is open or not. E_IO. */
int store_discard(const char *folder, const char *reason);

/* Rule 10. The rebuilt map has passed its check, so the damaged file is deleted. */
void store_forget_damaged(const char *folder);

/* Removes the folder of a map that has moved, or that is left from an earlier run. E_IO. */
int store_remove(const char *folder);

/* Rule 5. The map has lasted long enough: the count, which store_open has raised, starts again from
 * 0, and crashes of this process are no longer counted. */
void store_forget_crashes(const char *folder);

/* Rule 4. Makes an empty staging folder. out: the path for the new map's file. E_IO. */
int store_stage(const char *folder, enum map_kind kind, char out[STORE_PATH_BYTES]);
int store_open_staged(struct map **out, const char *folder, enum map_kind kind);
/* Puts the staged map in place. This process must have no map of the folder open. The next opening
 * removes the map if this or store_accept fails (E_IO), or if store_accept was not called. */
int store_place(struct map *staged, const char *folder);

/* Stages and opens a copy of the map's file. No transaction may be open. E_TIMEOUT at the deadline
 * (boot time), E_STORAGE_FULL, E_IO, E_CORRUPT; not all are logged. */
int store_stage_copy(struct map **out, const char *folder, const struct map *map,
                     uint64_t deadline_ns);

/* Rule 7. Makes an empty map, staged like one of a snapshot. */
int store_open_compact(struct map **out, const char *folder, enum map_kind kind);
/* Puts the compact map in place, while this process has the old one open. E_IO: the process has to
 * end, and the next opening repairs this. */
int store_place_compact(struct map *compact, const char *folder);
/* Removes what is staged, after readers were notified of the new file, or if the staged map is no
 * longer wanted. E_IO. */
int store_clear_staging(const char *folder);

/* To be called after map_sync, when nothing more will be written. The mark has the file's CRC if
 * that is done by the deadline (boot time). E_IO. */
int store_mark_clean(const char *folder, enum map_kind kind, uint64_t deadline_ns);

#endif
