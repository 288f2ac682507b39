/* archive.c - the archiver's loop: it pulls entries, syncs them in time, and starts the chores. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log_limit.h"
#include "insic/archive/chores.h"
#include "insic/archive/pull.h"
#include "insic/archive/verify.h"
#include "insic/command.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"

#define ARCHIVER_KEEP_MS (168ull * 3600 * 1000)
#define ARCHIVER_POLL_S 1
#define ARCHIVER_SYNC_MS 5000
#define ARCHIVER_WARN_NS (60 * NS_PER_S)

struct archiver {
    struct archive_store store;
    struct archive_pull pull;
    struct archive_chores chores;
    bool follows;
    uint64_t goal_index; /* the first commit index that it has seen; 0: none yet */
    bool has_chores;
    uint64_t synced_ms, served_ms; /* boot time of the last log file, and the last good turn */
    struct log_limit warn_limit;
    bool has_warned;
};

static int archiver_sync_if_due(struct archiver *archiver)
{
    const uint64_t now_ms = clock_boot_ms();
    if (archiver->store.fd < 0 || now_ms - archiver->synced_ms < ARCHIVER_SYNC_MS)
        return 0;
    archiver->synced_ms = now_ms;
    return archive_store_sync(&archiver->store);
}

/* Returns an error like archive_pull_next. Chores wait until the cluster has proved to be the
 * archive's, so that another one cannot make its data expire. */
static int archiver_turn(struct archiver *archiver)
{
    struct archive_pull *pull = &archiver->pull;
    int error = archive_pull_next(pull);
    error = error != 0 ? error : archiver_sync_if_due(archiver);
    if (error == E_IO) {
        archiver->chores.wants_prune |= errno == ENOSPC || errno == EDQUOT;
        snprintf(pull->problem, sizeof(pull->problem), "cannot write to %s: %s",
                 archiver->store.archive.folder, strerror(errno));
    }
    if (archiver->goal_index == 0)
        archiver->goal_index = pull->head.commit_index;
    if (archiver->goal_index != 0 && (error == 0 || error == E_IO))
        archiver->has_chores = archive_chores_turn(&archiver->chores, pull->head.date_ms);
    return error;
}

/* Reports how a turn has ended. Returns an error if the archiver has to give up. */
static int archiver_judge(struct archiver *archiver, int error)
{
    const uint64_t now_ms = clock_boot_ms();
    if (error == 0 && archiver->store.fd < 0) { /* until a sync, the disk may still be full */
        if (archiver->has_warned)
            print_note("Archiving continues");
        archiver->has_warned = false;
        archiver->served_ms = now_ms;
    }
    if (error == 0)
        return 0;
    const bool is_late = now_ms - archiver->served_ms >= archiver->pull.client->options->timeout_ms;
    if (error == E_FOREIGN || error == E_DENIED || (is_late && !archiver->follows)) {
        print_error("Error", "%s", archiver->pull.problem);
        return error;
    }
    if (log_limit_allows(&archiver->warn_limit, clock_boot_ns(), ARCHIVER_WARN_NS)) {
        print_error("Warning", "%s; retrying", archiver->pull.problem);
        archiver->has_warned = true;
    }
    return 0;
}

/* Returns 0 when it has caught up, E_CLOSED after a signal, or an error that it has reported. */
static int archiver_loop(struct archiver *archiver)
{
    const struct archive_end *end = &archiver->store.written;
    sigset_t stops, all;
    sigemptyset(&stops);
    sigaddset(&stops, SIGINT);
    sigaddset(&stops, SIGTERM);
    all = stops;
    sigaddset(&all, SIGCHLD);
    CHECK(signal(SIGCHLD, SIG_DFL) != SIG_ERR && sigprocmask(SIG_BLOCK, &all, NULL) == 0);
    for (;;) {
        if (archive_store_check(&archiver->store) != 0)
            return E_IO;
        const int error = archiver_turn(archiver);
        if (archiver_judge(archiver, error) != 0)
            return error;
        if (error == 0 && !archiver->follows && !archiver->has_chores &&
            end->next_index > archiver->goal_index)
            return 0;
        const bool is_behind = error == 0 && end->next_index <= archiver->pull.head.commit_index;
        const struct timespec pause = {.tv_sec = is_behind ? 0 : ARCHIVER_POLL_S};
        const int number = sigtimedwait(error == 0 ? &all : &stops, NULL, &pause);
        if (number == SIGINT || number == SIGTERM)
            return E_CLOSED;
    }
}

static int archiver_run(struct archiver *archiver)
{
    struct archive_store *store = &archiver->store;
    const char *folder = store->archive.folder;
    char date[CLOCK_RFC3339_BYTES];
    const int error = archiver_loop(archiver);
    archive_chores_cancel(&archiver->chores);
    if (archive_store_sync(store) != 0)
        return print_file_error("write to", folder);
    if (error != 0)
        return error == E_CLOSED && archiver->follows ? 0 : error;
    if (!archive_store_is_whole(store)) {
        print_error("Error", "%s needs a new backup; run the command again", folder);
        return E_IO;
    }
    clock_format_rfc3339(store->synced.date_ms, date);
    terminal_print_name(stdout, slice_text(folder));
    printf(": complete up to log index %" PRIu64 ", %s\n", store->synced.next_index - 1, date);
    archive_pull_report(&archiver->pull);
    return archiver->chores.has_failed ? E_IO : 0;
}

int command_archive(struct client *client, struct arguments *arguments)
{
    const char *folder = arguments->list[0], *keep = arguments_flag(arguments, "--keep");
    const bool follows = arguments_flag(arguments, "--follow") != NULL;
    struct archiver archiver = {.pull = {.client = client, .store = &archiver.store},
                                .chores = {.client = client,
                                           .store = &archiver.store,
                                           .keep_ms = ARCHIVER_KEEP_MS,
                                           .is_once = !follows,
                                           .wants_prune = true},
                                .follows = follows,
                                .served_ms = clock_boot_ms()};
    archiver.pull.awaits_copy = arguments_flag(arguments, "--copied") != NULL;
    if (folder[0] == '\0' || folder[0] == '-') {
        print_error("Error", "archive needs a directory, not '%s'", folder);
        return E_USAGE;
    }
    if (arguments_flag(arguments, "--verify")) {
        if (!follows && !keep && !archiver.pull.awaits_copy)
            return archive_verify(folder);
        print_error("Error", "--verify cannot be combined with --follow, --keep or --copied");
        return E_USAGE;
    }
    int error = arguments_flag_duration(arguments, "--keep", 1000, UINT64_MAX, "of at least 1s",
                                        &archiver.chores.keep_ms);
    if (error != 0)
        return error;
    error = archive_store_open(&archiver.store, folder);
    if (error == 0 && keep)
        archive_chores_check_keep(&archiver.chores, keep);
    error = error != 0 ? error : archiver_run(&archiver);
    archive_store_close(&archiver.store);
    return error;
}
