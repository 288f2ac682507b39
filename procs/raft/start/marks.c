/* marks.c - see marks.h, whose rules are cited by number. */
#include "procs/raft/start/marks.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/backup/rescue.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/file.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/wal/wal_end_record.h"

static const struct marks_file {
    const char *name;    /* the file's path in the node's folder */
    const char *failure; /* the event if it cannot be changed; NULL: others write it */
} marks_files[MARKS] = {
    [MARK_DISCARD] = {"begin-anew", "log_not_discarded"},
    [MARK_SET_ASIDE] = {"damaged/log/next"},
    [MARK_RECOVERED] = {"anew/whole", "anew_failed"},
    [MARK_SEALED] = {"log/sealed", "anew_failed"},
    [MARK_HALTED] = {"log/halted", "rejoin_failed"},
    [MARK_LOST] = {"log/lost", "rejoin_failed"},
    [MARK_COPY] = {"log/copy"},
    [MARK_NEXT] = {"log/next/identity"},
    [MARK_OLD_MAPS] = {"log/old-maps", "rejoin_failed"},
    [MARK_RESCUE] = {"log/" RESCUE_MARK},
    [MARK_REPLACED] = {"replaced-by", "replacement_not_stored"},
    [MARK_RECOVERY_WANTED] = {"anew-wanted", "anew_failed"},
    [MARK_RECOVERY_USED] = {"found-anew-used", "anew_failed"},
    [MARK_EARLIER_LOSS] = {"damaged/log/lost"},
    [MARK_RESTORING] = {"restoring", "anew_failed"},
    [MARK_RESTORED_FROM] = {"log/restored-from"},
};

/* ---- one mark ---- */

const char *marks_path(char out[PATH_JOIN_BYTES], const struct node_paths *paths, enum mark mark)
{
    return path_join(out, paths->data, marks_files[mark].name);
}

static int marks_log_unreadable(const struct node_paths *paths, enum mark mark, int error)
{
    char path[PATH_JOIN_BYTES];
    const int cause = errno;
    marks_path(path, paths, mark);
    if (mark < MARK_RECOVERY_WANTED)
        LOG_ERROR("log_refused", LOG_STR("file", path), LOG_CAUSE(error, cause));
    else
        LOG_WARN("mark_not_readable", LOG_STR("file", path), LOG_CAUSE(error, cause));
    errno = cause;
    return error;
}

/* Rule 5. Keeps errno. */
static bool marks_is_leftover(const struct node_paths *paths, enum mark mark)
{
    char path[PATH_JOIN_BYTES];
    const int cause = errno;
    const bool is_leftover =
        mark == MARK_SET_ASIDE && path_find(path_join(path, paths->log, "identity")) == 0;
    errno = cause;
    return is_leftover;
}

int marks_find(const struct node_paths *paths, enum mark mark, struct buf *content)
{
    char path[PATH_JOIN_BYTES];
    int error = path_find(marks_path(path, paths, mark));
    if (error == 0 && content)
        error = file_read(content, path);
    if (error == 0 || error == E_NOT_FOUND)
        return error;
    if (marks_is_leftover(paths, mark))
        return E_NOT_FOUND;
    return marks_log_unreadable(paths, mark, error == E_IO ? E_IO : E_CORRUPT);
}

static int marks_log_change(enum mark mark, const char *path, int error)
{
    if (error != 0)
        LOG_ERROR(marks_files[mark].failure, LOG_STR("path", path), LOG_ERRNO(errno));
    return error;
}

int marks_write(const struct node_paths *paths, enum mark mark, struct slice content)
{
    char path[PATH_JOIN_BYTES];
    marks_path(path, paths, mark);
    return marks_log_change(mark, path, file_replace_surely(path, content));
}

int marks_remove(const struct node_paths *paths, enum mark mark)
{
    char path[PATH_JOIN_BYTES];
    if (path_find(marks_path(path, paths, mark)) == E_NOT_FOUND)
        return 0; /* a failing volume refuses even to remove what does not exist */
    return marks_log_change(mark, path, path_remove_tree(path));
}

/* ---- all marks ---- */

static int marks_explain(struct marks *out, enum mark mark, int error)
{
    snprintf(out->text, sizeof(out->text), "cannot read %s: %s", marks_files[mark].name,
             log_cause_text(error, errno));
    return error;
}

/* A binary id has a checksum. */
static int marks_read_id(const struct node_paths *paths, enum mark mark, void *out, size_t len)
{
    struct buf id;
    buf_init(&id, len);
    int error = marks_find(paths, mark, &id);
    if (error == 0 && (id.len != len || (len == WAL_CLUSTER_BYTES && !recovery_id_is_one(id.data))))
        error = marks_log_unreadable(paths, mark, E_CORRUPT);
    if (error == 0)
        memcpy(out, id.data, len);
    buf_fini(&id);
    return error == E_NOT_FOUND ? 0 : error;
}

static enum finding marks_note_text(struct marks *out, struct slice text)
{
    snprintf(out->text, sizeof(out->text), "%.*s", (int)text.len,
             text.len > 0 ? (const char *)text.data : "");
    if (strstr(out->text, FINDING_TEXT_CONFLICT) == out->text)
        return FINDING_CONFLICT;
    if (strstr(out->text, FINDING_TEXT_OUTDATED) == out->text)
        return strstr(out->text, FINDING_TEXT_ALONE) ? FINDING_ALONE : FINDING_OUTDATED;
    return strstr(out->text, FINDING_TEXT_FORGOTTEN) ? FINDING_FORGOTTEN : FINDING_DAMAGE;
}

static enum finding marks_read_text(struct marks *out, const struct node_paths *paths,
                                    enum mark mark)
{
    enum finding finding = FINDING_UNREADABLE;
    struct buf text;
    buf_init(&text, sizeof(out->text));
    const int error = marks_find(paths, mark, &text);
    if (error == 0)
        finding = marks_note_text(out, buf_slice(&text));
    else
        (void)marks_explain(out, mark, error);
    buf_fini(&text);
    return finding;
}

int marks_read(struct marks *out, const struct node_paths *paths)
{
    *out = (struct marks){0};
    for (enum mark mark = 0; mark < MARKS; mark++) {
        const int error = marks_find(paths, mark, NULL);
        if (error == E_IO && mark < MARK_RECOVERY_WANTED)
            return marks_explain(out, mark, error);
        out->has[mark] = error == 0;
    }
    if (out->has[MARK_EARLIER_LOSS]) /* its text explains nothing about this log */
        out->earlier_loss = marks_read_text(&(struct marks){0}, paths, MARK_EARLIER_LOSS);
    if (out->has[MARK_LOST])
        out->finding = out->loss = marks_read_text(out, paths, MARK_LOST);
    else if (out->has[MARK_COPY])
        out->finding = marks_note_text(
            out, slice_text(FINDING_TEXT_OUTDATED ": log/copy marks this node as a copy"));
    else if (out->has[MARK_NEXT])
        out->finding = marks_note_text(out, slice_text("an interrupted rejoin"));
    if (out->has[MARK_HALTED])
        out->finding = marks_read_text(out, paths, MARK_HALTED);
    (void)marks_read_id(paths, MARK_SEALED, out->sealed_for, WAL_CLUSTER_BYTES); /* rule 3 */
    if (marks_read_id(paths, MARK_RECOVERY_USED, out->recovery_used_for, 2ul * WAL_CLUSTER_BYTES) !=
        0)
        out->has[MARK_RECOVERY_USED] = true; /* so that --found-anew is ignored */
    const int error = marks_read_id(paths, MARK_REPLACED, out->replaced_by, WAL_CLUSTER_BYTES);
    return error != 0 ? marks_explain(out, MARK_REPLACED, error) : 0;
}

bool marks_prove_log(const struct node_paths *paths)
{
    char twin[PATH_JOIN_BYTES];
    path_join(twin, paths->data, WAL_END_RECORD_TWIN);
    return path_find(paths->log_end) == 0 || path_find(twin) == 0;
}

bool marks_prove_missing_log(const struct node_paths *paths)
{
    return !path_has_data(paths->log) && marks_prove_log(paths);
}

void marks_report_missing_log(const struct node_paths *paths)
{
    LOG_ERROR("log_refused",
              LOG_STR("reason", "the log is missing, and no other node has the data; put it back, "
                                "or mount its volume"),
              LOG_STR("folder", paths->log), LOG_STR("help", PROC_DIAGNOSE_HELP));
}

bool marks_have_new_log(const struct marks *marks, const struct node_paths *paths)
{
    return marks->has[MARK_DISCARD] || marks->has[MARK_RECOVERED] ||
           (marks->has[MARK_SET_ASIDE] && !path_has_data(paths->log));
}

bool finding_is_from_peer(enum finding finding)
{
    return finding >= FINDING_FORGOTTEN;
}

bool finding_is_outdated(enum finding finding)
{
    return finding == FINDING_OUTDATED || finding == FINDING_ALONE;
}
