/* map_error.h - translates LMDB's result codes to those of base/error.h. */
#ifndef INSI_SHM_MAP_ERROR_H
#define INSI_SHM_MAP_ERROR_H

/* 0, E_NOT_FOUND, E_VERSION, E_CORRUPT (bytes that LMDB cannot have written), E_IO (all others).
 * Logs nothing. */
[[nodiscard]] int map_error_of(int lmdb_error);

/* Logs map_corrupt or map_failed, with LMDB's text. call: such as "put". folder: the map's; may be
 * NULL in a process that has only one. */
void map_error_log(const char *folder, const char *call, int lmdb_error);

/* Like map_error_of, but logs errors, and a record that is not found is E_CORRUPT. */
[[nodiscard]] int map_error_unless_done(const char *call, int lmdb_error);

#endif
