/* loans.c - see loans.h. */
#include "ipc/loans.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"

#define LOANS_ROOM_MIN 4

void loans_init(struct loans *loans, size_t max)
{
    *loans = (struct loans){.count = 0};
    buf_init(&loans->own, max);
}

void loans_fini(struct loans *loans)
{
    buf_fini(&loans->own);
    free(loans->list);
    loans_init(loans, loans->own.max);
}

void loans_clear(struct loans *loans, size_t keep)
{
    buf_clear(&loans->own);
    buf_shrink(&loans->own, keep);
    loans->count = 0;
    loans->lent_bytes = 0;
}

void loans_lend(struct loans *loans, struct slice bytes)
{
    if (loans->count == loans->room)
        loans->list = mem_grow(loans->list, &loans->room, sizeof(loans->list[0]), LOANS_ROOM_MIN);
    loans->list[loans->count++] = (struct loan){loans->own.len, bytes};
    loans->lent_bytes += bytes.len;
}

int loans_append(struct loans *loans, const struct loans *more)
{
    size_t start = loans->own.len;
    int error = buf_append(&loans->own, more->own.data, more->own.len);
    for (unsigned i = 0; i < more->count && error == 0; i++) {
        loans_lend(loans, more->list[i].bytes);
        loans->list[loans->count - 1].at = start + more->list[i].at;
    }
    return error;
}

size_t loans_len(const struct loans *loans)
{
    return loans->own.len + loans->lent_bytes;
}

struct loans_reader {
    size_t skip; /* before what is wanted */
    uint8_t *out;
    size_t len; /* still wanted */
};

static void loans_take(struct loans_reader *reader, const void *data, size_t len)
{
    if (reader->skip >= len) {
        reader->skip -= len;
        return;
    }
    len -= reader->skip;
    if (len > reader->len)
        len = reader->len;
    memcpy(reader->out, (const uint8_t *)data + reader->skip, len);
    reader->skip = 0;
    reader->out += len;
    reader->len -= len;
}

void loans_read(const struct loans *loans, size_t offset, void *out, size_t len)
{
    struct loans_reader reader = {offset, out, len};
    size_t at = 0;
    for (unsigned i = 0; i < loans->count && reader.len > 0; i++) {
        const struct loan *loan = &loans->list[i];
        loans_take(&reader, loans->own.data + at, loan->at - at);
        loans_take(&reader, loan->bytes.data, loan->bytes.len);
        at = loan->at;
    }
    loans_take(&reader, loans->own.data + at, loans->own.len - at);
    CHECK(reader.len == 0);
}

int loans_settle(struct loans *loans)
{
    struct buf all;
    size_t len = loans_len(loans);
    if (loans->count == 0)
        return 0;
    buf_init(&all, loans->own.max);
    if (!buf_reserve(&all, len))
        return E_TOO_LARGE;
    loans_read(loans, 0, all.data, len);
    all.len = len;
    buf_fini(&loans->own);
    loans->own = all;
    loans->count = 0;
    loans->lent_bytes = 0;
    return 0;
}
