/* confining.c - decides and reports the confinement of workers. */
#include "insid-supervisor/confining.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/error.h"
#include "base/log.h"

#define CONFINING_LIST_BYTES 128

struct confining_report {
    char in_force[CONFINING_LIST_BYTES], left_out[CONFINING_LIST_BYTES];
    const char *exposed; /* a file with secrets that workers can reach; NULL: none */
};

static bool confining_applies(const struct child *child, const struct config_file *file)
{
    return file->config.confine && child->proc != PROC_RAFT;
}

/* ---- what is in force ---- */

static bool confining_is_within(const char *path, const char *folder)
{
    char real_path[PATH_MAX], real_folder[PATH_MAX];
    if (!realpath(path, real_path) || !realpath(folder, real_folder))
        return false;
    const size_t len = strlen(real_folder);
    return strncmp(real_path, real_folder, len) == 0 && real_path[len] == '/';
}

/* Landlock cannot exempt a file from the rule of its folder. */
static const char *confining_find_exposed(const struct node *node, const struct config_file *file)
{
    const struct config *config = &file->config;
    const char *const secrets[] = {file->path, config->instance_secret_source, config->tls.key.path,
                                   config->tls.peers.key.path};
    const char *folders[CONFINE_FOLDERS];
    confine_folders(&node->paths, folders);
    for (unsigned i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++)
        for (unsigned j = 0; secrets[i] && j < CONFINE_FOLDERS; j++)
            if (confining_is_within(secrets[i], folders[j]))
                return secrets[i];
    return NULL;
}

static void confining_list(struct confining_report *report, bool is_in_force, const char *what)
{
    char *list = is_in_force ? report->in_force : report->left_out;
    const size_t len = strlen(list);
    snprintf(list + len, CONFINING_LIST_BYTES - len, "%s%s", len > 0 ? ", " : "", what);
}

static void confining_describe(struct confining_report *report, const struct confinement *offered,
                               const struct node *node, const struct config_file *file)
{
    const unsigned abi = offered->landlock_abi;
    *report = (struct confining_report){.exposed = confining_find_exposed(node, file)};
    confining_list(report, offered->has_seccomp, "system calls");
    if (abi == CONFINE_ABI_FILES) {
        confining_list(report, true, "files of the gateway");
        confining_list(report, false, "files of the state workers");
    } else {
        confining_list(report, abi >= CONFINE_ABI_MOVES, "files");
    }
    confining_list(report, abi >= CONFINE_ABI_TCP, "TCP");
    confining_list(report, abi >= CONFINE_ABI_UNIX, "Unix sockets");
    if (report->in_force[0] == '\0')
        confining_list(report, true, "nothing");
    if (report->left_out[0] == '\0')
        confining_list(report, false, "nothing");
}

/* Many supported kernels lack the rules for sockets, so that alone is not worth a warning. */
static void confining_log(const struct confinement *offered, const struct node *node,
                          const struct config_file *file)
{
    struct confining_report report;
    confining_describe(&report, offered, node, file);
    if (offered->has_seccomp && offered->landlock_abi >= CONFINE_ABI_MOVES && !report.exposed)
        LOG_INFO("workers_confined", LOG_STR("in_force", report.in_force),
                 LOG_STR("left_out", report.left_out),
                 LOG_U64("landlock_abi", offered->landlock_abi));
    else
        LOG_WARN("confinement_incomplete", LOG_STR("in_force", report.in_force),
                 LOG_STR("left_out", report.left_out),
                 LOG_U64("landlock_abi", offered->landlock_abi),
                 LOG_STR("exposed", report.exposed ? report.exposed : "nothing"));
}

int confining_prepare(struct confining *confining, struct child *child, const struct node *node,
                      const struct config_file *file)
{
    child->is_confined = confining_applies(child, file);
    if (child->is_confined && !confining->is_known) {
        if (confine_probe(&confining->offered) != 0)
            return E_IO;
        confining->is_known = true;
        confining_log(&confining->offered, node, file);
    }
    child->confinement = child->is_confined ? confining->offered : (struct confinement){0};
    return 0;
}

/* ---- the status ---- */

static void confining_print_report(struct buf *out, const struct confinement *offered,
                                   const struct node *node, const struct config_file *file)
{
    struct confining_report report;
    confining_describe(&report, offered, node, file);
    buf_printf(out, "\n  in force: %s\n  left out: %s\n", report.in_force, report.left_out);
    if (report.exposed)
        buf_printf(out, "  exposed: %s; move it out of the node's directories\n", report.exposed);
}

void confining_print(struct buf *out, const struct confining *confining,
                     const struct child *children, unsigned count, const struct node *node,
                     const struct config_file *file)
{
    unsigned confined = 0, waiting = 0;
    for (unsigned i = 0; i < count; i++)
        if (children[i].is_confined && confining->is_known)
            buf_printf(out, "%s %s", confined++ == 0 ? "\nconfinement of" : "", children[i].name);
    if (confined > 0)
        confining_print_report(out, &confining->offered, node, file);
    for (unsigned i = 0; i < count; i++)
        if (!children[i].is_confined && confining_applies(&children[i], file))
            buf_printf(out, "%s %s", waiting++ == 0 ? "\nnot confined until their next start:" : "",
                       children[i].name);
    if (waiting > 0)
        buf_printf(out, "\n");
}
