/* download.c - streams a response into a file. */
#include "insic/net/download.h"

#include <errno.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "insic/net/failover.h"
#include "insic/text/output.h"
#include "insic/text/print.h"

struct download {
    struct client *client;
    const struct download_params *params;
    const struct client_attempt *attempt; /* the present one */
    bool has_begun;                       /* the content; output is valid */
    bool has_named_wait;
    struct output output;
    uint64_t bytes;
    int error; /* why insic ended it; reported */
};

static int download_on_bytes(void *arg, struct slice bytes)
{
    struct download *download = arg;
    const struct download_params *params = download->params;
    struct output *output = &download->output;
    if (!download->has_begun && params->file)
        download->error = output_open(output, params->file, params->mode);
    download->has_begun = true;
    if (download->error == 0 && params->file)
        download->error = output_write(output, bytes);
    if (download->error == 0 && params->check_bytes)
        download->error = params->check_bytes(params->arg, download->attempt->target, bytes);
    download->bytes += bytes.len;
    if (!output->terminal)
        print_progress_bytes(download->bytes, download->attempt->answer.length);
    return download->error;
}

/* Returns 0 if the file is complete, and otherwise reports why it is not. */
static int download_judge(const struct download *download, const struct client_attempt *attempt)
{
    const struct download_params *params = download->params;
    if (download->error != 0)
        return download->error;
    int error = attempt->answer.status == 200 ? 0 : E_TRUNCATED;
    if (params->check_end)
        error = params->check_end(params->arg);
    if (error != E_TRUNCATED)
        return error;
    print_error("Error", "%s stopped sending before the end: %s%s", attempt->target->name,
                attempt->answer.problem, download->output.is_pending ? "; nothing was saved" : "");
    return attempt->error != 0 ? attempt->error : E_IO;
}

/* Without another server to ask, a frozen node cannot be told from one that is busy. */
static bool download_name_wait(void *arg, uint64_t silent_ms, int *out_wait_ms)
{
    struct download *download = arg;
    const uint64_t now_ms = clock_boot_ms();
    const uint64_t due_ms = silent_ms + download->client->options->timeout_ms;
    if (now_ms < due_ms) {
        *out_wait_ms = (int)(due_ms - now_ms);
    } else if (!download->has_named_wait) {
        download->has_named_wait = true;
        print_note("Still waiting for %s, which is either preparing its response or frozen",
                   download->attempt->target->name);
    }
    return false;
}

/* Returns whether a probe has broken the attempt off. */
static bool download_try(struct download *download, struct client_attempt *attempt, bool can_move)
{
    const struct client *client = download->client;
    const struct download_params *params = download->params;
    uint64_t share_ms = client->options->timeout_ms / client->targets.count;
    char path[CLIENT_PATH_BYTES];
    CHECK((size_t)snprintf(path, sizeof(path), CLIENT_API "%s", params->path) < sizeof(path));
    struct http_request request = {.target = attempt->target,
                                   .path = path,
                                   .query = params->query,
                                   .token = client->token,
                                   .timeout_ms = params->begin_ms,
                                   .connect_ms = share_ms > 0 ? share_ms : 1};
    const struct http_stream stream = {.type = params->type,
                                       .on_bytes = download_on_bytes,
                                       .arg = download,
                                       .silence_ms = params->silence_ms};
    if (can_move) {
        probe_attach(client->probe, &request, NULL, false);
    } else if (params->begin_ms > client->options->timeout_ms) {
        request.must_leave = download_name_wait;
        request.arg = download;
    }
    download->attempt = attempt;
    attempt->error = http_stream(client->http, &request, &stream, &attempt->answer);
    download->attempt = NULL;
    if (attempt->error == E_CLOSED) {
        errno = EPIPE;
        download->error = print_file_error("write", "stdout");
    }
    return probe_detach(client->probe) != PROBE_NONE;
}

static int download_run(struct download *download)
{
    struct client *client = download->client;
    struct client_attempt attempts[2 * LIMIT_NODES] = {0}, *refused = NULL;
    unsigned count = client->targets.count, planned = count, made = 0;
    uint64_t deadline_ms = clock_boot_ms() + client->options->timeout_ms;
    for (unsigned i = 0; i < count; i++)
        attempts[i].target = &client->targets.list[(client->first + i) % count];
    while (made < planned && !download->has_begun) {
        struct client_attempt *attempt = &attempts[made];
        if (!failover_skips_silent(client, attempts, attempt) &&
            download_try(download, attempt, made + 1 < count))
            attempts[planned++].target = attempt->target; /* the others may be worse */
        if (attempt->error == 0 && http_await_retry(&attempt->answer, deadline_ms)) {
            http_answer_fini(&attempt->answer);
            continue;
        }
        if (attempt->error == 0)
            refused = attempt;
        made++;
        if (download->error != 0 || (attempt->error == 0 && attempt->answer.status < 500 &&
                                     !http_answer_refuses_client(&attempt->answer)))
            break;
    }
    print_progress_end();
    CHECK(made > 0); /* there is always a server to ask */
    int error;
    if (download->has_begun || download->error != 0)
        error = download_judge(download, &attempts[made - 1]);
    else if (refused && refused->answer.status == 404 && download->params->may_be_gone)
        error = E_CONFLICT;
    else if (refused)
        error = client_report_answer(client, refused, download->params->path);
    else
        error = client_report_unreachable(client, attempts, made);
    while (made > 0)
        http_answer_fini(&attempts[--made].answer);
    return error;
}

int download_save(struct client *client, const struct download_params *params, uint64_t *bytes)
{
    struct download download = {.client = client, .params = params};
    int error = download_run(&download);
    if (download.has_begun && params->file) {
        error = error != 0 ? error : output_keep(&download.output);
        output_close(&download.output);
    }
    *bytes = download.bytes;
    return error;
}
