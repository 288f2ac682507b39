/* Packing without copying: the same bytes as with it, wherever they are read from. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/rng.h"
#include "ipc/command.h"

TestSuite(gather_buf, .timeout = 30);

#define STRINGS 20
#define STRING_BYTES (3 * GATHER_BUF_FROM_BYTES)

static void pack_random(struct pack *pack, uint64_t seed, const uint8_t *text)
{
    struct rng rng;
    rng_init(&rng, seed);
    for (unsigned i = 0; i < STRINGS; i++) {
        size_t len = rng_below(&rng, 3) == 0 ? 0 : rng_below(&rng, STRING_BYTES);
        pack_bytes(pack, slice_of(text + i, len));
        pack_u64(pack, rng_next(&rng));
    }
    cr_assert_eq(pack_result(pack), 0);
}

Test(gather_buf, are_the_bytes_that_copying_makes)
{
    uint8_t *text = mem_alloc(STRING_BYTES + STRINGS), *out = mem_alloc(STRINGS * STRING_BYTES);
    struct gather_buf gather_buf;
    struct buf copied;
    struct pack pack;
    struct rng rng;
    rng_init(&rng, 5);
    for (size_t i = 0; i < STRING_BYTES + STRINGS; i++)
        text[i] = (uint8_t)rng_next(&rng);
    buf_init(&copied, 1 << 30);
    gather_buf_init(&gather_buf, 1 << 30);
    for (uint64_t seed = 0; seed < 50; seed++) {
        buf_clear(&copied);
        gather_buf_clear(&gather_buf, 0);
        pack_init(&pack, &copied);
        pack_random(&pack, seed, text);
        pack_init_gather(&pack, &gather_buf);
        pack_random(&pack, seed, text);
        cr_assert_eq(gather_buf_len(&gather_buf), copied.len);
        cr_assert_lt(gather_buf.own.len, STRINGS * (GATHER_BUF_FROM_BYTES + 16));
        for (unsigned i = 0; i < 50; i++) {
            size_t from = rng_below(&rng, copied.len), len = rng_below(&rng, copied.len - from + 1);
            gather_buf_read(&gather_buf, from, out, len);
            cr_assert_eq(memcmp(out, copied.data + from, len), 0);
        }
        cr_assert_eq(gather_buf_settle(&gather_buf), 0);
        cr_assert_eq(gather_buf.own.len, copied.len);
        cr_assert_eq(memcmp(gather_buf.own.data, copied.data, copied.len), 0);
    }
    gather_buf_fini(&gather_buf);
    buf_fini(&copied);
    free(text);
    free(out);
}

Test(gather_buf, that_are_too_many_bytes_to_own_stay_lent)
{
    static const uint8_t zeros[GATHER_BUF_FROM_BYTES];
    struct gather_buf gather_buf;
    struct pack pack;
    gather_buf_init(&gather_buf, GATHER_BUF_FROM_BYTES);
    pack_init_gather(&pack, &gather_buf);
    pack_bytes(&pack, slice_of(zeros, sizeof(zeros)));
    cr_assert_eq(gather_buf_settle(&gather_buf), E_TOO_LARGE);
    cr_assert_gt(gather_buf_len(&gather_buf), GATHER_BUF_FROM_BYTES);
    gather_buf_fini(&gather_buf);
}
