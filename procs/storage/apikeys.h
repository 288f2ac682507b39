/* apikeys.h - what the rest of storage needs of API keys. */
#ifndef INSI_PROCS_STORAGE_APIKEYS_H
#define INSI_PROCS_STORAGE_APIKEYS_H

#include "procs/storage/state.h"

/* For a sweeper_job over a struct keyring: indexes older keys, then revokes those that are due. */
uint64_t apikeys_next_sweep(const void *keyring, struct command *command);

#endif
