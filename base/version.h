/* version.h - the release, as printed by --version and logged with hellos. */
#ifndef INSI_BASE_VERSION_H
#define INSI_BASE_VERSION_H

#define INSI_VERSION "0.5.0"

/* The highest level of the replicated log that this program understands. Raise it with the first
 * new or changed command after a release. A cluster uses a level only when all its members know it
 * (docs/internals/architecture.md). The file RELEASES has the levels of earlier releases. */
#define INSI_LEVEL 4

#endif
