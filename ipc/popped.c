/* popped.c - encodes and decodes popped items and the ids of their leases. */
#include "ipc/popped.h"

#include "base/bytes.h"

#define POPPED_HEAD_BYTES (LEASE_ID_BYTES + 16)

void lease_id_put(uint8_t out[LEASE_ID_BYTES], const struct lease_id *id)
{
    bytes_put_u64(out, id->queue);
    bytes_put_u64(out + 8, id->number);
    bytes_put_u32(out + 16, id->hand);
}

struct lease_id lease_id_get(const uint8_t bytes[LEASE_ID_BYTES])
{
    return (struct lease_id){bytes_get_u64(bytes), bytes_get_u64(bytes + 8),
                             bytes_get_u32(bytes + 16)};
}

int popped_begin(struct buf *out, size_t *place)
{
    static const uint8_t head[POPPED_HEAD_BYTES];

    *place = out->len;
    return buf_append(out, head, sizeof(head));
}

void popped_end(struct buf *out, size_t place, const struct popped *popped)
{
    uint8_t *head = out->data + place;

    lease_id_put(head, &popped->id);
    bytes_put_u32(head + LEASE_ID_BYTES, popped->attempt);
    bytes_put_u64(head + LEASE_ID_BYTES + 4, popped->lease_ms);
    bytes_put_u32(head + LEASE_ID_BYTES + 12, (uint32_t)(out->len - place - POPPED_HEAD_BYTES));
}

bool popped_next(struct slice *rest, struct popped *out)
{
    const uint8_t *head = rest->data;

    if (rest->len < POPPED_HEAD_BYTES)
        return false;
    size_t len = bytes_get_u32(head + LEASE_ID_BYTES + 12);
    if (len > rest->len - POPPED_HEAD_BYTES)
        return false;
    *out = (struct popped){.id = lease_id_get(head),
                           .attempt = bytes_get_u32(head + LEASE_ID_BYTES),
                           .lease_ms = bytes_get_u64(head + LEASE_ID_BYTES + 4),
                           .value = slice_of(head + POPPED_HEAD_BYTES, len)};
    *rest = slice_of(head + POPPED_HEAD_BYTES + len, rest->len - POPPED_HEAD_BYTES - len);
    return true;
}
