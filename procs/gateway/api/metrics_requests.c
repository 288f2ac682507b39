/* metrics_requests.c - see metrics_print.h: requests by call and by scope. */
#include <stdio.h>
#include <string.h>

#include "procs/gateway/api/metrics_print.h"
#include "procs/gateway/api/metrics_text.h"
#include "procs/gateway/api/routes.h"

/* ---- requests ---------------------------------------------------------------------------------
 */

static void metrics_route_labels(char out[METRICS_LABELS_BYTES], unsigned route)
{
    if (route == METRICS_NO_ROUTE)
        snprintf(out, METRICS_LABELS_BYTES, "route=\"other\"");
    else
        snprintf(out, METRICS_LABELS_BYTES, "method=\"%s\",route=\"%s\"",
                 routes_table[route].method, routes_table[route].path);
}

static void metrics_print_statuses(struct buf *out, const struct metrics_page *page, unsigned route)
{
    char labels[METRICS_LABELS_BYTES], status[16];
    uint64_t counts[METRICS_STATUSES];
    metrics_route_labels(labels, route);
    size_t len = strlen(labels);
    metrics_sum_gateways(page, offsetof(struct metrics_gateway, routes[route].requests),
                         METRICS_STATUSES, counts);
    for (unsigned i = 0; i < METRICS_STATUSES; i++) {
        if (counts[i] == 0)
            continue;
        snprintf(status, sizeof(status), metric_statuses[i] != 0 ? "%u" : "other",
                 metric_statuses[i]);
        snprintf(labels + len, sizeof(labels) - len, ",status=\"%s\"", status);
        metrics_text_line(out, "http_requests_total", labels, counts[i]);
    }
}

static void metrics_print_duration(struct buf *out, const struct metrics_page *page, unsigned route)
{
    char labels[METRICS_LABELS_BYTES];
    uint64_t words[METRICS_WORDS], sum = 0;
    metrics_sum_gateways(page, offsetof(struct metrics_gateway, routes[route].duration),
                         METRICS_WORDS, words);
    for (unsigned i = 0; i < METRICS_WORDS; i++)
        sum += words[i];
    if (sum == 0)
        return;
    metrics_route_labels(labels, route);
    metrics_text_seconds(out, "http_request_duration_seconds", labels, words);
}

/* Calls that nobody has used have no lines. */
void metrics_print_requests(struct buf *out, const struct metrics_page *page)
{
    metrics_text_family(out, "http_requests_total", "counter",
                        "Requests by call and status of the response.");
    for (unsigned i = 0; i < routes_count; i++)
        metrics_print_statuses(out, page, i);
    metrics_print_statuses(out, page, METRICS_NO_ROUTE);
    metrics_text_family(out, "http_request_duration_seconds", "histogram",
                        "Time from a complete request to the beginning of its response.");
    for (unsigned i = 0; i < routes_count; i++)
        metrics_print_duration(out, page, i);
    metrics_print_duration(out, page, METRICS_NO_ROUTE);
}

/* ---- scopes -----------------------------------------------------------------------------------
 */

static void metrics_scope_label(char out[METRICS_LABELS_BYTES], const struct metrics_page *page,
                                const struct auth *auth, unsigned slot)
{
    char hex[2 * SCOPE_BYTES + 1];
    const uint64_t words[] = {metric_get(&page->scope_ids[slot].first),
                              metric_get(&page->scope_ids[slot].second)};
    const char *name = hex;
    hash_hex(words, SCOPE_BYTES, hex);
    if (memcmp(words, auth->root_scope.id, SCOPE_BYTES) == 0)
        name = "root";
    else if (slot == METRICS_SCOPE_SLOTS - 1)
        name = "other";
    snprintf(out, METRICS_LABELS_BYTES, "scope=\"%s\"", name);
}

void metrics_print_scopes(struct buf *out, const struct metrics_page *page, const struct auth *auth)
{
    static const struct {
        const char *name, *help;
        size_t offset;
    } rows[] = {
        {"scope_requests_total", "Requests by scope of the token.",
         offsetof(struct metrics_scope, requests)},
        {"scope_request_bytes_total", "Bytes of request bodies by scope.",
         offsetof(struct metrics_scope, request_bytes)},
        {"scope_response_bytes_total", "Bytes of response bodies by scope.",
         offsetof(struct metrics_scope, response_bytes)},
    };
    char labels[METRICS_LABELS_BYTES];
    for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        metrics_text_family(out, rows[i].name, "counter", rows[i].help);
        for (unsigned slot = 0; slot < METRICS_SCOPE_SLOTS; slot++) {
            uint64_t value;
            if (slot < METRICS_SCOPE_SLOTS - 1 && metric_get(&page->scope_ids[slot].second) == 0)
                continue;
            metrics_sum_gateways(
                page, offsetof(struct metrics_gateway, scopes[slot]) + rows[i].offset, 1, &value);
            metrics_scope_label(labels, page, auth, slot);
            metrics_text_line(out, rows[i].name, labels, value);
        }
    }
}
