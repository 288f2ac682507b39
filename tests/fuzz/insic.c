/* insic.c - what insic decodes of a job, which any producer may have pushed. */
#include <regex.h>
#include <string.h>

#include "insic/net/job_headers.h"
#include "tests/fuzz/fuzz.h"

static bool is_marker(const char *key, size_t len)
{
    static regex_t form;
    static bool is_compiled;
    if (!is_compiled)
        CHECK(regcomp(&form, "^jobs/parts/[0-9a-f]{32}/[0-9]{3}$", REG_EXTENDED | REG_NOSUB) == 0);
    is_compiled = true;
    return strlen(key) == len && regexec(&form, key, 0, NULL, 0) == 0;
}

/* The input is the order key of a job. An ack deletes a marker, so no other key may pass as one. */
static void try_marker(struct slice input)
{
    json_t *order_key = json_stringn_nocheck(input.len > 0 ? input.data : "", input.len);
    json_t *job = json_pack("{so s{ss}}", "order_key", order_key, "headers", "insi-part", "1");
    CHECK(job);
    const char *key = json_string_value(order_key);
    CHECK(job_headers_marker(job, "jobs") == (is_marker(key, input.len) ? key : NULL));
    CHECK(json_object_del(job, "headers") == 0 && !job_headers_marker(job, "jobs"));
    json_decref(job);
}

static void give_markers(void (*add)(struct slice seed))
{
    add(slice_text("jobs/parts/0123456789abcdef0123456789abcdef/042"));
}

const struct fuzz_target fuzz_targets[] = {{"part-marker", try_marker, give_markers},
                                           {NULL, NULL, NULL}};
