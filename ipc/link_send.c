/* link_send.c - the sending half of a link: a turn's messages become one batch.
 *
 * The socket takes what it has room for; all other bytes wait here, where they are counted and can
 * be thrown away when the peer goes. Meanwhile the open batch goes on growing, so a slow receiver
 * makes batches larger, not more. There is no timer.
 */
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "ipc/link_private.h"

#define LINK_FRAME_HEAD_BYTES 5
#define LINK_FRAME_HEAD 0xc6 /* msgpack bin with a length of four bytes */

_Static_assert(LIMIT_BATCH_BYTES + LIMIT_ENTRY_BYTES + 4096 < LIMIT_MESSAGE_BYTES,
               "a batch about to be closed and the largest message are not too large together");
_Static_assert(LINK_QUEUE_BYTES / LIMIT_BATCH_BYTES + 4 < LINK_READY_BATCHES,
               "every batch of a full queue has a place");

static void link_close_batch(struct link *link)
{
    CHECK(link->ready_count < LINK_READY_BATCHES && link->batch.len > LINK_BATCH_HEAD_BYTES);
    bytes_put_big_u32(link->batch.data, (uint32_t)(link->batch.len - LINK_BATCH_HEAD_BYTES));
    link->ready[link->ready_count++] = link->batch;
    link->ready_bytes += link->batch.len;
    buf_init(&link->batch, link->batch.max);
}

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

/* Returns whether all closed batches are gone. */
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

void link_forget_unsent(struct link *link)
{
    while (link->ready_count > 0)
        link_drop_first(link);
    link->ready_bytes = 0;
    buf_clear(&link->batch);
    buf_shrink(&link->batch, LINK_KEEP_BYTES);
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
    pack_array(&link->pack, 1 + (uint32_t)msg_elements((int)type));
    pack_u64(&link->pack, (uint64_t)type);
    *pack = &link->pack;
    return 0;
}

/* Removes a message that does not fit, and also the head if the batch is empty then. */
static int link_take_back(struct link *link)
{
    int error = pack_result(&link->pack);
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
