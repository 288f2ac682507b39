/* eras.c - makes the ids of leases from before and after a restore differ. */
#include "shm/records/eras.h"

#include "base/bytes.h"

#define ERAS_RECORD_BYTES (8 + 16 * ERAS_KEPT)
#define ERAS_HANDS (UINT32_MAX / ERAS_KEPT + 1) /* values of hand for each era */
/* Numbers of items for each index between two eras. Such an index stands for a microsecond, and no
 * queue numbers as many items in that time. So the numbers of two eras cannot overlap. */
#define ERAS_NUMBERS 1024

static const char eras_meta[] = "eras";

int eras_load(struct eras *eras, const struct map *map, MDB_txn *txn)
{
    uint8_t bytes[ERAS_RECORD_BYTES], *at = bytes + 8;

    int error = map_meta_get_bytes(map, txn, eras_meta, bytes, sizeof(bytes));
    eras->count = bytes_get_u64(bytes);
    for (unsigned i = 0; i < ERAS_KEPT; i++, at += 16)
        eras->places[i] = (struct era){bytes_get_u64(at), bytes_get_u64(at + 8)};
    return error;
}

int eras_begin(const struct map *map, MDB_txn *txn, uint64_t old_index, uint64_t new_index)
{
    uint8_t bytes[ERAS_RECORD_BYTES];

    int error = map_meta_get_bytes(map, txn, eras_meta, bytes, sizeof(bytes));
    if (error != 0)
        return error;
    uint64_t count = bytes_get_u64(bytes) + 1;
    uint8_t *place = bytes + 8 + 16 * (count % ERAS_KEPT);
    bytes_put_u64(bytes, count);
    bytes_put_u64(place, old_index);
    bytes_put_u64(place + 8, new_index);
    return map_meta_put_bytes(map, txn, eras_meta, bytes, sizeof(bytes));
}

uint32_t eras_next_hand(const struct eras *eras, uint32_t hand)
{
    if (eras->count == 0)
        return hand + 1;
    uint32_t first = (uint32_t)(eras->count % ERAS_KEPT) * ERAS_HANDS;
    return first + hand % ERAS_HANDS % (ERAS_HANDS - 1) + 1; /* never 0 */
}

uint64_t eras_offset(const struct eras *eras, uint32_t hand)
{
    return eras->places[hand / ERAS_HANDS].new_index * ERAS_NUMBERS;
}

uint64_t eras_complete_index(const struct eras *eras, uint64_t last_index, uint64_t low,
                             uint64_t mask)
{
    for (uint64_t n = eras->count; n > 0 && eras->count - n < ERAS_KEPT; n--) {
        const struct era *era = &eras->places[n % ERAS_KEPT];
        uint64_t age = (last_index - low) & mask;
        if (age <= last_index - era->new_index)
            return last_index - age;
        last_index = era->old_index;
    }
    return low;
}
