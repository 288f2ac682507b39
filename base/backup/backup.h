/* backup.h - the format of a backup: the files of a snapshot, one after the other.
 *
 *     "INSIBAK\n", version (4), number of files (4), log index (8)
 *     for each file: name (16, filled up with zeros), size (8)
 *     the bytes of the files, in the same order
 *     SHA-256 of everything before it
 *
 * Numbers are little-endian. The first file is the snapshot's manifest, which says what the others
 * are (docs/internals/snapshots.md). So a backup opens wherever its snapshot does.
 */
#ifndef INSI_BASE_BACKUP_BACKUP_H
#define INSI_BASE_BACKUP_BACKUP_H

#include "base/buf.h"
#include "base/hash.h"

#define BACKUP_VERSION 1
#define BACKUP_FILES 4 /* the manifest, and a file for each state worker */
#define BACKUP_NAME_BYTES 16
#define BACKUP_HEAD_BYTES (24 + BACKUP_FILES * (BACKUP_NAME_BYTES + 8))

struct backup_file {
    char name[BACKUP_NAME_BYTES]; /* NUL-terminated */
    uint64_t bytes;
};

struct backup_head {
    uint64_t index; /* the state is that after this log entry */
    struct backup_file files[BACKUP_FILES];
};

/* The name of a file, in the backup and in the snapshot's folder: "manifest", "storage.mdb". */
void backup_file_name(char out[BACKUP_NAME_BYTES], unsigned file);

void backup_encode_head(uint8_t out[BACKUP_HEAD_BYTES], const struct backup_head *head);
/* E_CORRUPT: this is not a backup. E_VERSION: a later release made it. */
int backup_decode_head(struct backup_head *head, const uint8_t bytes[BACKUP_HEAD_BYTES]);
uint64_t backup_bytes(const struct backup_head *head); /* size of the whole backup */

/* Checks a backup that arrives in pieces: its checksum, and each file against the manifest. */
struct backup_check {
    struct hash_sum *sum;
    uint8_t edge[BACKUP_HEAD_BYTES]; /* the head, and later the checksum, as far as it arrived */
    uint64_t taken, bytes; /* bytes so far; size of the backup, 0 until the head is read */
    struct backup_head head;

    bool skips_files; /* set by a caller that compares the files with the manifest itself */
    unsigned file;    /* the one that is arriving */
    uint64_t file_end;
    struct hash_sum *file_sum;
    struct buf manifest;
    size_t manifest_at;  /* the checksums of the remaining files follow this offset */
    const char *damaged; /* the name of the first file that does not match; NULL: none */
};

void backup_check_begin(struct backup_check *check);
/* E_CORRUPT: this is not a backup, or more bytes follow its end. E_VERSION. */
int backup_check_add(struct backup_check *check, struct slice bytes);
/* Ends the check, also after an error. E_TRUNCATED: bytes are missing. E_CORRUPT: bytes have
 * changed. E_INVALID: they have not, but a file was damaged before. */
int backup_check_end(struct backup_check *check);
/* Call it instead of backup_check_end, or after it. */
void backup_check_free(struct backup_check *check);

/* Reads and checks a whole file. Calls progress after each piece, unless it is NULL. E_IO with
 * errno, or an error of the functions above. */
int backup_check_file(struct backup_check *check, int fd,
                      void (*progress)(void *arg, const struct backup_check *check), void *arg);
/* Like backup_check_file, for a check that has begun: reads the rest of the file, and ends the
 * check. */
int backup_check_rest(struct backup_check *check, int fd,
                      void (*progress)(void *arg, const struct backup_check *check), void *arg);
/* Describes what is wrong with the file, in words such as "is incomplete". */
const char *backup_fault(const struct backup_check *check, int error);

#endif
