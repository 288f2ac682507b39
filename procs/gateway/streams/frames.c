/* frames.c - builds frames, shares them, and queues them in outboxes. */
#include "procs/gateway/streams/frames.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "procs/gateway/json/write.h"

#define FRAME_LENGTH_16 126 /* two bytes with the length follow */
#define FRAME_LENGTH_64 127 /* eight bytes with the length follow */
#define FRAME_HEADER_BYTES 10
#define FRAME_HEAD_BYTES 48  /* more than the part of a stream's frame before the JSON */
#define FRAME_JSON_BYTES 160 /* size of the JSON, without topic and data */
#define FRAME_MAX_BYTES (2 * (size_t)LIMIT_ENTRY_BYTES) /* escaping can make a topic longer */
#define FRAME_ESCAPED_GROWTH 3                          /* the two bytes of U+0085 become six */

#define OUTBOX_FIRST_CAPACITY 8
#define OUTBOX_KEEP_CAPACITY 64 /* ring slots that an empty outbox keeps */
#define OUTBOX_CREDIT_STEPS 4

struct frame {
    uint32_t references;
    uint64_t cost;
    bool forgets_index;
    uint8_t *bytes;
    uint32_t head_len; /* length of the part before the JSON that a stream sends */
    size_t header_at;  /* where the WebSocket header begins */
    size_t text_at, text_len;
};

static const char frame_tail[] = "\n\n";

/* ---- WebSocket header ---- */

/* Writes the header so that it ends where the text begins. Returns its length. */
static size_t frame_put_header(uint8_t *text, enum frame_opcode opcode, uint64_t len)
{
    uint8_t header[FRAME_HEADER_BYTES] = {(uint8_t)(FRAME_FIN | opcode)};
    size_t count = 2;
    if (len < FRAME_LENGTH_16) {
        header[1] = (uint8_t)len;
    } else if (len <= UINT16_MAX) {
        header[1] = FRAME_LENGTH_16;
        header[2] = (uint8_t)(len >> 8);
        header[3] = (uint8_t)len;
        count += 2;
    } else {
        header[1] = FRAME_LENGTH_64;
        bytes_put_key_u64(header + 2, len);
        count += 8;
    }
    memcpy(text - count, header, count);
    return count;
}

/* ---- building ---- */

/* Writes the part before the JSON, and leaves a gap for the header. */
static void frame_begin(struct buf *out, const char *id, size_t expected_len)
{
    buf_init(out, FRAME_MAX_BYTES);
    CHECK(buf_reserve(out, FRAME_HEAD_BYTES + expected_len) != NULL);
    CHECK(buf_printf(out, "id: %s\ndata: ", id) == 0);
    out->len += FRAME_HEADER_BYTES;
}

/* Returns the escape of the line separator at the start of the text, and its length. NULL: none. */
static const char *frame_find_separator(const uint8_t *text, size_t left, size_t *len)
{
    *len = text[0] == 0xc2 ? 2 : 3;
    if (text[0] == 0xc2 && left >= 2 && text[1] == 0x85)
        return "\\u0085";
    if (text[0] != 0xe2 || left < 3 || text[1] != 0x80)
        return NULL;
    return text[2] == 0xa8 ? "\\u2028" : text[2] == 0xa9 ? "\\u2029" : NULL;
}

/* Escapes the line separators of Unicode in the JSON that begins at text_at. JSON has them only in
 * strings, so its meaning stays the same. */
static void frame_escape_separators(struct buf *out, size_t text_at)
{
    const uint8_t *text = out->data + text_at;
    size_t copied = 0, len;
    struct buf escaped;
    if (!memchr(text, 0xc2, out->len - text_at) && !memchr(text, 0xe2, out->len - text_at))
        return;
    buf_init(&escaped, FRAME_ESCAPED_GROWTH * out->len);
    for (size_t at = text_at; at < out->len; at++) {
        const char *escape = frame_find_separator(out->data + at, out->len - at, &len);
        if (escape == NULL)
            continue;
        CHECK(buf_append(&escaped, out->data + copied, at - copied) == 0);
        CHECK(buf_append_text(&escaped, escape) == 0);
        copied = at + len;
    }
    if (copied == 0)
        return;
    CHECK(buf_append(&escaped, out->data + copied, out->len - copied) == 0);
    buf_fini(out);
    *out = escaped;
}

/* Takes over the memory of the buffer. head_len is the length of what frame_begin wrote. */
static struct frame *frame_end(struct buf *out, size_t head_len, enum frame_opcode opcode,
                               uint64_t cost)
{
    struct frame *frame = mem_alloc(sizeof(*frame));
    if (opcode == FRAME_TEXT)
        frame_escape_separators(out, head_len + FRAME_HEADER_BYTES);
    frame->references = 1;
    frame->cost = cost;
    frame->head_len = (uint32_t)head_len;
    frame->text_at = head_len + FRAME_HEADER_BYTES;
    frame->text_len = out->len - frame->text_at;
    frame->header_at =
        frame->text_at - frame_put_header(out->data + frame->text_at, opcode, frame->text_len);
    CHECK(buf_append(out, frame_tail, sizeof(frame_tail) - 1) == 0);
    frame->bytes = out->data;
    return frame;
}

struct frame *frame_of_event(const struct msg_event *event)
{
    char emitted_at[CLOCK_RFC3339_BYTES], id[POSITION_TEXT_BYTES];
    struct buf out;
    clock_format_rfc3339(event->emitted_ms, emitted_at);
    position_format(msg_event_position(event), id);
    frame_begin(&out, id, FRAME_JSON_BYTES + event->topic.len + event->data.len);
    size_t head_len = out.len - FRAME_HEADER_BYTES;
    json_begin(&out);
    json_put_string(&out, "topic", event->topic);
    json_put_raw(&out, "data", event->data);
    json_put_uint(&out, "index", event->index);
    json_put_text(&out, "emitted_at", emitted_at);
    if (event->extra > 0)
        json_put_text(&out, "position", id);
    CHECK(json_end(&out) == 0);
    return frame_end(&out, head_len, FRAME_TEXT, event_cost(event->topic.len, event->data.len));
}

static struct frame *frame_of_range(uint64_t from, uint64_t to, bool is_rewind)
{
    char id[POSITION_TEXT_BYTES];
    struct buf out;
    frame_begin(&out, position_format(position_at(to), id), FRAME_JSON_BYTES);
    size_t head_len = out.len - FRAME_HEADER_BYTES;
    json_begin(&out);
    json_open_object(&out, "gap");
    json_put_uint(&out, "from", from);
    json_put_uint(&out, "to", to);
    json_close_object(&out);
    if (is_rewind)
        json_put_bool(&out, "rewound", true);
    CHECK(json_end(&out) == 0);
    return frame_end(&out, head_len, FRAME_TEXT, 0);
}

struct frame *frame_of_gap(uint64_t from, uint64_t to)
{
    return frame_of_range(from, to, false);
}

struct frame *frame_of_rewind(uint64_t index)
{
    return frame_of_range(0, index, true);
}

struct frame *frame_of_json(struct slice json, enum frame_id id, uint64_t index)
{
    struct buf out;
    buf_init(&out, FRAME_HEAD_BYTES + json.len);
    CHECK(buf_reserve(&out, FRAME_HEAD_BYTES + json.len) != NULL);
    if (id == FRAME_ID_NEW)
        CHECK(buf_printf(&out, "id: %" PRIu64 "\n", index) == 0);
    else if (id == FRAME_ID_FORGOTTEN)
        CHECK(buf_append_text(&out, "id:\n") == 0);
    CHECK(buf_append_text(&out, "data: ") == 0);
    size_t head_len = out.len;
    out.len += FRAME_HEADER_BYTES;
    CHECK(buf_append(&out, json.data, json.len) == 0);
    struct frame *frame = frame_end(&out, head_len, FRAME_TEXT, event_cost(0, json.len));
    frame->forgets_index = id == FRAME_ID_FORGOTTEN;
    return frame;
}

struct frame *frame_of_control(enum frame_opcode opcode, struct slice payload)
{
    struct buf out;
    CHECK(payload.len <= FRAME_CONTROL_BYTES);
    buf_init(&out, FRAME_MAX_BYTES);
    CHECK(buf_reserve(&out, FRAME_HEADER_BYTES) != NULL);
    out.len = FRAME_HEADER_BYTES;
    CHECK(buf_append(&out, payload.data, payload.len) == 0);
    return frame_end(&out, 0, opcode, 0);
}

/* ---- sharing ---- */

struct frame *frame_ref(struct frame *frame)
{
    CHECK(frame->references > 0 && frame->references < UINT32_MAX);
    frame->references++;
    return frame;
}

void frame_unref(struct frame **frame)
{
    struct frame *old = *frame;
    *frame = NULL;
    if (old == NULL)
        return;
    CHECK(old->references > 0);
    if (--old->references > 0)
        return;
    free(old->bytes);
    free(old);
}

bool frame_is_shared(const struct frame *frame)
{
    return frame->references > 1;
}

bool frame_forgets_index(const struct frame *frame)
{
    return frame->forgets_index;
}

uint64_t frame_cost(const struct frame *frame)
{
    return frame->cost;
}

struct slice frame_of_websocket(const struct frame *frame)
{
    return slice_of(frame->bytes + frame->header_at,
                    frame->text_at + frame->text_len - frame->header_at);
}

void frame_of_stream(const struct frame *frame, struct slice out[FRAME_STREAM_PIECES])
{
    out[0] = slice_of(frame->bytes, frame->head_len);
    out[1] = slice_of(frame->bytes + frame->text_at, frame->text_len + sizeof(frame_tail) - 1);
}

/* ---- the outbox ---- */

static struct frame **outbox_at(const struct outbox *outbox, unsigned number)
{
    return &outbox->ring[(outbox->first + number) & (outbox->capacity - 1)];
}

void outbox_fini(struct outbox *outbox)
{
    outbox->gathered = 0;
    outbox_drop(outbox);
    free(outbox->ring);
    *outbox = (struct outbox){0};
}

static void outbox_grow(struct outbox *outbox)
{
    unsigned capacity = outbox->capacity > 0 ? 2 * outbox->capacity : OUTBOX_FIRST_CAPACITY;
    struct frame **ring = mem_alloc(capacity * sizeof(struct frame *));
    CHECK(capacity > outbox->capacity);
    for (unsigned i = 0; i < outbox->count; i++)
        ring[i] = *outbox_at(outbox, i);
    free(outbox->ring);
    outbox->ring = ring;
    outbox->capacity = capacity;
    outbox->first = 0;
}

void outbox_add(struct outbox *outbox, struct frame *frame)
{
    if (outbox->count == outbox->capacity)
        outbox_grow(outbox);
    *outbox_at(outbox, outbox->count++) = frame_ref(frame);
    outbox->queued += frame_cost(frame);
}

unsigned outbox_gather(struct outbox *outbox, struct frame **out, unsigned max, uint64_t bytes)
{
    uint64_t sum = 0;
    unsigned count = 0;
    CHECK(outbox->gathered == 0);
    while (count < outbox->count && count < max) {
        struct frame *frame = *outbox_at(outbox, count);
        sum += frame_cost(frame);
        if (count > 0 && sum > bytes)
            break;
        out[count++] = frame;
    }
    outbox->gathered = count;
    return count;
}

/* Frees the memory that a burst has taken. */
static void outbox_shrink(struct outbox *outbox)
{
    if (outbox->count > 0 || outbox->capacity <= OUTBOX_KEEP_CAPACITY)
        return;
    free(outbox->ring);
    outbox->ring = NULL;
    outbox->first = outbox->capacity = 0;
}

void outbox_written(struct outbox *outbox)
{
    for (unsigned i = 0; i < outbox->gathered; i++) {
        struct frame **frame = outbox_at(outbox, i);
        outbox->queued -= frame_cost(*frame);
        outbox->due += frame_cost(*frame);
        frame_unref(frame);
    }
    outbox->first += outbox->gathered;
    outbox->count -= outbox->gathered;
    outbox->gathered = 0;
    outbox_shrink(outbox);
}

uint64_t outbox_take_credit(struct outbox *outbox, uint64_t window)
{
    uint64_t due = outbox->due;
    if (due == 0 || due < window / OUTBOX_CREDIT_STEPS)
        return 0;
    outbox->due = 0;
    return due;
}

void outbox_drop(struct outbox *outbox)
{
    for (unsigned i = outbox->gathered; i < outbox->count; i++) {
        struct frame **frame = outbox_at(outbox, i);
        outbox->queued -= frame_cost(*frame);
        frame_unref(frame);
    }
    outbox->count = outbox->gathered;
    outbox_shrink(outbox);
}
