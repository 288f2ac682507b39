/* work.c - work: reads its flags. insic/work/ handles the jobs. */
#include <string.h>
#include <unistd.h>

#include "base/error.h"
#include "base/model/token.h"
#include "base/utf8.h"
#include "insic/command.h"
#include "insic/text/print.h"
#include "insic/work/exec.h"
#include "insic/work/post.h"

#define WORK_SLOTS_MAX 1000
#define WORK_LABEL_BYTES (WORK_NAME_BYTES - 9) /* a colon and eight hex digits follow */

static int work_take_slots(const struct arguments *arguments, unsigned *out)
{
    json_t *number;
    if (arguments_flag_number(arguments, "--jobs", &number) != 0)
        return E_USAGE;
    json_int_t slots = number ? json_integer_value(number) : 1;
    json_decref(number);
    if (slots < 1 || slots > WORK_SLOTS_MAX) {
        print_error("Error", "--jobs must be from 1 to %d", WORK_SLOTS_MAX);
        return E_USAGE;
    }
    *out = (unsigned)slots;
    return 0;
}

static int work_take_consumer(const struct arguments *arguments, char out[WORK_NAME_BYTES + 1])
{
    const char *label = arguments_flag(arguments, "--consumer");
    char host[65] = "";
    uint32_t random;
    if (label && (!*label || strlen(label) > WORK_LABEL_BYTES)) {
        print_error("Error", "--consumer must have 1 to %d bytes", WORK_LABEL_BYTES);
        return E_USAGE;
    }
    token_random(&random, sizeof(random));
    if (gethostname(host, sizeof(host) - 1) != 0 || !utf8_is_valid(slice_text(host)))
        host[0] = '\0'; /* the random part alone makes the name unique */
    if (label)
        snprintf(out, WORK_NAME_BYTES + 1, "%s:%08x", label, random);
    else
        snprintf(out, WORK_NAME_BYTES + 1, "%s:%d:%08x", host, (int)getpid(), random);
    return 0;
}

static int work_check_delivery(const struct arguments *arguments)
{
    const bool posts = arguments_flag(arguments, "--post") != NULL;
    const char *problem = NULL;
    if (posts && arguments->count > 1)
        problem = "--post takes one queue, and no command; quote the line of a --post-header";
    else if (posts && arguments_flag(arguments, "--newline"))
        problem = "--newline needs a command, and not --post";
    else if (!posts && arguments_flag(arguments, "--post-header"))
        problem = "--post-header needs --post";
    else if (!posts && arguments->plain_from > 1 && strstr(arguments->list[1], "://"))
        problem = "put --post before the URL";
    else
        return posts ? 0 : arguments_check_command(arguments);
    print_error("Error", "%s", problem);
    return E_USAGE;
}

int command_work(struct client *client, struct arguments *arguments)
{
    struct work work = {.client = client,
                        .queue = arguments->list[0],
                        .job_timeout = arguments_flag(arguments, "--job-timeout"),
                        .is_burst = arguments_flag(arguments, "--burst")};
    if (work_check_delivery(arguments) != 0 || work_take_slots(arguments, &work.slots) != 0 ||
        work_take_consumer(arguments, work.consumer) != 0 ||
        arguments_flag_duration(arguments, "--job-timeout", 1, INT64_MAX,
                                "above 0 such as 30s or 5m", &work.job_timeout_ms) != 0)
        return E_USAGE;
    return arguments_flag(arguments, "--post") ? post_serve(&work, arguments)
                                               : exec_serve(&work, arguments);
}
