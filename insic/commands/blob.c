/* blob.c - stores files as blobs, fetches them, and lists them. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/file.h"
#include "insic/command.h"
#include "insic/net/blob.h"
#include "insic/net/download.h"
#include "insic/net/url.h"
#include "insic/text/condition.h"
#include "insic/text/output.h"
#include "insic/text/print.h"

/* A node gives up an upload that starts slowly, and the writer of a pipe may take its time. */
static int blob_read_ahead(struct http_upload *upload)
{
    struct buf *ahead = &upload->ahead;
    while (upload->length < 0 && ahead->len < ahead->max) {
        size_t space = ahead->max - ahead->len;
        ssize_t got = read(upload->fd, buf_reserve(ahead, space), space);
        if (got < 0)
            return print_file_error("read", upload->name);
        ahead->len += (size_t)got;
        if (got == 0)
            upload->length = (int64_t)ahead->len;
    }
    return 0;
}

/* Only a file with blocks of its own has a size to rely on: those of /proc and /sys have none. */
static int blob_measure(struct http_upload *upload)
{
    struct stat status;
    if (fstat(upload->fd, &status) != 0)
        return print_file_error("read", upload->name);
    if (S_ISDIR(status.st_mode)) {
        errno = EISDIR;
        return print_file_error("read", upload->name);
    }
    if (!S_ISREG(status.st_mode) || status.st_blocks == 0)
        return 0;
    off_t position = lseek(upload->fd, 0, SEEK_CUR);
    if (position > 0 && position >= status.st_size) {
        print_error("Error", "%s is at its end; open it again", upload->name);
        return E_IO;
    }
    if (position == 0)
        upload->length = status.st_size;
    return 0;
}

/* Takes the flag of a header that the blob keeps. False: it has reported an error. */
static bool blob_take_header(const struct arguments *arguments, const char *flag, const char **out)
{
    *out = arguments_flag(arguments, flag);
    if (!*out || (strlen(*out) <= LIMIT_BLOB_HEADER_BYTES && !slice_has_control(slice_text(*out))))
        return true;
    print_error("Error", "%s must be up to %d bytes without control characters", flag,
                LIMIT_BLOB_HEADER_BYTES);
    return false;
}

/* The header for --if-index or --if-absent; "": none. */
static int blob_take_condition(struct arguments *arguments, char out[BLOB_HEADER_BYTES])
{
    json_t *conditions = json_object();
    int error = condition_take(arguments, BLOB_PATH, conditions);
    const json_t *index = json_object_get(conditions, "index");
    if (index)
        snprintf(out, BLOB_HEADER_BYTES, BLOB_IF_INDEX, json_integer_value(index));
    else
        snprintf(out, BLOB_HEADER_BYTES, "%s",
                 json_object_size(conditions) > 0 ? BLOB_IF_ABSENT : "");
    json_decref(conditions);
    return error;
}

/* call: without path and key. */
static int blob_send(struct client *client, const char *key, struct call call)
{
    struct buf text;
    if (call.header)
        call.conflict = strcmp(call.header, BLOB_IF_ABSENT) == 0
                            ? "the blob already exists"
                            : "the blob does not exist, or was last written at another index";
    call.path = BLOB_PATH;
    call.query = blob_encode_key(&text, key);
    int error = client_call_ok(client, &call);
    buf_fini(&text);
    return error;
}

int command_blob_put(struct client *client, struct arguments *arguments)
{
    const char *file = arguments->list[1], *type = arguments_flag(arguments, "--type");
    bool is_stdin = strcmp(file, "-") == 0;
    if (type && (strlen(type) > LIMIT_BLOB_TYPE_BYTES || !slice_is_printable(slice_text(type)))) {
        print_error("Error", "--type must be up to %d printable characters", LIMIT_BLOB_TYPE_BYTES);
        return E_USAGE;
    }
    char header[BLOB_HEADER_BYTES];
    struct http_upload upload = {.name = is_stdin ? "stdin" : file, .type = type, .length = -1};
    if (!blob_take_header(arguments, "--disposition", &upload.disposition) ||
        !blob_take_header(arguments, "--cache-control", &upload.cache_control) ||
        blob_take_condition(arguments, header) != 0)
        return E_USAGE;
    upload.fd = file_open_input(file);
    if (upload.fd < 0)
        return print_file_error("read", file);
    struct buf digest;
    buf_init(&digest, BLOB_HEADER_BYTES);
    buf_init(&upload.ahead, BLOB_AHEAD_BYTES);
    int error = blob_measure(&upload);
    error = error != 0 ? error : blob_read_ahead(&upload);
    error = error != 0 ? error : blob_add_digest(&upload, &digest);
    const struct call call = {.upload = &upload, .header = header[0] ? header : NULL};
    error = error != 0 ? error : blob_send(client, arguments->list[0], call);
    buf_fini(&upload.ahead);
    buf_fini(&digest);
    close(upload.fd);
    return error;
}

int command_blob_get(struct client *client, struct arguments *arguments)
{
    struct buf text;
    uint64_t bytes;
    const struct download_params params = {.path = BLOB_PATH,
                                           .query = blob_encode_key(&text, arguments->list[0]),
                                           .type = "",
                                           .file = arguments->count > 1 ? arguments->list[1] : "-",
                                           .mode = 0666,
                                           .begin_ms = client->options->timeout_ms,
                                           .silence_ms = client->options->timeout_ms};
    int error = download_save(client, &params, &bytes);
    buf_fini(&text);
    if (error != 0 || output_is_stdout(params.file))
        return error;
    if (client->options->json)
        printf("{\"bytes\":%" PRIu64 "}\n", bytes);
    else
        puts("OK");
    return 0;
}

static int blob_print_stat(const struct client *client, const char *key, json_t *blob)
{
    const char *name, *found = json_string_value(json_object_get(blob, "key"));
    json_t *value;
    if (!found || strcmp(found, key) != 0) {
        if (client->options->json)
            puts("{\"error_type\":\"NOT_FOUND\",\"message\":\"no such blob\",\"reason\":\"key\"}");
        print_error("Error", "blob '%s' does not exist (NOT_FOUND)", key);
        return E_NOT_FOUND;
    }
    if (client->options->json) {
        print_json_value(stdout, blob);
        putchar('\n');
        return 0;
    }
    json_object_foreach(blob, name, value)
    {
        printf("%s: ", name);
        if (json_is_string(value))
            print_printable(stdout, slice_text(json_string_value(value)));
        else
            print_json_value(stdout, value);
        putchar('\n');
    }
    return 0;
}

/* Lists with the key as the prefix: the key itself comes first. Unlike HEAD, a list explains its
 * refusals, and distinguishes a stored Cache-Control from the default. */
int command_blob_stat(struct client *client, struct arguments *arguments)
{
    const char *key = arguments->list[0];
    struct buf query;
    json_t *rows = json_array();
    char *after = NULL;
    buf_init(&query, BLOB_URL_BYTES_MAX);
    url_add_text(&query, "prefix", key);
    CHECK(buf_append_byte(&query, '\0') == 0);
    const struct call call = {
        .path = "/blobs", .query = (const char *)query.data, .keep_quiet = true};
    int error = command_fetch_page(client, call, 1, rows, &after);
    error = error != 0 ? error : blob_print_stat(client, key, json_array_get(rows, 0));
    free(after);
    json_decref(rows);
    buf_fini(&query);
    return error;
}

/* Only DELETE takes a condition, and insic gives only a POST an idempotency key. */
int command_blob_delete(struct client *client, struct arguments *arguments)
{
    const char *key = arguments->list[0];
    char header[BLOB_HEADER_BYTES];
    const struct buf empty = {0};
    if (blob_take_condition(arguments, header) != 0)
        return E_USAGE;
    if (header[0])
        return blob_send(client, key,
                         (struct call){.method = "DELETE", .text = &empty, .header = header});
    json_t *body = json_pack("{s:s}", "key", key);
    return client_call_ok(client, &(struct call){.path = "/blob/delete", .body = body});
}

int command_blob_list(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"key", "bytes", "content_type", NULL};
    static const char *const titles[] = {"KEY", "BYTES", "TYPE", NULL};
    return command_list(client, "/blobs", arguments, members, titles);
}
