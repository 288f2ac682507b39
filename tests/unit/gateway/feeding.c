/* feeding.c - the map, subscribers and clients of the tests of feeds. */
#include "feeding.h"

#include <criterion/criterion.h>
#include <jansson.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/os/path.h"
#include "shm/records/volatile.h"
#include "tests/unit/lib/scratch.h"

#define VALUE_BYTES 30000

struct feeding feeding;
static const struct scope scope = {.id = {7}};

/* ---- keys and values ---- */

struct slice feeding_key(unsigned key)
{
    static char texts[FEEDING_KEYS][8];
    if (texts[key][0] == '\0')
        snprintf(texts[key], sizeof(texts[key]), "%c/%02u", key < FEEDING_KEYS / 2 ? 'a' : 'b',
                 key % 100);
    return slice_of(texts[key], 4);
}

/* Some are too long to be in a change, and some are not UTF-8. Each has a U+2028 to escape. */
struct slice feeding_value(uint32_t version)
{
    static const uint8_t line_ends[] = {'\n', 0xe2, 0x80, 0xa8};
    static char text[VALUE_BYTES];
    size_t len = version % 7 == 0 ? VALUE_BYTES - version % 100 : 20 + version % 80;
    if (version % 31 == 0)
        len = CHANGE_VALUE_BYTES + version % 2;
    memset(text, version % 5 == 0 ? '\xff' : 'x', len);
    int head = snprintf(text, sizeof(text), "%u", version);
    memcpy(text + head, line_ends, sizeof(line_ends));
    return slice_of(text, len);
}

/* ---- the worker ---- */

static uint64_t now(void *)
{
    feeding.now_ns += feeding.call_ns;
    if (feeding.call_ms > 0)
        feeding_pass_time(feeding.call_ms);
    return feeding.now_ns;
}

static uint64_t feeding_now(void)
{
    return now(NULL);
}

static void feeding_open_map(void)
{
    MDB_txn *txn;
    cr_assert_eq(map_open_writer(&feeding.writer, feeding.folder, feeding.kind), 0);
    feeding.changes.retention_bytes = feeding.retention_bytes;
    cr_assert_eq(map_write_begin(feeding.writer, &txn), 0);
    cr_assert_eq(changes_load(&feeding.changes, feeding.writer, txn), 0);
    map_write_abort(feeding.writer);
}

static bool is_cache(void)
{
    return feeding.kind == MAP_VOLATILE;
}

static void feeding_put_value(MDB_txn *txn, unsigned key, uint64_t index)
{
    struct slice value = feeding_value(feeding.states[index][key]);
    const struct value_view view = {value, feeding.changed_at[index][key]};
    cr_assert_eq(value_put(txn, map_database(feeding.writer, MAP_VALUES_DB), &scope,
                           feeding_key(key), &view, false),
                 0);
}

/* Removes the record from "deadlines", too, if it is one of the cache. */
static void feeding_remove(MDB_txn *txn, unsigned key)
{
    uint8_t bytes[8 + KEY_SCOPED_BYTES];
    size_t len = key_scoped(bytes + 8, &scope, feeding_key(key));
    MDB_val scoped = {len, bytes + 8}, deadline = {8 + len, bytes}, stored;
    MDB_dbi database = map_database(feeding.writer, is_cache() ? MAP_CACHE : MAP_VALUES_DB);
    if (mdb_get(txn, database, &scoped, &stored) != 0)
        return;
    if (is_cache()) {
        bytes_put_key_u64(bytes, bytes_get_u64(stored.mv_data));
        cr_assert_eq(mdb_del(txn, map_database(feeding.writer, MAP_DEADLINES), &deadline, NULL), 0);
    }
    cr_assert_eq(mdb_del(txn, database, &scoped, NULL), 0);
}

static void feeding_put_entry(MDB_txn *txn, unsigned key, uint64_t index)
{
    static uint8_t record[VALUE_BYTES + 8];
    uint8_t bytes[8 + KEY_SCOPED_BYTES];
    const uint32_t version = feeding.states[index][key];
    const uint64_t due = cache_due(feeding.deadlines[version], feeding.changed_at[index][key]);
    struct slice value = feeding_value(version);
    size_t len = key_scoped(bytes + 8, &scope, feeding_key(key));
    MDB_val scoped = {len, bytes + 8}, deadline = {8 + len, bytes}, none = {0, NULL};
    MDB_val stored = {8 + value.len, record};
    feeding_remove(txn, key);
    bytes_put_u64(record, due);
    bytes_put_key_u64(bytes, due);
    memcpy(record + 8, value.data, value.len);
    cr_assert_eq(mdb_put(txn, map_database(feeding.writer, MAP_CACHE), &scoped, &stored, 0), 0);
    cr_assert_eq(mdb_put(txn, map_database(feeding.writer, MAP_DEADLINES), &deadline, &none, 0), 0);
}

static void feeding_put(MDB_txn *txn, unsigned key, uint64_t index)
{
    if (is_cache())
        feeding_put_entry(txn, key, index);
    else
        feeding_put_value(txn, key, index);
}

static struct change feeding_change(unsigned key, uint64_t index)
{
    const uint32_t version = feeding.states[index][key], old = feeding.states[index - 1][key];
    struct change change = {.of = is_cache() ? CHANGE_OF_CACHE : CHANGE_OF_VALUES,
                            .index = index,
                            .scope = scope,
                            .key = feeding_key(key),
                            .kind = version != 0 ? CHANGE_SET : CHANGE_DELETED,
                            .deadline_ms = feeding.deadlines[version]};
    if (version != 0)
        change.value = feeding_value(version);
    if (version == 0 && is_cache() && feeding.deadlines[old] <= feeding.stamps[index]) {
        change.kind = CHANGE_EXPIRED;
        change.deadline_ms = feeding.deadlines[old];
    }
    return change;
}

static void feeding_apply_one(MDB_txn *txn, uint64_t index)
{
    for (unsigned key = 0; key < FEEDING_KEYS; key++) {
        uint32_t version = feeding.states[index][key], old = feeding.states[index - 1][key];
        if (version == old)
            continue;
        if (version != 0)
            feeding_put(txn, key, index);
        else
            feeding_remove(txn, key);
        struct change change = feeding_change(key, index), earlier = change;
        earlier.kind = CHANGE_DELETED;
        earlier.deadline_ms = 0;
        earlier.value.len = 0;
        if (old != 0 && version % 3 == 1) /* the entry changes the key twice */
            cr_assert_eq(changes_add(&feeding.changes, txn, &earlier), 0);
        cr_assert_eq(changes_add(&feeding.changes, txn, &change), 0);
    }
}

static void feeding_commit(MDB_txn *txn, uint64_t index)
{
    cr_assert_eq(changes_store(&feeding.changes, txn, index), 0);
    cr_assert_eq(map_write_commit(feeding.writer, index), 0);
    feeding.map_index = index;
    board_write_applied(feeding.board, feeding.worker, index);
}

void feeding_apply(uint64_t index)
{
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(feeding.writer, &txn), 0);
    while (feeding.map_index < index)
        feeding_apply_one(txn, ++feeding.map_index);
    feeding_commit(txn, index);
}

void feeding_log(const struct feeding_write *writes, unsigned count)
{
    uint64_t index = ++feeding.last_index;
    const struct board_lease lease = {
        .epoch = 1, .term = 1, .lease_end_ns = BOARD_LEASE_FOREVER, .commit_index = index};
    cr_assert_lt(index, FEEDING_INDEXES);
    memcpy(feeding.states[index], feeding.states[index - 1], sizeof(feeding.states[0]));
    memcpy(feeding.changed_at[index], feeding.changed_at[index - 1], sizeof(feeding.changed_at[0]));
    for (unsigned i = 0; i < count; i++) {
        uint32_t version = writes[i].is_delete ? 0 : ++feeding.versions;
        feeding.states[index][writes[i].key] = version;
        feeding.deadlines[version] =
            version != 0 && is_cache() ? feeding.time_ms + feeding.ttl_ms : 0;
        feeding.changed_at[index][writes[i].key] = index;
    }
    feeding.stamps[index] = feeding.time_ms;
    board_write_lease(feeding.board, &lease);
}

void feeding_skip(void)
{
    uint64_t from = feeding.map_index;
    cr_assert_eq(from, feeding.last_index);
    feeding_log(NULL, 0);
    feeding_log(NULL, 0);
    board_write_passed(feeding.board, feeding.worker, from, feeding.last_index);
}

void feeding_pass_time(uint64_t ms)
{
    feeding.time_ms += ms;
    board_write_clock_offset(feeding.board, (int64_t)(feeding.time_ms - clock_boot_ms()));
}

void feeding_set(unsigned key)
{
    feeding_log(&(struct feeding_write){.key = key}, 1);
    feeding_apply(feeding.last_index);
}

void feeding_delete(unsigned key)
{
    feeding_log(&(struct feeding_write){key, true}, 1);
    feeding_apply(feeding.last_index);
}

void feeding_lose_map(uint64_t index)
{
    MDB_txn *txn;
    board_write_applied(feeding.board, feeding.worker, 0);
    changes_free(&feeding.changes);
    map_close(&feeding.writer);
    cr_assert_eq(path_remove_tree(feeding.folder), 0);
    cr_assert_eq(map_open_writer(&feeding.writer, feeding.folder, feeding.kind), 0);
    cr_assert_eq(map_write_begin(feeding.writer, &txn), 0);
    for (unsigned key = 0; key < FEEDING_KEYS; key++) {
        if (feeding.states[index][key] != 0)
            feeding_put(txn, key, index);
    }
    cr_assert_eq(map_write_commit(feeding.writer, index), 0);
    map_close(&feeding.writer);
    feeding_open_map();
    feeding.map_index = index;
    board_raise_generation(feeding.board, feeding.worker);
    board_write_applied(feeding.board, feeding.worker, index);
}

/* ---- the gateway ---- */

static int on_ask(void *, uint64_t question)
{
    feeding.question = question;
    return 0;
}

static int on_await(void *, uint64_t)
{
    return 0;
}

static int on_wait_applied(void *, uint64_t index)
{
    feeding.awaited = index;
    return 0;
}

static int on_subscribe(void *, const struct msg_subscribe *msg)
{
    return feed_subscribe(feeding.feed, msg);
}

static int on_unsubscribe(void *, uint64_t number)
{
    feed_unsubscribe(feeding.feed, number);
    return 0;
}

static int on_credit(void *, uint64_t number, uint64_t bytes)
{
    feed_credit(feeding.feed, number, bytes);
    return 0;
}

static bool on_check_apikeys(void *, struct apikey_refs *)
{
    return false;
}

static struct subscriber_count *seats;

void feeding_start(enum map_kind kind)
{
    static const struct read_wire read_wire = {
        .ask = on_ask, .await = on_await, .timers = &feeding.timers};
    static const struct feed_wire feed_wire = {.wait_applied = on_wait_applied};
    static const struct subscribers_wire wire = {.subscribe = on_subscribe,
                                                 .unsubscribe = on_unsubscribe,
                                                 .credit = on_credit,
                                                 .check_apikeys = on_check_apikeys};
    char path[128];
    feeding.kind = kind;
    feeding.worker = kind == MAP_VOLATILE ? PROC_CACHEQ : PROC_STORAGE;
    feeding.ttl_ms = 1000000;
    scratch_make(feeding.dir, "feed");
    snprintf(path, sizeof(path), "%s/board", feeding.dir);
    snprintf(feeding.folder, sizeof(feeding.folder), "%s/map", feeding.dir);
    cr_assert_eq(board_create(path), 0);
    cr_assert_eq(board_open(&feeding.board, path, true), 0);
    snprintf(path, sizeof(path), "%s/seats", feeding.dir);
    cr_assert_eq(subscriber_count_open(&seats, path, 0), 0);
    feeding.now_ns = 1000 * NS_PER_S;
    feeding.time_ms = FEEDING_TIME_MS;
    feeding.retention_bytes = 64u << 20;
    feeding_open_map();
    board_raise_generation(feeding.board, feeding.worker);
    feeding.config.sessions.max_connections = 100000;
    feeding.config.sessions.send_buffer_bytes = FEEDING_WINDOW;
    feeding.config.sessions.ping_interval_ms = 60000;
    feeding.reads =
        reads_new(feeding.board, feeding.folder, feeding.folder, kind, feeding.worker, &read_wire);
    timers_init(&feeding.timers, feeding_now);
    feeding.subscribers = subscribers_new(&feeding.config, seats, &feeding.timers, &wire);
    feeding.feed = feed_new(feeding.worker, feeding.reads, feeding.board, &feeding.timers,
                            feeding.subscribers, &feed_wire);
    subscribers_on_up(feeding.subscribers);
    reads_on_leader(feeding.reads, true);
    feeding_pass_time(0);
    feeding_log(NULL, 0);
    feeding_apply(1);
}

void feeding_stop(void)
{
    subscribers_free(&feeding.subscribers);
    feed_free(&feeding.feed);
    reads_free(&feeding.reads);
    timers_fini(&feeding.timers);
    changes_free(&feeding.changes);
    map_close(&feeding.writer);
    board_close(&feeding.board);
    subscriber_count_close(&seats);
    cr_expect_eq(path_remove_tree(feeding.dir), 0);
}

void feeding_turn(void)
{
    if (feeding.question != 0) {
        uint64_t question = feeding.question;
        feeding.question = 0;
        reads_on_answer(feeding.reads, question, 0, feeding.last_index);
    }
    reads_on_applied(feeding.reads, feeding.map_index);
    if (feeding.awaited != 0 && feeding.awaited <= feeding.map_index) {
        feeding.awaited = 0;
        feed_on_applied(feeding.feed);
        feed_wake(feeding.feed);
    } else if (feeding.probed_ms != feeding.time_ms) { /* as the gateway's probe does */
        feeding.probed_ms = feeding.time_ms;
        feed_wake(feeding.feed);
    }
    feeding.now_ns += 100000;
    timers_run(&feeding.timers);
    reads_flush(feeding.reads);
}

/* ---- clients ---- */

bool watching_concerns(const struct watching *watching, unsigned key)
{
    struct slice text = feeding_key(key), wanted = watching->pattern.key;
    if (!watching->pattern.is_prefix)
        return slice_equal(text, wanted);
    return wanted.len == 0 || memcmp(text.data, wanted.data, wanted.len) == 0;
}

void watching_expect_state(const struct watching *watching, uint64_t index)
{
    for (unsigned key = 0; key < FEEDING_KEYS; key++) {
        uint32_t version = watching_concerns(watching, key) ? feeding.states[index][key] : 0;
        if (version != 0 && is_cache() && feeding.deadlines[version] <= feeding.time_ms &&
            watching->map[key] == 0)
            continue; /* it has expired, and the worker will remove it */
        if (!watching->pattern.with_values)
            version = version != 0;
        cr_assert_eq(watching->map[key], version, "index %lu, key %u: %u instead of %u", index, key,
                     watching->map[key], version);
    }
}

static uint32_t watching_version(const struct watching *watching, json_t *change)
{
    static char bytes[2 * VALUE_BYTES];
    const char *text = json_string_value(json_object_get(change, "value"));
    size_t len = json_string_length(json_object_get(change, "value"));
    if (json_object_get(change, "deleted") != NULL)
        return 0;
    cr_assert_eq(text != NULL, watching->pattern.with_values);
    if (text == NULL)
        return 1;
    if (json_object_get(change, "encoding") != NULL) {
        size_t pad = (text[len - 1] == '=') + (text[len - 2] == '=');
        len =
            (size_t)EVP_DecodeBlock((unsigned char *)bytes, (const unsigned char *)text, (int)len) -
            pad;
        text = bytes;
    }
    uint32_t version = (uint32_t)strtoul(text, NULL, 10);
    cr_assert(slice_equal(slice_of(text, len), feeding_value(version)), "%u", version);
    return version;
}

static unsigned watching_apply(struct watching *watching, json_t *change)
{
    const char *text = json_string_value(json_object_get(change, "key"));
    unsigned key = (unsigned)strtoul(text + 2, NULL, 10);
    cr_assert(slice_equal(slice_text(text), feeding_key(key)));
    cr_assert(watching_concerns(watching, key));
    watching->map[key] = watching_version(watching, change);
    watching->changes++;
    return key;
}

/* head: "id: N\ndata: ", "id:\ndata: " or "data: ". */
static void watching_on_frame(struct watching *watching, struct slice head, struct slice text)
{
    char before[64];
    json_t *frame = json_loadb(text.data, text.len, 0, NULL);
    cr_assert_not_null(frame, "%.*s", (int)text.len, (const char *)text.data);
    snprintf(before, sizeof(before), "%.*s", (int)head.len, (const char *)head.data);
    snprintf(watching->last, sizeof(watching->last), "%.*s", (int)text.len - 2,
             (const char *)text.data);
    watching->frames++;
    if (json_is_true(json_object_get(frame, "reset"))) {
        memset(watching->map, 0, sizeof(watching->map));
        watching->index = 0;
        watching->resets++;
        cr_assert_str_eq(before, "id:\ndata: ");
    }
    json_t *changes = json_object_get(frame, "changes"), *index = json_object_get(frame, "index");
    uint64_t seen = 0; /* a key is in a frame once */
    for (size_t i = 0; i < json_array_size(changes); i++) {
        uint64_t key = UINT64_C(1) << watching_apply(watching, json_array_get(changes, i));
        cr_assert_eq(seen & key, 0, "%s", watching->last);
        seen |= key;
    }
    if (index != NULL) {
        uint64_t reported = (uint64_t)json_integer_value(index);
        cr_assert_gt(reported, watching->index, "%lu after %lu", reported, watching->index);
        watching->index = reported;
        watching_expect_state(watching, reported);
        cr_assert_eq(strtoull(before + 4, NULL, 10), reported);
    }
    json_decref(frame);
}

static void transport_write(struct subscriber *subscriber, const struct slice *pieces,
                            unsigned count)
{
    struct watching *watching = subscriber->carrier;
    watching->is_writing = true;
    for (unsigned i = 0; i < count; i += 2) {
        if (slice_equal(pieces[i], subscriber->transport->ping))
            i++;
        if (i < count)
            watching_on_frame(watching, pieces[i], pieces[i + 1]);
    }
}

static void transport_close(struct subscriber *subscriber, unsigned code)
{
    struct watching *watching = subscriber->carrier;
    cr_assert_eq(code, SUBSCRIBER_CODE_SLOW);
    watching->is_lost = true;
}

static void transport_abort(struct subscriber *subscriber)
{
    struct watching *watching = subscriber->carrier;
    watching->subscriber = NULL;
}

static uint64_t transport_taken(struct subscriber *subscriber)
{
    return ((struct watching *)subscriber->carrier)->frames;
}

static const struct subscriber_transport transport = {.is_stream = true,
                                                      .ping = {"ping", 4},
                                                      .write = transport_write,
                                                      .close = transport_close,
                                                      .abort = transport_abort,
                                                      .taken = transport_taken};

static void on_placed(void *arg, int error)
{
    struct watching *watching = arg;
    cr_assert_eq(error, 0);
    watching->placed = 1;
    watching->subscriber->transport = &transport;
    watching->subscriber->carrier = watching;
    subscriber_open(watching->subscriber);
}

void watching_begin(struct watching *watching, const struct feed_pattern *pattern)
{
    uint8_t topic[FEED_PATTERN_BYTES];
    watching->pattern = *pattern;
    watching->is_writing = watching->is_lost = false;
    watching->placed = 0;
    const struct subscriber_params params = {
        .scope = scope,
        .topic = slice_of(topic, feed_pattern_encode(topic, pattern)),
        .from_now = watching->index == 0,
        .after = watching->index,
        .deadline_ns = feeding.now_ns + 1000 * NS_PER_S,
        .placed = on_placed,
        .arg = watching};
    cr_assert_eq(subscriber_begin(feeding.subscribers, &params, &watching->subscriber), 0);
}

void watching_end(struct watching *watching)
{
    if (watching->subscriber == NULL)
        return;
    if (watching->placed)
        subscriber_lost(watching->subscriber);
    else
        subscriber_leave(watching->subscriber);
    watching->subscriber = NULL;
}

void watching_take(struct watching *watching)
{
    if (!watching->is_writing || watching->subscriber == NULL)
        return;
    watching->is_writing = false;
    subscriber_written(watching->subscriber);
}

void watching_settle(struct watching *watching)
{
    for (unsigned i = 0; i < 20; i++) {
        feeding_turn();
        watching_take(watching);
    }
}
