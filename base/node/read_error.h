/* read_error.h - decides when a failed read is damage (I12).
 *
 * A missing permission, or a lack of memory or descriptors, proves nothing about a file. An error
 * of the device may pass, as on a network volume. It is damage once it has lasted.
 */
#ifndef INSI_BASE_READ_ERROR_H
#define INSI_BASE_READ_ERROR_H

#include <stdint.h>

#include "base/clock.h"

#define READ_ERROR_LASTING_NS (20 * NS_PER_S)

/* Whether this errno comes from the device, or from a checksum of the file system. */
bool read_error_is_of_device(int error_number);

/* To be called after each such error in a row, with *since_ns 0 at first. Sleeps for a second,
 * and returns true: read again. False: the error has lasted. */
bool read_error_wait(uint64_t *since_ns);

#endif
