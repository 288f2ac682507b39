/* situation.h - what a node's folder means for its next start, and what an operator can do about it
 * (docs/internals/start.md#marks). Pure.
 *
 * Only insid --diagnose and --resolve ask this. A start meets the same marks one by one, in the
 * order of the situations below (replica_load.c).
 */
#ifndef INSI_RAFT_SITUATION_H
#define INSI_RAFT_SITUATION_H

enum choice {
    CHOICE_NONE,
    CHOICE_ACCEPT_LOSS,        /* continue with a log that lacks acknowledged entries */
    CHOICE_KEEP_DATA,          /* end a halt or a rejoin, and continue with an intact log */
    CHOICE_ALLOW_FOUND,        /* let --found work once more */
    CHOICE_ALLOW_FOUND_ANEW,   /* the same for --found-anew */
    CHOICE_ACCEPT_ROOT_PREFIX, /* end the warning about another rootPrefix */
    CHOICE_START_EMPTY
};
#define CHOICES (CHOICE_START_EMPTY + 1)

/* The first that applies counts. */
enum situation {
    SITUATION_UNREADABLE,
    SITUATION_RESOLVING, /* --resolve was interrupted */
    SITUATION_NEW_LOG,   /* a start puts another log in place, so the present one means nothing */
    SITUATION_SEALED,    /* --found-anew was interrupted */
    SITUATION_CONFLICT,
    SITUATION_HALTED, /* the node has halted for a second damage within a day */
    SITUATION_OUTDATED,
    SITUATION_LOST_END,
    SITUATION_REJOINING, /* the node has a new raft id, and no mark of a loss */
    SITUATION_FOREIGN,
    SITUATION_NEWER,
    SITUATION_DAMAGED,
    SITUATION_NO_SNAPSHOT,
    SITUATION_REPLACED,
    SITUATION_REMOVED,
    SITUATION_OTHER_CLUSTER,
    SITUATION_RESTORING,    /* --restore or --rescue was interrupted */
    SITUATION_ONLY_MAPS,    /* the log is missing, so the maps may be the last copy */
    SITUATION_UNWRITABLE,   /* replaces any later situation, and SITUATION_NEW_LOG */
    SITUATION_OTHER_PREFIX, /* the same */
    SITUATION_EMPTY,
    SITUATION_LOSS_ACCEPTED,
    SITUATION_RESCUE,
    SITUATION_READY
};
#define SITUATIONS (SITUATION_READY + 1)

/* The log together with its snapshots. */
enum situation_log {
    SITUATION_LOG_NONE,
    SITUATION_LOG_USABLE, /* intact, or a snapshot covers the damage */
    SITUATION_LOG_SHORT,  /* the log opens, but ends before its record says */
    SITUATION_LOG_DAMAGED,
    SITUATION_LOG_FOREIGN, /* a file belongs to another node or cluster */
    SITUATION_LOG_NEWER,   /* a later release has written it */
    SITUATION_LOG_UNREADABLE
};
#define SITUATION_LOGS (SITUATION_LOG_UNREADABLE + 1)

struct situation_facts {
    enum choice unfinished; /* the choice of an interrupted --resolve */
    enum situation_log log;
    bool has_files;         /* there are files that start-empty would move */
    bool has_maps;          /* there are maps on the disk */
    bool misses_log;        /* the node has had a log, and has not joined a cluster since */
    bool is_unwritable;     /* one of the node's folders */
    bool has_new_log;       /* a discard, a rejoin or a recovery has one step left */
    bool is_sealed;         /* log/sealed */
    bool is_halted;         /* log/halted */
    bool is_conflict;       /* the text of log/halted names a conflict */
    bool is_lost;           /* log/lost or log/copy */
    bool is_outdated;       /* the text of log/lost says so, or the mark is log/copy */
    bool was_alone;         /* that text also says that the log has no other voter */
    bool has_unlisted_peer; /* a mark proves a peer, but the configuration has one node */
    bool has_next;          /* log/next/ */
    bool lacks_snapshot;    /* no snapshot reaches the start of the log, and no peer can send one */
    bool is_replaced;       /* replaced-by */
    bool is_restoring;      /* restoring */
    bool accepts_loss;      /* end-of-log without log-end */
    bool has_founded_anew;  /* found-anew-used */
    bool has_found_mark;    /* found_once.h, on a node without a cluster */
    bool has_other_root_scope; /* root-scope differs from rootPrefix */
    bool is_rescue;            /* log/rescue */
    /* Only a running node knows these, from its peers. */
    bool is_removed, is_in_other_cluster;
};

enum situation situation_of(const struct situation_facts *facts);
/* Whether the node takes part in its cluster after a start, without a rejoin or an operator. */
bool situation_is_clear(enum situation situation);

bool situation_allows(const struct situation_facts *facts, enum choice choice);
/* Whether the folder already is as this choice would leave it. */
bool situation_is_result_of(const struct situation_facts *facts, enum choice choice);

const char *situation_choice_name(enum choice choice); /* "accept-loss" */
enum choice situation_find_choice(const char *name);   /* CHOICE_NONE: there is no such choice */

#endif
