/* blobs.c - a blob is fetched whole before it is sent, so that its upload can move to another node.
 * What exceeds BLOB_AHEAD_BYTES waits in a temporary file. */
#include "insic/copy/blobs.h"

#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/file.h"
#include "insic/net/blob.h"
#include "insic/net/download.h"
#include "insic/text/output.h"
#include "insic/text/print.h"

struct copy_content {
    struct http_upload upload;
    char file[PATH_MAX];
    char disposition[LIMIT_BLOB_HEADER_BYTES + 1], cache_control[LIMIT_BLOB_HEADER_BYTES + 1];
};

static int copy_blob_on_bytes(void *arg, const struct target *, struct slice bytes)
{
    struct copy_content *content = arg;
    struct http_upload *upload = &content->upload;
    const struct slice ahead = slice_cut(&bytes, upload->ahead.max - upload->ahead.len);
    CHECK(buf_append(&upload->ahead, ahead.data, ahead.len) == 0);
    if (bytes.len == 0)
        return 0;
    if (upload->fd < 0) {
        int error = output_create_temporary(content->file, &upload->fd);
        if (error != 0)
            return error;
        if (lseek(upload->fd, (off_t)upload->ahead.len, SEEK_SET) < 0) /* see http_upload_read */
            return print_file_error("write", content->file);
    }
    return file_write(upload->fd, bytes) == 0 ? 0 : print_file_error("write", content->file);
}

static int copy_blob_read(struct client *client, const char *path_end, bool may_be_gone,
                          int (*on_bytes)(void *, const struct target *, struct slice), void *arg,
                          uint64_t *out_bytes)
{
    const struct download_params params = {.path = BLOB_PATH,
                                           .query = path_end,
                                           .type = "",
                                           .may_be_gone = may_be_gone,
                                           .begin_ms = client->options->timeout_ms,
                                           .silence_ms = client->options->timeout_ms,
                                           .check_bytes = on_bytes,
                                           .arg = arg};
    return download_save(client, &params, out_bytes);
}

static int copy_blob_fetch(struct client *client, const char *path_end, json_int_t length,
                           struct copy_content *content)
{
    uint64_t bytes;
    int error = copy_blob_read(client, path_end, false, copy_blob_on_bytes, content, &bytes);
    content->upload.length = length;
    return error == 0 && bytes != (uint64_t)length ? client_refuse_answer() : error;
}

/* A list shows bytes that are not UTF-8 as Latin-1 characters. They stay characters, unless the
 * header would then be too long. NULL: the blob has no such header. */
static const char *copy_blob_header(const json_t *row, const char *member,
                                    char out[LIMIT_BLOB_HEADER_BYTES + 1])
{
    const uint8_t *text = (const uint8_t *)copy_text(row, member);
    if (strlen((const char *)text) <= LIMIT_BLOB_HEADER_BYTES)
        return *text ? (const char *)text : NULL;
    size_t len = 0;
    for (; *text && len < LIMIT_BLOB_HEADER_BYTES; text += *text < 0x80 ? 1 : 2)
        out[len++] = (char)(*text < 0x80 ? *text : (text[0] << 6 | (text[1] & 0x3f)));
    out[len] = '\0';
    return out;
}

static int copy_blob_send(struct copy *copy, struct call call, const char *key,
                          const json_t *present)
{
    char condition[BLOB_HEADER_BYTES] = BLOB_IF_ABSENT;
    json_t *answer = NULL, *refusal = NULL;
    if (present)
        snprintf(condition, sizeof(condition), BLOB_IF_INDEX, copy_number(present, "index"));
    call.header = condition;
    call.refusal = &refusal;
    int error = client_call(copy->target.client, &call, &answer);
    json_decref(answer);
    json_decref(refusal);
    if (error != 0 && error != E_CONFLICT)
        return copy_report(&copy->target, error, "blob", key);
    return error;
}

int copy_blob(struct copy *copy, const json_t *row, const json_t *present)
{
    const char *key = copy_text(row, "key");
    struct copy_content content = {.upload = {.fd = -1, .type = copy_text(row, "content_type")}};
    struct http_upload *upload = &content.upload;
    struct buf path_end, digest;
    const struct call call = {
        .path = BLOB_PATH, .query = blob_encode_key(&path_end, key), .upload = upload};
    upload->name = content.file;
    upload->disposition = copy_blob_header(row, "content_disposition", content.disposition);
    upload->cache_control = copy_blob_header(row, "cache_control", content.cache_control);
    buf_init(&upload->ahead, BLOB_AHEAD_BYTES);
    buf_init(&digest, BLOB_HEADER_BYTES);
    print_progress_end();
    int error =
        copy_blob_fetch(copy->source.client, call.query, copy_number(row, "bytes"), &content);
    error = error != 0 ? error : blob_add_digest(upload, &digest);
    error = error != 0 ? error : copy_blob_send(copy, call, key, present);
    if (upload->fd >= 0)
        close(upload->fd);
    buf_fini(&upload->ahead);
    buf_fini(&digest);
    buf_fini(&path_end);
    return error;
}

/* ---- comparing ---- */

static int copy_blob_add_to_sum(void *sum, const struct target *, struct slice bytes)
{
    hash_sum_add(sum, bytes.data, bytes.len);
    return 0;
}

static int copy_blob_hash(const struct copy_side *side, const char *key, uint8_t out[SHA256_BYTES])
{
    struct hash_sum *sum = hash_sum_begin();
    struct buf path_end;
    uint64_t bytes;
    const int error = copy_blob_read(side->client, blob_encode_key(&path_end, key), true,
                                     copy_blob_add_to_sum, sum, &bytes);
    hash_sum_end(&sum, out);
    buf_fini(&path_end);
    return error;
}

int copy_blob_compare(const struct copy *copy, const json_t *row, const json_t *present,
                      bool *out_is_same)
{
    static const char *const members[] = {"bytes", "content_type", "content_disposition",
                                          "cache_control", NULL};
    uint8_t of_source[SHA256_BYTES], of_target[SHA256_BYTES];
    *out_is_same = copy_members_equal(row, present, members);
    if (!*out_is_same || copy_number(row, "index") == copy_number(present, "index"))
        return 0;
    int error = copy_blob_hash(&copy->target, copy_text(row, "key"), of_target);
    error = error != 0 ? error : copy_blob_hash(&copy->source, copy_text(row, "key"), of_source);
    *out_is_same = error == 0 && memcmp(of_source, of_target, SHA256_BYTES) == 0;
    return error;
}
