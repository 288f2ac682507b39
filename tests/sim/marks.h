/* marks.h - counts rare events. The standard seeds must hit every one of them, or the generator is
 * too tame (main.c). */
#ifndef INSI_TESTS_SIM_MARKS_H
#define INSI_TESTS_SIM_MARKS_H

#include <stdint.h>

/* X(name, what it counts) */
#define SIM_MARK_LIST(X)                                                                           \
    X(elections, "leaders elected")                                                                \
    X(vote_lost, "candidates that became followers")                                               \
    X(vote_by_transfer, "votes asked for by a transfer")                                           \
    X(prevote_refused, "pre-votes refused")                                                        \
    X(quorum_lost, "leaders that stepped down without a newer term")                               \
    X(leader_deposed, "leaders that met a newer term")                                             \
    X(truncations, "logs cut because of a conflict")                                               \
    X(append_rejected, "appends that did not fit")                                                 \
    X(append_overtook, "appends that had to wait for the disk at the leader")                      \
    X(old_term_committed, "entries of an earlier term that a leader committed")                    \
    X(fillers_left, "fillers whose entry was lost with its leader")                                \
    X(acked_after_disk, "answers to appends that waited for the disk")                             \
    X(config_changes, "changes of members taken")                                                  \
    X(config_refused, "changes of members refused")                                                \
    X(config_rollbacks, "configs that were cut away")                                              \
    X(learner_added, "learners added")                                                             \
    X(learner_promoted, "learners promoted")                                                       \
    X(promotion_unsent, "promotions whose leader was cut off before it sent them")                 \
    X(learner_newest, "leaders that were lost while a learner had the newest log")                 \
    X(voter_removed, "voters removed")                                                             \
    X(leader_removed, "leaders that removed themselves")                                           \
    X(removal_proven, "removals that were taken although disks may hang")                          \
    X(removal_unproven, "... and that were refused")                                               \
    X(removed_stands, "candidates that are not in their own config any more")                      \
    X(sole_voter, "leases without end")                                                            \
    X(transfer_done, "transfers that ended with another leader")                                   \
    X(transfer_failed, "transfers given up")                                                       \
    X(stop_planned, "planned stops of a leader")                                                   \
    X(handed_over, "transfers that nobody asked for")                                              \
    X(snapshot_made, "snapshots made")                                                             \
    X(snapshot_lost, "snapshots given up before they were done")                                   \
    X(snapshot_sent, "snapshots sent")                                                             \
    X(snapshot_failed, "snapshots that did not arrive")                                            \
    X(snapshot_installed, "snapshots installed")                                                   \
    X(snapshot_over_conflict, "... over a log that conflicted with it")                            \
    X(snapshot_ignored, "snapshots not needed")                                                    \
    X(snapshot_torn, "crashes within an install")                                                  \
    X(append_while_installing, "appends answered with busy")                                       \
    X(raft_killed, "raft processes killed")                                                        \
    X(machine_killed, "machines without power")                                                    \
    X(writes_lost, "crashes that lost a queued write")                                             \
    X(loss_proven, "nodes whose maps proved that the end of their log was lost")                   \
    X(rejoined, "... and that the leader let in under a new id")                                   \
    X(read_error_passed, "nodes that could read their log again, and kept it")                     \
    X(read_error_lasted, "nodes that took a new id because they could not")                        \
    X(copy_refused, "second processes with a member's raft id that were refused")                  \
    X(copy_outdated, "processes that gave up because a peer called them outdated")                 \
    X(copy_rejoined, "... and that rejoined at the member's address")                              \
    X(run_displaced, "recorded runs that a peer called outdated")                                  \
    X(run_reverted, "runs that were put back with their memory")                                   \
    X(vote_abstained, "votes and requests that a process kept from its core")                      \
    X(learner_distant, "learners that were promoted under a steady load")                          \
    X(learner_outrun, "learners that could not keep up, and got no vote")                          \
    X(records_renewed, "entries that only renewed records or addresses")                           \
    X(loss_accepted, "outdated majorities that the operator let vote")                             \
    X(member_moved, "members that were moved to another machine")                                  \
    X(move_missed, "... whose retired machines met only nodes that had missed it")                 \
    X(write_torn, "crashes that kept a part of a write")                                           \
    X(old_suffix_back, "crashes that brought overridden entries back")                             \
    X(vote_in_grace, "votes asked of a node that has just started")                                \
    X(vote_in_promise, "votes asked of a node that has just heard another leader")                 \
    X(worker_killed, "workers killed")                                                             \
    X(worker_rebuilt, "workers that lost their map")                                               \
    X(worker_from_snapshot, "workers that had to load a snapshot")                                 \
    X(disk_stalled, "leaders that stepped down because their disk stood still")                    \
    X(disk_full, "writes that waited for room on the disk")                                        \
    X(clock_set, "wall clocks set")                                                                \
    X(clock_frozen, "machines that stood still with their clocks")                                 \
    X(time_decided, "leaders that had to find out cluster time")                                   \
    X(proposal_timeless, "proposals that waited for cluster time")                                 \
    X(proposal_refused, "proposals refused")                                                       \
    X(proposal_busy, "proposals refused because too much is under way")                            \
    X(proposal_stale, "proposals of an earlier term refused")                                      \
    X(proposed_twice, "commands that are in the log twice")                                        \
    X(write_acked, "writes acknowledged")                                                          \
    X(write_unknown, "writes whose gateway died")                                                  \
    X(read_by_lease, "reads by lease")                                                             \
    X(read_lease_gone, "reads whose lease was gone at the second look")                            \
    X(read_map_behind, "leases that could not be used because a map was behind")                   \
    X(read_by_index, "reads by read index")                                                        \
    X(read_by_follower, "... at a follower")                                                       \
    X(read_refused, "questions refused")                                                           \
    X(read_retried, "questions asked again")                                                       \
    X(lease_dropped, "leases given up")                                                            \
    X(lease_outlived, "leases that outlived their raft process for a while")                       \
    X(some_left_broken, "seeds that ended with some nodes still in trouble")

enum sim_mark {
#define X(name, text) MARK_##name,
    SIM_MARK_LIST(X)
#undef X
        SIM_MARKS
};

struct sim_marks {
    uint64_t count[SIM_MARKS];
};

#endif
