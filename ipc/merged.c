/* merged.c - counts the fillers of an entry, cuts it, and encodes the results of its calls. */
#include "ipc/merged.h"

#include "base/check.h"
#include "ipc/entry.h"
#include "ipc/transaction.h"

/* False: it is not a merged entry. */
static bool merged_decode(struct entry *entry, struct command *each, struct slice bytes)
{
    if (entry_decode(entry, bytes) != 0 || entry->part_count != 1)
        return false;
    const struct slice inner = command_inner(entry->parts[0].command);
    return command_operation(inner) == COMMAND_EACH && command_decode(each, inner) == 0;
}

uint32_t merged_fillers(struct slice bytes)
{
    struct entry entry;
    struct command each;

    if (!merged_decode(&entry, &each, bytes) || each.places.len == 0)
        return 0;
    return (uint32_t)each.places.len - 1;
}

static void merged_keep_calls(struct command *each, size_t count)
{
    struct slice rest = each->calls, call;

    each->places.len = count;
    while (count > 0 && transaction_next(&rest, &call))
        count--;
    each->calls.len -= rest.len;
}

/* The wrapper stays as it is. So a repetition stays one, and a refusal by the wrapper stays too. */
bool merged_cut(struct buf *out, struct slice bytes, uint64_t index, uint64_t before)
{
    const uint64_t later_calls = index - before + 1;
    struct entry entry;
    struct command each;
    struct buf command;

    CHECK(before <= index);
    if (!merged_decode(&entry, &each, bytes) || each.places.len <= later_calls)
        return false;
    merged_keep_calls(&each, each.places.len - later_calls);
    const struct slice whole = entry.parts[0].command;
    buf_init(&command, whole.len);
    CHECK(buf_append(&command, whole.data, whole.len - command_inner(whole).len) == 0);
    CHECK(command_encode(&command, &each) == 0);
    entry.parts[0].command = buf_slice(&command);
    buf_clear(out);
    CHECK(entry_encode(out, &entry) == 0);
    buf_fini(&command);
    return true;
}

/* ---- results ---- */

void merged_pack_result(struct pack *pack, const struct merged_result *result)
{
    pack_u64(pack, result->place);
    pack_u64(pack, (uint64_t)result->error);
    pack_bytes(pack, result->detail);
}

void merged_read(struct merged_reader *reader, struct slice detail, uint64_t index)
{
    unpack_init(&reader->unpack, detail);
    reader->index = index - unpack_u64(&reader->unpack);
}

bool merged_next(struct merged_reader *reader, struct merged_result *result)
{
    struct unpack *unpack = &reader->unpack;

    if (!unpack_more(unpack))
        return false;
    const uint64_t place = unpack_u64(unpack);
    if (place >= MERGED_CALLS)
        unpack_refuse(unpack);
    result->place = (unsigned)place;
    result->index = ++reader->index;
    result->error = (int)unpack_error_code(unpack);
    result->detail = unpack_bytes(unpack);
    return unpack->error == 0;
}
