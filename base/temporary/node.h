/* node.h - a node that lasts for one command, such as insic undo or insic test.
 *
 * It is the insid beside this program, as a child that dies with its parent. All its files are in
 * one folder (folder.h). For a rescue node, which has a low priority, call open, prepare and start.
 * For an empty one, call start_for_tests. Call close in every case. The functions block, and print
 * nothing. After an error, `problem` has a text for people. */
#ifndef INSI_BASE_BACKUP_TEMPORARY_NODE_H
#define INSI_BASE_BACKUP_TEMPORARY_NODE_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/model/token.h"
#include "base/temporary/folder.h"

#define TEMPORARY_WORD_BYTES 32

struct temporary_node {
    /* The caller may set these after temporary_node_open. */
    void (*progress)(void *arg); /* called about ten times a second during a wait */
    void *arg;
    int backup_fd; /* the source, if the node's user could not open it; 0: none */

    struct temporary_folder folder;
    char config[PATH_BYTES]; /* for insic --config */

    uint64_t before; /* the prepared state has the writes below this index */
    char date[CLOCK_RFC3339_BYTES];
    /* The reason in rescue_refused (base/backup/rescue.h), or "". */
    char reason[TEMPORARY_WORD_BYTES];
    /* The source's last index, if it has no write at or after the time; else 0. */
    uint64_t last_index;
    char problem[LOG_LINE_BYTES];

    uint16_t port; /* for HTTP, on 127.0.0.1 */
    char token[TOKEN_ROOT_BYTES];

    char insid[PATH_BYTES], data[PATH_BYTES];
    uint16_t raft_port; /* 0: a rescue node has none */
    int port_fd;        /* it reserves the port of a rescue node, which binds it late; or -1 */
    pid_t child;
    struct buf log;
};

/* Makes the folder and the configuration. It forks. E_BUSY: this dataDir has such a node. E_IO. */
int temporary_node_open(struct temporary_node *node, const struct config *production);
/* The same for a worker, which is not beside insid. */
int temporary_node_open_with(struct temporary_node *node, const struct config *production,
                             const char *insid);

/* Runs insid --rescue, and sets `before` and `date`. point may be NULL. For two seconds, it repeats
 * after the refusal not_committed. E_DENIED with `reason`, or E_IO. */
int temporary_node_prepare(struct temporary_node *node, const char *source, const char *point);
/* The same, but it only sets `before`, and so may end early. Another call may follow. */
int temporary_node_locate(struct temporary_node *node, const char *source, const char *point);

/* Returns when the prepared node has replayed its log, and serves. E_IO. */
int temporary_node_start(struct temporary_node *node);
/* Makes an empty node with a folder of its own, and returns when it serves. It forks. E_IO. */
int temporary_node_start_for_tests(struct temporary_node *node);
/* E_IO if the started node has ended or lost a worker. That explains a failed request to it. */
int temporary_node_check(struct temporary_node *node);
/* Returns a socket that reads a backup of the started node. The caller closes it. E_IO. */
int temporary_node_back_up(struct temporary_node *node, int *out_fd);

/* Kills the node, and removes its files. E_IO. */
int temporary_node_close(struct temporary_node *node);

/* Copies the value after a name such as " date=" from the first line of a text log, without its
 * quoting. It is "" if the line lacks that name, and is cut to fit. */
void temporary_read_field(const char *line, const char *name, char *out, size_t size);

#endif
