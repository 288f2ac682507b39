/* leasing.h - what the tests of leases and delays share, on top of caching.h. */
#ifndef INSI_TESTS_UNIT_CACHEQ_LEASING_H
#define INSI_TESTS_UNIT_CACHEQ_LEASING_H

#include "caching.h"

#define LEASE_MS 30000UL

void leasing_init(void); /* caching_init at the level that knows leases, with a queue "q" */
void raise_level(void);

/* NULL or negative: as it is. */
int queue_set(const char *key, int64_t lease_ms, int64_t max_attempts, const char *dead);
int push_later(const char *key, const char *item, uint64_t delay_ms);

/* Pops with a lease. "" if the queue is empty, otherwise the items as "value/attempt", joined by
 * commas. Their ids are in `leases`. */
const char *take(const char *key, uint64_t lease_ms, uint64_t count);
/* The same with an idempotency key. last_error: E_REPLAYED when it was repeated. */
const char *take_once(const char *once, uint64_t body_hash, const char *key, uint64_t lease_ms,
                      uint64_t count);
extern int last_error;
uint64_t wait_once(uint64_t session, const char *once, const char *key, uint64_t lease_ms);
uint64_t wait_to_take(uint64_t session, const char *key, uint64_t wait_ms, uint64_t lease_ms);
/* The items of the deferred result that the last command gave, formatted as by take. */
const char *given(void);
/* The same for a result that is remembered. */
const char *recalled(uint64_t session, uint64_t sequence);
extern struct lease_id leases[LIMIT_BATCH_ITEMS];
bool is_same_lease(struct lease_id a, struct lease_id b);

/* 0, or E_NOT_FOUND if the lease was lost. last_done: the index that the answer names. */
int ack(const char *key, struct lease_id lease);
int nack(const char *key, struct lease_id lease, uint64_t delay_ms);
int give_back(const char *key, struct lease_id lease); /* a nack that does not count */
int refund(const char *key, struct lease_id lease, uint64_t delay_ms); /* a client's refund */
int extend(const char *key, struct lease_id lease, uint64_t lease_ms);
extern uint64_t last_done;

unsigned long wake(void); /* how much it did */
/* "length leased delayed" */
const char *lengths(const char *key);

#endif
