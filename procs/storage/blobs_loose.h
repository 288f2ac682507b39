/* blobs_loose.h - contents of blobs (shm/records/blobs.h) that no key names, and their removal.
 *
 *   blob_loose  scope(16) content(8)            -> due_ms(8) state(8) bytes(8) charged_bytes(8)
 *   blob_dues   due_ms(8) scope(16) content(8)  -> nothing
 *
 * Every content belongs to a key or is loose, and every loose one has a time at which its removal
 * begins. So no failure can leave pieces behind. Functions return 0, E_IO or E_CORRUPT.
 */
#ifndef INSI_PROCS_STORAGE_BLOBS_LOOSE_H
#define INSI_PROCS_STORAGE_BLOBS_LOOSE_H

#include "procs/storage/state.h"
#include "shm/records/blobs.h"

/* A replaced content is kept for downloads in progress. No scope is charged for it, so all of them
 * together share a bound (base/model/share.h). Both numbers are part of the log's format. */
#define LOOSE_KEPT_MS 60000
#define LOOSE_KEPT_BYTES (2ull << 30)

enum loose_state { LOOSE_UPLOAD = 1, LOOSE_KEPT = 2, LOOSE_GARBAGE = 3 }; /* stored */

struct loose {
    struct blob_content content;
    enum loose_state state;
    uint64_t due_ms;
    uint64_t bytes;         /* total size of its pieces */
    uint64_t charged_bytes; /* bytes charged to its scope for an upload */
};

/* Reads the record of loose->content into the other members. Also returns E_NOT_FOUND. */
int loose_get(const struct storage *storage, MDB_txn *txn, struct loose *loose);
int loose_add(struct storage *storage, MDB_txn *txn, const struct loose *loose);
/* Removes only the record, which must be as it was stored. */
int loose_forget(struct storage *storage, MDB_txn *txn, const struct loose *loose);
/* Turns an upload or a kept content into garbage. */
int loose_discard(struct storage *storage, const struct apply_context *context,
                  struct loose *loose);
/* Makes the content of a blob that was replaced or deleted loose: kept, or garbage. */
int loose_adopt(struct storage *storage, const struct apply_context *context,
                const struct blob_content *content, uint64_t bytes, bool is_replaced);
/* Removes the pieces of contents that are due, within the bounds of one purge step. */
int loose_sweep(struct storage *storage, const struct apply_context *context);
/* Sets storage->blob_due_ms. */
int loose_find_due(struct storage *storage, MDB_txn *txn);

#endif
