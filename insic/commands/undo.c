/* undo.c - the commands that open a past state on a temporary node, and copy from it. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/backup/rescue.h"
#include "base/check.h"
#include "base/error.h"
#include "base/os/user.h"
#include "base/temporary/node.h"
#include "insic/command.h"
#include "insic/copy/report.h"
#include "insic/copy/run.h"
#include "insic/text/print.h"

#define UNDO_NOW "now"

struct undo {
    struct client *target;
    const struct arguments *arguments;
    const char *source, *before, *until; /* as the flags give them */
    char local_source[PATH_BYTES];
    int backup_fd;           /* the source, as root has opened it, until insic exits; 0: none */
    json_int_t before_index; /* 0: it is not known yet */
    json_int_t last_index;   /* the cluster's last index when the command began */
    struct copy settings;    /* for each run */
    struct temporary_node node;
    const char *step; /* for the progress */
    uint64_t begun_ms;
};

/* ---- the input ---- */

static int undo_refuse_usage(const char *text)
{
    print_error("Error", "%s", text);
    return E_USAGE;
}

/* *out_index is 0 for a time. */
static int undo_parse_point(const char *flag, const char *text, json_int_t *out_index)
{
    struct rescue_point point;
    char now[CLOCK_RFC3339_BYTES];
    if (rescue_point_parse(&point, text) != 0 || point.index > INT64_MAX) {
        print_error("Error", "%s %s", flag, rescue_point_explain(text));
        return E_USAGE;
    }
    *out_index = (json_int_t)point.index;
    if (point.wall_ms <= clock_wall_ms())
        return 0;
    clock_format_rfc3339(clock_wall_ms(), now);
    print_error("Error", "%s %s is in the future; it is now %s", flag, text, now);
    return E_USAGE;
}

static bool undo_is_until_now(const struct undo *undo)
{
    return undo->until && strcmp(undo->until, UNDO_NOW) == 0;
}

static bool undo_is_until_time(const struct undo *undo)
{
    return undo->until && !undo_is_until_now(undo) && undo->settings.overwrite_before == 0;
}

static int undo_check_source(const struct undo *undo)
{
    struct stat info = {.st_mode = S_IFDIR};
    if (undo->source && stat(undo->source, &info) != 0)
        return print_file_error("read", undo->source);
    if (S_ISDIR(info.st_mode))
        return undo->before ? 0
                            : undo_refuse_usage("give --before with the index or the time at which "
                                                "the mistake began, or a backup as --source");
    if (!S_ISREG(info.st_mode))
        return undo_refuse_usage("--source must be a directory or a regular file");
    if (undo->before || undo_is_until_time(undo))
        return undo_refuse_usage(
            "a backup has only one state, so it takes no --before, and no time for --until");
    return 0;
}

static int undo_check_arguments(struct undo *undo)
{
    int error = copy_check_arguments(&undo->settings, undo->arguments);
    if (error == 0 && undo->before)
        error = undo_parse_point("--before", undo->before, &undo->before_index);
    if (error == 0 && undo->until && !undo_is_until_now(undo))
        error = undo_parse_point("--until", undo->until, &undo->settings.overwrite_before);
    if (error == 0 && undo->settings.is_plan && !isatty(STDIN_FILENO))
        error = undo_refuse_usage("without a terminal, give --dry-run or --yes");
    return error != 0 ? error : undo_check_source(undo);
}

static int undo_find_source(struct undo *undo)
{
    const struct config *config = &undo->target->config;
    char history[PATH_JOIN_BYTES];
    undo->source = undo->local_source;
    for (unsigned i = 0; i < config->node_count; i++) {
        CHECK(path_set(undo->local_source, config->data_dir, config->nodes[i].id) == 0);
        const int error = path_find(path_join(history, undo->source, "log/history"));
        if (error == E_IO)
            print_error("Error", "cannot read %s: %s; run this as the node's user", history,
                        strerror(errno));
        if (error != E_NOT_FOUND)
            return error;
    }
    print_error("Error",
                "no node in %s has a history; run this on the machine of a node with "
                "history.maxAge, or give --source with an archive or a backup",
                config->data_dir);
    return E_DENIED;
}

/* ---- the user ---- */

/* Whether root owns the folder of a node, as in a container, whose volume may belong to any user of
 * the host. */
static bool undo_has_node_of_root(const struct config *config)
{
    char node[PATH_BYTES], lock[PATH_JOIN_BYTES];
    struct stat info;
    for (unsigned i = 0; i < config->node_count; i++)
        if (path_set(node, config->data_dir, config->nodes[i].id) == 0 && lstat(node, &info) == 0 &&
            S_ISDIR(info.st_mode) && info.st_uid == 0 &&
            path_find(path_join(lock, node, "lock")) == 0)
            return true;
    return false;
}

/* Root must not work in another user's dataDir. That user could replace the temporary node's folder
 * with a link, and could not remove what a crash leaves. So root only opens a backup. */
static int undo_leave_root(struct undo *undo)
{
    const struct config *config = &undo->target->config;
    const bool is_backup = !undo->before;
    struct stat folder;
    if (geteuid() != 0 || stat(config->data_dir, &folder) != 0 || folder.st_uid == 0 ||
        undo_has_node_of_root(config))
        return 0;
    undo->backup_fd = is_backup ? open(undo->source, O_RDONLY | O_CLOEXEC) : 0;
    if (undo->backup_fd < 0)
        return print_file_error("read", undo->source);
    if (user_become_owner(&folder) != 0)
        return print_file_error("become the owner of", config->data_dir);
    if (is_backup || access(undo->source, R_OK | X_OK) == 0)
        return 0;
    print_error("Error", "undo runs as user %u, who owns %s; let that user read %s and its files",
                (unsigned)folder.st_uid, config->data_dir, undo->source);
    return E_DENIED;
}

/* ---- the temporary node ---- */

static void undo_show_progress(void *arg)
{
    const struct undo *undo = arg;
    print_progress_end();
    print_progress((clock_boot_ms() - undo->begun_ms) / 1000, undo->step);
}

/* Reports an error of the node, and returns it. */
static int undo_report(const struct undo *undo, int error)
{
    const struct temporary_node *node = &undo->node;
    if (error == E_DENIED)
        print_error("Error", "cannot open %s (%s): %s", undo->source, node->reason, node->problem);
    else if (error != 0)
        print_error("Error", "%s", node->problem);
    return error;
}

/* A source without a later write may merely have stopped, and the wrong writes continued. */
static int undo_locate_until(struct undo *undo)
{
    struct temporary_node *node = &undo->node;
    const int error = temporary_node_locate(node, undo->source, undo->until);
    undo->settings.overwrite_before = error == 0 ? (json_int_t)node->before : undo->last_index + 1;
    if (error == 0 || node->last_index >= (uint64_t)undo->last_index)
        return 0;
    if (node->last_index == 0)
        return undo_report(undo, error);
    print_error("Error",
                "%s ends before the time of --until, at index %" PRIu64
                ", but the cluster has reached %" JSON_INTEGER_FORMAT
                "; try again, use a running node, or give --until an index or 'now'",
                undo->source, node->last_index, undo->last_index);
    return E_DENIED;
}

/* Another source than the local node may be of another cluster, which has its own indexes. */
static int undo_check_point(const struct undo *undo)
{
    const json_int_t before = undo->before_index;
    if (undo->source == undo->local_source && before > undo->last_index) {
        print_error(
            "Error",
            "--before is after the cluster's last write, which has index %" JSON_INTEGER_FORMAT,
            undo->last_index);
        return E_DENIED;
    }
    if (undo->before && undo->until && undo->settings.overwrite_before <= before) {
        print_error("Error", "nothing was written between --before and --until");
        return E_DENIED;
    }
    return 0;
}

static int undo_open_state(struct undo *undo)
{
    struct temporary_node *node = &undo->node;
    node->progress = undo_show_progress;
    node->arg = undo;
    node->backup_fd = undo->backup_fd;
    undo->begun_ms = clock_boot_ms();
    undo->step = "s: reading the source";
    CHECK(setenv("TMPDIR", node->folder.path, 1) == 0);
    if (undo_is_until_now(undo)) {
        undo->settings.overwrite_before = undo->last_index + 1;
        print_error(
            "Warning",
            "--until now also reverts what clients have written to these keys since the mistake");
    }
    int error = undo_is_until_time(undo) ? undo_locate_until(undo) : 0;
    error = error != 0 ? error : undo_check_point(undo);
    if (error == 0)
        error = undo_report(undo, temporary_node_prepare(node, undo->source, undo->before));
    undo->before_index = (json_int_t)node->before;
    error = error != 0 ? error : undo_check_point(undo);
    if (error != 0)
        return error;
    copy_report_state(node->before, node->date);
    undo->step = "s: replaying the log";
    error = undo_report(undo, temporary_node_start(node));
    print_progress_end();
    return error;
}

/* ---- the copy ---- */

static int undo_ask(void)
{
    char answer[16] = "";
    if (print_finish() != 0) /* so nobody has seen the plan */
        return E_IO;
    fputs("Copy? [y/N] ", stderr);
    if (!fgets(answer, sizeof(answer), stdin))
        fputc('\n', stderr);
    else if (strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0)
        return 0;
    print_note("Nothing was copied.");
    return E_DENIED;
}

/* A refusal has status 1 even with --exit-codes, where 3 means that the copy has run to its end. */
static int undo_copy(struct undo *undo)
{
    struct copy copy = undo->settings;
    if (copy_run(&copy, undo->node.config, undo->target, undo->arguments) != 0) {
        (void)undo_report(undo, temporary_node_check(&undo->node));
        return E_IO;
    }
    const bool tells = !copy.is_dry || (!copy.is_plan && undo->target->options->exit_codes);
    return tells && !copy_report_is_whole(&copy) ? E_CONFLICT : 0;
}

static int undo_run(struct undo *undo)
{
    int error = undo_open_state(undo);
    if (error == 0 && undo->settings.is_plan) {
        error = undo_copy(undo);
        error = error != 0 ? error : undo_ask();
        error = error != 0 ? error : undo_report(undo, temporary_node_check(&undo->node));
        undo->settings.is_plan = undo->settings.is_dry = false;
        undo->settings.is_confirmed = true;
    }
    return error != 0 ? error : undo_copy(undo);
}

static int undo_command(struct client *client, struct arguments *arguments,
                        enum copy_subject subject)
{
    const bool is_dry = arguments_flag(arguments, "--dry-run");
    const bool asks = !is_dry && !arguments_flag(arguments, "--yes");
    struct undo undo = {
        .target = client,
        .arguments = arguments,
        .source = arguments_flag(arguments, "--source"),
        .before = arguments_flag(arguments, "--before"),
        .until = arguments_flag(arguments, "--until"),
        .settings = {
            .subject = subject, .is_undo = true, .is_plan = asks, .is_dry = is_dry || asks}};
    int error = undo_check_arguments(&undo);
    error = error != 0 || undo.source ? error : undo_find_source(&undo);
    error = error != 0 ? error : copy_ask_last_index(client, &undo.last_index);
    error = error != 0 ? error : undo_leave_root(&undo);
    if (error != 0)
        return error;
    client_disconnect(client);
    CHECK(signal(SIGCHLD, SIG_DFL) != SIG_ERR);
    error = undo_report(&undo, temporary_node_open(&undo.node, &client->config));
    error = error != 0 ? error : undo_run(&undo);
    return undo_report(&undo, temporary_node_close(&undo.node)) != 0 ? E_IO : error;
}

int command_undo_keys(struct client *client, struct arguments *arguments)
{
    return undo_command(client, arguments, COPY_OF_KEYS);
}

int command_undo_queue(struct client *client, struct arguments *arguments)
{
    return undo_command(client, arguments, COPY_OF_QUEUE);
}

int command_undo_tenant(struct client *client, struct arguments *arguments)
{
    return undo_command(client, arguments, COPY_OF_TENANT);
}
