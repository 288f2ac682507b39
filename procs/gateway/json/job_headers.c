/* job_headers.c - the limits of a job's headers, and their stored form. */
#include "procs/gateway/json/job_headers.h"

#include "base/check.h"
#include "procs/gateway/json/write.h"

const char *job_headers_check(const struct json_value *headers)
{
    size_t bytes = 0, count = 0;
    if (!json_is(headers, JSON_KIND_OBJECT))
        return "'headers' must be an object whose values are strings";
    for (const struct json_value *name = json_first(headers); name < json_next(headers);
         name = json_next(json_next(name))) {
        struct slice value;
        if (++count > LIMIT_JOB_HEADERS)
            return "'headers' has more than 32 members";
        if (name->text.len == 0 || name->text.len > LIMIT_JOB_HEADER_NAME_BYTES)
            return "each name in 'headers' must have 1 to 128 bytes";
        if (!json_text(json_next(name), &value))
            return "each value in 'headers' must be a string";
        bytes += name->text.len + value.len;
    }
    return bytes > LIMIT_JOB_HEADERS_BYTES
               ? "the names and values in 'headers' have more than 8192 bytes together"
               : NULL;
}

void job_headers_write(struct buf *out, const struct json_value *headers)
{
    if (json_first(headers) == json_next(headers))
        return;
    json_begin(out);
    for (const struct json_value *name = json_first(headers); name < json_next(headers);
         name = json_next(json_next(name)))
        json_put_pair(out, name->text, json_next(name)->text);
    CHECK(json_end(out) == 0);
}
