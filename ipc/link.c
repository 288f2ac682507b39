/* link.c - connects, exchanges hellos, and receives and sends batches; docs/internals/ipc.md
 * describes the bytes. Below it are link_stream.c (the NNG connection) and link_bell.c (its
 * doorbell). */
#include "ipc/link.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "ipc/link_bell.h"
#include "ipc/link_private.h"
#include "ipc/link_stream.h"

/* A link without a peer waits an eighth of the time that it has been down, within these bounds:
 * a dialer between two attempts, and a listener between two checks of its socket file. */
#define LINK_DIAL_MIN_MS 10
#define LINK_DIAL_MAX_MS 250
#define LINK_LISTEN_MIN_MS 250
#define LINK_LISTEN_MAX_MS 2000
#define LINK_HELLO_MS 5000          /* a silent dialer keeps others waiting */
#define LINK_REFUSED_MS 1000        /* delay from refusing a peer to the next connection */
#define LINK_READ_BYTES (64u << 10) /* bytes per read, unless a batch is larger */

/* Removes the first batch. The next one to be filled gets its memory. */
static void link_drop_first(struct link *link)
{
    struct buf *first = &link->ready[0];
    buf_clear(first);
    buf_shrink(first, LINK_KEEP_BYTES);
    if (link->batch.cap == 0)
        link->batch = *first;
    else
        buf_fini(first);
    link->ready_count--;
    link->first_written = 0;
    memmove(link->ready, link->ready + 1, link->ready_count * sizeof(link->ready[0]));
}

/* Throws away what was queued for a peer that has gone. The stream must have ended. */
static void link_forget_unsent(struct link *link)
{
    while (link->ready_count > 0)
        link_drop_first(link);
    link->ready_bytes = 0;
    buf_clear(&link->batch);
    buf_shrink(&link->batch, LINK_KEEP_BYTES);
}

/* ---- what is watched ---- */

static int link_watch(const struct link *link, int fd)
{
    struct epoll_event event = {.events = EPOLLIN, .data.fd = fd};
    return epoll_ctl(link->watch_fd, EPOLL_CTL_ADD, fd, &event) == 0 ? 0 : E_IO;
}

/* Closing a descriptor does not end its watch while another process has a copy. */
static void link_unwatch(const struct link *link, int fd)
{
    if (fd >= 0)
        (void)epoll_ctl(link->watch_fd, EPOLL_CTL_DEL, fd, NULL); /* it may not be watched yet */
}

/* Replaces the time that was set before. 0 stops the timer. */
static void link_set_timer(struct link *link, uint64_t wait_ms)
{
    const struct itimerspec when = {.it_value = {.tv_sec = (time_t)(wait_ms / 1000),
                                                 .tv_nsec = (long)(wait_ms % 1000 * NS_PER_MS)}};
    CHECK(timerfd_settime(link->timer_fd, 0, &when, NULL) == 0);
    link->is_timed = wait_ms != 0;
}

/* Resets the count of an eventfd or timer. Returns whether it was above zero. */
static bool link_take_count(int fd)
{
    uint64_t count;
    ssize_t got = read(fd, &count, sizeof(count));
    CHECK(got == (ssize_t)sizeof(count) || errno == EAGAIN);
    return got > 0;
}

/* ---- the connection ---- */

/* Sets the time of the next attempt. */
static void link_wait(struct link *link)
{
    uint64_t min_ms = link->stream.listens ? LINK_LISTEN_MIN_MS : LINK_DIAL_MIN_MS;
    uint64_t max_ms = link->stream.listens ? LINK_LISTEN_MAX_MS : LINK_DIAL_MAX_MS;
    uint64_t wait_ms = (clock_boot_ms() - link->down_since_ms) / 8;
    wait_ms = wait_ms < min_ms ? min_ms : wait_ms;
    link_set_timer(link, wait_ms < max_ms ? wait_ms : max_ms);
}

static void link_seek(struct link *link)
{
    link_wait(link);
    link_stream_ask(&link->stream);
}

static void link_disconnect(struct link *link)
{
    link->is_up = false;
    link_stream_end(&link->stream); /* first: NNG may still use the buffers */
    link_unwatch(link, link->bell.in_fd);
    link_unwatch(link, link->bell.wire_fd);
    link_bell_close(&link->bell);
    link_forget_unsent(link);
    link->announced_bytes = 0;
}

static void link_go_down(struct link *link)
{
    bool was_up = link->is_up;
    link_disconnect(link);
    if (!was_up)
        return;
    link->down_since_ms = clock_boot_ms();
    if (link->options.handlers.on_down != NULL)
        link->options.handlers.on_down(link->options.arg);
}

static void link_lose(struct link *link)
{
    link_go_down(link);
    link_wait(link); /* a listener that always hangs up is not dialled all the time */
    if (link->stream.listens)
        link_stream_ask(&link->stream);
}

static void link_fail(struct link *link)
{
    LOG_ERROR("link_failed", LOG_STR("url", link->url), LOG_ERRNO(errno));
    link_lose(link);
}

static void link_on_timer(struct link *link)
{
    if (!link_stream_is_open(&link->stream))
        link_seek(link);
    else if (!link->is_up)
        link_lose(link);
}

/* Disconnects and pauses, so that a permanently broken peer does not keep this process busy. */
static void link_back_off(struct link *link)
{
    link_go_down(link);
    link_set_timer(link, LINK_REFUSED_MS);
}

/* A conversation must not continue with a message missing, so both sides reconnect and ask
 * again. */
static void link_malformed(struct link *link, uint64_t type, const char *why)
{
    LOG_ERROR("message_malformed", LOG_STR("peer", proc_name(link->options.peer)),
              LOG_STR("type", type <= INT32_MAX ? msg_name((int)type) : "?"),
              LOG_U64("number", type), LOG_STR("reason", why));
    link_back_off(link);
}

/* ---- hello ---- */

/* A hello is its length, a number, a zero and the message (hello.h). The number is that of the
 * bell, which the listener chooses at random and the dialer repeats. Earlier releases had two
 * numbers there, too, so they can read the version in the message. */
static void link_send_hello(struct link *link, uint64_t number)
{
    const struct hello hello = {.version = LINK_PROTOCOL_VERSION,
                                .proc = (uint64_t)link->options.self,
                                .index = link->options.self_index,
                                .node = slice_text(link->node),
                                .start_id = link->options.start_id};
    struct buf message, bytes;
    struct pack pack;
    size_t sent;
    buf_init(&message, LINK_HELLO_BYTES);
    pack_init(&pack, &message);
    hello_pack(&pack, &hello);
    CHECK(pack_result(&pack) == 0);
    buf_init(&bytes, LINK_HELLO_BYTES);
    CHECK(buf_reserve(&bytes, LINK_BATCH_HEAD_BYTES) != NULL);
    bytes.len = LINK_BATCH_HEAD_BYTES;
    pack_init(&pack, &bytes);
    pack_u64_fixed(&pack, number);
    pack_u64_fixed(&pack, 0);
    pack_bytes(&pack, buf_slice(&message));
    CHECK(pack_result(&pack) == 0);
    buf_fini(&message);
    bytes_put_big_u32(bytes.data, (uint32_t)(bytes.len - LINK_BATCH_HEAD_BYTES));
    link_stream_arm(&link->stream); /* the peer waits for this hello */
    /* The hello fits the empty socket of a new connection, so NNG sends it or fails within this
     * call. If the peer has ended, receiving reports it. */
    (void)link_stream_send(&link->stream, buf_slice(&bytes), &sent);
    CHECK(sent == bytes.len || sent == 0);
    buf_fini(&bytes);
}

static void link_on_connected(struct link *link)
{
    buf_clear(&link->received);
    link_set_timer(link, link->stream.listens ? LINK_HELLO_MS : 0);
    if (!link->stream.listens)
        return; /* the listener begins */
    if (link_bell_listen(&link->bell) == 0)
        link_send_hello(link, link->bell.number);
    else
        link_fail(link);
}

static void link_refuse(struct link *link, const struct hello *hello, const char *what, int error)
{
    link_back_off(link);
    if (link->refused_what == what && link->refused_start_id == hello->start_id)
        return;
    link->refused_what = what;
    link->refused_start_id = hello->start_id;
    char node[LIMIT_NODE_ID_BYTES] = "";
    if (hello->node.len > 0 && hello->node.len < sizeof(node))
        memcpy(node, hello->node.data, hello->node.len);
    const char *advice = error == E_VERSION
                             ? "the peer runs another release; restart the whole node"
                             : "give each node its own runDir";
    LOG_ERROR("link_refused", LOG_STR("url", link->url), LOG_STR("reason", error_name(error)),
              LOG_STR("field", what), LOG_U64("own_version", LINK_PROTOCOL_VERSION),
              LOG_U64("peer_version", hello->version), LOG_U64("peer_process", hello->proc),
              LOG_U64("peer_index", hello->index), LOG_STR("peer_node", node),
              LOG_STR("advice", advice));
}

static void link_go_up(struct link *link, uint64_t start_id)
{
    if (link_watch(link, link->bell.in_fd) != 0 || link_watch(link, link->bell.wire_fd) != 0) {
        link_fail(link);
        return;
    }
    link->is_up = true;
    link->refused_what = NULL;
    buf_clear(&link->received);
    link_set_timer(link, 0);
    const struct link_peer peer = {link->options.peer, link->options.peer_index, start_id};
    if (link->options.handlers.on_up != NULL)
        link->options.handlers.on_up(link->options.arg, &peer);
}

static void link_finish_as_listener(struct link *link, uint64_t number, uint64_t start_id)
{
    if (number != link->bell.number)
        link_malformed(link, MSG_HELLO, "number");
    else if (link_bell_accept(&link->bell) == 0)
        link_go_up(link, start_id);
    else if (errno == EAGAIN)
        link_malformed(link, MSG_HELLO, "no bell");
    else
        link_fail(link);
}

static void link_finish_as_dialer(struct link *link, uint64_t number, uint64_t start_id)
{
    if (link_bell_connect(&link->bell, number) == 0) {
        link_send_hello(link, number);
        link_go_up(link, start_id);
    } else if (errno == ENOENT) {
        link_lose(link); /* the listener has given up the connection */
    } else {
        link_fail(link);
    }
}

static void link_on_hello(struct link *link, struct slice bytes)
{
    const struct hello expected = {.version = LINK_PROTOCOL_VERSION,
                                   .proc = (uint64_t)link->options.peer,
                                   .index = link->options.peer_index,
                                   .node = slice_text(link->node)};
    struct hello hello;
    struct unpack unpack;
    const char *what = "hello";
    unpack_init(&unpack, bytes);
    uint64_t number = unpack_u64(&unpack);
    uint64_t zero = unpack_u64(&unpack);
    struct slice message = unpack_bytes(&unpack);
    if (unpack_end(&unpack) != 0 || number == 0 || zero != 0) {
        link_malformed(link, MSG_HELLO, "hello");
        return;
    }
    int error = hello_decode(&hello, message);
    if (error == 0 || error == E_VERSION)
        error = hello_compare(&hello, &expected, &what);
    if (error != 0) {
        if (!link->stream.listens)
            link_send_hello(link, number); /* so that the listener can log it too */
        link_refuse(link, &hello, what, error);
    } else if (link->stream.listens) {
        link_finish_as_listener(link, number, hello.start_id);
    } else {
        link_finish_as_dialer(link, number, hello.start_id);
    }
}

/* Takes no byte beyond the hello: batches may follow, and the bell counts those. */
static void link_receive_hello(struct link *link)
{
    struct buf *received = &link->received;
    size_t got;
    do {
        size_t wanted = LINK_BATCH_HEAD_BYTES;
        if (received->len >= LINK_BATCH_HEAD_BYTES) {
            size_t len = bytes_get_big_u32(received->data);
            if (len == 0 || len > LINK_HELLO_BYTES - LINK_BATCH_HEAD_BYTES) {
                link_malformed(link, MSG_HELLO, "length");
                return;
            }
            wanted += len;
            if (received->len == wanted) {
                link_on_hello(link, slice_of(received->data + LINK_BATCH_HEAD_BYTES, len));
                return;
            }
        }
        size_t missing = wanted - received->len;
        uint8_t *at = buf_reserve(received, missing);
        if (link_stream_receive(&link->stream, at, missing, &got) != 0) {
            link_lose(link);
            return;
        }
        received->len += got;
    } while (got > 0);
}

/* ---- receiving ---- */

static void link_on_frame(struct link *link, struct slice frame)
{
    struct unpack body;
    unpack_init(&body, frame);
    uint32_t elements = unpack_array(&body);
    uint64_t type = unpack_u64(&body);
    if (body.error != 0 || type > INT32_MAX || type == MSG_HELLO ||
        elements != 1 + (uint32_t)msg_elements((int)type)) {
        link_malformed(link, type, "not a message");
        return;
    }
    if (!msg_may_travel((int)type, link->options.peer, link->options.self)) {
        link_malformed(link, type, "not for us");
        return;
    }
    link->options.handlers.on_message(link->options.arg, (enum msg)type, &body);
    int error = unpack_end(&body);
    if (error != 0)
        link_malformed(link, type, error_text(error));
}

static void link_on_batch(struct link *link, struct slice bytes)
{
    struct unpack unpack;
    unpack_init(&unpack, bytes);
    while (unpack_more(&unpack) && link->is_up) {
        struct slice frame = unpack_bytes(&unpack);
        if (unpack.error == 0)
            link_on_frame(link, frame);
    }
    if (!link->is_up)
        return;
    if (unpack.error != 0)
        link_malformed(link, 0, "batch");
    else if (link->options.handlers.on_batch_end != NULL)
        link->options.handlers.on_batch_end(link->options.arg);
}

/* Handles the whole batches that were received, and keeps the rest. */
static void link_on_received(struct link *link)
{
    struct buf *received = &link->received;
    size_t done = 0;
    while (link->is_up && received->len - done >= LINK_BATCH_HEAD_BYTES) {
        const uint8_t *at = received->data + done;
        size_t len = bytes_get_big_u32(at);
        if (len == 0 || len > LIMIT_MESSAGE_BYTES) {
            link_malformed(link, 0, "length");
            break;
        }
        if (received->len - done - LINK_BATCH_HEAD_BYTES < len)
            break;
        link_on_batch(link, slice_of(at + LINK_BATCH_HEAD_BYTES, len));
        done += LINK_BATCH_HEAD_BYTES + len;
    }
    if (done > 0 || !link->is_up)
        buf_consume(received, link->is_up ? done : received->len);
    buf_shrink(received, LINK_KEEP_BYTES);
}

/* Handles the bytes that were announced: no more than the socket holds. Returns whether there
 * were any. */
static bool link_receive(struct link *link)
{
    struct buf *received = &link->received;
    bool has_received = false;
    link->announced_bytes += link_bell_take(&link->bell);
    while (link->announced_bytes > 0) {
        if (received->cap - received->len < LINK_READ_BYTES / 2)
            CHECK(buf_reserve(received, LINK_READ_BYTES) != NULL);
        size_t space = received->cap - received->len, got;
        size_t len = link->announced_bytes < space ? (size_t)link->announced_bytes : space;
        if (link_stream_receive(&link->stream, received->data + received->len, len, &got) != 0) {
            link_lose(link);
            break;
        }
        if (got == 0)
            break;
        has_received = true;
        link->announced_bytes -= got;
        received->len += got;
        link_on_received(link);
    }
    return has_received;
}

/* Handles batches first. While there are any, all other events keep the descriptor readable. */
void link_drain(struct link *link)
{
    if (link->is_up && link_receive(link))
        return;
    link_take_count(link->wake_fd);
    if (link_stream_take(&link->stream))
        link_on_connected(link);
    if (link->is_up) {
        bool has_ended = link_bell_has_ended(&link->bell);
        link_receive(link); /* the peer's last batches, or a receive that was pending */
        if (has_ended && link->is_up)
            link_lose(link);
    } else if (link_stream_is_open(&link->stream)) {
        link_receive_hello(link);
    }
    if (link->is_timed && link_take_count(link->timer_fd))
        link_on_timer(link);
}

/* ---- open and close ---- */

static int link_start(struct link *link, bool listens)
{
    link->watch_fd = epoll_create1(EPOLL_CLOEXEC);
    link->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    link->timer_fd = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    if (link->watch_fd < 0 || link->wake_fd < 0 || link->timer_fd < 0 ||
        link_watch(link, link->wake_fd) != 0 || link_watch(link, link->timer_fd) != 0) {
        LOG_ERROR("link_failed", LOG_STR("url", link->url), LOG_ERRNO(errno));
        return E_IO;
    }
    int error = link_stream_init(&link->stream, link->url, listens, link->wake_fd);
    if (error == 0) {
        link->down_since_ms = clock_boot_ms();
        link_seek(link);
    }
    return error;
}

int link_open(struct link **out, const struct link_options *options)
{
    CHECK(options->handlers.on_message != NULL && options->self != options->peer);
    *out = NULL;
    struct link *link = mem_alloc(sizeof(*link));
    link->options = *options;
    link->watch_fd = link->wake_fd = link->timer_fd = -1;
    buf_init(&link->batch, LINK_BATCH_HEAD_BYTES + LIMIT_MESSAGE_BYTES);
    buf_init(&link->received, LINK_BATCH_HEAD_BYTES + LIMIT_MESSAGE_BYTES + LINK_READ_BYTES);
    size_t node_len = strlen(options->node);
    CHECK(node_len > 0 && node_len < sizeof(link->node));
    memcpy(link->node, options->node, node_len);
    link->options.node = link->node;
    link->options.run_dir = NULL; /* the caller's string need not outlive this call */

    /* The process that comes first in proc.h listens. */
    bool listens = options->self < options->peer;
    int error = proc_link_url(link->url, options->run_dir, listens ? options->self : options->peer,
                              listens ? options->peer : options->self,
                              listens ? options->peer_index : options->self_index);
    if (error != 0) {
        free(link);
        return error;
    }
    link_bell_init(&link->bell, link->url);
    error = link_start(link, listens);
    if (error != 0)
        link_close(&link);
    *out = link;
    return error;
}

static void link_on_ready(void *arg)
{
    link_drain(arg);
}

static void link_on_turn_end(void *arg)
{
    link_flush(arg);
}

static void link_close_fd(int fd)
{
    if (fd >= 0)
        close(fd);
}

void link_close(struct link **link_pointer)
{
    struct link *link = *link_pointer;
    if (link == NULL)
        return;
    *link_pointer = NULL;
    if (link->loop != NULL) {
        loop_remove_fd(link->loop, link->watch_fd);
        loop_remove_runner(link->loop, link_on_turn_end, link);
    }
    link_disconnect(link);
    link_stream_fini(&link->stream);
    link_close_fd(link->timer_fd);
    link_close_fd(link->wake_fd);
    link_close_fd(link->watch_fd);
    buf_fini(&link->batch);
    buf_fini(&link->received);
    free(link);
}

int link_fd(const struct link *link)
{
    return link->watch_fd;
}

bool link_is_up(const struct link *link)
{
    return link->is_up;
}

int link_attach(struct link *link, struct loop *loop)
{
    CHECK(link->loop == NULL);
    int error = loop_add_runner(loop, link_on_turn_end, link);
    if (error != 0)
        return error;
    error = loop_add_fd(loop, link->watch_fd, link_on_ready, link);
    if (error != 0) {
        loop_remove_runner(loop, link_on_turn_end, link);
        return error;
    }
    link->loop = loop;
    return 0;
}

/* ---- sending ---- */

/* A turn's messages become one batch. The socket takes what it has space for; all other bytes wait
 * here, where they are counted and can be thrown away when the peer goes. Meanwhile the open batch
 * continues to grow, so a slow receiver makes batches larger, not more. There is no timer. */

#define LINK_FRAME_HEAD_BYTES 5
#define LINK_FRAME_HEAD 0xc6 /* msgpack bin with a length of four bytes */

static_assert(LIMIT_BATCH_BYTES + LIMIT_ENTRY_BYTES + 4096 < LIMIT_MESSAGE_BYTES &&
                  LIMIT_BATCH_BYTES + LIMIT_RESULT_BYTES + 4096 < LIMIT_MESSAGE_BYTES,
              "a batch about to be closed and the largest message are not too large together");
static_assert(LINK_QUEUE_BYTES / LIMIT_BATCH_BYTES + 4 < LINK_READY_BATCHES,
              "every batch of a full queue has a place");

static void link_close_batch(struct link *link)
{
    CHECK(link->ready_count < LINK_READY_BATCHES && link->batch.len > LINK_BATCH_HEAD_BYTES);
    bytes_put_big_u32(link->batch.data, (uint32_t)(link->batch.len - LINK_BATCH_HEAD_BYTES));
    link->ready[link->ready_count++] = link->batch;
    link->ready_bytes += link->batch.len;
    buf_init(&link->batch, link->batch.max);
}

/* Returns whether all closed batches were sent. */
static bool link_send_ready(struct link *link)
{
    while (link->ready_count > 0) {
        const struct buf *first = &link->ready[0];
        const struct slice rest =
            slice_of(first->data + link->first_written, first->len - link->first_written);
        size_t sent;
        if (link_stream_send(&link->stream, rest, &sent) != 0) {
            link_bell_hang_up(&link->bell); /* only link_drain may call on_down */
            return false;
        }
        if (sent == 0)
            return false;
        link_bell_ring(&link->bell, sent);
        link->first_written += sent;
        link->ready_bytes -= sent;
        if (link->first_written == first->len)
            link_drop_first(link);
    }
    return true;
}

void link_flush(struct link *link)
{
    CHECK(!link->in_message);
    if (link_send_ready(link) && link->batch.len > 0) { /* otherwise it keeps growing */
        link_close_batch(link);
        link_send_ready(link);
    }
}

static void link_begin_frame(struct link *link)
{
    static const uint8_t head[LINK_FRAME_HEAD_BYTES] = {LINK_FRAME_HEAD};
    link->frame_start = link->batch.len;
    CHECK(buf_append(&link->batch, head, sizeof(head)) == 0);
}

static void link_end_frame(struct link *link)
{
    size_t bytes = link->batch.len - link->frame_start - LINK_FRAME_HEAD_BYTES;
    bytes_put_big_u32(link->batch.data + link->frame_start + 1, (uint32_t)bytes);
}

int link_begin(struct link *link, enum msg type, struct pack **pack)
{
    static const uint8_t no_length[LINK_BATCH_HEAD_BYTES];
    CHECK(!link->in_message);
    if (!link->is_up)
        return E_PEER_DOWN;
    if (link_queued_bytes(link) >= LINK_QUEUE_BYTES)
        return E_BUSY;
    if (link->batch.len == 0) {
        CHECK(buf_append(&link->batch, no_length, sizeof(no_length)) == 0);
        pack_init(&link->pack, &link->batch);
    }
    link_begin_frame(link);
    link->in_message = true;
    link->message_type = type;
    pack_array(&link->pack, 1 + (uint32_t)msg_elements((int)type));
    pack_u64(&link->pack, (uint64_t)type);
    *pack = &link->pack;
    return 0;
}

/* Removes a message that does not fit, and also the head if the batch is empty then. Senders keep
 * within the limits, so this is a bug, and must show whatever they do with the error. */
static int link_take_back(struct link *link)
{
    int error = pack_result(&link->pack);
    LOG_ERROR("message_too_large", LOG_STR("peer", proc_name(link->options.peer)),
              LOG_STR("type", msg_name((int)link->message_type)));
    link->pack.error = 0;
    link->batch.len = link->frame_start > LINK_BATCH_HEAD_BYTES ? link->frame_start : 0;
    return error;
}

int link_end(struct link *link)
{
    CHECK(link->in_message);
    link->in_message = false;
    if (pack_result(&link->pack) != 0)
        return link_take_back(link);
    link_end_frame(link);
    if (link->batch.len >= LIMIT_BATCH_BYTES)
        link_close_batch(link);
    if (link->loop != NULL)
        loop_run_again(link->loop);
    return 0;
}

size_t link_queued_bytes(const struct link *link)
{
    return link->batch.len + link->ready_bytes;
}

bool link_is_idle(const struct link *link)
{
    return link_queued_bytes(link) == 0;
}
