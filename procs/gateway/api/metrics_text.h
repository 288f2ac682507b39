/* metrics_text.h - writes Prometheus' text format, version 0.0.4.
 *
 * A family is a metric with all its lines. Names lack their "insi_". labels: "" or
 * `worker="storage"`, without the braces. The answer's buffer is large enough for all metrics, so
 * no function returns an error.
 */
#ifndef INSI_GATEWAY_API_METRICS_TEXT_H
#define INSI_GATEWAY_API_METRICS_TEXT_H

#include "base/buf.h"

#define METRICS_LABELS_BYTES 192 /* enough for labels without a client's text */

/* type: "counter", "gauge" or "histogram". */
void metrics_text_family(struct buf *out, const char *name, const char *type, const char *help);
void metrics_text_line(struct buf *out, const char *name, const char *labels, uint64_t value);
/* A family of one line without labels. */
void metrics_text_gauge(struct buf *out, const char *name, const char *help, uint64_t value);

/* Appends `,name="value"`, and returns where its NUL is. Escapes may double the value's length. */
char *metrics_text_label(char *at, const char *name, struct slice value);

#endif
