/* The verdict of a scrub, from what it has found. */
#include <criterion/criterion.h>
#include <string.h>

#include "procs/raft/snapshots/scrub_result.h"

Test(scrub_result, the_states_of_a_map_decide_the_verdict)
{
    const enum board_health trusted = BOARD_MAP_TRUSTED, damaged = BOARD_MAP_DAMAGED,
                            rebuilt = BOARD_MAP_REBUILT, adopted = BOARD_MAP_ADOPTED;
    const struct {
        enum board_health seen[4];
        unsigned repairs;
        bool fails;
    } rows[] = {
        {{trusted, trusted, trusted, trusted}, 0, false},
        {{BOARD_MAP_UNVERIFIED, trusted, trusted, trusted}, 0, false},
        {{trusted, damaged, rebuilt, trusted}, 1, false},
        {{BOARD_MAP_REPLACED, damaged, rebuilt, trusted}, 1, false},
        {{damaged, rebuilt, adopted, adopted}, 1, true},
        {{damaged, rebuilt, adopted, trusted}, 1, true},
        {{adopted, adopted, trusted, trusted}, 0, false},
        {{adopted, damaged, rebuilt, trusted}, 1, false},
    };
    for (unsigned row = 0; row < sizeof(rows) / sizeof(rows[0]); row++) {
        struct scrub_result result = {.has_read_all = true};
        for (unsigned i = 0; i < 4; i++) {
            scrub_result_note_map(&result, PROC_STORAGE, rows[row].seen[i]);
            scrub_result_note_map(&result, PROC_EVENTS, trusted);
        }
        cr_expect_not(scrub_result_awaits_map(rows[row].seen[3]), "row %u", row);
        cr_expect_eq(scrub_result_repairs(&result), rows[row].repairs, "row %u", row);
        cr_expect_eq(scrub_result_failure(&result) != NULL, rows[row].fails, "row %u", row);
    }
}

Test(scrub_result, repairs_add_up_and_do_not_hide_an_unread_file)
{
    struct scrub_result result = {.log_repairs = 3, .snapshot_repairs = 2};
    scrub_result_note_map(&result, PROC_STORAGE, BOARD_MAP_DAMAGED);
    scrub_result_note_map(&result, PROC_CACHEQ, BOARD_MAP_REBUILT);
    cr_assert_eq(scrub_result_repairs(&result), 7);
    cr_assert_not_null(strstr(scrub_result_failure(&result), "could not be checked"));
}
