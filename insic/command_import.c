/* command_import.c - import: sets the keys of a file, in batches. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/input.h"
#include "insic/print.h"

#define IMPORT_BATCH_BYTES (256u << 10) /* far below limits.maxBody, unless one line is longer */

struct import {
    struct client *client;
    const char *path;
    uint64_t line, done;
    json_t *items; /* of the next batch */
    size_t bytes;  /* of their lines */
};

static int import_send(struct import *import)
{
    size_t count = json_array_size(import->items);
    json_t *answer = NULL;
    if (count == 0)
        return 0;
    const struct call call = {.path = "/batchset",
                              .body = json_pack("{s:o}", "items", import->items)};
    import->items = json_array();
    import->bytes = 0;
    int error = client_call(import->client, &call, &answer);
    json_decref(answer);
    if (!error) {
        import->done += count;
        print_progress(import->done);
    }
    return error;
}

static int import_take_line(struct import *import, struct slice text)
{
    json_error_t problem;
    char *place = NULL;
    int error = import->line == 1 ? input_skip_mark(&text, import->path) : 0;
    if (error || strspn(text.data, " \t\r\n") == text.len)
        return error;
    CHECK(asprintf(&place, "%s:%" PRIu64, import->path, import->line) >= 0);
    json_t *item =
        json_loadb(text.data, text.len, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &problem);
    if (item) {
        error = command_take_item(place, item);
    } else {
        print_error("Error", "%s:%d: not valid JSON: %s", place, problem.column, problem.text);
        error = E_INVALID;
    }
    free(place);
    if (error) {
        json_decref(item);
        return error;
    }
    CHECK(json_array_append_new(import->items, item) == 0);
    import->bytes += text.len;
    return json_array_size(import->items) == LIMIT_BATCH_ITEMS || import->bytes > IMPORT_BATCH_BYTES
               ? import_send(import)
               : 0;
}

static int import_run(struct import *import, FILE *file)
{
    char *line = NULL;
    size_t size = 0;
    ssize_t len;
    int error = 0;
    errno = 0;
    while (!error && (len = getline(&line, &size, file)) >= 0) {
        import->line++;
        error = import_take_line(import, slice_of(line, (size_t)len));
        errno = 0;
    }
    if (!error && ferror(file)) {
        print_error("Error", "cannot read %s: %s", import->path, strerror(errno));
        error = E_IO;
    }
    free(line);
    return error ? error : import_send(import);
}

int command_import(struct client *client, struct arguments *arguments)
{
    const char *path = arguments->list[0];
    bool from_stdin = strcmp(path, "-") == 0;
    struct import import = {.client = client, .path = from_stdin ? "stdin" : path};
    FILE *file = from_stdin ? stdin : fopen(path, "re");
    if (!file) {
        print_error("Error", "cannot read %s: %s", path, strerror(errno));
        return E_IO;
    }
    import.items = json_array();
    int error = import_run(&import, file);
    print_progress_end();
    if (error)
        print_note("Imported %" PRIu64 " keys before the error.", import.done);
    else if (!client->options->json)
        printf("OK (%" PRIu64 " keys imported)\n", import.done);
    json_decref(import.items);
    if (!from_stdin)
        fclose(file);
    return error;
}
