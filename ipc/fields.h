/* fields.h - one list of fields for the encoder and the decoder of a message.
 *
 * One function names the fields of a message in the order in which they travel:
 *
 *     static void msg_role_fields(const struct fields *fields, struct msg_role *msg)
 *     {
 *         field_bool(fields, &msg->is_leader);
 *         field_u64(fields, &msg->term);
 *     }
 *     FIELDS_BOTH_WAYS(msg_role, struct msg_role, msg)
 *
 * The last line defines two functions. msg_role_pack writes the fields to a pack, and does not
 * change the message. msg_role_decode reads them from a body, and returns what unpack_end returns.
 *
 * Both check the largest length of a field: the pack gets E_TOO_LARGE, the body E_INVALID. Only the
 * decoder checks everything else: smallest lengths, enums, error codes, and fields_refuse_unless.
 */
#ifndef INSI_IPC_FIELDS_H
#define INSI_IPC_FIELDS_H

#include "ipc/pack.h"

struct fields {
    bool is_packing;
    union {
        struct pack *pack;
        struct unpack *body;
    };
};

/* Begins the function of a message that every entry or event needs. The compiler then makes
 * separate code for each direction. */
#define FIELDS_HOT static inline __attribute__((always_inline)) void

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types and names */
#define FIELDS_BOTH_WAYS(name, type, what)                                                         \
    void name##_pack(struct pack *pack, const type *what)                                          \
    {                                                                                              \
        const struct fields fields = {.is_packing = true, .pack = pack};                           \
        name##_fields(&fields, (type *)what);                                                      \
    }                                                                                              \
    FIELDS_DECODE(name, type, what)

/* The same for a message that is one value, which name_pack takes as it is. */
#define FIELDS_OF_VALUE(name, type, what)                                                          \
    void name##_pack(struct pack *pack, type what)                                                 \
    {                                                                                              \
        const struct fields fields = {.is_packing = true, .pack = pack};                           \
        name##_fields(&fields, &what);                                                             \
    }                                                                                              \
    FIELDS_DECODE(name, type, what)

#define FIELDS_DECODE(name, type, what)                                                            \
    int name##_decode(type *what, struct unpack *body)                                             \
    {                                                                                              \
        const struct fields fields = {.is_packing = false, .body = body};                          \
        name##_fields(&fields, what);                                                              \
        return unpack_end(body);                                                                   \
    }
/* NOLINTEND(bugprone-macro-parentheses) */

static inline void fields_refuse_unless(const struct fields *fields, bool is_right)
{
    if (!fields->is_packing && !is_right)
        unpack_refuse(fields->body);
}

static inline void field_u64(const struct fields *fields, uint64_t *value)
{
    if (fields->is_packing)
        pack_u64(fields->pack, *value);
    else
        *value = unpack_u64(fields->body);
}

static inline void field_bool(const struct fields *fields, bool *value)
{
    if (fields->is_packing)
        pack_bool(fields->pack, *value);
    else
        *value = unpack_bool(fields->body);
}

/* 0 or a code of base/error.h */
static inline void field_error(const struct fields *fields, uint64_t *code)
{
    if (fields->is_packing)
        pack_u64(fields->pack, *code);
    else
        *code = unpack_error_code(fields->body);
}

static inline void field_bytes(const struct fields *fields, struct slice *value, size_t min,
                               size_t max)
{
    if (fields->is_packing) {
        if (value->len <= max)
            pack_bytes(fields->pack, *value);
        else
            pack_refuse(fields->pack);
        return;
    }
    const struct slice taken = unpack_bytes(fields->body);
    fields_refuse_unless(fields, taken.len >= min && taken.len <= max);
    *value = taken;
}

/* An enum whose constants are 0 to count - 1. */
static inline void field_enum(const struct fields *fields, unsigned *value, unsigned count)
{
    if (fields->is_packing) {
        pack_u64(fields->pack, *value);
        return;
    }
    uint64_t number = unpack_u64(fields->body);
    fields_refuse_unless(fields, number < count);
    *value = number < count ? (unsigned)number : 0;
}

/* Begins an array that always has this many elements. */
static inline void field_array(const struct fields *fields, uint32_t elements)
{
    if (fields->is_packing)
        pack_array(fields->pack, elements);
    else
        unpack_array_of(fields->body, elements);
}

/* ---- fields of rare messages (fields.c) ---- */

/* A text without NUL. */
void field_text(const struct fields *fields, struct slice *value, size_t min, size_t max);
/* Exactly len bytes. */
void field_fixed(const struct fields *fields, uint8_t *value, size_t len);
/* Begins an array with `width` elements for each of `count` items. The caller names them next.
 * After an error count is 0. */
void field_list(const struct fields *fields, uint32_t *count, uint32_t width, uint32_t max);

#endif
