/* metrics_text.c - see metrics_text.h. */
#include "procs/gateway/api/metrics_text.h"

#include "base/check.h"
#include "base/decimal.h"

void metrics_text_family(struct buf *out, const char *name, const char *type, const char *help)
{
    CHECK(buf_printf(out, "# HELP insi_%s %s\n# TYPE insi_%s %s\n", name, help, name, type) == 0);
}

/* There may be thousands of lines, so this does without printf. */
void metrics_text_line(struct buf *out, const char *name, const char *labels, uint64_t value)
{
    char text[DECIMAL_BYTES];
    const struct slice digits = decimal_format(value, text);
    uint8_t *line =
        buf_reserve(out, strlen(name) + strlen(labels) + sizeof("insi_{} \n") + digits.len);
    CHECK(line != NULL);
    char *at = stpcpy(stpcpy((char *)line, "insi_"), name);
    if (*labels)
        at = stpcpy(stpcpy(stpcpy(at, "{"), labels), "}");
    at = stpcpy(mempcpy(stpcpy(at, " "), digits.data, digits.len), "\n");
    out->len += (size_t)(at - (char *)line);
}

void metrics_text_gauge(struct buf *out, const char *name, const char *help, uint64_t value)
{
    metrics_text_family(out, name, "gauge", help);
    metrics_text_line(out, name, "", value);
}

char *metrics_text_label(char *at, const char *name, struct slice value)
{
    const char *text = value.data;
    at = stpcpy(stpcpy(stpcpy(at, ","), name), "=\"");
    for (size_t i = 0; i < value.len; i++) {
        if (text[i] == '\\' || text[i] == '"' || text[i] == '\n')
            *at++ = '\\';
        *at++ = (char)(text[i] == '\n' ? 'n' : text[i]);
    }
    return stpcpy(at, "\"");
}
