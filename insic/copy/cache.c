/* cache.c - all tenants share the cache with their queues, so a copy fills only a part of it. That
 * bound is one of the whole cache, so that repeated copies do not take more. */
#include "insic/copy/cache.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "insic/command.h"
#include "insic/net/pipeline.h"
#include "insic/net/url.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define COPY_CACHE_PERCENT 75
#define COPY_CACHE_ENTRY_BYTES 128 /* what the server counts besides key and value */
#define COPY_CACHE_LIST "/cache/iterate/prefix"

enum copy_cache_pass { COPY_CACHE_COUNT, COPY_CACHE_UNEVICTABLE, COPY_CACHE_EVICTABLE };

struct copy_cache {
    struct copy *copy;
    json_int_t space_bytes; /* bytes left until the bound; may be negative */
    json_int_t spare_bytes; /* bytes that the server evicts for unevictable entries */
    json_t *calls;          /* not sent yet */
    size_t bytes;           /* the size of their bodies */
};

static json_int_t copy_cache_metric(const json_t *metrics, const char *beginning)
{
    const char *line = strstr(json_string_value(metrics), beginning);
    return line ? strtoll(line + strlen(beginning), NULL, 10) : 0;
}

/* Returns false after a warning. A proxy may refuse /metrics, or send a page of its own. */
static bool copy_cache_measure(struct copy_cache *cache)
{
    const struct copy_side *target = &cache->copy->target;
    json_t *metrics, *refusal = NULL;
    const struct call call = {.path = "/metrics", .is_text = true, .refusal = &refusal};
    const int error = copy_call_as_root(target, call, &metrics);
    const json_int_t limit_bytes =
        error == 0 ? copy_cache_metric(metrics, "\ninsi_cache_limit_bytes ") : 0;
    if (limit_bytes > 0) {
        cache->space_bytes = limit_bytes / 100 * COPY_CACHE_PERCENT -
                             copy_cache_metric(metrics, "\ninsi_cache_used_bytes ");
        cache->spare_bytes = copy_cache_metric(metrics, "\ninsi_cache_spare_bytes ");
    } else {
        print_error("Warning", "no cache entries are copied without the target's /metrics: %s",
                    error != 0 ? target->client->problem : "the response lacks the cache's size");
    }
    json_decref(refusal);
    json_decref(metrics);
    return limit_bytes > 0;
}

static int copy_cache_flush(struct copy_cache *cache)
{
    static const char *const expected[] = {"CONFLICT",
                                           "STORAGE_FULL",
                                           "QUOTA_EXCEEDED",
                                           "TTL_TOO_LONG",
                                           "VALUE_TOO_LARGE",
                                           "PAYLOAD_TOO_LARGE",
                                           NULL};
    struct copy *copy = cache->copy;
    json_t *results;
    const int error =
        pipeline_send_expecting(copy->target.client, cache->calls, expected, &results);
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_t *result = json_array_get(results, i);
        const json_int_t status = copy_number(result, "status");
        if (status == 200)
            copy->counts[COPY_CACHE].copied++;
        else if (status == 409)
            copy->counts[COPY_CACHE].kept++;
        else if (status != 0 && copy->cache_left_out++ == 0)
            print_error("Warning", "cache entries are left out: %s",
                        copy_text(json_object_get(result, "body"), "message"));
    }
    json_decref(results);
    CHECK(json_array_clear(cache->calls) == 0);
    cache->bytes = 0;
    copy_show_progress(copy, COPY_CACHE);
    return error;
}

/* "ttl" counts from the source's time. An entry never gets more than it had there. */
static uint64_t copy_cache_left_ms(const struct copy *copy, const json_t *row)
{
    const uint64_t ttl_ms = (uint64_t)(json_number_value(json_object_get(row, "ttl")) * 1000);
    const uint64_t now_ms = clock_wall_ms();
    const uint64_t passed_ms = now_ms > copy->date_ms ? now_ms - copy->date_ms : 0;
    return ttl_ms > passed_ms ? ttl_ms - passed_ms : 0;
}

static int copy_cache_add(struct copy_cache *cache, const json_t *row, uint64_t left_ms)
{
    static const char *const members[] = {"key", "value", "encoding", "evict", NULL};
    const size_t bytes = copy_row_bytes(row);
    const int error = cache->bytes + bytes > CLIENT_BATCH_BYTES ? copy_cache_flush(cache) : 0;
    json_t *body = copy_members(row, members);
    CHECK(json_object_set_new(body, "ttl", command_seconds(left_ms)) == 0);
    value_shorten(body);
    CHECK(json_array_append_new(
              cache->calls, json_pack("{s:s, s:o}", "call", "/cache/setnx", "body", body)) == 0);
    cache->bytes += bytes;
    return error;
}

/* An evictable entry stores its key up to three times, and must not evict those of others. */
static bool copy_cache_admit(struct copy_cache *cache, const json_t *row, bool is_evictable)
{
    const json_int_t key_bytes = (json_int_t)strlen(copy_text(row, "key"));
    const json_int_t bytes =
        (is_evictable ? 3 : 1) * key_bytes + copy_number(row, "bytes") + COPY_CACHE_ENTRY_BYTES;
    if (bytes <= cache->space_bytes + (is_evictable ? 0 : cache->spare_bytes)) {
        cache->space_bytes -= bytes;
        return true;
    }
    if (cache->copy->cache_left_out++ == 0)
        print_error(
            "Warning",
            "cache entries are left out, because they would fill more than %d%% of cache.maxBytes",
            COPY_CACHE_PERCENT);
    return false;
}

static int copy_cache_take(struct copy_cache *cache, enum copy_cache_pass pass, const json_t *row,
                           const json_t *present)
{
    struct copy *copy = cache->copy;
    const bool is_evictable = json_is_true(json_object_get(row, "evict"));
    const uint64_t left_ms = copy_cache_left_ms(copy, row);
    if (pass == COPY_CACHE_COUNT) {
        copy->cache_left_out += left_ms > 0 && !present;
        return 0;
    }
    if (left_ms == 0 || is_evictable != (pass == COPY_CACHE_EVICTABLE))
        return 0;
    copy->counts[COPY_CACHE].kept += present != NULL;
    if (present || !copy_cache_admit(cache, row, is_evictable))
        return 0;
    copy->counts[COPY_CACHE].copied += copy->is_dry;
    return copy->is_dry ? 0 : copy_cache_add(cache, row, left_ms);
}

static int copy_cache_walk(struct copy_cache *cache, enum copy_cache_pass pass, const char *prefix)
{
    const bool writes = pass != COPY_CACHE_COUNT && !cache->copy->is_dry;
    struct copy_list source, target;
    json_t *row, *present;
    int error;
    copy_list_open(
        &source, &cache->copy->source, COPY_CACHE_LIST,
        URL_QUERY("prefix", prefix, "details", "true", "values", writes ? "true" : NULL));
    copy_list_open(&target, &cache->copy->target, COPY_CACHE_LIST,
                   URL_QUERY("prefix", prefix, "details", "true"));
    for (uint64_t seen = 1; (error = copy_list_next(&source, &row)) == 0 && row; seen++) {
        error = copy_list_find(&target, copy_text(row, "key"), &present);
        error = error != 0 ? error : copy_cache_take(cache, pass, row, present);
        if (error == 0 && writes && seen % LIMIT_BATCH_ITEMS == 0)
            error = copy_cache_flush(cache);
        if (error != 0)
            break;
    }
    copy_list_close(&source);
    copy_list_close(&target);
    return error != 0 || !writes ? error : copy_cache_flush(cache);
}

/* Unevictable entries come first, because nobody can compute them again. */
int copy_cache(struct copy *copy)
{
    struct copy_cache cache = {.copy = copy};
    if (!copy_cache_measure(&cache))
        return copy_cache_walk(&cache, COPY_CACHE_COUNT, "");
    print_error("Warning", "sessions that have ended since that state return with the cache "
                           "entries; --no-cache leaves all entries out");
    cache.calls = json_array();
    int error = copy_cache_walk(&cache, COPY_CACHE_UNEVICTABLE, "");
    error = error != 0 ? error : copy_cache_walk(&cache, COPY_CACHE_EVICTABLE, "");
    json_decref(cache.calls);
    return error;
}

int copy_cache_report(struct copy *copy, const char *prefix)
{
    const int error = copy_cache_walk(&(struct copy_cache){.copy = copy}, COPY_CACHE_COUNT, prefix);
    if (copy->cache_left_out > 0)
        print_note("Missing cache entries: %" PRIu64
                   ". They are not copied, because that could undo logouts.",
                   copy->cache_left_out);
    return error;
}
