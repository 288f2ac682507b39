/* limits.h - the parts of limits.c that other calls use. */
#ifndef INSI_GATEWAY_LIMITS_H
#define INSI_GATEWAY_LIMITS_H

#include "procs/gateway/request/request.h"
#include "shm/records/quota.h"

struct limits_account { /* zeroed before first use, except for the scope */
    struct scope scope;
    struct quota quota; /* includes the usage in the maps read so far */
    bool is_counting;
};

/* Adds the scope's use of one map. Returns E_IO or E_CORRUPT. */
int limits_add_map(struct limits_account *account, const struct map *map, MDB_txn *txn);

/* Counts the scope's subscribers, and writes the members that GET /limits shows. */
void limits_put_account(struct buf *out, const struct request *request,
                        struct limits_account *account);

/* Builds an answer of those members alone. */
void limits_answer(struct request *request, struct limits_account *account);

/* Reads the member "limits" of a Go client's body, as a QUOTA_SET needs it. False: it has built a
 * refusal. */
bool go_limits_take(struct request *request, const struct json_value *body,
                    uint8_t wanted[COMMAND_LIMITS_BYTES]);

/* Takes the field "limits" of a new scope, which may be NULL, and completes it from
 * limits.newScope. *out is in the request's memory, or NULL if the scope gets no limit. False after
 * a refusal. */
bool limits_take_new(struct request *request, const struct json_value *limits, uint8_t **out);

/* Proposes the limits, and answers. wanted must stay as long as the request. create: NULL, or the
 * SCOPE_CREATE that is applied together with them. */
void limits_propose(struct request *request, const struct scope *scope,
                    const uint8_t wanted[COMMAND_LIMITS_BYTES], const struct command *create);

#endif
