/* head.c - the headers of a response that insic reads. */
#include "insic/net/head.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"

static const char *const head_names[HEAD_FIELD_COUNT] = {
    [HEAD_RETRY] = "Retry-After:",    [HEAD_NODE] = "Insi-Node:",    [HEAD_ABSENT] = "Insi-Absent:",
    [HEAD_LEARNER] = "Insi-Learner:", [HEAD_TYPE] = "Content-Type:", [HEAD_INDEX] = "Insi-Index:",
    [HEAD_TTL] = "Insi-TTL:"};

size_t head_on_line(char *line, size_t size, size_t count, void *arg)
{
    struct head *head = arg;
    size_t len = size * count;
    head->bytes += len;
    if (head->bytes > HEAD_BYTES_MAX)
        return 0;
    if (len > 5 && memcmp(line, "HTTP/", 5) == 0) /* an interim response may have come before */
        *head = (struct head){.bytes = head->bytes};
    while (len > 0 && isspace((unsigned char)line[len - 1]))
        len--;
    for (enum head_field field = 0; field < HEAD_FIELD_COUNT; field++) {
        char *value = head->values[field];
        size_t at = strlen(head_names[field]);
        if (value[0] || len < at || strncasecmp(line, head_names[field], at) != 0)
            continue;
        while (at < len && isblank((unsigned char)line[at]))
            at++;
        if (slice_is_printable(slice_of(line + at, len - at)))
            snprintf(value, sizeof(head->values[0]), "%.*s", (int)(len - at), line + at);
    }
    return size * count;
}
