/* steering.h - what the tests of jobs at level 3 share, on top of leasing.h. */
#ifndef INSI_TESTS_UNIT_CACHEQ_STEERING_H
#define INSI_TESTS_UNIT_CACHEQ_STEERING_H

#include "leasing.h"

void raise_to(uint64_t level);
void steering_init(void); /* leasing_init at level 3 */

/* For reading: commits first, and the transaction lasts until end_reading. */
MDB_txn *begin_reading(const char *key, struct queue_view *queue);
void end_reading(void);

/* Commands, to be applied by the test. They borrow their lists until the next such call. */
struct command command_for(enum command_operation operation, const char *key);
struct command move_command(const char *key, const char *to, const struct job_id *jobs,
                            unsigned count); /* to: "" for each item's own */
struct command remove_command(const char *key, const struct job_id *jobs, unsigned count);
struct command pause_command(const char *key, bool pauses);
struct command settle_command(enum command_operation operation, const char *key,
                              const struct lease_id *ids, unsigned count);
/* Applies commands as the calls of one transaction. Returns the error of its result. */
int apply_together(const struct command *calls, unsigned count);
int apply_together_within(uint64_t limit_bytes, const struct command *calls, unsigned count);

const char *long_text(size_t len); /* a text of up to 8 MiB, valid until the next call */
struct job_id push_job(const char *key, const char *item, uint64_t delay_ms);
/* These expect no refusal, and return how many items they took. */
uint64_t move_jobs(const char *key, const char *to, const struct job_id *jobs, unsigned count);
uint64_t remove_jobs(const char *key, const struct job_id *jobs, unsigned count);
bool last_more(void); /* whether the last move has left more items */
void set_paused(const char *key, bool pauses);
void purge(const char *key);
int fail(const char *key, struct lease_id lease, const char *error); /* a nack with an error */
void sweep_all(void);
void elapse(uint64_t ms); /* lets time pass, and does all that is due then */
void set_quota(uint64_t bytes);
uint64_t quota_used(void); /* queue_bytes */

/* The items in a state, joined by commas: "value", with "/attempts", "!error" and "<from" if they
 * have these. Their jobs are in `listed`. */
const char *items(const char *key, enum queue_state state);
extern struct job_id listed[LIMIT_BATCH_ITEMS];
bool has_job(const char *key, struct job_id id);
uint64_t ready_since(const char *key);

#endif
