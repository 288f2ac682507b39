/* command.c - see command.h. Encoding and decoding walk the same list of operands, and find them in
 * the same table, so both always agree. */
#include "ipc/command.h"

#include <limits.h>
#include <stddef.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/limits.h"
#include "ipc/entry.h"
#include "ipc/popped.h"
#include "ipc/transaction.h"

struct command_shape {
    uint32_t level;
    const char *operands;
    const char *item; /* NULL: not a batch */
    enum command_room room;
};

static const struct command_shape *command_shape(int operation)
{
    switch (operation) {
#define X(name, number, level, operands, item, room)                                               \
    case number: {                                                                                 \
        static const struct command_shape shape = {level, operands, item, COMMAND_##room};         \
        return &shape;                                                                             \
    }
        COMMAND_LIST(X)
#undef X
    default:
        return NULL;
    }
}

const char *command_name(int operation)
{
    switch (operation) {
#define X(name, number, level, operands, item, room)                                               \
    case number:                                                                                   \
        return #name;
        COMMAND_LIST(X)
#undef X
    default:
        return "?";
    }
}

enum command_room command_room(int operation)
{
    const struct command_shape *shape = command_shape(operation);
    return shape ? shape->room : COMMAND_GROWS;
}

/* ---- operands -------------------------------------------------------------------------------- */

enum operand_kind { OPERAND_BYTES, OPERAND_U64, OPERAND_I64, OPERAND_BOOL, OPERAND_REST };

/* least, most: how many bytes, or which numbers. A letter without a row has no place. */
struct command_operand {
    enum operand_kind kind;
    size_t place; /* in struct command */
    uint64_t least, most;
};

#define OPERAND(kind, member, least, most)                                                         \
    {                                                                                              \
        OPERAND_##kind, offsetof(struct command, member), least, most                              \
    }

static const struct command_operand command_operands['z' + 1] = {
    ['k'] = OPERAND(BYTES, key, 1, LIMIT_KEY_BYTES),
    ['v'] = OPERAND(BYTES, value, 0, LIMIT_BODY_MAX),
    ['o'] = OPERAND(BYTES, expected, 0, LIMIT_BODY_MAX),
    ['h'] = OPERAND(BYTES, value, SHA256_BYTES, SHA256_BYTES),
    ['n'] = OPERAND(BYTES, key, 1, LIMIT_APIKEY_NAME_BYTES),
    ['A'] = OPERAND(U64, withheld, 0, TOKEN_ALL_RIGHTS),
    ['D'] = OPERAND(BYTES, prefix, 0, LIMIT_KEY_BYTES),
    ['E'] = OPERAND(U64, ttl_ms, 0, LIMIT_APIKEY_LIFE_MS),
    ['G'] = OPERAND(BOOL, is_forced, 0, 0),
    ['j'] = OPERAND(BYTES, target, 0, SCOPE_BYTES),
    ['d'] = OPERAND(I64, delta, 0, 0),
    ['b'] = OPERAND(BOOL, overwrite, 0, 0),
    ['t'] = OPERAND(U64, ttl_ms, 1, CACHE_TTL_MAX_MS),
    ['l'] = OPERAND(U64, limit_bytes, 0, UINT64_MAX),
    ['w'] = OPERAND(U64, wait_ms, 0, LIMIT_QUEUE_WAIT_MS),
    ['c'] = OPERAND(U64, created_ms, 0, UINT64_MAX),
    ['q'] = OPERAND(U64, sequence, 0, UINT64_MAX),
    ['s'] = OPERAND(U64, step, 0, UINT64_MAX),
    ['r'] = OPERAND(U64, level, 1, ENTRY_LEVEL_MAX),
    ['p'] = OPERAND(U64, pieces, 0, UINT64_MAX),
    ['z'] = OPERAND(U64, total_bytes, 1, LIMIT_COMMAND_BYTES),
    ['f'] = OPERAND(U64, offset, 0, LIMIT_COMMAND_BYTES),
    ['e'] = OPERAND(U64, lease_ms, 0, QUEUE_LEASE_KEPT),
    ['m'] = OPERAND(U64, count, 1, LIMIT_BATCH_ITEMS),
    ['y'] = OPERAND(U64, delay_ms, 0, LIMIT_QUEUE_DELAY_MS),
    ['a'] = OPERAND(U64, max_attempts, 0, QUEUE_ATTEMPTS_KEPT),
    ['x'] = OPERAND(BYTES, dead, 0, LIMIT_KEY_BYTES),
    ['i'] = OPERAND(BYTES, leases, LEASE_ID_BYTES, (size_t)LIMIT_BATCH_ITEMS *LEASE_ID_BYTES),
    ['u'] = OPERAND(BOOL, uncounted, 0, 0),
    ['K'] = OPERAND(BYTES, key, IDEMPOTENCY_HASH_BYTES, IDEMPOTENCY_HASH_BYTES),
    ['H'] = OPERAND(BYTES, once, IDEMPOTENCY_HASH_BYTES, IDEMPOTENCY_HASH_BYTES),
    ['B'] = OPERAND(U64, body_hash, 0, UINT64_MAX),
    ['M'] = OPERAND(U64, most_keys, 0, UINT64_MAX),
    ['V'] = OPERAND(BYTES, if_match, 0, LIMIT_BLOB_TAGS * sizeof(uint64_t)),
    ['W'] = OPERAND(BYTES, if_none_match, 0, LIMIT_BLOB_TAGS * sizeof(uint64_t)),
    ['R'] = OPERAND(BYTES, content_type, 1, LIMIT_BLOB_TYPE_BYTES),
    ['S'] = OPERAND(U64, blob_bytes, 0, LIMIT_BLOB_MAX),
    ['P'] = OPERAND(BYTES, value, 0, COMMAND_PIECE_BYTES),
    ['O'] = OPERAND(BYTES, value, 0, LOCK_OWNER_BYTES),
    ['L'] = OPERAND(BYTES, value, COMMAND_LIMITS_BYTES, COMMAND_LIMITS_BYTES),
    ['F'] = OPERAND(U64, fence, 0, UINT64_MAX),
    ['T'] = OPERAND(BYTES, value, 0, LIMIT_COMMAND_BYTES),
    ['g'] = OPERAND(U64, conditions, 1, TRANSACTION_CONDITIONS),
    ['I'] = OPERAND(U64, index, 0, UINT64_MAX),
    ['C'] = OPERAND(REST, value, 0, 0),
};

static bool command_operand_fits(const struct command *command, char letter)
{
    const struct command_operand *operand = &command_operands[(unsigned char)letter];
    const char *member = (const char *)command + operand->place;
    if (letter == 'f' && command->offset >= command->total_bytes)
        return false;
    if (letter == 'i' && command->leases.len % LEASE_ID_BYTES != 0)
        return false;
    if (operand->kind != OPERAND_BYTES && operand->kind != OPERAND_U64)
        return true;
    uint64_t size = operand->kind == OPERAND_BYTES ? ((const struct slice *)member)->len
                                                   : *(const uint64_t *)member;
    return size >= operand->least && size <= operand->most;
}

static bool command_scope_is_zero(const struct scope *scope)
{
    static const struct scope zero;
    return memcmp(scope->id, zero.id, SCOPE_BYTES) == 0;
}

/* These commands concern no scope, or all scopes. */
static bool command_names_no_scope(enum command_operation operation)
{
    if (operation >= COMMAND_APIKEY_ALIAS && operation <= COMMAND_APIKEY_EXPIRE)
        return true;
    return operation == COMMAND_APIKEY_DELETE || operation == COMMAND_CACHE_EXPIRE ||
           operation == COMMAND_QUEUE_POP_CANCEL || operation == COMMAND_QUEUE_WAIT_RENEW ||
           operation == COMMAND_QUEUE_PURGE || operation == COMMAND_QUEUE_WAKE ||
           operation == COMMAND_LOCK_CANCEL || operation == COMMAND_LOCK_WAIT_RENEW ||
           operation == COMMAND_LOCK_WAKE || operation == COMMAND_LEVEL_RAISE ||
           operation == COMMAND_PIECE_PUT || operation == COMMAND_PIECE_RUN ||
           operation == COMMAND_PIECE_DROP || operation == COMMAND_QUOTA_COUNT ||
           operation == COMMAND_KEYED;
}

/* ---- encoding ---- */

static bool command_pack_operand(struct pack *pack, char letter, const struct command *command)
{
    const struct command_operand *operand = &command_operands[(unsigned char)letter];
    const void *member = (const char *)command + operand->place;
    switch (operand->kind) {
    case OPERAND_BYTES:
        pack_bytes(pack, *(const struct slice *)member);
        break;
    case OPERAND_U64:
        pack_u64(pack, *(const uint64_t *)member);
        break;
    case OPERAND_I64:
        pack_i64(pack, *(const int64_t *)member);
        break;
    case OPERAND_BOOL:
        pack_bool(pack, *(const bool *)member);
        break;
    case OPERAND_REST: /* the caller packs it */
        break;
    }
    return command_operand_fits(command, letter);
}

int command_pack(struct pack *pack, const struct command *command)
{
    const struct command_shape *shape = command_shape((int)command->operation);
    CHECK(shape != NULL && shape->item == NULL);
    pack_array(pack, 2 + (uint32_t)strlen(shape->operands));
    pack_u64(pack, (uint64_t)command->operation);
    pack_bytes(pack, slice_of(command->scope.id, SCOPE_BYTES));
    bool fits = true;
    for (const char *letter = shape->operands; *letter != '\0'; letter++)
        fits = command_pack_operand(pack, *letter, command) && fits;
    return fits ? pack_result(pack) : E_TOO_LARGE;
}

int command_encode(struct buf *out, const struct command *command)
{
    size_t start = out->len;
    struct pack pack;
    pack_init(&pack, out);
    int error = command_pack(&pack, command);
    if (error != 0)
        out->len = start;
    return error;
}

static bool command_item_fits(struct slice key, struct slice value)
{
    return key.len > 0 && key.len <= LIMIT_KEY_BYTES && value.len <= LIMIT_BODY_MAX;
}

void command_batch_begin(struct pack *pack, enum command_operation operation,
                         const struct scope *scope, uint32_t item_count)
{
    const struct command_shape *shape = command_shape((int)operation);
    CHECK(shape != NULL && shape->item != NULL);
    if (item_count > LIMIT_BATCH_ITEMS) {
        pack->error = pack->error != 0 ? pack->error : E_TOO_LARGE;
        return;
    }
    pack_array(pack, 3);
    pack_u64(pack, (uint64_t)operation);
    pack_bytes(pack, slice_of(scope->id, SCOPE_BYTES));
    pack_array(pack, item_count * (uint32_t)strlen(shape->item));
}

void command_batch_item(struct pack *pack, enum command_operation operation, struct slice key,
                        struct slice value)
{
    const struct command_shape *shape = command_shape((int)operation);
    CHECK(shape != NULL && shape->item != NULL);
    bool has_value = shape->item[1] != '\0';
    if (pack->error == 0 && !command_item_fits(key, has_value ? value : slice_of(NULL, 0)))
        pack->error = E_TOO_LARGE;
    pack_bytes(pack, key);
    if (has_value)
        pack_bytes(pack, value);
}

/* ---- decoding ---- */

int command_operation(struct slice bytes)
{
    struct unpack unpack;
    unpack_init(&unpack, bytes);
    unpack_array(&unpack);
    uint64_t operation = unpack_u64(&unpack);
    return command_shape(operation <= INT_MAX ? (int)operation : 0) ? (int)operation : 0;
}

static bool command_unpack_operand(struct unpack *unpack, char letter, struct command *command)
{
    const struct command_operand *operand = &command_operands[(unsigned char)letter];
    void *member = (char *)command + operand->place;
    switch (operand->kind) {
    case OPERAND_BYTES:
        *(struct slice *)member = unpack_bytes(unpack);
        break;
    case OPERAND_U64:
        *(uint64_t *)member = unpack_u64(unpack);
        break;
    case OPERAND_I64:
        *(int64_t *)member = unpack_i64(unpack);
        break;
    case OPERAND_BOOL:
        *(bool *)member = unpack_bool(unpack);
        break;
    case OPERAND_REST:
        *(struct slice *)member = slice_of(unpack->at, (size_t)(unpack->end - unpack->at));
        unpack->at = unpack->end;
        break;
    }
    return command_operand_fits(command, letter);
}

static bool command_unpack_item(struct unpack *unpack, const struct command_shape *shape,
                                struct slice *key, struct slice *value)
{
    *key = unpack_bytes(unpack);
    *value = shape->item[1] != '\0' ? unpack_bytes(unpack) : slice_of(NULL, 0);
    return unpack->error == 0 && command_item_fits(*key, *value);
}

/* Checks all items and leaves command->items at the first one. */
static bool command_unpack_items(struct unpack *unpack, const struct command_shape *shape,
                                 struct command *command)
{
    uint32_t width = (uint32_t)strlen(shape->item);
    uint32_t elements = unpack_array(unpack);
    if (unpack->error != 0 || elements % width != 0 || elements / width > LIMIT_BATCH_ITEMS)
        return false;
    command->item_count = elements / width;
    command->items = *unpack;
    for (uint32_t i = 0; i < command->item_count; i++) {
        struct slice key, value;
        if (!command_unpack_item(unpack, shape, &key, &value))
            return false;
    }
    command->items.end = unpack->at;
    return true;
}

uint32_t command_level(int operation)
{
    const struct command_shape *shape = command_shape(operation);
    return shape != NULL ? shape->level : 0;
}

uint32_t command_level_of(struct slice bytes)
{
    uint32_t outer = command_level(command_operation(bytes));
    uint32_t inner = command_level(command_operation(command_inner(bytes)));
    return outer > inner ? outer : inner;
}

int command_decode(struct command *command, struct slice bytes)
{
    memset(command, 0, sizeof(*command));
    struct unpack unpack;
    unpack_init(&unpack, bytes);
    uint32_t elements = unpack_array(&unpack);
    uint64_t operation = unpack_u64(&unpack);
    struct slice scope = unpack_bytes(&unpack);
    const struct command_shape *shape =
        operation <= INT32_MAX ? command_shape((int)operation) : NULL;
    if (unpack.error != 0 || shape == NULL || scope.len != SCOPE_BYTES)
        return E_BAD_COMMAND;
    if (elements != 2 + (shape->item != NULL ? 1 : strlen(shape->operands)))
        return E_BAD_COMMAND;
    command->operation = (enum command_operation)operation;
    memcpy(command->scope.id, scope.data, SCOPE_BYTES);
    if (command_names_no_scope(command->operation) && !command_scope_is_zero(&command->scope))
        return E_BAD_COMMAND;
    if (shape->item != NULL && !command_unpack_items(&unpack, shape, command))
        return E_BAD_COMMAND;
    for (const char *letter = shape->operands; *letter != '\0'; letter++) {
        if (!command_unpack_operand(&unpack, *letter, command))
            return E_BAD_COMMAND;
    }
    return unpack_end(&unpack) == 0 ? 0 : E_BAD_COMMAND;
}

struct slice command_inner(struct slice bytes)
{
    struct command command;
    if (command_operation(bytes) != COMMAND_KEYED)
        return bytes;
    return command_decode(&command, bytes) == 0 ? command.value : slice_of(NULL, 0);
}

uint64_t command_weight(struct slice bytes)
{
    struct command command;
    bool is_run =
        command_operation(bytes) == COMMAND_PIECE_RUN && command_decode(&command, bytes) == 0;
    return bytes.len + (is_run ? command.total_bytes : 0);
}

bool command_item(struct command *command, struct slice *key, struct slice *value)
{
    const struct command_shape *shape = command_shape((int)command->operation);
    CHECK(shape != NULL);
    if (shape->item == NULL || !unpack_more(&command->items))
        return false;
    CHECK(command_unpack_item(&command->items, shape, key, value));
    return true;
}

/* ---- replays --------------------------------------------------------------------------------- */

#define REPLAY_ELEMENTS 4

void replay_encode(struct buf *out, const struct replay *replay)
{
    struct pack pack;
    pack_init(&pack, out);
    pack_array(&pack, REPLAY_ELEMENTS);
    pack_u64(&pack, replay->index);
    pack_u64(&pack, (uint64_t)replay->error);
    pack_bytes(&pack, replay->detail);
    pack_u64(&pack, replay->age_ms);
    CHECK(pack_result(&pack) == 0);
}

int replay_decode(struct replay *replay, struct slice bytes)
{
    struct unpack unpack;
    unpack_init(&unpack, bytes);
    unpack_array_of(&unpack, REPLAY_ELEMENTS);
    replay->index = unpack_u64(&unpack);
    replay->error = (int)unpack_error_code(&unpack);
    replay->detail = unpack_bytes(&unpack);
    replay->age_ms = unpack_u64(&unpack);
    return unpack_end(&unpack);
}
