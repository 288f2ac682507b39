/* diagnosis.c - the text of insid --diagnose. */
#include "procs/raft/diagnose/diagnosis.h"

#include <ctype.h>
#include <dirent.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "procs/raft/members/group.h"

#define DIAGNOSIS_COLUMNS 80

static const struct diagnosis_text {
    const char *title, *meaning;
    const char *section; /* the section of the runbook; NULL: none */
} diagnosis_texts[SITUATIONS] = {
    [SITUATION_UNREADABLE] = {"files cannot be read",
                              "Run this command as root, or as the node's user. If you did, "
                              "correct the owner of the files, or check the volume.",
                              "Damaged data"},
    [SITUATION_RESOLVING] = {"--resolve was interrupted",
                             "The node does not start until you have repeated that command."},
    [SITUATION_NEW_LOG] = {"a new log is ready",
                           "The node was replacing its log, and the next start finishes that."},
    [SITUATION_SEALED] = {"--found-anew was interrupted",
                          "The node cannot return to its old cluster with this folder. Start it "
                          "with --found-anew again, unless the other nodes have a leader by now.",
                          "A majority lost"},
    [SITUATION_CONFLICT] = {"a conflict",
                            "This node has acknowledged writes that the leader lacks, so it has "
                            "halted to keep them. You have to choose whose data counts.",
                            "A conflict"},
    [SITUATION_HALTED] = {"a second damage within a day",
                          "The node has halted, because its disk is probably failing.",
                          "A damaged log"},
    [SITUATION_OUTDATED] = {"an outdated disk",
                            "This folder is an old copy: the member has acknowledged writes that "
                            "it lacks. If this machine is retired or a clone, keep its node off.",
                            "A copy of a node"},
    [SITUATION_LOST_END] = {"a lost end of the log",
                            "The log lacks its newest writes or its last vote, so the node must "
                            "not vote.",
                            "A lost end of the log"},
    [SITUATION_REJOINING] = {"an unfinished rejoin",
                             "The node has found its log damaged, and has asked to become a new "
                             "member.",
                             "A damaged log"},
    [SITUATION_FOREIGN] = {"files of another node or cluster",
                           "The node does not start with them. Check --as and dataDir. If they "
                           "are right, the log is missing, or somebody has mixed two folders.",
                           "Damaged data"},
    [SITUATION_NEWER] = {"data of a newer release", "Install that release again."},
    [SITUATION_DAMAGED] = {"a damaged log",
                           "A file of the log is damaged or missing, and no snapshot covers that.",
                           "A damaged log"},
    [SITUATION_NO_SNAPSHOT] = {"a missing snapshot",
                               "No usable snapshot reaches the beginning of the log, and there is "
                               "no other node to send one. Put one back, or restore a backup.",
                               "Damaged data"},
    [SITUATION_REPLACED] = {"its cluster was replaced",
                            "Somebody has begun a new cluster with --restore or --found-anew. This "
                            "node serves nobody, and may have writes that the new cluster lacks.",
                            "A cluster was replaced"},
    [SITUATION_REMOVED] = {"removed from its cluster",
                           "The node stays out until you run insic --root join, or empty it.",
                           "A node stays out"},
    [SITUATION_OTHER_CLUSTER] = {"its peers belong to another cluster",
                                 "The node keeps its data, and serves nobody. Its log names both "
                                 "clusters.",
                                 "A node stays out"},
    [SITUATION_ONLY_MAPS] = {"maps without a log",
                             "The log and the snapshots are missing. Check that their volume is "
                             "mounted. The maps may be the last copy of the data, so the node "
                             "moves them to aside/ before it joins a cluster. It founds none "
                             "while log-end proves that it had a log. start-empty keeps them too.",
                             "Damaged data"},
    [SITUATION_UNWRITABLE] = {"files cannot be written",
                              "The data is in order. Correct the owner of the files, or check why "
                              "the volume is read-only.",
                              "Damaged data"},
    [SITUATION_OTHER_PREFIX] = {"rootPrefix has changed",
                                "The root token would not find its data, so the node does not "
                                "start. Put the earlier rootPrefix back.",
                                "Diagnosing a node"},
    [SITUATION_RESTORING] = {"--restore or --rescue was interrupted",
                             "The node does not start until you have repeated that command. To "
                             "start without its data, choose start-empty.",
                             "All lost, with a backup"},
    [SITUATION_EMPTY] = {"no log",
                         "The node starts as a new one. It joins its cluster, or founds an empty "
                         "one if no node has data."},
    [SITUATION_LOSS_ACCEPTED] = {"a loss was accepted",
                                 "Nothing stands in the way of a start. The node votes although it "
                                 "may lack writes that it has acknowledged."},
    [SITUATION_RESCUE] = {"a rescue node",
                          "It holds a past state, and its time stands still. It starts only with a "
                          "configuration of its own, and listens only on the loopback."},
    [SITUATION_READY] =
        {"in order", "The log and its marks allow a start. Only a start learns whether the maps or "
                     "a peer know of writes that the log lacks, and whether the node was removed."},
};

/* The first row that fits counts. */
static const struct diagnosis_choice {
    enum choice choice;
    unsigned node_count; /* nodes in the configuration; 0: any */
    const char *effect, *loss;
} diagnosis_choices[] = {
    {CHOICE_ACCEPT_LOSS, 1, "Continue with this log.",
     "the writes that this log lacks. The maps, which may have them, move aside."},
    {CHOICE_ACCEPT_LOSS, 2,
     "Continue with this log, and vote again. In a cluster of two, this is the way back: start the "
     "node afterwards, and it gets what it lacks from the other one. But if this disk dates "
     "from a time when the cluster had other members, or only this one, follow 'A majority lost' "
     "in the runbook with the other node instead.",
     "nothing, if the other node is intact. Otherwise the writes that both logs lack. The maps, "
     "which may have them, move aside."},
    {CHOICE_ACCEPT_LOSS, 0,
     "Continue with this log, and vote again. Choose this only if the other nodes cannot elect a "
     "leader without this one.",
     "the writes that this log lacks, unless a node that has them becomes the leader. The maps, "
     "which may have them, move aside."},
    {CHOICE_KEEP_DATA, 0,
     "Let the node start with its data again. After a conflict, start it with --found-anew "
     "--replace-cluster to make that data the cluster's.",
     "nothing by itself. Replacing the cluster loses the writes that only the other nodes have."},
    {CHOICE_ALLOW_FOUND, 0, "Let --found work once more, if all nodes have lost their data.",
     "nothing by itself. If a node with data is only down, --found then makes a second cluster."},
    {CHOICE_ALLOW_FOUND_ANEW, 0, "Let --found-anew work once more, if most nodes are lost again.",
     "nothing, unless the flag is still in the node's usual command."},
    {CHOICE_ACCEPT_ROOT_PREFIX, 0, "Let the node start with the changed rootPrefix.",
     "nothing, but the root token sees its earlier data only with the earlier rootPrefix."},
    {CHOICE_START_EMPTY, 1,
     "Move all data aside. The node then starts empty, or you can restore a backup.",
     "all data, because the configuration has no other node. If the cluster has grown since, get "
     "the current file first."},
    {CHOICE_START_EMPTY, 2,
     "Move all data aside. The node can then join as a new member, but only if the other one leads "
     "alone. That may need --found-anew: see 'A majority lost' in the runbook.",
     "every write that the other node lacks."},
    {CHOICE_START_EMPTY, 0,
     "Move all data aside. The node then joins as a new member and gets the data of the others, or "
     "you can restore a backup.",
     "every write that no other node has. Nothing, if the others have a leader and you want their "
     "data."},
};

/* Wraps at spaces. A mark's text comes from a file, so control bytes are replaced. */
static void diagnosis_wrap(struct buf *out, int indent, const char *label, const char *text)
{
    size_t column = (size_t)indent + strlen(label);
    buf_printf(out, "%*s%s", indent, "", label);
    while (*text) {
        const size_t len = strcspn(text, " ");
        if (column > (size_t)indent && column + 1 + len > DIAGNOSIS_COLUMNS) {
            buf_printf(out, "\n%*s", indent, "");
            column = (size_t)indent;
        }
        if (column > (size_t)indent) {
            buf_append_byte(out, ' ');
            column++;
        }
        for (size_t i = 0; i < len; i++)
            buf_append_byte(out, iscntrl((unsigned char)text[i]) ? '?' : (uint8_t)text[i]);
        column += len;
        text += len + strspn(text + len, " ");
    }
    buf_append_byte(out, '\n');
}

/* ---- the situation ---- */

static bool diagnosis_needs_rejoin(enum situation situation)
{
    return situation == SITUATION_OUTDATED || situation == SITUATION_LOST_END ||
           situation == SITUATION_REJOINING || situation == SITUATION_DAMAGED;
}

static void diagnosis_write_situation(struct buf *out, const struct inspection *inspection,
                                      enum situation situation)
{
    const struct diagnosis_text *text = &diagnosis_texts[situation];
    buf_printf(out, "\nSituation: %s\n", text->title);
    diagnosis_wrap(out, 2, "", text->meaning);
    if (inspection->finding[0] && !situation_is_clear(situation))
        diagnosis_wrap(out, 2, "Found:", inspection->finding);
    if (inspection->facts.has_unlisted_peer)
        diagnosis_wrap(out, 2, "",
                       "The configuration is outdated: it lists only this node, which has met "
                       "another one. Copy the current cluster.yaml from that node, or add it to "
                       "this file. Then repeat this command.");
    else if (diagnosis_needs_rejoin(situation) && rejoin_state_is_final(inspection->rejoin.state))
        diagnosis_wrap(out, 2, "The node cannot rejoin by itself:", inspection->rejoin.reason);
    if (inspection->node == INSPECTION_RUNS_UNSEEN)
        diagnosis_wrap(out, 2, "",
                       "The node runs in another container or with another release, and a log that "
                       "changes can seem damaged. To be sure, stop the node first.");
    if (text->section)
        buf_printf(out, "  See '%s' in the runbook.\n", text->section);
}

/* ---- the folder ---- */

void diagnosis_write_missing(struct buf *out, const struct process *process)
{
    const char *own = process->paths.data;
    char copy[PATH_JOIN_BYTES], folder[PATH_JOIN_BYTES], log[PATH_JOIN_BYTES];
    if (path_has_data(own))
        return;
    buf_printf(out, "\nWarning: %s %s.\n", own,
               path_find(own) == 0 ? "has no data" : "does not exist");
    buf_printf(out, "  If you expect data there, check --as, dataDir and its volume.\n");
    if (process->config.data_dir[0] != '/')
        buf_printf(out, "  dataDir is relative, so it depends on the working directory.\n");
    snprintf(copy, sizeof(copy), "%s", own);
    const char *parent = dirname(copy);
    DIR *stream = opendir(parent);
    for (const struct dirent *entry; stream && (entry = readdir(stream));)
        if (path_is_data(entry->d_name) &&
            path_find(path_join(log, path_join(folder, parent, entry->d_name), "log")) !=
                E_NOT_FOUND)
            buf_printf(out, "  dataDir has the folder of %s.\n", entry->d_name);
    if (stream)
        closedir(stream);
}

static void diagnosis_write_log(struct buf *out, const struct inspection *inspection)
{
    const struct wal_state *log = &inspection->log;
    char cluster[2 * WAL_CLUSTER_BYTES + 1];
    hash_hex(log->identity.cluster, WAL_CLUSTER_BYTES, cluster);
    if (group_is_cluster(log->identity.cluster))
        buf_printf(out, "  cluster    %s\n", cluster);
    buf_printf(out, "  log        ");
    if (inspection->is_covered)
        buf_printf(out, "damage that a snapshot covers; a start cuts it off");
    else if (!inspection->has_log_range)
        buf_printf(out, inspection->facts.log == SITUATION_LOG_NONE ? "none" : "not read");
    else if (log->last_index == log->base_index)
        buf_printf(out, "no entries after %" PRIu64, log->base_index);
    else
        buf_printf(out, "entries %" PRIu64 " to %" PRIu64, log->base_index + 1, log->last_index);
    if (log->last_term != 0)
        buf_printf(out, ", ends in term %" PRIu64, log->last_term);
    if (log->lost_index != 0)
        buf_printf(out, ", but was synced up to entry %" PRIu64, log->lost_index);
    buf_printf(out, "\n");
}

static void diagnosis_write_snapshots(struct buf *out, const struct inspection *inspection)
{
    char time[CLOCK_RFC3339_BYTES];
    clock_format_rfc3339(inspection->snapshot_ms, time);
    if (inspection->snapshot_count == 0)
        buf_printf(out, "  snapshots  none");
    else
        buf_printf(out, "  snapshots  %zu, the newest at entry %" PRIu64 " (%s)",
                   inspection->snapshot_count, inspection->snapshot_index, time);
    if (inspection->damaged_snapshot_count > 0)
        buf_printf(out, "; %zu damaged", inspection->damaged_snapshot_count);
    buf_printf(out, "\n");
}

static void diagnosis_write_files(struct buf *out, const struct node_paths *paths,
                                  uint64_t map_bytes)
{
    static const char *const old[] = {"damaged", PATH_ASIDE};
    char size[AMOUNT_BYTES], path[PATH_JOIN_BYTES];
    amount_print_size(size, map_bytes);
    buf_printf(out, "  maps       %s\n", map_bytes > 0 ? size : "none on the disk");
    for (unsigned i = 0; i < sizeof(old) / sizeof(old[0]); i++) {
        path_join(path, paths->data, old[i]);
        if (access(path, F_OK) == 0)
            buf_printf(out, "  old files  %s\n", path);
    }
}

static void diagnosis_write_past(struct buf *out, const struct inspection *inspection)
{
    if (inspection->history_index != 0)
        buf_printf(out, "  history    from entry %" PRIu64 " on, for --rescue\n",
                   inspection->history_index);
    if (inspection->facts.is_rescue)
        buf_printf(out, "  rescued    the state before entry %" PRIu64 "\n",
                   inspection->rescue_before);
}

/* ---- the choices ---- */

static void diagnosis_write_word(struct buf *out, const char *word)
{
    for (; *word; word++) {
        if (!isalnum((unsigned char)*word) && !strchr("/._-", *word))
            buf_append_byte(out, '\\'); /* escape it for a shell */
        buf_append_byte(out, (uint8_t)*word);
    }
}

static void diagnosis_write_choice(struct buf *out, const struct process *process,
                                   enum choice choice)
{
    const struct diagnosis_choice *text = diagnosis_choices;
    while (text->choice != choice ||
           (text->node_count != 0 && text->node_count != process->config.node_count))
        text++;
    buf_printf(out, "\n  insid --as %s --resolve %s --config ", process->node,
               situation_choice_name(choice));
    diagnosis_write_word(out, process->config_name);
    buf_printf(out, "\n");
    diagnosis_wrap(out, 4, "", text->effect);
    diagnosis_wrap(out, 4, "Loses:", text->loss);
}

static void diagnosis_write_choices(struct buf *out, const struct process *process,
                                    const struct inspection *inspection, enum situation situation)
{
    const bool is_stopped = inspection->node == INSPECTION_STOPPED;
    bool has_any = false;
    for (enum choice choice = CHOICE_NONE; choice < CHOICES; choice++)
        has_any |= situation_allows(&inspection->facts, choice);
    if (!has_any)
        return;
    buf_printf(out, "\nChoices%s%s:\n", situation_is_clear(situation) ? " (none is needed)" : "",
               is_stopped ? "" : ", for which --resolve needs the node stopped");
    if (diagnosis_needs_rejoin(situation) && !rejoin_state_is_final(inspection->rejoin.state)) {
        buf_printf(out, "\n  %s\n", is_stopped ? "Start the node as usual." : "Wait.");
        diagnosis_wrap(out, 4, "",
                       "It rejoins by itself if the other nodes have a leader, and if it has the "
                       "member's address. Until then, rejoin_waits in its log names the obstacle.");
        diagnosis_wrap(out, 4, "Loses:", "nothing.");
    }
    for (enum choice choice = CHOICE_NONE; choice < CHOICES; choice++)
        if (situation_allows(&inspection->facts, choice))
            diagnosis_write_choice(out, process, choice);
}

void diagnosis_write(struct buf *out, const struct process *process,
                     const struct inspection *inspection)
{
    const enum situation situation = situation_of(&inspection->facts);
    buf_printf(out, "%s %s. Its folder is %s\n", process->node,
               inspection->node == INSPECTION_STOPPED ? "does not run" : "runs",
               process->paths.data);
    diagnosis_write_missing(out, process);
    diagnosis_write_situation(out, inspection, situation);
    if (situation != SITUATION_UNREADABLE) {
        buf_printf(out, "\nThe folder holds:\n");
        diagnosis_write_log(out, inspection);
        diagnosis_write_snapshots(out, inspection);
        diagnosis_write_past(out, inspection);
        diagnosis_write_files(out, &process->paths, inspection->map_bytes);
    }
    diagnosis_write_choices(out, process, inspection, situation);
}
