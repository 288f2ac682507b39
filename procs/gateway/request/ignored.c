/* ignored.c - collects the ignored fields of a request, in the order in which they were found. */
#include "procs/gateway/request/ignored.h"

#include <limits.h>
#include <stdio.h>

#include "procs/gateway/json/write.h"
#include "procs/gateway/request/request.h"

#define IGNORED_UNKNOWN_MAX 16

struct ignored {
    struct ignored *next;
    struct slice field;
    const char *reason;
};

static void ignored_append(struct request *request, struct slice field, const char *reason,
                           unsigned max_count)
{
    struct ignored **end = &request->ignored;
    if (request->is_strict)
        return;
    for (unsigned count = 1; *end != NULL; end = &(*end)->next, count++) {
        if (count == max_count || slice_equal((*end)->field, field))
            return;
    }
    *end = http_alloc(request->http, sizeof(**end));
    **end = (struct ignored){.field = slice_of(http_copy(request->http, field), field.len),
                             .reason = http_copy(request->http, slice_text(reason))};
}

void ignored_add(struct request *request, const char *field, const char *reason)
{
    ignored_append(request, slice_text(field), reason, UINT_MAX);
}

void ignored_add_level(struct request *request, const char *field, uint32_t level)
{
    char reason[96];
    snprintf(reason, sizeof(reason), "'%s' needs feature level %u: upgrade all nodes", field,
             level);
    ignored_add(request, field, reason);
}

void ignored_add_unknown(struct request *request, struct slice name, const char *reason)
{
    ignored_append(request, name.len <= LIMIT_KEY_BYTES ? name : slice_text("..."), reason,
                   IGNORED_UNKNOWN_MAX);
}

void ignored_put(struct buf *out, const struct ignored *list)
{
    json_open_array(out, "ignored");
    for (; list != NULL; list = list->next) {
        json_open_object(out, NULL);
        json_put_string(out, "field", list->field);
        json_put_text(out, "reason", list->reason);
        json_close_object(out);
    }
    json_close_array(out);
}
