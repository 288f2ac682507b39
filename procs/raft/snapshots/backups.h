/* backups.h - gateways that want a snapshot for a backup.
 *
 * A backup has to contain every write that was acknowledged before it was asked for. So a gateway
 * gets the newest snapshot only if nothing was committed after it, and its files are still intact.
 * Otherwise the node makes another one. Everything that the struct points to is borrowed for life.
 */
#ifndef INSI_RAFT_BACKUPS_H
#define INSI_RAFT_BACKUPS_H

#include "procs/raft/gateways/gateways.h"
#include "procs/raft/snapshots/snapshots.h"

#define BACKUPS_MAX 64 /* waiting requests; more get E_BUSY */

struct backup_params {
    struct request_origin origin;
    uint64_t index; /* the snapshot has to contain this entry */
};

struct backups { /* zeroed before first use */
    struct snapshots *snapshots;
    struct worker_streams *streams;
    struct gateways *gateways;
    struct loop *loop;
    struct loop_timer timer; /* runs while somebody waits */
    struct backup_params waiting[BACKUPS_MAX];
    unsigned count;
};

void backups_init(struct backups *backups);
/* index: an entry that the gateway knows to be committed, maybe from an earlier raft process. */
void backups_ask(struct backups *backups, const struct request_origin *origin, uint64_t index);
/* There is a new snapshot, or one was verified. */
void backups_on_newest(struct backups *backups);

#endif
