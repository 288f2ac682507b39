/* merge.h - proposes the writes of a merged pipeline as one entry (ipc/merged.h).
 *
 * Each call is an inner request. Where it would propose its command, the merge collects that
 * instead, and the request waits. When all calls are collected, refused or withdrawn, the entry is
 * proposed under the pipeline's idempotency key.
 *
 * The first attempt that is applied decides which calls are made, and it may have had other calls
 * than this one. So no result is certain before the entry's outcome, not even a refusal:
 *
 *     this attempt            the first attempt has made it    it has not
 *     collected the call      its first result                 its first refusal, or NOT_MERGED
 *     refused or withdrew it  OUTCOME_UNKNOWN                  that refusal, or NOT_MERGED
 *
 * A collected call is *left out* of the entry if it concerns a consumer group, or does not fit.
 * That can differ between attempts, so the call still waits for the outcome, like the others.
 *
 * Because no result is certain, an entry is proposed even without calls. It takes the key or the
 * slot, and so stops an earlier attempt that is still on its way. Only a client whose calls are all
 * refused gets no entry, or it could write to the log without the right, and beyond its rate limit.
 */
#ifndef INSI_GATEWAY_MERGE_H
#define INSI_GATEWAY_MERGE_H

#include "procs/gateway/cluster/pieces.h"
#include "procs/gateway/request/request.h"

struct merge_owner {
    /* The call at this place has no inner request any more, and gets this error as its result. */
    void (*overrule)(void *arg, unsigned place, enum reply_error error, const char *message);
    /* Each call has its last result. is_refused: the pipeline's own request has a refusal, which
     * replaces them. Never called from within a function of this module. It may end the merge. */
    void (*done)(void *arg, bool is_refused);
    void *arg;
};

struct merge;

/* The merge is in the memory of the pipeline's request, which has an idempotency key. count is 1 to
 * MERGED_CALLS, and each of these calls must then be attached or withdrawn. */
struct merge *merge_new(struct request *request, enum proc worker, unsigned count,
                        const struct merge_owner *owner);
/* Free the inner requests first. An entry that was proposed may still be applied. */
void merge_end(struct merge *merge);

void merge_attach(struct merge *merge, unsigned place,
                  struct request *inner); /* before it starts */
/* The call has no inner request. It is overruled later, and its row must be a write. */
void merge_withdraw(struct merge *merge, unsigned place, const struct route *route);

/* For write_submit_all. The request then waits, or gets NOT_MERGED if it is a transaction. */
void merge_collect(struct request *inner, const struct upload_command *commands, unsigned count);
/* To be called with each answer of an attached request, before that is freed. */
void merge_note_answer(const struct request *inner);

#endif
