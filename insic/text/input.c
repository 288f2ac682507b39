/* input.c - the configuration and other files. */
#include "insic/text/input.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/file.h"
#include "insic/text/json_text.h"
#include "insic/text/print.h"

#define INPUT_CONFIG_BYTES_MAX (4 << 20)

int input_read(struct buf *out, const char *path)
{
    bool from_stdin = strcmp(path, "-") == 0;
    int fd = file_open_input(path);
    int error = fd < 0 ? E_IO : file_read_from(out, fd);
    if (error == E_TOO_LARGE)
        print_error("Error", "%s is larger than %zu MiB", from_stdin ? "stdin" : path,
                    out->max >> 20);
    else if (error != 0)
        print_error("Error", "cannot read %s: %s", from_stdin ? "stdin" : path, strerror(errno));
    if (fd >= 0)
        close(fd);
    return error;
}

int input_skip_mark(struct slice *text, const char *name)
{
    const unsigned char *bytes = text->data;
    if (text->len >= 3 && memcmp(bytes, "\xef\xbb\xbf", 3) == 0)
        *text = slice_of(bytes + 3, text->len - 3);
    /* Its mark is FF FE or FE FF. Without a mark, one half of the first character is 0. */
    else if (text->len >= 2 && (bytes[0] + bytes[1] == 0xff + 0xfe || !bytes[0] != !bytes[1])) {
        print_error("Error", "%s is UTF-16 text; convert it to UTF-8", name);
        return E_INVALID;
    }
    return 0;
}

int input_refuse_json(const char *name, const json_error_t *problem)
{
    print_error("Error", "%s:%d:%d: not valid JSON: %s", name, problem->line, problem->column,
                problem->text);
    if (json_error_code(problem) == json_error_end_of_input_expected)
        print_note("It must be one JSON value; 'jq -s .' makes an array of several.");
    return E_INVALID;
}

int input_check_json_argument(struct slice *text, const char *name)
{
    json_error_t problem;
    int error = input_skip_mark(text, name);
    if (error != 0 || json_text_check(*text, &problem))
        return error;
    print_error("Error", "%s is not valid JSON: %d:%d: %s", name, problem.line, problem.column,
                problem.text);
    return E_USAGE;
}

static void input_report(const char *message, void *)
{
    print_error("Error", "%s", message);
}

/* The configuration to use without --config; NULL: none exists. */
static const char *input_default_config(void)
{
    static const char *const names[] = {"cluster.yaml", "insi-data/cluster.yaml",
                                        CONFIG_SYSTEM_FILE};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (access(names[i], F_OK) == 0)
            return names[i];
    return NULL;
}

/* Only the root token needs the secret, so other commands work without it. */
static int input_check_secret(const struct config *config, const struct options *options)
{
    for (unsigned i = 0; options->root && i < config->note_count; i++)
        print_note("%s", config->notes[i]);
    if (config->instance_secret || !options->root)
        return 0;
    print_error("Error", "--root needs instanceSecret in the configuration");
    return E_INVALID;
}

int input_read_config(struct config *config, bool *found, const struct options *options)
{
    const char *path = options->config ? options->config : input_default_config();
    const struct config_reading reading = {.role = CONFIG_FOR_CLIENT};
    struct buf text;
    *config = (struct config){0};
    *found = path != NULL;
    if (!path)
        return 0;
    buf_init(&text, INPUT_CONFIG_BYTES_MAX);
    int error = input_read(&text, path);
    if (error == 0)
        error = config_read(config, buf_slice(&text), path, &reading, input_report, NULL);
    error = error != 0 ? error : input_check_secret(config, options);
    if (text.data)
        explicit_bzero(text.data, text.cap);
    buf_fini(&text);
    return error;
}
