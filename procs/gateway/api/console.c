/* console.c - serves the files of procs/gateway/console/, which are a part of the program. */
#include "base/check.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/http_request.h"

#define CONSOLE_PATH "/console"
#define CONSOLE_HTML "text/html; charset=utf-8"
#define CONSOLE_SCRIPT "text/javascript; charset=utf-8"

/* X(name, extension, Content-Type). The first one is the page itself. */
#define CONSOLE_FILES(X)                                                                           \
    X(index, html, CONSOLE_HTML)                                                                   \
    X(icon, svg, "image/svg+xml")                                                                  \
    X(style, css, "text/css; charset=utf-8")                                                       \
    X(api_keys, js, CONSOLE_SCRIPT)                                                                \
    X(batches, js, CONSOLE_SCRIPT)                                                                 \
    X(blobs, js, CONSOLE_SCRIPT)                                                                   \
    X(chart, js, CONSOLE_SCRIPT)                                                                   \
    X(client, js, CONSOLE_SCRIPT)                                                                  \
    X(cluster, js, CONSOLE_SCRIPT)                                                                 \
    X(content, js, CONSOLE_SCRIPT)                                                                 \
    X(counters, js, CONSOLE_SCRIPT)                                                                \
    X(dialog, js, CONSOLE_SCRIPT)                                                                  \
    X(dom, js, CONSOLE_SCRIPT)                                                                     \
    X(editor, js, CONSOLE_SCRIPT)                                                                  \
    X(events, js, CONSOLE_SCRIPT)                                                                  \
    X(fields, js, CONSOLE_SCRIPT)                                                                  \
    X(find, js, CONSOLE_SCRIPT)                                                                    \
    X(format, js, CONSOLE_SCRIPT)                                                                  \
    X(job, js, CONSOLE_SCRIPT)                                                                     \
    X(job_actions, js, CONSOLE_SCRIPT)                                                             \
    X(job_cells, js, CONSOLE_SCRIPT)                                                               \
    X(job_search, js, CONSOLE_SCRIPT)                                                              \
    X(jobs, js, CONSOLE_SCRIPT)                                                                    \
    X(journal, js, CONSOLE_SCRIPT)                                                                 \
    X(json, js, CONSOLE_SCRIPT)                                                                    \
    X(list, js, CONSOLE_SCRIPT)                                                                    \
    X(locks, js, CONSOLE_SCRIPT)                                                                   \
    X(main, js, CONSOLE_SCRIPT)                                                                    \
    X(metrics, js, CONSOLE_SCRIPT)                                                                 \
    X(queue_actions, js, CONSOLE_SCRIPT)                                                           \
    X(queue_activity, js, CONSOLE_SCRIPT)                                                          \
    X(queues, js, CONSOLE_SCRIPT)                                                                  \
    X(route, js, CONSOLE_SCRIPT)                                                                   \
    X(runs, js, CONSOLE_SCRIPT)                                                                    \
    X(schedules, js, CONSOLE_SCRIPT)                                                               \
    X(stream, js, CONSOLE_SCRIPT)                                                                  \
    X(tenants, js, CONSOLE_SCRIPT)                                                                 \
    X(tree, js, CONSOLE_SCRIPT)                                                                    \
    X(usage, js, CONSOLE_SCRIPT)                                                                   \
    X(values, js, CONSOLE_SCRIPT)                                                                  \
    X(view, js, CONSOLE_SCRIPT)                                                                    \
    X(workers, js, CONSOLE_SCRIPT)

/* The assembler includes each file as a string, so the build generates no source. */
#define X(name, extension, type)                                                                   \
    extern const char console_text_##name[];                                                       \
    __asm__(".pushsection .rodata\n"                                                               \
            ".global console_text_" #name "\n"                                                     \
            "console_text_" #name ":\n"                                                            \
            ".incbin \"procs/gateway/console/" #name "." #extension "\"\n"                         \
            ".byte 0\n"                                                                            \
            ".popsection");
CONSOLE_FILES(X)
#undef X

static const struct console_file {
    const char *path, *type, *text;
} console_files[] = {
#define X(name, extension, type) {CONSOLE_PATH "/" #name "." #extension, type, console_text_##name},
    CONSOLE_FILES(X)
#undef X
};

/* The page holds a token and shows what others stored. So it may load only from this node and send
 * only to it, and the browser refuses to turn any string into markup or code (Trusted Types).
 * Stored images come as blob: addresses, because the page fetches them with the token in a header.
 * Without a cache, the files of two releases are never mixed after an upgrade. */
static const struct reply_header console_headers[] = {
    {"content-security-policy",
     "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; "
     "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
     "require-trusted-types-for 'script'; trusted-types 'none'"},
    {"x-content-type-options", "nosniff"},
    {"referrer-policy", "no-referrer"},
    {"cache-control", "no-store"},
    {NULL, NULL},
};

static const struct console_file *console_find(struct slice path)
{
    if (slice_equal(path, slice_text(CONSOLE_PATH)) ||
        slice_equal(path, slice_text(CONSOLE_PATH "/")))
        return &console_files[0];
    /* The page's addresses are relative, so that a proxy can add a prefix. If the page was opened
     * as /console/, they name the folder twice. */
    if (slice_begins_with(path, slice_text(CONSOLE_PATH CONSOLE_PATH "/")))
        slice_cut(&path, sizeof(CONSOLE_PATH) - 1);
    for (size_t i = 0; i < sizeof(console_files) / sizeof(console_files[0]); i++) {
        if (slice_equal(path, slice_text(console_files[i].path)))
            return &console_files[i];
    }
    return NULL;
}

bool call_console_has(struct slice path)
{
    return console_find(path) != NULL;
}

void call_console(struct request *request)
{
    const struct console_file *file = console_find(http_path(request->http));
    CHECK(file != NULL);
    buf_append_text(response_begin(request), file->text);
    response_ok(request);
    request->reply.type = file->type;
    request->reply.headers = console_headers;
}
