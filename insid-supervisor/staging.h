/* staging.h - changes several files of a folder, all or none.
 *
 * The new files wait in <folder>/.insid-unfinished. Renaming that to .insid-finished commits them,
 * and they then move to their places. Signals wait meanwhile. After SIGKILL or a power cut, the
 * next staging_open discards the first of these folders, or empties the second into its places.
 *
 * The functions print their errors.
 */
#ifndef INSI_SUPERVISOR_STAGING_H
#define INSI_SUPERVISOR_STAGING_H

#include <signal.h>
#include <sys/types.h>

struct staging {
    const char *folder;
    int lock;
    bool has_made_folder, has_begun;
    int error; /* the first one of staging_add */
    sigset_t signals;
};

/* Locks the folder against another insid. With makes_folder, it creates a missing one. Returns
 * E_IO; otherwise call staging_close. */
int staging_open(struct staging *staging, const char *folder, bool makes_folder);

/* Stages <folder>/<subfolder>/<name>; subfolder may be NULL. staging_commit returns any error. */
void staging_add(struct staging *staging, const char *subfolder, const char *name, const char *text,
                 mode_t mode);

/* Returns E_IO. */
int staging_commit(struct staging *staging);

/* Discards what was not committed, and a folder that staging_open has made in vain. */
void staging_close(struct staging *staging);

#endif
