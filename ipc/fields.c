/* fields.c - packs or unpacks a message from one list of its fields. */
#include "ipc/fields.h"

#include <string.h>

void field_text(const struct fields *fields, struct slice *value, size_t min, size_t max)
{
    if (fields->is_packing) {
        if (value->len <= max)
            pack_text(fields->pack, *value);
        else
            pack_refuse(fields->pack);
        return;
    }
    *value = unpack_text(fields->body);
    fields_refuse_unless(fields, value->len >= min && value->len <= max);
    fields_refuse_unless(fields, value->len == 0 || memchr(value->data, '\0', value->len) == NULL);
}

void field_fixed(const struct fields *fields, uint8_t *value, size_t len)
{
    if (fields->is_packing) {
        pack_bytes(fields->pack, slice_of(value, len));
        return;
    }
    struct slice bytes = unpack_bytes(fields->body);
    if (bytes.len == len)
        memcpy(value, bytes.data, len);
    else
        unpack_refuse(fields->body);
}

void field_list(const struct fields *fields, uint32_t *count, uint32_t width, uint32_t max)
{
    if (fields->is_packing) {
        pack_array(fields->pack, *count * width);
        return;
    }
    uint32_t elements = unpack_array(fields->body);
    bool is_right = elements % width == 0 && elements / width <= max;
    fields_refuse_unless(fields, is_right);
    *count = is_right ? elements / width : 0;
}
