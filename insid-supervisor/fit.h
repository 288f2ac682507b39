/* fit.h - checks whether the settings fit the machine: its memory, or a container's memory limit,
 * and the tmpfs of shmDir. */
#ifndef INSI_SUPERVISOR_FIT_H
#define INSI_SUPERVISOR_FIT_H

#include "base/config/config.h"
#include "base/node/tmpfs_budget.h"

#define FIT_BODY_COPIES 8 /* copies of a large request body in all processes that handle it */

struct fit_setting {
    const char *name; /* "cache.maxBytes" */
    uint64_t configured_bytes, fitting_bytes;
};
#define FIT_SETTINGS 3

/* Fills out with the settings that are too large and returns their number. */
unsigned fit_judge(const struct config *config, const struct tmpfs_budget *budget,
                   struct fit_setting out[FIT_SETTINGS]);

/* Formats a size as in a configuration file: "96MiB". */
#define FIT_SIZE_BYTES 32
void fit_size(uint64_t bytes, char out[FIT_SIZE_BYTES]);

/* Logs each setting that is too large. The node starts nevertheless: it answers 507 before memory
 * runs out, and retains fewer events. shm_folder: this node's folder on the tmpfs. */
void fit_check(const struct config *config, const char *shm_folder);

#endif
