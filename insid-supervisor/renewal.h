/* renewal.h - notices that the TLS files of a running node have changed, and loads those that
 * certificates_choose allows. It never reads the configuration file. */
#ifndef INSI_SUPERVISOR_RENEWAL_H
#define INSI_SUPERVISOR_RENEWAL_H

#include "insid-supervisor/config_file.h"

/* Zero it at the start, and after a reload. */
struct renewal {
    uint64_t stamp;  /* a digest of what stat said about the files at the last call */
    uint64_t due_ms; /* when to read them, in ms since boot; UINT64_MAX: they are in use */
    bool has_warned; /* about the files with this stamp */
};

/* Call it about once a second. It reads changed files once they have stayed the same from one call
 * to the next, and logs one warning if it leaves any unused. Since time alone can make those
 * acceptable, it tries them again twice a minute, and at each call around the expiry. Returns
 * whether file has a new text for the workers. */
bool renewal_poll(struct renewal *renewal, struct config_file *file);

#endif
