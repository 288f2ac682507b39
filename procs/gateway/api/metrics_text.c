/* metrics_text.c - see metrics_text.h. */
#include "procs/gateway/api/metrics_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"

#define METRICS_DIGITS 20 /* of the largest value */

void metrics_text_family(struct buf *out, const char *name, const char *type, const char *help)
{
    CHECK(buf_printf(out, "# HELP insi_%s %s\n# TYPE insi_%s %s\n", name, help, name, type) == 0);
}

/* There may be thousands of lines, so this does without printf. */
void metrics_text_line(struct buf *out, const char *name, const char *labels, uint64_t value)
{
    char digits[METRICS_DIGITS + 1] = "", *digit = digits + METRICS_DIGITS;
    uint8_t *line =
        buf_reserve(out, strlen(name) + strlen(labels) + sizeof("insi_{} \n") + METRICS_DIGITS);
    CHECK(line != NULL);
    do
        *--digit = (char)('0' + value % 10);
    while ((value /= 10) > 0);
    char *at = stpcpy(stpcpy((char *)line, "insi_"), name);
    if (*labels)
        at = stpcpy(stpcpy(stpcpy(at, "{"), labels), "}");
    at = stpcpy(stpcpy(stpcpy(at, " "), digit), "\n");
    out->len += (size_t)(at - (char *)line);
}

void metrics_text_gauge(struct buf *out, const char *name, const char *help, uint64_t value)
{
    metrics_text_family(out, name, "gauge", help);
    metrics_text_line(out, name, "", value);
}

/* ---- histograms -------------------------------------------------------------------------------
 */

/* Prometheus wants each bucket to contain the ones before it. scale: what one unit is divided
 * by. */
static void metrics_text_histogram(struct buf *out, const char *name, const char *labels,
                                   const uint64_t *words, const uint64_t *bounds, double scale)
{
    const char *comma = *labels ? "," : "";
    const char *open = *labels ? "{" : "", *close = *labels ? "}" : "";
    uint64_t count = 0;
    for (unsigned i = 0; i < METRICS_BUCKETS - 1; i++) {
        count += words[i];
        CHECK(buf_printf(out, "insi_%s_bucket{%s%sle=\"%g\"} %" PRIu64 "\n", name, labels, comma,
                         (double)bounds[i] / scale, count) == 0);
    }
    count += words[METRICS_BUCKETS - 1];
    CHECK(buf_printf(out, "insi_%s_bucket{%s%sle=\"+Inf\"} %" PRIu64 "\n", name, labels, comma,
                     count) == 0);
    CHECK(buf_printf(out, "insi_%s_sum%s%s%s %.15g\ninsi_%s_count%s%s%s %" PRIu64 "\n", name, open,
                     labels, close, (double)words[METRICS_BUCKETS] / scale, name, open, labels,
                     close, count) == 0);
}

void metrics_text_seconds(struct buf *out, const char *name, const char *labels,
                          const uint64_t words[METRICS_WORDS])
{
    metrics_text_histogram(out, name, labels, words, metric_seconds_bounds, (double)NS_PER_S);
}

void metrics_text_sizes(struct buf *out, const char *name, const char *labels,
                        const uint64_t words[METRICS_WORDS])
{
    metrics_text_histogram(out, name, labels, words, metric_sizes_bounds, 1);
}

/* ---- the list ---------------------------------------------------------------------------------
 */

enum metric_kind { METRIC_COUNTER, METRIC_GAUGE, METRIC_SECONDS, METRIC_SIZES };
enum metric_of { METRIC_OF_NODE, METRIC_OF_LATEST, METRIC_OF_WORKER, METRIC_OF_PROCESS };

struct metric_row {
    enum metric_kind kind;
    enum metric_of of;
    const char *name, *help;
    size_t offset; /* in struct metrics */
};

static const struct metric_row metrics_rows[] = {
#define X(kind, of, name, help)                                                                    \
    {METRIC_##kind, METRIC_OF_##of, #name, help, offsetof(struct metrics, name)},
    METRICS_LIST(X)
#undef X
};

static unsigned metrics_words(const struct metric_row *row)
{
    return row->kind == METRIC_SECONDS || row->kind == METRIC_SIZES ? METRICS_WORDS : 1;
}

static void metrics_text_value(struct buf *out, const struct metric_row *row, const char *labels,
                               const uint64_t *words)
{
    if (row->kind == METRIC_SECONDS)
        metrics_text_seconds(out, row->name, labels, words);
    else if (row->kind == METRIC_SIZES)
        metrics_text_sizes(out, row->name, labels, words);
    else
        metrics_text_line(out, row->name, labels, words[0]);
}

void metrics_text_process(char labels[METRICS_LABELS_BYTES], enum proc proc, unsigned index)
{
    if (proc == PROC_GATEWAY)
        snprintf(labels, METRICS_LABELS_BYTES, "process=\"%s%u\"", proc_name(proc), index);
    else
        snprintf(labels, METRICS_LABELS_BYTES, "process=\"%s\"", proc_name(proc));
}

static void metrics_text_part(struct buf *out, const struct metric_row *row,
                              struct metrics_page *page, enum proc proc, unsigned index)
{
    char labels[METRICS_LABELS_BYTES];
    uint64_t words[METRICS_WORDS] = {0};
    const char *part = (const char *)metrics_of(page, proc, index) + row->offset;
    for (unsigned i = 0; i < metrics_words(row); i++)
        words[i] = metric_get((const metric_word *)part + i);
    if (row->of == METRIC_OF_WORKER)
        snprintf(labels, sizeof(labels), "worker=\"%s\"", proc_name(proc));
    else
        metrics_text_process(labels, proc, index);
    metrics_text_value(out, row, labels, words);
}

static void metrics_text_row(struct buf *out, const struct metric_row *row,
                             struct metrics_page *page)
{
    static const char *const types[] = {"counter", "gauge", "histogram", "histogram"};
    uint64_t words[METRICS_WORDS] = {0};
    if (row->of == METRIC_OF_LATEST) {
        words[0] = metrics_latest(page, row->offset);
        if (words[0] == 0)
            return;
    }
    metrics_text_family(out, row->name, types[row->kind], row->help);
    if (row->of == METRIC_OF_NODE)
        metrics_sum(page, row->offset, metrics_words(row), words);
    if (row->of == METRIC_OF_NODE || row->of == METRIC_OF_LATEST) {
        metrics_text_value(out, row, "", words);
        return;
    }
    if (row->of == METRIC_OF_PROCESS)
        metrics_text_part(out, row, page, PROC_RAFT, 0);
    for (enum proc proc = PROC_FIRST_WORKER; proc <= PROC_LAST_WORKER; proc++)
        metrics_text_part(out, row, page, proc, 0);
    for (unsigned i = 0; row->of == METRIC_OF_PROCESS && i < metrics_gateways(page); i++)
        metrics_text_part(out, row, page, PROC_GATEWAY, i);
}

void metrics_text_list(struct buf *out, struct metrics_page *page)
{
    for (unsigned i = 0; i < sizeof(metrics_rows) / sizeof(metrics_rows[0]); i++)
        metrics_text_row(out, &metrics_rows[i], page);
}
