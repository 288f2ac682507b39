/* copy.c - the commands that bring data back from a running rescue node. insic/copy/ does the work.
 */
#include "base/error.h"
#include "insic/command.h"
#include "insic/copy/report.h"
#include "insic/copy/run.h"
#include "insic/text/print.h"

static int copy_command(struct client *client, struct arguments *arguments,
                        enum copy_subject subject)
{
    const char *from = arguments_flag(arguments, "--from");
    json_t *index;
    int error = arguments_flag_number(arguments, "--overwrite-before", &index);
    struct copy copy = {.subject = subject,
                        .is_dry = arguments_flag(arguments, "--dry-run"),
                        .overwrite_before = json_integer_value(index)};
    if (index && copy.overwrite_before == 0) {
        print_error("Error", "--overwrite-before must be an index above 0");
        error = E_USAGE;
    }
    json_decref(index);
    error = error != 0 ? error : copy_check_arguments(&copy, arguments);
    if (error == 0 && (!from || !from[0])) {
        print_error("Error", "--from must name the configuration of a rescue node");
        error = E_USAGE;
    }
    error = error != 0 ? error : copy_run(&copy, from, client, arguments);
    return error == 0 && !copy.is_dry && !copy_report_is_whole(&copy) ? E_CONFLICT : error;
}

int command_copy_keys(struct client *client, struct arguments *arguments)
{
    return copy_command(client, arguments, COPY_OF_KEYS);
}

int command_copy_queue(struct client *client, struct arguments *arguments)
{
    return copy_command(client, arguments, COPY_OF_QUEUE);
}

int command_copy_tenant(struct client *client, struct arguments *arguments)
{
    return copy_command(client, arguments, COPY_OF_TENANT);
}
