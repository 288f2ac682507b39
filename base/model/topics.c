/* topics.c - see topics.h. */
#include "base/model/topics.h"

#include "base/check.h"

bool topics_next(struct slice *list, struct slice *pattern)
{
    const size_t len = list->len > 0 ? strnlen(list->data, list->len) : 0;
    *pattern = slice_of(list->data, len);
    if (len == 0 || len == list->len || topics_text(*pattern).len > LIMIT_KEY_BYTES)
        return false;
    slice_cut(list, len + 1);
    return true;
}

void topics_append(struct buf *list, struct slice pattern)
{
    buf_append(list, pattern.data, pattern.len);
    CHECK(buf_append_byte(list, '\0') == 0);
}

unsigned topics_count(struct slice list)
{
    unsigned count = 0;
    for (struct slice pattern; topics_next(&list, &pattern);)
        count++;
    return list.len == 0 ? count : 0;
}

bool topics_has(struct slice list, struct slice pattern)
{
    for (struct slice listed; topics_next(&list, &listed);) {
        if (slice_equal(listed, pattern))
            return true;
    }
    return false;
}

bool topics_covers(struct slice wide, struct slice narrow)
{
    return topics_is_prefix(wide) ? slice_begins_with(topics_text(narrow), topics_text(wide))
                                  : slice_equal(wide, narrow);
}

bool topics_any_covers(struct slice list, struct slice narrow)
{
    for (struct slice wide; topics_next(&list, &wide);) {
        if (topics_covers(wide, narrow))
            return true;
    }
    return false;
}
