/* resolve.c - reports a node's situation, and checks that a choice fits it. */
#include "procs/raft/diagnose/resolve.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/os/file.h"
#include "procs/raft/diagnose/aside.h"
#include "procs/raft/diagnose/diagnosis.h"
#include "procs/raft/members/found_once.h"
#include "procs/raft/peers/peers.h"
#include "procs/raft/recovery/inquiry.h"

#define RESOLVE_REPORT_BYTES (64u << 10)

static int resolve_print(struct buf *report, int fd, bool is_success)
{
    if (file_write(fd, buf_slice(report)) != 0) {
        fprintf(stderr, "insid: cannot write to standard output: %s\n", strerror(errno));
        is_success = false;
    }
    buf_fini(report);
    return is_success ? 0 : 1;
}

int resolve_diagnose(const struct process *process, int fd)
{
    struct inspection inspection;
    struct buf report;
    inspection_run(&inspection, process);
    buf_init(&report, RESOLVE_REPORT_BYTES);
    diagnosis_write(&report, process, &inspection);
    return resolve_print(&report, fd, situation_is_clear(situation_of(&inspection.facts)));
}

/* A leader that needs this node steps down within two election timeouts, so it is asked again. */
static enum inquiry_finding resolve_ask_others(const struct process *process)
{
    struct inquiry inquiry;
    log_set_level(LOG_LEVEL_ERROR); /* the inquiry's warnings are about replacing a cluster */
    inquiry_run(&inquiry, process);
    if (inquiry.finding == INQUIRY_LEADER) {
        (void)poll(NULL, 0, (int)(2 * process->config.raft.election_timeout_ms));
        inquiry_run(&inquiry, process);
    }
    return inquiry.finding;
}

static const char *resolve_objection_to_loss(const struct process *process, bool was_alone)
{
    static const char *const objections[] = {
        [INQUIRY_NO_ANSWER] = "cannot learn whether the other nodes have a leader: one of them "
                              "runs, but its answer did not arrive. Check that they can reach this "
                              "node's raft address",
        [INQUIRY_TOO_OLD] = "cannot ask another node whether it has a leader: " PEERS_TOO_OLD,
        [INQUIRY_NOT_ASKED] = "cannot ask the other nodes whether they have a leader. Check that "
                              "this node can listen at its raftBinding, and read its certificates",
        [INQUIRY_LEADER] = "would endanger writes that the other nodes have: they have a leader, "
                           "so this node can get all data from them"};
    const enum inquiry_finding finding = resolve_ask_others(process);
    if (finding == INQUIRY_NO_LEADER && was_alone)
        return "would let this node lead alone with old data, because its disk dates from when it "
               "was the only voter. Continue with another node: see 'A majority lost' in the "
               "runbook";
    if (finding == INQUIRY_NO_CLUSTER && process->config.node_count > 1)
        fprintf(stderr, "insid: no other node with data answers. If one has newer data, start it "
                        "before this one\n");
    return objections[finding];
}

/* NULL: the choice may be carried out. */
static const char *resolve_objection(const struct process *process,
                                     const struct situation_facts *facts, enum choice choice)
{
    /* A folder that was missing is not locked, and a node may have started since. */
    if ((process->founding.is_read_only && choice != CHOICE_ALLOW_FOUND) ||
        !situation_allows(facts, choice))
        return facts->has_unlisted_peer ? "does not fit a node whose configuration lacks its peers"
                                        : "does not fit this node's situation";
    /* A sealed log never votes in its old cluster again. */
    if (choice == CHOICE_ACCEPT_LOSS && facts->unfinished == CHOICE_NONE && !facts->is_sealed)
        return resolve_objection_to_loss(process, facts->was_alone);
    return NULL;
}

static int resolve_refuse_name(const char *name)
{
    fprintf(stderr, "insid: --resolve: unknown choice '%s'; the choices are:", name);
    for (enum choice choice = CHOICE_ACCEPT_LOSS; choice < CHOICES; choice++)
        fprintf(stderr, " %s", situation_choice_name(choice));
    fprintf(stderr, "\n");
    return PROC_EXIT_MISUSED;
}

int resolve_run(const struct process *process, int fd)
{
    const char *name = process->founding.choice;
    const enum choice choice = situation_find_choice(name);
    struct inspection inspection;
    struct buf report;
    if (choice == CHOICE_NONE)
        return resolve_refuse_name(name);
    inspection_run(&inspection, process);
    buf_init(&report, RESOLVE_REPORT_BYTES);
    if (situation_is_result_of(&inspection.facts, choice)) {
        diagnosis_write_missing(&report, process);
        buf_printf(&report, "%s: %s has nothing left to do.\n", process->node, name);
        return resolve_print(&report, fd, true);
    }
    const char *objection = resolve_objection(process, &inspection.facts, choice);
    if (objection) {
        fprintf(stderr, "insid: %s %s. Nothing was changed; " PROC_DIAGNOSE_HELP "\n", name,
                objection);
        return 1;
    }
    const uint64_t raft_id = inspection.log.identity.raft_id;
    const int error = choice == CHOICE_ALLOW_FOUND
                          ? found_once_unmark(process)
                          : aside_move(&process->paths, choice, raft_id, &report);
    if (error == 0)
        buf_printf(&report, "%s: %s is done.\n", process->node, name);
    else
        fprintf(stderr, "insid: %s is unfinished; correct the error, and repeat it\n", name);
    return resolve_print(&report, fd, error == 0);
}
