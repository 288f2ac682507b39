/* confine_seccomp.h - the system calls that a worker may not make. Private to base/confine/. */
#ifndef INSI_BASE_CONFINE_SECCOMP_H
#define INSI_BASE_CONFINE_SECCOMP_H

#include "base/model/proc.h"

/* Installs the filter for this kind of worker. A refused call fails, and never kills the process.
 * Returns E_IO with errno, also on processors other than x86-64 and arm64. */
int confine_seccomp_apply(enum proc proc);

#endif
