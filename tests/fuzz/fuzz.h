/* fuzz.h - tests of decoders with damaged input (docs/internals/testing.md).
 *
 * A target decodes one input. If that succeeds, it encodes the result, decodes that, and encodes it
 * again. Both encodings must be equal. Each other file here, except mutate.c and libfuzzer.c, is a
 * program with the targets of one layer. mutate.c runs them with any compiler, libfuzzer.c with
 * clang.
 */
#ifndef INSI_TESTS_FUZZ_FUZZ_H
#define INSI_TESTS_FUZZ_FUZZ_H

#include "base/buf.h"
#include "base/check.h"

/* An input of a target with this suffix takes a millisecond, so mutate.c tries a hundredth. */
#define FUZZ_SLOW "-slow"

struct fuzz_target {
    const char *name;
    void (*try_input)(struct slice input); /* a failed CHECK is a finding */
    /* Passes good inputs to add, which copies them. */
    void (*give_seeds)(void (*add)(struct slice seed));
};

extern const struct fuzz_target fuzz_targets[]; /* the last one has no name */

#endif
