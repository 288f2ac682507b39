/* version.h - the release, as printed by --version and logged with hellos. */
#ifndef INSI_BASE_VERSION_H
#define INSI_BASE_VERSION_H

#define INSI_VERSION "0.1.0"

/* The highest level of the replicated log that this program understands. Raise it when you add a
 * command or change what a command does. A cluster uses a level only when all its members know it
 * (docs/internals/architecture.md). Commit 41cd567 has level 0, and c16bf50 level 1. */
#define INSI_LEVEL 2

#endif
