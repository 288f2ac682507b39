/* change_json.c - see change_json.h. */
#include "procs/gateway/watch/change_json.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/error.h"
#include "procs/gateway/http/json.h"
#include "procs/gateway/http/value_json.h"

#define CHANGE_JSON_MS_PER_S 1000.0

/* As /atomic/get, /get and /cache/get say it. */
static int change_json_value(struct buf *out, const struct change *change)
{
    if (change->of == CHANGE_OF_ATOMICS) {
        if (change->value.len != sizeof(uint64_t))
            return E_CORRUPT;
        int64_t number = (int64_t)bytes_get_u64(change->value.data);
        return buf_printf(out, ",\"value\":%" PRId64 ",\"text\":\"%" PRId64 "\"", number, number);
    }
    int error = buf_append_text(out, ",\"value\":");
    return error != 0 ? error : value_json_append(out, change->value);
}

static int change_json_ttl(struct buf *out, const struct change *change, uint64_t now_ms)
{
    uint64_t ttl_ms = change->deadline_ms > now_ms ? change->deadline_ms - now_ms : 0;
    return buf_printf(out, ",\"ttl\":%.15g", (double)ttl_ms / CHANGE_JSON_MS_PER_S);
}

int change_json_add(struct buf *out, const struct change *change, bool with_values, uint64_t now_ms)
{
    int error = buf_append_text(out, out->len > 0 ? ",{\"key\":" : "{\"key\":");
    if (error == 0)
        error = json_append_string(out, change->key);
    if (error == 0 && change->kind != CHANGE_SET)
        error = buf_append_text(out, change->kind == CHANGE_EXPIRED
                                         ? ",\"deleted\":true,\"expired\":true"
                                         : ",\"deleted\":true");
    if (error == 0 && change->kind == CHANGE_SET && with_values)
        error = change_json_value(out, change);
    if (error == 0 && change->kind == CHANGE_SET && change->of == CHANGE_OF_CACHE)
        error = change_json_ttl(out, change, now_ms);
    return error != 0 ? error : buf_append_byte(out, '}');
}

int change_json_frame(struct buf *out, enum change_json_head head, uint64_t index,
                      struct slice changes)
{
    buf_clear(out);
    int error =
        head == CHANGE_JSON_INDEX
            ? buf_printf(out, "{\"index\":%" PRIu64 ",\"changes\":[", index)
            : buf_append_text(out, head == CHANGE_JSON_RESET ? "{\"reset\":true,\"changes\":["
                                                             : "{\"changes\":[");
    if (error == 0)
        error = buf_append(out, changes.data, changes.len);
    return error != 0 ? error : buf_append_text(out, "]}");
}
