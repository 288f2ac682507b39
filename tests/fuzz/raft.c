/* raft.c - what comes from other nodes and from the disk. */
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/os/file.h"
#include "base/version.h"
#include "ipc/entry.h"
#include "procs/raft/clock/clock_memory.h"
#include "procs/raft/history/rescue_source.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/peers/peer_append.h"
#include "procs/raft/peers/peer_probe.h"
#include "procs/raft/peers/peer_socket.h"
#include "procs/raft/start/marks.h"
#include "procs/raft/start/rescue_mark.h"
#include "procs/raft/wal/wal_end_record.h"
#include "procs/raft/wal/wal_segment.h"
#include "tests/fuzz/fuzz.h"
#include "tests/unit/raft/peer_samples.h"

#define BUFFER_BYTES (8ul << 20)

/* ---- messages between nodes ---- */

static const struct peer_sample *decode_message(union peer_any *message, struct slice bytes)
{
    struct unpack body;
    unpack_init(&body, bytes);
    uint32_t elements = unpack_array(&body);
    uint64_t number = unpack_u64(&body);
    if (body.error != 0 || number > INT32_MAX ||
        elements != 1 + (uint32_t)peer_message_elements((int)number))
        return NULL;
    const struct peer_sample *sample = peer_sample_of((enum peer_message)number);
    return sample && sample->decode(message, &body) == 0 ? sample : NULL;
}

static void try_message(struct slice input)
{
    static union peer_any message;
    struct buf first, second;
    const struct peer_sample *sample = decode_message(&message, input);
    if (!sample)
        return;
    buf_init(&first, BUFFER_BYTES);
    buf_init(&second, BUFFER_BYTES);
    peer_sample_pack(&first, sample, &message);
    CHECK(decode_message(&message, buf_slice(&first)) == sample);
    peer_sample_pack(&second, sample, &message);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
}

static void give_messages(void (*add)(struct slice seed))
{
    struct buf bytes;
    buf_init(&bytes, 4096);
    for (size_t i = 0; i < peer_sample_count; i++) {
        buf_clear(&bytes);
        peer_sample_pack(&bytes, &peer_samples[i], &peer_samples[i].message);
        add(buf_slice(&bytes));
    }
    buf_fini(&bytes);
}

/* ---- the handshake: a greeting, or the messages of a first frame ---- */

static void try_handshake(struct slice input)
{
    struct peer_hello hello;
    uint8_t nonce[PEER_NONCE_BYTES];
    uint32_t version, level;
    if (input.len >= PEER_GREETING_BYTES)
        (void)peer_decode_greeting(input.data, nonce, &version, &level);
    for (unsigned i = 0; i < 2; i++) {
        if (peer_hello_open(&hello, input, i == 0 ? PEER_HELLO : PEER_WELCOME) != 0)
            continue;
        CHECK(hello.log.intent != PEER_INTENT_NONE);
        CHECK(hello.name.len < LIMIT_NODE_ID_BYTES &&
              hello.raft_address.len < MEMBER_ADDRESS_BYTES &&
              hello.http_address.len < MEMBER_ADDRESS_BYTES);
    }
}

static void append_sample(struct buf *frame, enum peer_message number)
{
    const struct peer_sample *sample = peer_sample_of(number);
    const size_t begin = frame->len;
    struct pack pack;
    peer_message_begin(frame, &pack, number);
    sample->pack(&pack, &sample->message);
    peer_message_end(frame, begin);
}

static void give_handshakes(void (*add)(struct slice seed))
{
    uint8_t greeting[PEER_GREETING_BYTES];
    struct buf frame;
    peer_encode_greeting(greeting, (uint8_t[PEER_NONCE_BYTES]){0}, INSI_LEVEL);
    add(slice_of(greeting, sizeof(greeting)));
    buf_init(&frame, 4096);
    for (unsigned i = 0; i < 2; i++) {
        buf_clear(&frame);
        append_sample(&frame, i == 0 ? PEER_HELLO : PEER_WELCOME);
        add(buf_slice(&frame));
        append_sample(&frame, PEER_LOG);
        add(buf_slice(&frame));
    }
    buf_fini(&frame);
}

/* ---- what any server may answer to a probe ---- */

static int probed_fd = -1;

static void *answer_probe(void *arg)
{
    const struct slice *answer = arg;
    char hello[4096];
    const int fd = accept(probed_fd, NULL, NULL);
    CHECK(fd >= 0);
    (void)send(fd, answer->data, answer->len, MSG_NOSIGNAL); /* the probe may have left */
    (void)shutdown(fd, SHUT_WR);
    while (read(fd, hello, sizeof(hello)) > 0)
        continue;
    close(fd);
    return NULL;
}

/* No fixed answer can complete enough of a TLS handshake, so only a greeting counts. */
static void try_probe(struct slice input)
{
    static struct peer_sockaddrs address;
    uint8_t nonce[PEER_NONCE_BYTES];
    uint32_t version, level;
    pthread_t server;
    if (probed_fd < 0) {
        struct peer_sockaddr *at = address.list;
        CHECK(peer_address_read("127.0.0.1:1", &address) == 0);
        ((struct sockaddr_in *)&at->storage)->sin_port = 0;
        CHECK(peer_socket_listen(at, &probed_fd) == 0 && fcntl(probed_fd, F_SETFL, 0) == 0);
        CHECK(getsockname(probed_fd, (struct sockaddr *)&at->storage, &at->len) == 0);
    }
    CHECK(pthread_create(&server, NULL, answer_probe, &input) == 0);
    const bool is_greeting = input.len >= PEER_GREETING_BYTES &&
                             peer_decode_greeting(input.data, nonce, &version, &level) != E_INVALID;
    CHECK(peer_probe_finds_node(address.list) == is_greeting);
    CHECK(pthread_join(server, NULL) == 0);
}

static void give_probe_answers(void (*add)(struct slice seed))
{
    /* A ServerHello of TLS 1.2, with a random of zeros and ECDHE-RSA-AES128-GCM-SHA256. */
    static const uint8_t hello[47] = {22, 3, 3, 0, 42, 2, 0, 0, 38, 3, 3, [44] = 0xc0, 0x2f};
    add(slice_of(hello, sizeof(hello)));
    add(slice_text("HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"));
    give_handshakes(add);
}

/* ---- APPEND: the linker replaces wal_read by a log with the decoded entries ---- */

static const struct peer_append *log_of;

int __wrap_wal_read(struct wal *wal, uint64_t first, size_t max_bytes, wal_visit_fn *visit,
                    void *arg);
int __wrap_wal_read(struct wal *, uint64_t first, size_t, wal_visit_fn *visit, void *arg)
{
    for (uint32_t i = 0; i < log_of->message.append.count; i++) {
        struct wal_entry entry = log_of->payloads[i];
        entry.index = first + i;
        if (!visit(&entry, arg))
            break;
    }
    return 0;
}

static void pack_append(struct buf *out, struct peer_append *append)
{
    struct pack pack;
    uint32_t count = append->message.append.count;
    if (count > 0)
        append->message.append.last_term = append->payloads[count - 1].term;
    log_of = append;
    pack_init(&pack, out);
    CHECK(peer_append_pack(&pack, &append->message, NULL) == 0 && pack_result(&pack) == 0);
}

static void try_append(struct slice input)
{
    struct peer_append append = {0}, again = {0};
    struct unpack body;
    unpack_init(&body, input);
    if (peer_append_decode(&append, &body) == 0) {
        struct buf first, second;
        buf_init(&first, BUFFER_BYTES);
        buf_init(&second, BUFFER_BYTES);
        pack_append(&first, &append);
        unpack_init(&body, buf_slice(&first));
        CHECK(peer_append_decode(&again, &body) == 0);
        pack_append(&second, &again);
        CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
        buf_fini(&first);
        buf_fini(&second);
    }
    peer_append_fini(&append);
    peer_append_fini(&again);
}

static void make_members(struct members *members)
{
    *members = (struct members){.count = 2,
                                .list = {{.id = 7,
                                          .voter = true,
                                          .name = "node0",
                                          .raft_address = "127.0.0.1:1",
                                          .http_address = "127.0.0.1:2"},
                                         {.id = 0xfedcba9876543210,
                                          .name = "node1",
                                          .raft_address = "[::1]:3",
                                          .http_address = "example.org:4"}}};
}

static void give_appends(void (*add)(struct slice seed))
{
    static struct members members;
    struct wal_entry entries[] = {{.term = 3, .kind = WAL_EMPTY},
                                  {.term = 3, .kind = WAL_COMMAND},
                                  {.term = 300, .kind = WAL_CONFIG}};
    struct peer_append append = {.payloads = entries,
                                 .message = {.kind = RAFT_MESSAGE_APPEND,
                                             .term = 300,
                                             .append = {.prev_index = 1000, .round = 70000}}};
    struct buf command, config, out;
    buf_init(&command, 4096);
    buf_init(&config, MEMBERS_BYTES);
    buf_init(&out, BUFFER_BYTES);
    make_members(&members);
    entry_encode_raise(&command, 1);
    CHECK(members_encode(&config, &members) == 0);
    entries[1].payload = buf_slice(&command);
    entries[2].payload = buf_slice(&config);
    for (uint32_t count = 0; count <= 3; count++) {
        append.message.append.count = count;
        buf_clear(&out);
        pack_append(&out, &append);
        add(buf_slice(&out));
    }
    members.list[1].record = (struct member_record){0xfedcba9876543211, {70000, 300}};
    buf_clear(&config);
    CHECK(members_encode(&config, &members) == 0);
    entries[2].payload = buf_slice(&config);
    buf_clear(&out);
    pack_append(&out, &append);
    add(buf_slice(&out));
    buf_fini(&command);
    buf_fini(&config);
    buf_fini(&out);
}

/* ---- frames: the input is what would be authenticated, so that it is believed ---- */

static void try_frame(struct slice input)
{
    static struct hash_key *key;
    struct peer_head head = {.direction = PEER_SPOKEN}, opened;
    struct slice messages;
    struct buf frame;
    uint32_t length;
    if (!key)
        key = peer_frame_key("a secret of the cluster");
    CHECK(peer_frame_open(input, key, &opened, &messages) != 0);
    buf_init(&frame, BUFFER_BYTES);
    peer_frame_begin(&frame);
    CHECK(buf_append(&frame, input.data, input.len) == 0);
    memcpy(&head.nonce, input.data,
           input.len < sizeof(head.nonce) ? input.len : sizeof(head.nonce));
    head.number = input.len;
    head.has_gmac = input.len % 2 == 1;
    peer_frame_seal(&frame, key, &head);
    CHECK(peer_frame_length(frame.data, &length) == 0);
    CHECK(length == frame.len - PEER_LENGTH_BYTES);
    struct slice sealed = slice_of(frame.data + PEER_LENGTH_BYTES, length);
    CHECK(peer_frame_open(sealed, key, &opened, &messages) == 0);
    CHECK(slice_equal(messages, input) && opened.number == head.number &&
          memcmp(opened.nonce, head.nonce, sizeof(head.nonce)) == 0);
    if (input.len > 0) { /* one bit is enough */
        frame.data[PEER_LENGTH_BYTES + PEER_HEAD_BYTES + input.len / 2] ^= 1;
        CHECK(peer_frame_open(sealed, key, &opened, &messages) == E_DENIED);
    }
    buf_fini(&frame);
}

/* ---- the log ---- */

static void encode_records(struct buf *out, const struct wal_span *span)
{
    if (span->has_hard_state)
        CHECK(wal_encode_hard_state(out, span->term, span->vote) == 0);
    for (size_t i = 0; i < span->count; i++)
        CHECK(wal_encode_entry(out, &span->entries[i]) == 0);
}

static void try_records(struct slice input)
{
    struct wal_span span = {0}, again = {0};
    struct wal_batch_header header;
    (void)wal_find_batch_header(&header, 7, input.data, input.len, 0);
    if (wal_span_decode(&span, input) == 0) {
        struct buf first, second;
        buf_init(&first, BUFFER_BYTES);
        buf_init(&second, BUFFER_BYTES);
        encode_records(&first, &span);
        CHECK(wal_span_decode(&again, buf_slice(&first)) == 0);
        encode_records(&second, &again);
        CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
        buf_fini(&first);
        buf_fini(&second);
    }
    wal_span_fini(&span);
    wal_span_fini(&again);
}

static void give_records(void (*add)(struct slice seed))
{
    uint8_t header[WAL_BATCH_HEADER_BYTES];
    struct buf bytes;
    buf_init(&bytes, 4096);
    CHECK(wal_encode_hard_state(&bytes, 300, 7) == 0);
    for (uint64_t index = 1000; index < 1003; index++)
        CHECK(wal_encode_entry(&bytes, &(struct wal_entry){.index = index,
                                                           .term = 300,
                                                           .kind = WAL_COMMAND,
                                                           .payload = slice_text("payload")}) == 0);
    add(buf_slice(&bytes));
    wal_encode_batch_header(header, 7,
                            &(struct wal_batch_header){.kind = WAL_BATCH_RECORDS,
                                                       .payload_bytes = (uint32_t)bytes.len,
                                                       .number = 9,
                                                       .payload_crc = 1});
    add(slice_of(header, sizeof(header)));
    buf_fini(&bytes);
}

/* ---- snapshots: the input is the manifest without its sum ---- */

static bool decode_manifest(struct snapshot *snapshot, struct slice summed)
{
    uint8_t sum[SHA256_BYTES];
    struct buf bytes;
    buf_init(&bytes, BUFFER_BYTES);
    hash_sha256(summed, sum);
    CHECK(buf_append(&bytes, summed.data, summed.len) == 0 &&
          buf_append(&bytes, sum, sizeof(sum)) == 0);
    int error = snapshot_decode(snapshot, buf_slice(&bytes));
    buf_fini(&bytes);
    return error == 0;
}

static void try_manifest(struct slice input)
{
    static struct snapshot snapshot;
    struct buf first, second;
    if (!decode_manifest(&snapshot, input))
        return;
    buf_init(&first, BUFFER_BYTES);
    buf_init(&second, BUFFER_BYTES);
    snapshot_encode(&first, &snapshot);
    CHECK(first.len <= SNAPSHOT_MANIFEST_BYTES);
    CHECK(snapshot_decode(&snapshot, buf_slice(&first)) == 0);
    snapshot_encode(&second, &snapshot);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
}

static void give_manifests(void (*add)(struct slice seed))
{
    static struct snapshot snapshot = {.cluster = "0123456789abcdef",
                                       .index = 70000,
                                       .term = 300,
                                       .stamp_ms = 1800000000000,
                                       .config_index = 1};
    struct buf bytes;
    make_members(&snapshot.members);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        snapshot.parts[i] = (struct snapshot_part){.bytes = 4096, .sum = "sum", .state_hash = 1};
    buf_init(&bytes, BUFFER_BYTES);
    snapshot_encode(&bytes, &snapshot);
    add(slice_of(bytes.data, bytes.len - SHA256_BYTES));
    buf_fini(&bytes);
}

/* ---- a rescue: the input is a layout and the records of two segments; checksums are right ---- */

#define SOURCE_BASE 999 /* the snapshot that give_history continues */

struct source_layout {
    uint16_t first_bytes; /* the records that follow these bytes are in the second segment */
    uint16_t faults;
};

enum {
    SOURCE_UNSEALED = 1,
    SOURCE_SEQUENCE = 2,
    SOURCE_BATCH = 4,
    SOURCE_RAFT_ID = 8,
    SOURCE_CLUSTER = 16,
    SOURCE_FAULTS = 31
};

static char source_folder[] = "/tmp/insi-fuzz-XXXXXX";
static char source_history[sizeof(source_folder) + 16];

static void source_remove(void)
{
    CHECK(path_remove_tree(source_folder) == 0);
}

static void source_store(const char *path, struct slice bytes)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    CHECK(fd >= 0 && file_write(fd, bytes) == 0);
    CHECK(lseek(fd, 0, SEEK_END) == (off_t)bytes.len || ftruncate(fd, (off_t)bytes.len) == 0);
    CHECK(close(fd) == 0);
}

static void source_store_snapshot(uint64_t index, unsigned files)
{
    static struct snapshot snapshot = {.cluster = "0123456789abcdef", .term = 300};
    char path[PATH_JOIN_BYTES];
    struct buf bytes;
    snapshot.index = index;
    make_members(&snapshot.members);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        snapshot.parts[i].bytes = 4096;
    buf_init(&bytes, BUFFER_BYTES);
    snapshot_encode(&bytes, &snapshot);
    for (unsigned file = 0; file < files; file++) {
        history_file_path(path, source_history, index, file);
        source_store(path, buf_slice(&bytes));
    }
    buf_fini(&bytes);
}

static void source_ignore_line(enum log_level, const char *, void *)
{
}

static void source_count_segment(void *arg)
{
    ++*(unsigned *)arg;
}

static void source_create(void)
{
    char clock[sizeof(source_history)];
    CHECK(mkdtemp(source_folder) && atexit(source_remove) == 0);
    snprintf(source_history, sizeof(source_history), "%s/log/history", source_folder);
    CHECK(path_make_folder(source_history) == 0);
    snprintf(clock, sizeof(clock), "%s/log/clock", source_folder);
    CHECK(clock_record_store(&(struct clock_record){.boot_offset_ms = 1}, clock) == 0);
    source_store_snapshot(SOURCE_BASE, BACKUP_FILES);
    source_store_snapshot(SOURCE_BASE + 3, 1);
    log_set_hook(source_ignore_line, NULL);
}

/* The records follow the last batch once more, without a header. */
static void source_store_segment(uint64_t sequence, struct slice records, unsigned faults)
{
    char path[PATH_JOIN_BYTES];
    uint8_t head[WAL_HEADER_BYTES + WAL_BATCH_HEADER_BYTES];
    struct buf bytes;
    const struct wal_segment_header header = {
        .identity = {.raft_id = faults & SOURCE_RAFT_ID ? 8 : 7,
                     .cluster = {faults & SOURCE_CLUSTER}},
        .sequence = sequence + (faults & SOURCE_SEQUENCE),
        .salt = 7,
        .first_batch = 2 * sequence + (faults & SOURCE_BATCH)};
    wal_encode_segment_header(head, &header);
    wal_encode_batch_header(
        head + WAL_HEADER_BYTES, 7,
        &(struct wal_batch_header){.payload_bytes = (uint32_t)records.len,
                                   .number = header.first_batch,
                                   .payload_crc = hash_crc32c(0, records.data, records.len)});
    buf_init(&bytes, BUFFER_BYTES);
    buf_append(&bytes, head, sizeof(head));
    buf_append(&bytes, records.data, records.len);
    wal_encode_batch_header(head, 7,
                            &(struct wal_batch_header){.kind = faults & SOURCE_UNSEALED
                                                                   ? WAL_BATCH_RECORDS
                                                                   : WAL_BATCH_SEAL,
                                                       .number = header.first_batch + 1});
    buf_append(&bytes, head, WAL_BATCH_HEADER_BYTES);
    buf_append(&bytes, records.data, records.len);
    wal_segment_name(path, source_history, sequence);
    source_store(path, buf_slice(&bytes));
    buf_fini(&bytes);
}

/* What wal_add_entry and entry_level demand. */
static int source_visit(const struct wal_entry *entry, uint64_t, void *arg)
{
    uint64_t *last_index = arg;
    CHECK(entry->index > SOURCE_BASE && entry->index <= *last_index + 1);
    CHECK(entry->kind != WAL_COMMAND || entry_level(entry->payload) <= INSI_LEVEL);
    *last_index = entry->index;
    return 0;
}

static void try_history(struct slice input)
{
    static struct rescue_source source;
    /* Half of the inputs are opened at a time, which their stamps turn into an index. */
    const struct rescue_point point = hash_crc32c(0, input.data, input.len) % 2 == 0
                                          ? (struct rescue_point){.index = SOURCE_BASE + 3}
                                          : (struct rescue_point){.wall_ms = 1};
    uint64_t last_index = SOURCE_BASE;
    unsigned segments = 0;
    const struct source_layout *layout = input.data;
    if (input.len < sizeof(*layout) || input.len < sizeof(*layout) + layout->first_bytes)
        return;
    if (source_history[0] == '\0')
        source_create();
    slice_cut(&input, sizeof(*layout));
    source_store_segment(1, slice_cut(&input, layout->first_bytes),
                         layout->faults & SOURCE_UNSEALED);
    source_store_segment(2, input, layout->faults ^ SOURCE_UNSEALED); /* normally unsealed */
    source = (struct rescue_source){
        .node_folder = source_folder, .progress = source_count_segment, .arg = &segments};
    const int error = rescue_source_open(&source, &point);
    CHECK(segments < 2 || (layout->faults & SOURCE_FAULTS) == 0);
    if (error == 0)
        CHECK(rescue_source_read(&source, source_visit, &last_index) == 0 &&
              last_index == (point.index != 0 ? point.index : source.before) - 1);
    rescue_source_close(&source);
}

static void give_history(void (*add)(struct slice seed))
{
    struct buf bytes, command;
    buf_init(&bytes, 4096);
    buf_init(&command, 4096);
    entry_encode_raise(&command, 1);
    CHECK(entry_patch_stamp(command.data, command.len, 1) == 0);
    buf_append(&bytes, &(struct source_layout){0}, sizeof(struct source_layout));
    for (uint64_t term = 299; term <= 300; term++)
        for (uint64_t index = SOURCE_BASE + 1; index <= SOURCE_BASE + 3; index++)
            CHECK(wal_encode_entry(&bytes, &(struct wal_entry){index, term, WAL_COMMAND,
                                                               buf_slice(&command)}) == 0);
    for (size_t at = 0; at < bytes.len; at += WAL_ENTRY_HEAD_BYTES + command.len) {
        ((struct source_layout *)bytes.data)->first_bytes = (uint16_t)at;
        add(buf_slice(&bytes));
    }
    buf_fini(&bytes);
    buf_fini(&command);
}

/* ---- log-end: the input is the twin of an intact record, without its checksum ---- */

static void try_log_end(struct slice input)
{
    static const struct wal_end_record intact = {.raft_id = 7, .next_batch = 300};
    static char path[PATH_BYTES], twin[PATH_BYTES];
    uint8_t bytes[80];
    struct wal_end_record record;
    if (source_history[0] == '\0')
        source_create();
    if (path[0] == '\0') { /* in a folder from which try_history does not read it */
        snprintf(path, sizeof(path), "%s/log/log-end", source_folder);
        snprintf(twin, sizeof(twin), "%s/log/" WAL_END_RECORD_TWIN, source_folder);
        CHECK(wal_end_record_store(path, &intact, WAL_END_RECORD_UPDATE) == 0);
    }
    if (input.len > sizeof(bytes) - 4)
        return;
    memcpy(bytes, input.data, input.len);
    bytes_put_u32(bytes + input.len, hash_crc32c(0, bytes, input.len));
    source_store(twin, slice_of(bytes, input.len + 4));
    const bool is_older = input.len == 72 && memcmp(bytes, "INSIEN1\n", 8) == 0 &&
                          bytes_get_u64(bytes + 8) == intact.raft_id &&
                          bytes_get_u64(bytes + 16) < intact.next_batch;
    CHECK(wal_end_record_load(path, intact.raft_id, &record));
    CHECK(is_older ? record.next_batch == bytes_get_u64(bytes + 16) &&
                         record.committed.term == bytes_get_u64(bytes + 64)
                   : memcmp(&record, &intact, sizeof(record)) == 0);
}

static void give_log_ends(void (*add)(struct slice seed))
{
    static const char record[72] = "INSIEN1\n\7";
    add(slice_of(record, sizeof(record)));
}

/* ---- the mark of a rescue node: the input lacks its checksum ---- */

static void try_rescue_mark(struct slice input)
{
    uint8_t bytes[64] = {0};
    struct rescue_mark mark;
    const size_t len = input.len < sizeof(bytes) - 4 ? input.len : sizeof(bytes) - 4;
    if (len > 0)
        memcpy(bytes, input.data, len);
    bytes_put_u32(bytes + len, hash_crc32c(0, bytes, len));
    CHECK(rescue_mark_decode(&mark, slice_of(bytes, len + 4)) != 0 || mark.level <= INSI_LEVEL);
}

static void give_rescue_marks(void (*add)(struct slice seed))
{
    static const char mark[44] = "INSIRS1\n";
    add(slice_of(mark, sizeof(mark)));
}

/* ---- the marks of a start: the input is both a finding and a cluster's id ---- */

static void try_marks(struct slice input)
{
    static struct node_paths paths;
    char path[PATH_JOIN_BYTES];
    struct marks marks;
    if (source_history[0] == '\0')
        source_create();
    snprintf(paths.data, sizeof(paths.data), "%s", source_folder);
    source_store(marks_path(path, &paths, MARK_LOST), input);
    source_store(marks_path(path, &paths, MARK_REPLACED), input);
    if (marks_read(&marks, &paths) == 0)
        CHECK(slice_equal(input, slice_of(marks.replaced_by, WAL_CLUSTER_BYTES)));
    CHECK(marks.finding != FINDING_NONE); /* no content lets the node open that log */
}

static void give_marks(void (*add)(struct slice seed))
{
    uint8_t id[WAL_CLUSTER_BYTES] = {1};
    bytes_put_big_u32(id + 12, hash_crc32c(hash_crc32c(0, "insi anew", 9), id, 12));
    CHECK(recovery_id_is_one(id));
    add(slice_of(id, sizeof(id)));
    add(slice_text(FINDING_TEXT_ALONE));
    add(slice_text(FINDING_TEXT_CONFLICT));
    add(slice_text("the log ends at entry 1" FINDING_TEXT_FORGOTTEN "2"));
}

const struct fuzz_target fuzz_targets[] = {{"peer-message", try_message, give_messages},
                                           {"handshake", try_handshake, give_handshakes},
                                           {"probe" FUZZ_SLOW, try_probe, give_probe_answers},
                                           {"append", try_append, give_appends},
                                           {"frame", try_frame, give_messages},
                                           {"records", try_records, give_records},
                                           {"manifest", try_manifest, give_manifests},
                                           {"history", try_history, give_history},
                                           {"log-end", try_log_end, give_log_ends},
                                           {"rescue-mark", try_rescue_mark, give_rescue_marks},
                                           {"marks", try_marks, give_marks},
                                           {NULL, NULL, NULL}};
