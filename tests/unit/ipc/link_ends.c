/* link_ends.c - ends of links that a test drives, and a raw peer. */
#include "link_ends.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/error.h"
#include "base/os/path.h"
#include "ipc/link_private.h"

#define ENDS_MAX 4

char ends_dir[64];
static struct end *ends[ENDS_MAX];
static char logged[1 << 16];
static size_t logged_len;
static pthread_mutex_t logged_mutex = PTHREAD_MUTEX_INITIALIZER;

static void ends_on_log(enum log_level, const char *line, void *)
{
    size_t len = strlen(line);
    pthread_mutex_lock(&logged_mutex);
    if (logged_len + len + 2 < sizeof(logged)) {
        memcpy(logged + logged_len, line, len);
        logged[logged_len + len] = '\n';
        logged_len += len + 1;
        logged[logged_len] = '\0';
    }
    pthread_mutex_unlock(&logged_mutex);
}

unsigned ends_logged(const char *text)
{
    unsigned count = 0;
    pthread_mutex_lock(&logged_mutex);
    for (const char *at = logged; (at = strstr(at, text)) != NULL; at++)
        count++;
    pthread_mutex_unlock(&logged_mutex);
    return count;
}

void ends_init(void)
{
    strcpy(ends_dir, "/tmp/insi-link-XXXXXX");
    cr_assert_not_null(mkdtemp(ends_dir));
    log_set_hook(ends_on_log, NULL);
}

void ends_fini(void)
{
    for (unsigned i = 0; i < ENDS_MAX; i++) {
        if (ends[i] != NULL)
            end_close(ends[i]);
    }
    cr_expect_eq(path_remove_tree(ends_dir), 0);
    log_set_hook(NULL, NULL);
}

static void end_on_up(void *arg, const struct link_peer *peer)
{
    struct end *end = arg;
    cr_assert(link_is_up(end->link));
    end->ups++;
    end->peer = *peer;
    end->count = 0;
    end->has_gap = false;
}

static void end_on_down(void *arg)
{
    struct end *end = arg;
    cr_assert(!link_is_up(end->link));
    end->downs++;
    cr_assert_eq(end->ups, end->downs, "down without up");
}

static void end_on_number(struct end *end, uint64_t number)
{
    if (end->count == 0)
        end->first = number;
    else if (number != end->last + 1)
        end->has_gap = true;
    end->last = number;
    end->count++;
}

static void end_on_message(void *arg, enum msg type, struct unpack *body)
{
    struct end *end = arg;
    cr_assert(link_is_up(end->link));
    if (type == MSG_READ_INDEX) {
        struct msg_read_index msg;
        if (msg_read_index_decode(&msg, body) == 0)
            end_on_number(end, msg.id);
        if (end->echoes > 0) {
            end->echoes--;
            cr_assert_eq(end_send(end, msg.id), 0);
        }
    } else if (type == MSG_REFUSE) {
        struct msg_refuse msg;
        if (msg_refuse_decode(&msg, body) == 0)
            end_on_number(end, msg.sequence);
    } else if (type == MSG_PROPOSE) {
        struct msg_propose msg;
        if (msg_propose_decode(&msg, body) == 0) {
            const uint8_t *bytes = msg.entry.data;
            end->entry_bytes = msg.entry.len;
            end->entry_sum = 0;
            for (size_t i = 0; i < msg.entry.len; i += 1021)
                end->entry_sum = (uint8_t)(end->entry_sum + bytes[i]);
        }
    }
}

static void end_on_batch_end(void *arg)
{
    struct end *end = arg;
    end->batch_ends++;
}

void end_open_as(struct end *end, enum proc self, const char *node, uint64_t start_id)
{
    struct link_options options = {
        .run_dir = ends_dir,
        .node = node,
        .self = self,
        .peer = self == PROC_RAFT ? PROC_GATEWAY : PROC_RAFT,
        .start_id = start_id,
        .handlers = {end_on_up, end_on_down, end_on_message, end_on_batch_end},
        .arg = end,
    };
    end->self = self;
    end->ups = end->downs = end->batch_ends = 0;
    cr_assert_eq(link_open(&end->link, &options), 0);
    for (unsigned i = 0; i < ENDS_MAX; i++) {
        if (ends[i] == NULL) {
            ends[i] = end;
            return;
        }
    }
    cr_assert_fail("too many ends");
}

void end_open(struct end *end, enum proc self, uint64_t start_id)
{
    end_open_as(end, self, NODE, start_id);
}

void end_close(struct end *end)
{
    for (unsigned i = 0; i < ENDS_MAX; i++) {
        if (ends[i] == end)
            ends[i] = NULL;
    }
    link_close(&end->link);
    cr_assert_null(end->link);
}

int end_send(struct end *end, uint64_t number)
{
    if (end->self == PROC_RAFT) {
        struct msg_refuse refuse = {.session = 1, .sequence = number, .error = E_BUSY};
        return msg_refuse_send(end->link, &refuse);
    }
    struct msg_read_index read_index = {number};
    return msg_read_index_send(end->link, &read_index);
}

void ends_turn(int timeout_ms)
{
    struct pollfd fds[ENDS_MAX];
    unsigned count = 0;
    struct end *open[ENDS_MAX];
    for (unsigned i = 0; i < ENDS_MAX; i++) {
        if (ends[i] == NULL)
            continue;
        open[count] = ends[i];
        fds[count++] = (struct pollfd){.fd = link_fd(ends[i]->link), .events = POLLIN};
    }
    poll(fds, count, timeout_ms);
    for (unsigned i = 0; i < count; i++) {
        if (fds[i].revents != 0)
            link_drain(open[i]->link);
    }
    for (unsigned i = 0; i < count; i++)
        link_flush(open[i]->link);
}

/* ---- the raw peer ---- */

struct raw_hello raw_good_hello(void)
{
    return (struct raw_hello){LINK_PROTOCOL_VERSION, PROC_GATEWAY, 0, NODE, 77};
}

bool end_is_connected(const struct end *end)
{
    return link_stream_is_open(&end->link->stream);
}

void end_skip_pause(const struct end *end)
{
    const struct itimerspec now = {.it_value.tv_nsec = 1};
    cr_assert(!end_is_connected(end));
    cr_assert_eq(timerfd_settime(end->link->timer_fd, 0, &now, NULL), 0);
}

struct sockaddr_un raw_address(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char url[PROC_LINK_BYTES];
    cr_assert_eq(proc_link_url(url, ends_dir, PROC_RAFT, PROC_GATEWAY, 0), 0);
    size_t len = strlen(url) - strlen("ipc://");
    cr_assert_lt(len, sizeof(address.sun_path));
    memcpy(address.sun_path, url + strlen("ipc://"), len);
    return address;
}

/* Returns the number in the end's hello, which arrives in one piece; 0: not yet. */
static uint64_t raw_receive_hello(const struct raw *raw)
{
    uint8_t bytes[LINK_HELLO_BYTES];
    struct unpack unpack;
    ssize_t got = recv(raw->fd, bytes, sizeof(bytes), MSG_DONTWAIT);
    if (got < 0)
        return 0;
    cr_assert_gt(got, 4);
    unpack_init(&unpack, slice_of(bytes + 4, (size_t)got - 4));
    uint64_t number = unpack_u64(&unpack);
    cr_assert_neq(number, 0);
    return number;
}

void raw_dial(struct raw *raw)
{
    const struct sockaddr_un address = raw_address();
    char url[PROC_LINK_BYTES];
    cr_assert_eq(proc_link_url(url, ends_dir, PROC_RAFT, PROC_GATEWAY, 0), 0);
    raw->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    cr_assert_geq(raw->fd, 0);
    raw->is_open = true;
    cr_assert_eq(connect(raw->fd, (const struct sockaddr *)&address, sizeof(address)), 0);
    WAIT_FOR((raw->number = raw_receive_hello(raw)) != 0);
    link_bell_init(&raw->bell, url);
}

void raw_connect(struct raw *raw)
{
    raw_dial(raw);
    cr_assert_eq(link_bell_connect(&raw->bell, raw->number), 0);
}

void raw_close(struct raw *raw)
{
    if (!raw->is_open)
        return;
    close(raw->fd);
    link_bell_close(&raw->bell);
    raw->is_open = false;
}

static struct slice raw_with_length(uint8_t out[4096], struct slice bytes)
{
    cr_assert_lt(bytes.len, 4096 - 4);
    out[0] = out[1] = 0;
    out[2] = (uint8_t)(bytes.len >> 8);
    out[3] = (uint8_t)bytes.len;
    memcpy(out + 4, bytes.data, bytes.len);
    return slice_of(out, 4 + bytes.len);
}

void raw_send_first(struct raw *raw, struct slice hello)
{
    uint8_t buffer[4096];
    struct slice bytes = raw_with_length(buffer, hello);
    cr_assert_eq(send(raw->fd, bytes.data, bytes.len, MSG_NOSIGNAL), (ssize_t)bytes.len);
}

void raw_send_hello(struct raw *raw, const struct raw_hello *hello)
{
    struct buf message, bytes;
    struct pack pack;
    buf_init(&message, 4096);
    buf_init(&bytes, 4096);
    pack_init(&pack, &message);
    pack_array(&pack, 6);
    pack_u64(&pack, MSG_HELLO);
    pack_u64(&pack, hello->version);
    pack_u64(&pack, hello->proc);
    pack_u64(&pack, hello->index);
    pack_text(&pack, slice_text(hello->node));
    pack_u64(&pack, hello->start_id);
    pack_init(&pack, &bytes);
    pack_u64_fixed(&pack, raw->number);
    pack_u64_fixed(&pack, 0);
    pack_bytes(&pack, buf_slice(&message));
    raw_send_first(raw, buf_slice(&bytes));
    buf_fini(&message);
    buf_fini(&bytes);
}

void raw_meet(struct raw *raw, struct end *end)
{
    unsigned ups = end->ups;
    raw_connect(raw);
    struct raw_hello hello = raw_good_hello();
    raw_send_hello(raw, &hello);
    WAIT_FOR(end->ups == ups + 1);
}

void raw_send_bytes(struct raw *raw, struct slice bytes)
{
    cr_assert_eq(send(raw->fd, bytes.data, bytes.len, MSG_NOSIGNAL), (ssize_t)bytes.len);
    link_bell_ring(&raw->bell, bytes.len);
}

void raw_send(struct raw *raw, struct slice batch)
{
    uint8_t buffer[4096];
    raw_send_bytes(raw, raw_with_length(buffer, batch));
}

void raw_send_frames(struct raw *raw, struct slice first, struct slice second)
{
    struct buf batch;
    struct pack pack;
    buf_init(&batch, LIMIT_MESSAGE_BYTES);
    pack_init(&pack, &batch);
    pack_bytes(&pack, first);
    if (second.data != NULL)
        pack_bytes(&pack, second);
    raw_send(raw, buf_slice(&batch));
    buf_fini(&batch);
}

void raw_send_frame(struct raw *raw, struct slice frame)
{
    raw_send_frames(raw, frame, slice_of(NULL, 0));
}

void raw_send_number(struct raw *raw, uint64_t number)
{
    struct buf body;
    struct pack pack;
    buf_init(&body, 64);
    pack_init(&pack, &body);
    pack_array(&pack, 2);
    pack_u64(&pack, MSG_READ_INDEX);
    pack_u64(&pack, number);
    raw_send_frame(raw, buf_slice(&body));
    buf_fini(&body);
}
