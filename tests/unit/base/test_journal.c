/* The entries of a journal, and which of them count as the same. */
#include <criterion/criterion.h>

#include "base/model/journal.h"

#define STEP "{\"step\":\"a\",\"value\":\"1\"}\n"
#define SIGNAL "{\"signal\":\"a\",\"value\":\"1\"}\n"
#define UNIQUE "{\"signal\":\"a\",\"unique\":\"u\",\"value\":\"1\"}\n"

static bool has(const char *journal, const char *entry)
{
    return journal_has(slice_text(journal), slice_text(entry));
}

Test(journal, each_line_is_an_entry)
{
    struct slice rest = slice_text(STEP SIGNAL), entry;
    cr_assert(journal_next(&rest, &entry));
    cr_assert(slice_equal(entry, slice_of(STEP, strlen(STEP) - 1)));
    cr_assert(slice_equal(rest, slice_text(SIGNAL)));
}

Test(journal, steps_and_signals_are_measured_apart)
{
    struct journal_size size = {};
    journal_measure((struct slice){}, &size);
    journal_measure(slice_text(SIGNAL STEP UNIQUE), &size);
    journal_measure(slice_text(STEP), &size);
    cr_assert(size.steps == 2 && size.step_bytes == strlen(STEP STEP));
    cr_assert(size.signals == 2 && size.signal_bytes == strlen(SIGNAL UNIQUE));
}

Test(journal, steps_and_unique_signals_are_the_same_whatever_their_values)
{
    cr_assert(has(SIGNAL STEP, "{\"step\":\"a\",\"value\":\"2\"}\n"));
    cr_assert(has(STEP UNIQUE, "{\"signal\":\"a\",\"unique\":\"u\",\"value\":\"2\"}\n"));
    cr_assert_not(has(SIGNAL UNIQUE, STEP));
    cr_assert_not(has(STEP SIGNAL UNIQUE, SIGNAL));
    cr_assert_not(has(STEP, "{\"step\":\"aa\",\"value\":\"1\"}\n"));
    cr_assert_not(has("{\"step\":\"aa\",\"value\":\"1\"}\n", STEP));
    cr_assert_not(has(UNIQUE, "{\"signal\":\"b\",\"unique\":\"u\",\"value\":\"1\"}\n"));
    cr_assert_not(has(UNIQUE, "{\"signal\":\"a\",\"unique\":\"uu\",\"value\":\"1\"}\n"));
    cr_assert_not(has("", STEP) || has(STEP, ""));
}

Test(journal, no_name_or_value_passes_for_a_member)
{
    static const char signal[] = "{\"signal\":\"a,\\\"unique\\\":\",\"value\":\"1\"}\n";
    cr_assert_not(has(signal, signal));
    cr_assert_not(has("{\"step\":\"a,\\\"value\\\":1\",\"value\":\"1\"}\n",
                      "{\"step\":\"a,\\\"value\\\":2\",\"value\":\"1\"}\n"));
}
