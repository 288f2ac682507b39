/* job_journal.c - the rules for an entry of a journal, and its stored form. */
#include "procs/gateway/json/job_journal.h"

#include "base/model/journal.h"
#include "procs/gateway/json/write.h"

#define JOB_JOURNAL_NAME " must be a name: a string of 1 to 480 bytes"

static bool job_journal_take_name(const struct json_value *value, struct slice *out)
{
    return json_text(value, out) && out->len > 0 && out->len <= LIMIT_KEY_BYTES;
}

/* No entry can be taken back, so a value that a library cannot decode would fail its job for ever.
 * The libraries return null from a wait that has timed out. */
static const char *job_journal_check_value(const struct json_value *object, struct job_entry *entry)
{
    struct slice bare;
    if (!json_text(json_find(object, "value"), &entry->value) || !json_check(entry->value, &bare))
        return "'value' must be a string that contains JSON, nested at most 31 deep";
    if (entry->is_signal && slice_equal(bare, slice_text("null")))
        return "the 'value' of a signal must not contain null";
    return NULL;
}

const char *job_journal_check_step(const struct json_value *body, struct job_entry *out)
{
    *out = (struct job_entry){0};
    if (!job_journal_take_name(json_find(body, "step"), &out->name))
        return "'step'" JOB_JOURNAL_NAME;
    return job_journal_check_value(body, out);
}

const char *job_journal_check_signal(const struct json_value *body, struct job_entry *out)
{
    const struct json_value *unique = json_find_nonnull(body, "unique");
    *out = (struct job_entry){.is_signal = true};
    if (!job_journal_take_name(json_find(body, "signal"), &out->name))
        return "'signal'" JOB_JOURNAL_NAME;
    if (unique != NULL && !job_journal_take_name(unique, &out->unique))
        return "'unique'" JOB_JOURNAL_NAME;
    return job_journal_check_value(body, out);
}

static unsigned job_journal_count_members(const struct json_value *object)
{
    unsigned count = 0;
    for (const struct json_value *name = json_first(object); name < json_next(object);
         name = json_next(json_next(name)))
        count += !json_is(json_next(name), JSON_KIND_NULL);
    return count;
}

const char *job_journal_check_item(const struct json_value *item, struct job_entry *out)
{
    const bool is_step = json_find_nonnull(item, "step") != NULL;
    if (is_step == (json_find_nonnull(item, "signal") != NULL))
        return "it must be an object with either 'step' or 'signal'";
    const char *wrong =
        is_step ? job_journal_check_step(item, out) : job_journal_check_signal(item, out);
    out->is_message = !is_step && json_is(json_find(item, "start"), JSON_KIND_TRUE);
    if (wrong == NULL &&
        job_journal_count_members(item) > 2u + (out->unique.len > 0) + out->is_message)
        return "a step has only 'step' and 'value', and a signal 'signal', 'unique', 'value' and "
               "\"start\":true";
    return wrong;
}

int job_journal_write(struct buf *out, const struct job_entry *entry)
{
    json_begin(out);
    json_put_string(out, entry->is_signal ? "signal" : "step", entry->name);
    if (entry->unique.len > 0)
        json_put_string(out, "unique", entry->unique);
    json_put_string(out, "value", entry->value);
    if (entry->is_message)
        json_put_bool(out, "start", true);
    int error = json_end(out);
    return error != 0 ? error : buf_append(out, &(char){JOURNAL_ENTRY_END}, 1);
}
