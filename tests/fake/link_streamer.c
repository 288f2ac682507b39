/* link_streamer.c - the far end of a link, in a process of its own, for tests that kill it.
 *
 *     link-streamer <run folder> <node> <start id> raft|gateway
 *
 * Waits for a byte on stdin, then opens this process's end of the link between raft and gateway 0.
 * It streams numbers, from 1 in each connection, until it is killed or its stdin ends: raft as
 * REFUSE, the gateway as READ_INDEX. It reads and drops what the other end sends.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "ipc/gateway_raft.h"

#define STREAMER_QUEUE_BYTES 100000

struct streamer {
    struct loop *loop;
    struct link *link;
    bool is_raft;
    uint64_t next;
};

static void streamer_on_up(void *arg, const struct link_peer *)
{
    struct streamer *streamer = arg;
    streamer->next = 1;
}

static void streamer_on_message(void *, enum msg type, struct unpack *body)
{
    struct msg_refuse refuse;
    struct msg_read_index read_index;
    CHECK(type == MSG_REFUSE ? msg_refuse_decode(&refuse, body) == 0
                             : msg_read_index_decode(&read_index, body) == 0);
}

static void streamer_on_stdin(void *arg)
{
    struct streamer *streamer = arg;
    char byte;
    if (read(STDIN_FILENO, &byte, 1) <= 0)
        loop_stop(streamer->loop);
}

static bool streamer_may_send(const struct streamer *streamer)
{
    return link_is_up(streamer->link) && link_queued_bytes(streamer->link) < STREAMER_QUEUE_BYTES;
}

static void streamer_fill(void *arg)
{
    struct streamer *streamer = arg;
    while (streamer_may_send(streamer)) {
        const struct msg_refuse refuse = {
            .session = 1, .sequence = streamer->next, .error = E_BUSY};
        const struct msg_read_index read_index = {streamer->next++};
        CHECK(streamer->is_raft ? msg_refuse_send(streamer->link, &refuse) == 0
                                : msg_read_index_send(streamer->link, &read_index) == 0);
    }
    link_flush(streamer->link);
    if (streamer_may_send(streamer))
        loop_run_again(streamer->loop); /* nothing else would wake it: everything was sent */
}

int main(int argc, char **argv)
{
    struct streamer streamer = {0};
    char byte;
    if (argc != 5 || read(STDIN_FILENO, &byte, 1) != 1)
        return 2;
    streamer.is_raft = strcmp(argv[4], "raft") == 0;
    const struct link_options options = {.run_dir = argv[1],
                                         .node = argv[2],
                                         .self = streamer.is_raft ? PROC_RAFT : PROC_GATEWAY,
                                         .peer = streamer.is_raft ? PROC_GATEWAY : PROC_RAFT,
                                         .start_id = strtoull(argv[3], NULL, 10),
                                         .handlers.on_up = streamer_on_up,
                                         .handlers.on_message = streamer_on_message,
                                         .arg = &streamer};
    streamer.loop = loop_new();
    CHECK(loop_add_runner(streamer.loop, streamer_fill, &streamer) == 0);
    CHECK(loop_add_fd(streamer.loop, STDIN_FILENO, streamer_on_stdin, &streamer) == 0);
    CHECK(link_open(&streamer.link, &options) == 0);
    CHECK(link_attach(streamer.link, streamer.loop) == 0);
    loop_run(streamer.loop);
    link_close(&streamer.link);
    loop_free(&streamer.loop);
    return 0;
}
