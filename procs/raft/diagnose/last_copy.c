/* last_copy.c - see last_copy.h. */
#include "procs/raft/diagnose/last_copy.h"

#include "base/error.h"
#include "procs/raft/diagnose/aside.h"
#include "procs/raft/start/marks.h"

int last_copy_keep(const struct process *process)
{
    const struct node_paths *paths = &process->paths;
    struct marks marks;
    const int error = marks_read(&marks, paths);
    if (error != 0 || marks_have_new_log(&marks, paths) || marks.has[MARK_RESTORING])
        return error;
    if (process->config.node_count == 1 && marks_prove_missing_log(paths)) {
        marks_report_missing_log(paths);
        return E_NOT_FOUND;
    }
    return aside_move_maps(paths);
}
