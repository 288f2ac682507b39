/* mutation.h - deliberate faults, only for the simulator.
 *
 * With RAFT_MUTATIONS, the core and the other rules that the simulator runs can be told to break
 * one of them, and the simulator has to notice (tests/sim). In every other build RAFT_MUTANT is the
 * constant false.
 */
#ifndef INSI_RAFT_CORE_MUTATION_H
#define INSI_RAFT_CORE_MUTATION_H

/* X(name, the rule that is broken) */
#define RAFT_MUTATION_LIST(X)                                                                      \
    X(VOTE_TWICE, "a second candidate gets this term's vote, too")                                 \
    X(VOTE_NOT_PERSISTED, "a vote leaves before it is on the disk")                                \
    X(VOTE_SHORT_LOG, "a candidate with a shorter log gets the vote")                              \
    X(VOTE_UNDER_PROMISE, "a vote is given within the promise to a leader")                        \
    X(VOTE_AFTER_RESTART, "a restarted voter forgets that it may have promised")                   \
    X(PREVOTE_COUNTS, "an answer to a pre-vote counts as a vote")                                  \
    X(ACK_BEFORE_FSYNC, "entries are acknowledged before they are on the disk")                    \
    X(SELF_BEFORE_FSYNC, "a leader counts itself before its disk has the entry")                   \
    X(PERSISTED_ABA, "an old write's completion marks what overrode it as durable")                \
    X(PERSISTED_ALL, "a write that ends makes those that still wait for room durable, too")        \
    X(COMMIT_OLD_TERM, "entries of earlier terms commit by counting")                              \
    X(COMMIT_UNMATCHED, "a follower commits beyond what matches its leader's log")                 \
    X(COMMIT_BY_LEARNERS, "learners count for commit")                                             \
    X(APPLY_UNDURABLE, "entries are applied before they are on the disk")                          \
    X(APPLY_AMONG_FILLERS, "a worker stops on a filler, because the disk lacks the rest")          \
    X(LOSS_UNNOTICED, "a node takes part although its maps are ahead of its log")                  \
    X(COPY_LET_IN, "a second process with a member's raft id displaces the member")                \
    X(COPY_RANKED, "a process at the configured address displaces the member")                     \
    X(COPY_REFUTED_RETURNS, "a process that has run beside the member takes its place later")      \
    X(COPY_REJOINS_ANYWHERE, "an outdated process rejoins at any address")                         \
    X(MIN_END_IGNORED, "a process that has started below min_log_end is let in")                   \
    X(MIN_END_BELOW_START, "min_log_end is not raised when a member has started")                  \
    X(MIN_END_BELOW_RIVAL, "min_log_end is not raised above a second process")                     \
    X(MIN_END_NOT_AGED, "min_log_end of a member that keeps running is never raised")              \
    X(MIN_END_UNACKNOWLEDGED, "min_log_end is raised to an entry that the member may lack")        \
    X(MIN_END_RESTLESS, "the entry that records a min_log_end is a reason to raise it again")      \
    X(MIN_END_OVER_ACCEPTED_LOSS, "a node is outdated although its loss was accepted")             \
    X(LOSS_ACCEPTED_ONCE, "an accepted loss ends with its first process")                          \
    X(RUN_IGNORED, "the recorded run is held to min_log_end")                                      \
    X(RUN_REVERTED_VOTES, "a run whose log ends below its min_log_end is let in")                  \
    X(OUTDATED_CONTINUES, "a process that is called outdated keeps running")                       \
    X(OUTDATED_RUN_VOTES, "a run that the log has displaced takes part in elections")              \
    X(NEW_ELECTS_ANYBODY, "a new process helps to elect a node that lacks what another one has")   \
    X(NEW_ELECTS_AT_ONCE, "a new process helps to elect before a moved member can dial it")        \
    X(RIVAL_UNHEEDED, "a node elects with a retired machine although the member dials it")         \
    X(READ_ERROR_PROVES, "a node gives up its log for a read error that has passed")               \
    X(TRUNCATE_SHORT, "a short or old append cuts the log behind it")                              \
    X(KEEP_CONFLICT, "a conflicting suffix is kept")                                               \
    X(ANNOUNCE_UNAPPLIED, "a commit is announced that the leader has not applied")                 \
    X(LEASE_FROM_RECEIVE, "the lease starts when the answers arrive")                              \
    X(LEASE_WITHOUT_MARGIN, "the lease lasts a whole election timeout, whatever the clocks do")    \
    X(LEASE_BEFORE_NOOP, "a lease is used before the term's first entry is applied")               \
    X(LEASE_OVER_TRANSFER, "the lease is kept while leadership is handed over")                    \
    X(LEASE_OVER_VOTE, "the lease is kept while a vote is granted")                                \
    X(LEASE_BY_LEARNERS, "learners' answers prolong the lease")                                    \
    X(LEASE_OF_REMOVED, "a leader that is no voter any more takes a lease")                        \
    X(TRANSFER_UNENDING, "voters honour a transfer that was given up long ago")                    \
    X(READ_BEFORE_NOOP, "read indexes are given before the term's first commit")                   \
    X(READ_OLD_ROUND, "a round that began before the request confirms it")                         \
    X(READ_BY_ONE_FOLLOWER, "a voter's question passes for a majority")                            \
    X(READ_BY_LEARNER, "a learner's question counts as an answer")                                 \
    X(READ_ANNOUNCED, "the read index is what the leader has announced")                           \
    X(READ_NONCE_REUSED, "a restarted follower numbers its requests from 1 again")                 \
    X(ANSWER_TO_OLD_TERM, "a refusal of an old term counts as an answer to this term's round")     \
    X(CONF_TWO_AT_ONCE, "a second change starts before the first is committed")                    \
    X(CONF_BEFORE_COMMIT, "a change starts before an own entry is committed")                      \
    X(CONF_KEPT, "a truncated config stays in effect")                                             \
    X(PROMOTE_SLOW, "a learner is promoted however long its round has taken")                      \
    X(LEARNER_AHEAD, "a learner gets entries before the term's first commit")                      \
    X(REMOVE_BY_OLD_ENTRIES, "a removal counts voters that have stored nothing since the request") \
    X(REMOVED_GIVES_UP, "one that is removed does not stand while that is not committed")          \
    X(SNAPSHOT_DROPS_SUFFIX, "a snapshot that the log covers empties the log")                     \
    X(SNAPSHOT_KEEPS_CONFLICT, "a conflicting log survives behind a snapshot")                     \
    X(ACK_WHILE_INSTALLING, "a snapshot is acknowledged before it is on the disk")                 \
    X(NO_CHECK_QUORUM, "a leader that nobody answers leads on")                                    \
    X(NO_HAND_OVER, "a leader whose disk or worker stands still leads on")                         \
    X(TIME_OF_OWN_CLOCK, "a leader takes its own wall clock for cluster time")                     \
    X(TIME_RUNS_BACK, "a leader's stamps may be earlier than those in its log")                    \
    X(FOUND_OVER_MAPS, "a node that has only its maps agrees to a new cluster")                    \
    X(FOUND_BESIDE, "a node founds a cluster although it knows one")                               \
    X(FOUND_BEFORE_RIVALS, "a node with --found does not let another one go first")                \
    X(FOUND_BY_OLD_ANSWERS, "answers count however old they are")

#ifdef RAFT_MUTATIONS
enum raft_mutation {
    RAFT_MUTATION_NONE,
#define X(name, text) RAFT_MUTATION_##name,
    RAFT_MUTATION_LIST(X)
#undef X
        RAFT_MUTATION_END
};
extern enum raft_mutation raft_mutation;
#define RAFT_MUTANT(name) (raft_mutation == RAFT_MUTATION_##name)
#else
#define RAFT_MUTANT(name) false
#endif

#endif
