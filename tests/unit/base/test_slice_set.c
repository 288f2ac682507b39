/* test_slice_set.c - a set of borrowed texts. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/model/slice_set.h"

Test(slice_set, has_each_text_once)
{
    static char keys[10000][8];
    struct slice_set set;
    for (unsigned round = 0; round < 3; round++) {
        slice_set_init(&set, 7000);
        for (unsigned i = 0; i < 10000; i++) {
            snprintf(keys[i], sizeof(keys[i]), "%u", i % 7000);
            cr_assert_eq(slice_set_add(&set, slice_text(keys[i])), i < 7000);
        }
        slice_set_fini(&set);
    }
}
