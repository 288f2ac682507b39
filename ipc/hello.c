/* hello.c - encodes, decodes and compares hellos. */
#include "ipc/hello.h"

#include "base/error.h"
#include "base/limits.h"
#include "ipc/fields.h"
#include "ipc/msg.h"

static void hello_fields(const struct fields *fields, struct hello *hello)
{
    field_u64(fields, &hello->version);
    field_u64(fields, &hello->proc);
    field_u64(fields, &hello->index);
    field_text(fields, &hello->node, 1, LIMIT_NODE_ID_BYTES - 1);
    field_u64(fields, &hello->start_id);
}

void hello_pack(struct pack *pack, const struct hello *hello)
{
    const struct fields fields = {.is_packing = true, .pack = pack};
    pack_array(pack, 1 + (uint32_t)msg_elements(MSG_HELLO));
    pack_u64(pack, MSG_HELLO);
    hello_fields(&fields, (struct hello *)hello);
}

int hello_decode(struct hello *hello, struct slice body)
{
    struct unpack unpack;
    const struct fields fields = {.is_packing = false, .body = &unpack};
    unpack_init(&unpack, body);
    *hello = (struct hello){0};
    uint32_t elements = unpack_array(&unpack);
    if (unpack_u64(&unpack) != MSG_HELLO)
        unpack_refuse(&unpack);
    struct unpack ahead = unpack;
    hello->version = unpack_u64(&ahead);
    if (ahead.error == 0 && hello->version != LINK_PROTOCOL_VERSION)
        return E_VERSION;
    if (elements != 1 + (uint32_t)msg_elements(MSG_HELLO))
        unpack_refuse(&unpack);
    hello_fields(&fields, hello);
    return unpack_end(&unpack);
}

int hello_compare(const struct hello *got, const struct hello *expected, const char **what)
{
    *what = "version";
    if (got->version != expected->version)
        return E_VERSION;
    *what = "process";
    if (got->proc != expected->proc)
        return E_FOREIGN;
    *what = "index";
    if (got->index != expected->index)
        return E_FOREIGN;
    *what = "node";
    if (!slice_equal(got->node, expected->node))
        return E_FOREIGN;
    *what = "";
    return 0;
}
