/* websocket.c - parses what a client sends, with wslay; then the handshake, writes and the end. */
#include "procs/gateway/streams/websocket.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include <openssl/evp.h>
#include <wslay/wslay.h>

#include "base/check.h"
#include "procs/gateway/http/http1.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/tcp.h"
#include "procs/gateway/json/write.h"

/* The loop reads all that the kernel holds into memory, and a client has little to send. */
#define WEBSOCKET_UNREAD_BYTES (256 << 10)
/* wslay reads this much at a time, because its answers take memory until they are discarded. */
#define WEBSOCKET_TAKE_BYTES (16u << 10)
#define WEBSOCKET_MASK_BYTES 4
#define WEBSOCKET_HEAD_BYTES (2 + WEBSOCKET_MASK_BYTES) /* the shortest head of a frame */
#define WEBSOCKET_CLOSE 0x88                            /* the first byte of a close */
#define WEBSOCKET_LATER_CODE_FIRST 1012 /* registered after RFC 6455, so wslay calls them invalid */
#define WEBSOCKET_LATER_CODE_LAST 1014

#define WEBSOCKET_KEY_BYTES 24 /* 16 bytes in base64 */
#define WEBSOCKET_ACCEPT_BYTES 29
#define WEBSOCKET_SHA1_BYTES 20

struct websocket_in {
    struct wslay_event_context *context;
    struct slice left;         /* bytes that wslay has not read yet */
    uint64_t taken;            /* bytes that wslay has read since nothing was incomplete ... */
    uint64_t framed;           /* ... and those of them in complete frames */
    uint64_t frame_bytes;      /* size of the current frame; 0: its head is not complete */
    bool is_control, is_final; /* flags of the current frame */
    bool is_in_message;        /* fragments have arrived, but not the last one */
    bool is_cut_close;         /* a close has only half a code */
    bool is_close, is_whole;   /* flags of the current frame */
    uint8_t code[WEBSOCKET_CODE_BYTES]; /* its first bytes: the code, if it is a close */
    unsigned code_len;
    uint8_t
        close[WEBSOCKET_HEAD_BYTES + FRAME_CONTROL_BYTES]; /* a close that is not complete yet */
    unsigned close_len;
    struct websocket_news *news;
};

/* ---- parsing: wslay's callbacks ---- */

static uint8_t websocket_in_next(struct websocket_in *in)
{
    uint8_t byte = *(const uint8_t *)in->left.data;
    in->left = slice_of((const uint8_t *)in->left.data + 1, in->left.len - 1);
    return byte;
}

/* The known length of the close that is being collected. wslay refuses a wrong head. */
static unsigned websocket_in_close_bytes(const struct websocket_in *in)
{
    unsigned payload_len = in->close[1] & 0x7fu;
    bool is_masked = (in->close[1] & 0x80u) != 0;
    if (in->close_len < 2 || !is_masked || payload_len > FRAME_CONTROL_BYTES)
        return 2;
    return WEBSOCKET_HEAD_BYTES + payload_len;
}

/* wslay takes the first two bytes of every piece of a close for its code, and checks only the rest
 * for UTF-8. So it gets a close in one piece. 0: it is not complete. */
static size_t websocket_in_recv_close(struct websocket_in *in, uint8_t *out)
{
    while (in->left.len > 0 && in->close_len < websocket_in_close_bytes(in))
        in->close[in->close_len++] = websocket_in_next(in);
    size_t len = in->close_len;
    if (len < websocket_in_close_bytes(in))
        return 0;
    memcpy(out, in->close, len);
    in->close_len = 0;
    return len;
}

/* Up to the end of the frame, so that each begins with a call of its own. */
static size_t websocket_in_recv_frame(struct websocket_in *in, uint8_t *out, size_t len)
{
    uint64_t done = in->taken - in->framed;
    uint64_t wanted = in->frame_bytes > 0           ? in->frame_bytes - done
                      : done < WEBSOCKET_HEAD_BYTES ? WEBSOCKET_HEAD_BYTES - done
                                                    : 1;
    len = len < wanted ? len : wanted;
    len = len < in->left.len ? len : in->left.len;
    memcpy(out, in->left.data, len);
    in->left = slice_of((const uint8_t *)in->left.data + len, in->left.len - len);
    return len;
}

static ssize_t websocket_in_recv(wslay_event_context_ptr context, uint8_t *out, size_t len, int,
                                 void *arg)
{
    struct websocket_in *in = arg;
    size_t count = 0;
    bool is_close = in->close_len > 0 || (in->left.len > 0 && in->taken == in->framed &&
                                          *(const uint8_t *)in->left.data == WEBSOCKET_CLOSE);
    if (in->left.len > 0)
        count = is_close ? websocket_in_recv_close(in, out) : websocket_in_recv_frame(in, out, len);
    in->taken += count;
    if (count > 0)
        return (ssize_t)count;
    wslay_event_set_error(context, WSLAY_ERR_WOULDBLOCK);
    return -1;
}

/* wslay would answer by itself. That is discarded, because answers wait in line with the events. */
static ssize_t websocket_in_send(wslay_event_context_ptr, const uint8_t *, size_t len, int, void *)
{
    return (ssize_t)len;
}

static void websocket_in_on_frame(wslay_event_context_ptr,
                                  const struct wslay_event_on_frame_recv_start_arg *frame,
                                  void *arg)
{
    struct websocket_in *in = arg;
    in->frame_bytes = 2 + WEBSOCKET_MASK_BYTES + frame->payload_length;
    if (frame->payload_length > UINT16_MAX)
        in->frame_bytes += 8;
    else if (frame->payload_length > 125)
        in->frame_bytes += 2;
    in->is_control = wslay_is_ctrl_frame(frame->opcode);
    in->is_close = frame->opcode == WSLAY_CONNECTION_CLOSE;
    in->is_whole = false;
    in->code_len = 0;
    in->is_final = frame->fin != 0;
}

static void websocket_in_on_chunk(wslay_event_context_ptr,
                                  const struct wslay_event_on_frame_recv_chunk_arg *chunk,
                                  void *arg)
{
    struct websocket_in *in = arg;
    for (size_t i = 0; i < chunk->data_length && in->code_len < WEBSOCKET_CODE_BYTES; i++)
        in->code[in->code_len++] = chunk->data[i];
}

static void websocket_in_on_frame_end(wslay_event_context_ptr, void *arg)
{
    struct websocket_in *in = arg;
    in->framed += in->frame_bytes;
    in->frame_bytes = 0;
    in->is_whole = true;
    if (!in->is_control)
        in->is_in_message = !in->is_final;
}

static void websocket_in_on_message(wslay_event_context_ptr,
                                    const struct wslay_event_on_msg_recv_arg *message, void *arg)
{
    struct websocket_in *in = arg;
    if (message->opcode == WSLAY_CONNECTION_CLOSE)
        in->is_cut_close = message->msg_length == 1;
    if (message->opcode != WSLAY_PING)
        return;
    CHECK(message->msg_length <= WEBSOCKET_PING_BYTES);
    in->news->has_ping = true;
    in->news->ping_len = (uint8_t)message->msg_length;
    if (message->msg_length > 0)
        memcpy(in->news->ping, message->msg, message->msg_length);
}

/* ---- parsing: taking bytes ---- */

static struct websocket_in *websocket_in_new(void)
{
    static const struct wslay_event_callbacks callbacks = {
        .recv_callback = websocket_in_recv,
        .send_callback = websocket_in_send,
        .on_frame_recv_start_callback = websocket_in_on_frame,
        .on_frame_recv_chunk_callback = websocket_in_on_chunk,
        .on_frame_recv_end_callback = websocket_in_on_frame_end,
        .on_msg_recv_callback = websocket_in_on_message};
    struct websocket_in *in = mem_alloc(sizeof(*in));
    CHECK(wslay_event_context_server_init(&in->context, &callbacks, in) == 0);
    wslay_event_config_set_max_recv_msg_length(in->context, WEBSOCKET_MESSAGE_BYTES);
    return in;
}

void websocket_in_free(struct websocket_in **in)
{
    if (*in == NULL)
        return;
    wslay_event_context_free((*in)->context);
    free(*in);
    *in = NULL;
}

static bool websocket_in_has_later_code(const struct websocket_in *in, unsigned *code)
{
    *code = (unsigned)in->code[0] << 8 | in->code[1];
    return in->is_close && in->is_whole && in->code_len == WEBSOCKET_CODE_BYTES &&
           *code >= WEBSOCKET_LATER_CODE_FIRST && *code <= WEBSOCKET_LATER_CODE_LAST;
}

/* wslay reads no more. It has queued a close, whose code names the error. The code is missing if
 * the head of a frame was invalid. */
static void websocket_in_end(struct websocket_in *in, struct websocket_news *news)
{
    unsigned code = wslay_event_get_status_code_sent(in->context);
    news->is_over = true;
    news->was_closed = wslay_event_get_close_received(in->context) && !in->is_cut_close;
    if (websocket_in_has_later_code(in, &news->code))
        news->was_closed = true;
    else if (news->was_closed)
        news->code = code == WSLAY_CODE_NO_STATUS_RCVD ? 0 : code;
    else if (code == WSLAY_CODE_INVALID_FRAME_PAYLOAD_DATA || code == WSLAY_CODE_MESSAGE_TOO_BIG)
        news->code = code;
    else
        news->code = WSLAY_CODE_PROTOCOL_ERROR;
}

static bool websocket_in_take_some(struct websocket_in *in, struct slice bytes,
                                   struct websocket_news *news)
{
    in->left = bytes;
    in->news = news;
    bool is_right;
    do
        is_right = wslay_event_recv(in->context) == 0;
    while (is_right && in->left.len > 0 && wslay_event_want_read(in->context));
    is_right = wslay_event_send(in->context) == 0 && is_right;
    in->news = nullptr;
    if (is_right && wslay_event_want_read(in->context))
        return true;
    websocket_in_end(in, news);
    return false;
}

void websocket_in_take(struct websocket_in **in, struct slice bytes, struct websocket_news *news)
{
    bool continues = true;
    *news = (struct websocket_news){0};
    if (*in == NULL)
        *in = websocket_in_new();
    while (bytes.len > 0 && continues) {
        size_t len = bytes.len < WEBSOCKET_TAKE_BYTES ? bytes.len : WEBSOCKET_TAKE_BYTES;
        continues = websocket_in_take_some(*in, slice_of(bytes.data, len), news);
        bytes = slice_of((const uint8_t *)bytes.data + len, bytes.len - len);
    }
    bool is_between = (*in)->taken == (*in)->framed && (*in)->close_len == 0;
    if (!continues || (is_between && !(*in)->is_in_message))
        websocket_in_free(in);
}

#define WEBSOCKET_PING "\x89\x00"
#define WEBSOCKET_POSITION_BYTES 80
#define WEBSOCKET_POSITION_HEAD 4 /* a ping, and the header of a short text */

struct websocket {
    struct subscriber *subscriber; /* NULL: it ended before the handshake was answered */
    socket_t *socket;              /* NULL: the handshake is not answered yet */
    struct websocket_in *in;
    struct frame *goodbye; /* NULL: not sent yet */
    bool was_closed;       /* the client has sent its close */
    bool ignores_input;    /* everything that arrives is discarded */
    char *sealed;          /* the bytes that are being written with TLS, in one piece */
    char *position;        /* the last ping with a position; NULL: none */
};

/* ---- the handshake ---- */

/* Whether the key has 22 digits of base64 and "==". */
static bool websocket_is_key(struct slice key)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    const char *text = key.data;
    return key.len == WEBSOCKET_KEY_BYTES && strspn(text, digits) >= WEBSOCKET_KEY_BYTES - 2 &&
           memcmp(text + WEBSOCKET_KEY_BYTES - 2, "==", 2) == 0;
}

bool websocket_is_wanted(const http_request_t *http)
{
    return http->upgrade.base != NULL &&
           http_text_is(slice_of(http->upgrade.base, http->upgrade.len), "websocket");
}

enum websocket_offer websocket_check_offer(const http_request_t *http)
{
    if (http->version != HTTP_VERSION_1_1 || !websocket_is_wanted(http))
        return WEBSOCKET_NOT_OFFERED;
    if (!slice_equal(http_header(http, "sec-websocket-version"), slice_text(WEBSOCKET_VERSION)))
        return WEBSOCKET_NOT_OFFERED;
    return websocket_is_key(http_header(http, "sec-websocket-key")) ? WEBSOCKET_OFFERED
                                                                    : WEBSOCKET_MALFORMED;
}

/* RFC 6455, 4.2.2: proves that the server understands the handshake. */
static void websocket_accept_key(char out[WEBSOCKET_ACCEPT_BYTES], struct slice key)
{
    static const char suffix[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
    char text[WEBSOCKET_KEY_BYTES + sizeof(suffix) - 1];
    uint8_t digest[EVP_MAX_MD_SIZE];
    CHECK(key.len == WEBSOCKET_KEY_BYTES &&
          key.data != NULL); /* websocket_check_offer has checked it */
    memcpy(text, key.data, WEBSOCKET_KEY_BYTES);
    memcpy(text + WEBSOCKET_KEY_BYTES, suffix, sizeof(suffix) - 1);
    CHECK(EVP_Digest(text, sizeof(text), digest, NULL, EVP_sha1(), NULL) == 1);
    EVP_EncodeBlock((uint8_t *)out, digest, WEBSOCKET_SHA1_BYTES);
}

/* ---- the end ---- */

static void websocket_free(struct websocket *websocket)
{
    if (websocket->socket != NULL)
        socket_close(websocket->socket);
    websocket_in_free(&websocket->in);
    frame_unref(&websocket->goodbye);
    free(websocket->sealed);
    free(websocket->position);
    free(websocket);
}

/* The connection was lost, or both sides have closed. */
static void websocket_end(struct websocket *websocket)
{
    struct subscriber *subscriber = websocket->subscriber;
    websocket_free(websocket);
    subscriber_lost(subscriber);
}

static void websocket_abort(struct subscriber *subscriber)
{
    struct websocket *websocket = subscriber->carrier;
    websocket->subscriber = NULL;
    if (websocket->socket != NULL)
        websocket_free(websocket);
}

/* ---- writing ---- */

static void websocket_on_written(socket_t *socket, const char *error)
{
    struct websocket *websocket = socket->data;
    free(websocket->sealed);
    websocket->sealed = NULL;
    if (error != NULL)
        websocket_end(websocket);
    else
        subscriber_written(websocket->subscriber);
}

/* With TLS, every piece would become a record, and would be copied in any case. */
static struct slice websocket_seal(struct websocket *websocket, const struct slice *pieces,
                                   unsigned count)
{
    size_t len = 0;
    for (unsigned i = 0; i < count; i++)
        len += pieces[i].len;
    websocket->sealed = mem_alloc(len);
    char *to = websocket->sealed;
    for (unsigned i = 0; i < count; i++) {
        memcpy(to, pieces[i].data, pieces[i].len);
        to += pieces[i].len;
    }
    return slice_of(websocket->sealed, len);
}

static void websocket_write(struct subscriber *subscriber, const struct slice *pieces,
                            unsigned count)
{
    struct websocket *websocket = subscriber->carrier;
    struct slice sealed;
    if (socket_has_tls(websocket->socket) && count > 1) {
        sealed = websocket_seal(websocket, pieces, count);
        pieces = &sealed;
        count = 1;
    }
    http_socket_write(websocket->socket, pieces, count, websocket_on_written);
}

static uint64_t websocket_taken(struct subscriber *subscriber)
{
    const struct websocket *websocket = subscriber->carrier;
    return websocket->socket != NULL ? tcp_acknowledged(socket_fd(websocket->socket)) : 0;
}

/* ---- the goodbye ---- */

/* Tells the client that nothing follows. The server still reads what the client sends, and discards
 * it. If it closed the socket with unread bytes, the connection would be reset, and the client
 * could lose the goodbye. */
static void websocket_on_goodbye_written(socket_t *socket, const char *error)
{
    struct websocket *websocket = socket->data;
    if (error != NULL || websocket->was_closed) {
        websocket_end(websocket);
        return;
    }
    if (!socket_has_tls(socket))
        shutdown(socket_fd(socket), SHUT_WR);
    subscriber_goodbye_sent(websocket->subscriber);
}

static void websocket_close(struct subscriber *subscriber, unsigned code)
{
    struct websocket *websocket = subscriber->carrier;
    const uint8_t payload[WEBSOCKET_CODE_BYTES] = {(uint8_t)(code >> 8), (uint8_t)code};
    websocket->goodbye =
        frame_of_control(FRAME_CLOSE, slice_of(payload, code != 0 ? sizeof(payload) : 0));
    struct slice bytes = frame_of_websocket(websocket->goodbye);
    http_socket_write(websocket->socket, &bytes, 1, websocket_on_goodbye_written);
}

/* ---- reading ---- */

static void websocket_receive(struct websocket *websocket, struct slice bytes)
{
    struct subscriber *subscriber = websocket->subscriber;
    struct websocket_news news;
    websocket_in_take(&websocket->in, bytes, &news);
    subscriber_on_input(subscriber);
    if (!news.is_over) {
        if (news.has_ping && websocket->goodbye == NULL)
            subscriber_send_first(subscriber,
                                  frame_of_control(FRAME_PONG, slice_of(news.ping, news.ping_len)));
        return;
    }
    websocket->ignores_input = true;
    websocket->was_closed = news.was_closed;
    subscriber_close(subscriber, news.code);
}

static void websocket_on_read(socket_t *socket, const char *error)
{
    struct websocket *websocket = socket->data;
    bool is_over = false;
    if (error == NULL && socket_input(socket).len > 0) {
        bool sent_goodbye = websocket->goodbye != NULL && !socket_is_writing(socket);
        if (!websocket->ignores_input)
            websocket_receive(websocket, socket_input(socket));
        socket_consume(socket, socket_input(socket).len);
        is_over = sent_goodbye && websocket->was_closed;
    }
    if (error != NULL || is_over)
        websocket_end(websocket);
}

/* ---- the beginning ---- */

/* A program does not see pings, so its position comes as a text. */
static struct slice websocket_ping_at(struct subscriber *subscriber, uint64_t index)
{
    struct websocket *websocket = subscriber->carrier;
    struct buf json;
    if (!subscriber->wants_positions)
        return subscriber->transport->ping;
    buf_init(&json, WEBSOCKET_POSITION_BYTES - WEBSOCKET_POSITION_HEAD);
    json_begin(&json);
    json_put_uint(&json, "index", index);
    if (subscriber->subscribers->wire.is_of_watchers) {
        json_open_array(&json, "changes");
        json_close_array(&json);
    }
    CHECK(json_end(&json) == 0);
    const size_t len = json.len;
    const char head[WEBSOCKET_POSITION_HEAD] = {'\x89', 0, (char)(FRAME_FIN | FRAME_TEXT),
                                                (char)len};
    if (websocket->position == NULL)
        websocket->position = mem_alloc(WEBSOCKET_POSITION_BYTES);
    memcpy(websocket->position, head, sizeof(head));
    memcpy(websocket->position + sizeof(head), json.data, len);
    buf_fini(&json);
    return slice_of(websocket->position, sizeof(head) + len);
}

static const struct subscriber_transport websocket_transport = {.answers_pings = true,
                                                                .ping = {WEBSOCKET_PING, 2},
                                                                .ping_at = websocket_ping_at,
                                                                .write = websocket_write,
                                                                .close = websocket_close,
                                                                .abort = websocket_abort,
                                                                .taken = websocket_taken};

static void websocket_on_upgraded(void *arg, socket_t *socket, size_t request_len)
{
    struct websocket *websocket = arg;
    if (socket == NULL || websocket->subscriber == NULL) {
        websocket->socket = socket;
        if (websocket->subscriber != NULL)
            websocket_end(websocket);
        else
            websocket_free(websocket);
        return;
    }
    websocket->socket = socket;
    socket->data = websocket;
    tcp_limit_unsent(socket_fd(socket), websocket->subscriber->window);
    tcp_limit_unread(socket_fd(socket), WEBSOCKET_UNREAD_BYTES);
    socket_consume(socket, request_len);
    socket_read_start(socket, websocket_on_read);
    subscriber_open(websocket->subscriber);
    if (socket_input(socket).len > 0)
        websocket_on_read(socket, NULL);
}

void websocket_open(http_request_t *http, struct subscriber *subscriber)
{
    struct slice key = http_header(http, "sec-websocket-key");
    char *accept = http_alloc(http, WEBSOCKET_ACCEPT_BYTES);
    struct websocket *websocket = mem_alloc(sizeof(*websocket));
    websocket->subscriber = subscriber;
    subscriber->transport = &websocket_transport;
    subscriber->carrier = websocket;
    websocket_accept_key(accept, key);
    http_set_status(http, 101, "Switching Protocols", SIZE_MAX);
    http_add_header(http, "upgrade", "websocket");
    http_add_header(http, "sec-websocket-accept", accept);
    http_vary(http, "Authorization");
    http1_upgrade(http, websocket_on_upgraded, websocket);
}
