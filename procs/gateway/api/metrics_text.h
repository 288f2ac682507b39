/* metrics_text.h - Prometheus' text format, version 0.0.4.
 *
 * A family is a metric with all its lines. labels: "" or `worker="storage"`, without the braces.
 * The answer's buffer is large enough for all metrics, so no function returns an error. */
#ifndef INSI_GATEWAY_METRICS_TEXT_H
#define INSI_GATEWAY_METRICS_TEXT_H

#include "base/buf.h"
#include "shm/metrics.h"

#define METRICS_TEXT_TYPE "text/plain; version=0.0.4; charset=utf-8"
#define METRICS_LABELS_BYTES 192
#define METRICS_WORDS (METRICS_BUCKETS + 1) /* of a histogram */

/* name: without "insi_". type: "counter", "gauge" or "histogram". */
void metrics_text_family(struct buf *out, const char *name, const char *type, const char *help);

void metrics_text_line(struct buf *out, const char *name, const char *labels, uint64_t value);
/* A family of one line without labels. */
void metrics_text_gauge(struct buf *out, const char *name, const char *help, uint64_t value);

/* The label of a process: `process="gateway0"`. */
void metrics_text_process(char labels[METRICS_LABELS_BYTES], enum proc proc, unsigned index);

/* words: as metrics_sum adds them up. */
void metrics_text_seconds(struct buf *out, const char *name, const char *labels,
                          const uint64_t words[METRICS_WORDS]);
void metrics_text_sizes(struct buf *out, const char *name, const char *labels,
                        const uint64_t words[METRICS_WORDS]);

/* Prints all lines of METRICS_LIST. */
void metrics_text_list(struct buf *out, struct metrics_page *page);

#endif
