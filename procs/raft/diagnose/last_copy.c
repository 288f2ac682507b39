/* last_copy.c - see last_copy.h. */
#include "procs/raft/diagnose/last_copy.h"

#include "base/error.h"
#include "base/log.h"
#include "procs/raft/diagnose/aside.h"
#include "procs/raft/start/marks.h"

static bool last_copy_awaits_log(const struct marks *marks, const struct node_paths *paths)
{
    return marks_have_new_log(marks, paths) || marks->has[MARK_RESTORING];
}

int last_copy_keep(const struct process *process)
{
    const struct node_paths *paths = &process->paths;
    struct marks marks;
    const int error = marks_read(&marks, paths);
    if (error != 0 || last_copy_awaits_log(&marks, paths))
        return error;
    if (process->config.node_count == 1 && marks_prove_missing_log(paths)) {
        marks_report_missing_log(paths);
        return E_NOT_FOUND;
    }
    return aside_move_maps(paths);
}

void last_copy_guard(struct process *process, const struct board *board)
{
    const struct node_paths *paths = &process->paths;
    struct marks marks;
    bool has_maps = false;
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        has_maps |= board_read_applied(board, worker) > 0;
    if (!has_maps || path_has_data(paths->log) || marks_read(&marks, paths) != 0 ||
        last_copy_awaits_log(&marks, paths))
        return;
    LOG_ERROR("log_vanished", LOG_STR("folder", paths->log),
              LOG_STR("reason", "the log is missing, so the node restarts to keep its maps"));
    process_exit(process, PROC_EXIT_RESTART_NODE);
}
