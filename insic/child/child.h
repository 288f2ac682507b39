/* child.h - runs commands of the user, so that none of their processes outlives insic.
 *
 * insic splits into two processes. The guard is the one that the user started: it passes on signals
 * and the exit status. The keeper does the work, and runs the commands. Both adopt the orphans
 * among their descendants. If one of them is killed, the other one kills all that are left.
 *
 * A command stays in the process group of insic, so it uses the terminal as it would without insic.
 * It gets the signals that insic gets. SIGINT goes to all of its processes, like Ctrl-C. Any other
 * signal goes to the command alone, which may want its own children to finish their work.
 *
 * The "rest" is what still runs when the command has ended. It gets the same signal, SIGTERM after
 * a second, and SIGKILL after five. Only a command that ended without a signal may leave daemons:
 * processes that were started with setsid or nohup.
 *
 * In a pool, the guard has several keepers, and each runs one command at a time. Signals do not
 * reach these commands, not even those of the terminal: each keeper has a session of its own, and
 * each command a process group. The first signal that insic gets asks the keepers to stop, as does
 * the end of one of them. The second signal ends their commands: SIGTERM, and SIGKILL after five
 * seconds.
 */
#ifndef INSI_INSIC_CHILD_CHILD_H
#define INSI_INSIC_CHILD_CHILD_H

#include <stdint.h>
#include <sys/types.h>

#include "base/slice.h"

#define CHILD_NEVER UINT64_MAX
#define CHILD_KILL_MS 5000 /* the time that a command gets to end */

struct child_deadline { /* in boot time, for all processes of the command */
    uint64_t term_ms, kill_ms;
};

struct child { /* zeroed before first use */
    /* set by the caller */
    char *const *words;   /* the command; it gets the environment of insic */
    int input;            /* its stdin */
    int errors;           /* its stderr; 0: that of insic */
    uint64_t patience_ms; /* time to finish, before it gets a signal that was sent to insic */
    bool leaves_rest;     /* the rest may run until insic ends, unless the command got a signal */
    /* Called again before the deadline passes, and after child_wake. NULL: no deadline. */
    struct child_deadline (*deadline)(void *arg);
    void *arg;

    /* results of child_wait */
    int status;  /* as from waitpid */
    int signal;  /* the last one that insic got and does not ignore; 0: none */
    bool is_cut; /* insic ended it: at the deadline, in a pool, or because the guard was killed */

    /* private to child.c */
    pid_t pid;
    bool is_signalled;
};

/* Splits insic, and returns in the keeper, where the signals for commands are blocked. Call it
 * once, before any thread starts. If insic got SIGINT and the keeper exits with 130, the guard dies
 * of SIGINT, because only that ends a loop of a shell. */
void child_split(void);

/* Makes the guard of a later child_split call this before it exits, when all commands have ended.
 * The guard leaves the children that it had before the split to this function. */
void child_at_exit(void (*finish)(void *arg), void *arg);

/* Like child_split, for a pool. It returns in each keeper, where those signals stay blocked. insic
 * exits with the first status of a keeper that is not 0, or with 1 if a keeper was killed. */
void child_split_pool(unsigned keepers);

/* Zeroed memory that the keepers of a later pool share. It lasts until insic ends. */
void *child_share(size_t bytes);

/* Whether this keeper of a pool is to start no more commands. Any thread may call it. */
bool child_is_stopping(void);

/* Whether the second signal has ended the command of this keeper, or the guard was killed. */
bool child_is_ending(void);

/* In a keeper of a pool, waits until this boot time, a signal, or child_wake. It may return
 * sooner. */
void child_pause(uint64_t until_ms);

/* Whether the guard was killed. Nobody waits for the results of the keeper then. */
bool child_guard_is_gone(void);

/* A new file with these bytes, as input. Unlike with a pipe, nobody waits for a command that does
 * not read them. ends_line: add a newline unless they end with one. The caller closes the file. */
int child_open_input(struct slice bytes, bool ends_line);

/* Searches for the program of a command without running it. Returns what child_start would, except
 * for failures that only the start shows. */
int child_find(const char *program);

/* Blocks the signals, and starts the command. Returns 0, or the exit status of a shell (126, 127)
 * after reporting that it cannot run. */
int child_start(struct child *child);

/* Returns when the command and its rest have ended. The signals stay blocked. */
void child_wait(struct child *child);

/* Makes child_wait ask for the deadline. Any thread may call it. */
void child_wake(void);

/* Lets signals act on the keeper itself until the next child_start, beginning with this one, unless
 * it is 0. */
void child_unblock(int signal);

#endif
