/* job_id.c - ids of jobs as bytes and as text. */
#include "base/model/job_id.h"

#include "base/hash.h"

#define JOB_ID_NUMBERS 4
#define JOB_ID_HEAD_BYTES 2

bool job_id_equal(const struct job_id *a, const struct job_id *b)
{
    return a->queue == b->queue && a->number == b->number && a->index == b->index &&
           a->due_ms == b->due_ms;
}

size_t job_id_put(uint8_t out[JOB_ID_BYTES], const struct job_id *id)
{
    const uint64_t numbers[JOB_ID_NUMBERS] = {id->queue, id->number, id->index, id->due_ms};
    size_t at = JOB_ID_HEAD_BYTES;
    unsigned lengths = 0;

    for (unsigned i = 0; i < JOB_ID_NUMBERS; i++) {
        const unsigned len = numbers[i] == 0 ? 0 : 8 - (unsigned)__builtin_clzll(numbers[i]) / 8;
        lengths = lengths << 4 | len;
        for (unsigned left = len; left > 0; left--)
            out[at++] = (uint8_t)(numbers[i] >> 8 * (left - 1));
    }
    out[0] = (uint8_t)(lengths >> 8);
    out[1] = (uint8_t)lengths;
    return at;
}

bool job_id_next(struct slice *rest, struct job_id *out)
{
    const uint8_t *bytes = rest->data;
    uint64_t numbers[JOB_ID_NUMBERS] = {0};
    size_t at = JOB_ID_HEAD_BYTES;

    if (rest->len < JOB_ID_HEAD_BYTES)
        return false;
    for (unsigned i = 0; i < JOB_ID_NUMBERS; i++) {
        size_t len = i % 2 == 0 ? bytes[i / 2] >> 4 : bytes[i / 2] & 0xf;
        if (len > sizeof(numbers[i]) || len > rest->len - at || (len > 0 && bytes[at] == 0))
            return false;
        while (len-- > 0)
            numbers[i] = numbers[i] << 8 | bytes[at++];
    }
    if (numbers[0] == 0)
        return false;
    *out = (struct job_id){numbers[0], numbers[1], numbers[2], numbers[3]};
    slice_cut(rest, at);
    return true;
}

void job_id_format(char out[JOB_ID_TEXT_BYTES], const struct job_id *id)
{
    uint8_t bytes[JOB_ID_BYTES];

    out[0] = 'j';
    hash_hex(bytes, job_id_put(bytes, id), out + 1);
}

bool job_id_parse(struct slice text, struct job_id *out)
{
    uint8_t bytes[JOB_ID_BYTES];

    if (!slice_equal(slice_cut(&text, 1), slice_text("j")) || text.len > 2 * sizeof(bytes))
        return false;
    struct slice rest = slice_of(bytes, text.len / 2);
    return hash_parse_hex(text, bytes, rest.len) && job_id_next(&rest, out) && rest.len == 0;
}
