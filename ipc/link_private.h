/* link_private.h - the state of a link, for link.c and for tests. */
#ifndef INSI_IPC_LINK_PRIVATE_H
#define INSI_IPC_LINK_PRIVATE_H

#include "base/buf.h"
#include "base/limits.h"
#include "ipc/link.h"
#include "ipc/link_bell.h"
#include "ipc/link_stream.h"

#define LINK_READY_BATCHES 48
#define LINK_HELLO_BYTES 512        /* size of a hello, including its batch header */
#define LINK_BATCH_HEAD_BYTES 4     /* the length of what follows, the highest byte first */
#define LINK_KEEP_BYTES (64u << 10) /* the memory that an empty buffer may keep */

struct link {
    struct link_options options;
    char node[LIMIT_NODE_ID_BYTES];
    char url[PROC_LINK_BYTES];
    struct loop *loop; /* NULL if h2o's loop hosts the link */

    /* The host watches only watch_fd, which contains all other descriptors of the link. */
    int watch_fd; /* an epoll instance */
    int wake_fd;  /* an eventfd: link_stream.h has something new */
    int timer_fd; /* fires at the next connect attempt, or when a hello times out */
    bool is_timed;

    /* the connection */
    struct link_stream stream;
    struct link_bell bell;
    bool is_up;
    uint64_t down_since_ms;    /* when it was last up, or the link was opened */
    uint64_t refused_start_id; /* start id in the last logged refusal */
    const char *refused_what;
    struct buf received;      /* nothing, or the beginning of a hello or batch */
    uint64_t announced_bytes; /* announced by the bell, but not yet received */

    /* sending */
    struct buf batch; /* being filled */
    struct pack pack;
    size_t frame_start; /* offset in batch of the message being built */
    enum msg message_type;
    bool in_message;
    struct buf ready[LINK_READY_BATCHES]; /* closed batches in order */
    unsigned ready_count;
    size_t ready_bytes;   /* bytes of those batches not yet written */
    size_t first_written; /* bytes of the first one */
};

#endif
