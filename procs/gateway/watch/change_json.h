/* change_json.h - changes as watchers get them: the parts of a frame's JSON
 * (docs/reference/streams.md). */
#ifndef INSI_GATEWAY_CHANGE_JSON_H
#define INSI_GATEWAY_CHANGE_JSON_H

#include "shm/changes.h"

/* Appends {"key":...}, after a comma unless it is the first in the buffer. The change is no
 * CHANGE_VALUE_IN_MAP. now_ms: cluster time, for the "ttl" of cache entries. E_TOO_LARGE. */
int change_json_add(struct buf *out, const struct change *change, bool with_values,
                    uint64_t now_ms);

enum change_json_head {
    CHANGE_JSON_PLAIN, /* {"changes":[...]} */
    CHANGE_JSON_RESET, /* with "reset" */
    CHANGE_JSON_INDEX  /* with "index" */
};
/* Puts a whole frame into out, which it clears before. E_TOO_LARGE. */
int change_json_frame(struct buf *out, enum change_json_head head, uint64_t index,
                      struct slice changes);

#endif
