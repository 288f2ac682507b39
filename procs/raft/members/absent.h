/* absent.h - finds the members that do not answer, and lets the leader log them.
 *
 * Otherwise only the log of the lost node itself would show the loss. A restart takes less than
 * ABSENT_NS, so the leader does not log planned ones.
 */
#ifndef INSI_RAFT_ABSENT_H
#define INSI_RAFT_ABSENT_H

#include "base/clock.h"
#include "base/node/missing.h"
#include "procs/raft/members/group.h"

#define ABSENT_NS (10 * NS_PER_S)

struct absent {
    uint32_t count;
    struct absent_member {
        uint64_t id, since_ns;
        bool is_logged;
    } list[RAFT_MEMBERS_MAX]; /* members that do not answer now */
};

/* Call this once a second. now_ns: boot time. */
void absent_check(struct absent *absent, const struct group *group, uint64_t now_ns);

/* Lists the voters that this node cannot reach, by name, and those that have sent nothing since
 * due_ns (boot time; 0: no answer is due). Returns whether the others are a majority. */
bool absent_list_voters(char out[MISSING_LIST_BYTES], const struct group *group,
                        struct peers *peers, uint64_t due_ns);

#endif
