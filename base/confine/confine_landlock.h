/* confine_landlock.h - the rules for files and sockets. Private to base/confine/. */
#ifndef INSI_BASE_CONFINE_LANDLOCK_H
#define INSI_BASE_CONFINE_LANDLOCK_H

/* Returns the kernel's version of the ABI; 0: it has no Landlock. */
unsigned confine_landlock_abi(void);

/* Forbids all that this ABI can, except working in these folders and reading the kernel's files.
 * Skips folders that do not exist. Returns E_IO with errno. */
int confine_landlock_apply(unsigned abi, const char *const *folders, unsigned count);

#endif
