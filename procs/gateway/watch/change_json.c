/* change_json.c - see change_json.h. */
#include "procs/gateway/watch/change_json.h"

#include "base/bytes.h"
#include "base/error.h"
#include "procs/gateway/json/write.h"

/* As /atomic/get, /get and /cache/get say it. */
static int change_json_put_set(struct buf *out, const struct change *change, bool with_values,
                               uint64_t now_ms)
{
    if (with_values && change->of == CHANGE_OF_ATOMICS) {
        if (change->value.len != sizeof(uint64_t))
            return E_CORRUPT;
        json_put_counter(out, (int64_t)bytes_get_u64(change->value.data));
    } else if (with_values) {
        json_put_value(out, "value", change->value);
    }
    if (change->of == CHANGE_OF_CACHE)
        json_put_seconds(out, "ttl",
                         change->deadline_ms > now_ms ? change->deadline_ms - now_ms : 0);
    return 0;
}

int change_json_add(struct buf *out, const struct change *change, bool with_values, uint64_t now_ms)
{
    int error = 0;
    json_open_object(out, NULL);
    json_put_string(out, "key", change->key);
    if (change->kind == CHANGE_SET)
        error = change_json_put_set(out, change, with_values, now_ms);
    else
        json_put_bool(out, "deleted", true);
    if (change->kind == CHANGE_EXPIRED)
        json_put_bool(out, "expired", true);
    json_close_object(out);
    return error != 0 ? error : out->error;
}

int change_json_frame(struct buf *out, enum change_json_head head, uint64_t index,
                      struct slice changes)
{
    buf_clear(out);
    json_begin(out);
    if (head == CHANGE_JSON_INDEX)
        json_put_uint(out, "index", index);
    else if (head == CHANGE_JSON_RESET)
        json_put_bool(out, "reset", true);
    json_open_array(out, "changes");
    json_put_raw(out, NULL, changes);
    json_close_array(out);
    return json_end(out);
}
