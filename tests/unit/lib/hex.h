/* hex.h - compares bytes with their expected hex. */
#ifndef INSI_TESTS_UNIT_LIB_HEX_H
#define INSI_TESTS_UNIT_LIB_HEX_H

#include "base/slice.h"

/* Fails the test unless the bytes equal the hex. name is for the message. */
void expect_hex(struct slice bytes, const char *hex, const char *name);

#endif
