/* backup_source.h - reads a snapshot's files for a backup, beside the gateway's loop.
 *
 * A thread of its own reads the files, adds the head and the checksum (base/backup.h), and writes
 * everything into a socket. It stops while the socket is full, and ends when the other end is
 * closed. It uses processor and disk only when others leave them, and rests between its steps, so
 * that writes keep their speed.
 */
#ifndef INSI_GATEWAY_BACKUP_SOURCE_H
#define INSI_GATEWAY_BACKUP_SOURCE_H

#include "base/backup.h"

/* snapshots: the node's folder of them. out: the socket to read from, until it ends. bytes: how
 * many will come; if it ends earlier, the files could not be read, and that is logged. E_NOT_FOUND:
 * there is no such snapshot any more. E_IO, logged. */
int backup_source_open(const char *snapshots, uint64_t index, int *out, uint64_t *bytes);

#endif
