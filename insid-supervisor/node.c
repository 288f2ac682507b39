/* node.c - folders, lock, board and listening sockets of a node. */
#include "insid-supervisor/node.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/model/proc.h"
#include "base/os/ballast.h"
#include "base/os/failpoint.h"
#include "base/os/memory.h"
#include "insid-supervisor/listen.h"
#include "shm/pages/board.h"
#include "shm/pages/metrics.h"
#include "shm/pages/rate.h"
#include "shm/pages/traffic.h"

#define NODE_DYING_MS 500      /* the wait for a killed insid to disappear */
#define NODE_LEFTOVER_MS 10000 /* the wait for its workers to disappear */
#define NODE_ALARM_US 50000    /* interval between checks of the time while waiting for a lock */

static void node_close(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

static int node_refuse(const char *what, const char *path)
{
    fprintf(stderr, "insid: %s %s: %s\n", what, path, strerror(errno));
    return E_IO;
}

static bool node_lacks_space(void)
{
    return errno == ENOSPC || errno == EDQUOT;
}

int node_check_paths(const struct config *config, const char *id, const char *config_name)
{
    struct node_paths paths;
    char url[PROC_LINK_BYTES];
    int error = path_of_node(&paths, config, id);
    if (error == E_IO)
        fprintf(stderr, "insid: cannot determine the working directory: %s\n", strerror(errno));
    else if (error != 0)
        fprintf(stderr,
                "insid: %s: dataDir, runDir or shmDir is too long: a path has at most %d bytes\n",
                config_name, PATH_BYTES - 1);
    else if ((error = proc_link_url(url, paths.run, PROC_STORAGE, PROC_GATEWAY,
                                    config_gateway_count(config) - 1)) != 0)
        fprintf(stderr,
                "insid: %s: '%s' is too long: the path of a socket in it has at most %d bytes; "
                "set runDir to a shorter path\n",
                config_name, paths.run, PATH_SOCKET_BYTES - 1);
    return error;
}

/* Refuses a folder of another user and makes it inaccessible to others, because everybody can
 * create folders in /dev/shm. */
static int node_make_private(const char *path)
{
    struct stat info;
    if (path_make_folder(path) != 0 || lstat(path, &info) != 0)
        return node_refuse("cannot create folder", path);
    if (!S_ISDIR(info.st_mode) || info.st_uid != geteuid()) {
        fprintf(stderr, "insid: %s belongs to another user\n", path);
        return E_IO;
    }
    if ((info.st_mode & 077) != 0 && chmod(path, 0700) != 0)
        return node_refuse("cannot chmod 0700", path);
    return 0;
}

/* Scripts read the pid file, so it does not follow the sockets from a deep dataDir to shmDir. */
static const char *node_pid_folder(const struct node *node, char space[PATH_JOIN_BYTES])
{
    return node->config->run_dir[0] ? node->paths.run : path_join(space, node->paths.data, "run");
}

static int node_make_folders(const struct node *node)
{
    char space[PATH_JOIN_BYTES];
    const struct node_paths *paths = &node->paths;
    const char *folders[] = {paths->log, paths->snapshots,    paths->run,
                             paths->shm, paths->volatile_map, node_pid_folder(node, space)};
    int error = 0;
    for (unsigned i = 0; i < sizeof(folders) / sizeof(folders[0]) && error == 0; i++)
        error = node_make_private(folders[i]);
    path_write_in_place(paths->log);
    return error;
}

/* Marks a node whose configuration has its variables replaced, before it has data. See
 * PATH_FILLED_IN. */
static int node_mark_filled_in(const struct node *node)
{
    char path[PATH_JOIN_BYTES];
    if (node->config->keeps_text)
        return 0;
    path_join(path, node->paths.data, PATH_FILLED_IN);
    int fd = open(path, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 && access(node->paths.log, F_OK) != 0)
        return node_refuse("cannot create", path);
    node_close(&fd); /* a node with data tries again at its next start */
    return 0;
}

static int node_open_lock(const struct node *node, const char *name, int *out)
{
    char path[PATH_JOIN_BYTES];
    path_join(path, node->paths.data, name);
    *out = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    return *out >= 0 ? 0 : node_refuse("cannot open", path);
}

static void node_on_alarm(int number)
{
    (void)number; /* the signal only has to interrupt flock */
}

/* Waits for the lock for at most limit_ms, then returns E_BUSY. The alarm repeats, because the
 * first one may come before flock sleeps. */
static int node_wait_lock(int fd, unsigned limit_ms)
{
    const struct sigaction interrupt = {.sa_handler = node_on_alarm};
    const struct itimerval each = {{0, NODE_ALARM_US}, {0, NODE_ALARM_US}},
                           never = {{0, 0}, {0, 0}};
    struct sigaction before;
    uint64_t give_up = clock_boot_ms() + limit_ms;
    CHECK(sigaction(SIGALRM, &interrupt, &before) == 0 && setitimer(ITIMER_REAL, &each, NULL) == 0);
    int result;
    do
        result = flock(fd, LOCK_EX);
    while (result != 0 && errno == EINTR && clock_boot_ms() < give_up);
    CHECK(setitimer(ITIMER_REAL, &never, NULL) == 0 && sigaction(SIGALRM, &before, NULL) == 0);
    return result == 0 ? 0 : E_BUSY;
}

/* The folder on tmpfs is named after the path of the data. Two containers with different data may
 * have the same path and share /dev/shm, so the folder needs its own lock. */
static int node_lock_shm(struct node *node)
{
    const char *path = node->paths.shm;
    int error = node_make_private(path);
    int fd = error != 0 ? -1 : open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
    if (error != 0 || fd < 0)
        return error != 0 ? error : node_refuse("cannot open", path);
    if (node_wait_lock(fd, NODE_DYING_MS) != 0) {
        fprintf(stderr, "insid: another insid uses %s; set shmDir to a different folder\n", path);
        close(fd);
        return E_BUSY;
    }
    node->shm_fd = fd;
    return 0;
}

static void node_report_busy(const struct node *node)
{
    char pid[32] = "";
    ssize_t len = pread(node->lock_fd, pid, sizeof(pid) - 1, 0);
    pid[len > 0 ? len : 0] = '\0';
    pid[strcspn(pid, "\n")] = '\0';
    fprintf(stderr, "insid: another insid (pid %s) already uses %s\n", pid[0] ? pid : "?",
            node->paths.data);
}

/* The kernel releases the lock when the file is closed, so a killed insid leaves none behind. But
 * it needs a moment to die, and so does a child that it was just starting. The file contains the
 * pid, for the error message of another insid. */
static int node_lock_own(struct node *node)
{
    char pid[32];
    int error = node_open_lock(node, "lock", &node->lock_fd);
    if (error != 0)
        return error;
    if (node_wait_lock(node->lock_fd, NODE_DYING_MS) != 0) {
        node_report_busy(node);
        return E_BUSY;
    }
    int len = snprintf(pid, sizeof(pid), "%ld\n", (long)getpid());
    /* Overwrite the old pid first: its block exists even if the disk is full. */
    if (pwrite(node->lock_fd, pid, (size_t)len, 0) != len || ftruncate(node->lock_fd, len) != 0)
        (void)!ftruncate(node->lock_fd, 0); /* other processes then print "?" for the pid */
    return 0;
}

/* Workers are killed together with their insid, but one may still be in a system call. */
static int node_lock_workers(struct node *node)
{
    int error = node_open_lock(node, "lock.workers", &node->workers_lock_fd);
    if (error == 0 && node_wait_lock(node->workers_lock_fd, NODE_LEFTOVER_MS) != 0) {
        fprintf(stderr, "insid: workers of a previous insid still use %s\n", node->paths.data);
        error = E_BUSY;
    }
    return error;
}

void node_unlock(struct node *node)
{
    node_close(&node->workers_lock_fd);
    node_close(&node->lock_fd);
}

void node_init(struct node *node, const struct config *config, const char *id)
{
    *node = (struct node){.config = config,
                          .self = config_find_node(config, id),
                          .lock_fd = -1,
                          .workers_lock_fd = -1,
                          .shm_fd = -1,
                          .backup_fd = -1,
                          .admin_fd = -1,
                          .gateway_count = config_gateway_count(config)};
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++)
        node->http_fds[i] = -1;
    CHECK(path_of_node(&node->paths, config, id) == 0); /* node_check_paths has checked the paths */
}

int node_lock(struct node *node, const struct config *config, const char *id)
{
    node_init(node, config, id);
    int error = node_make_private(node->paths.data);
    error = error != 0 ? error : node_lock_own(node);
    error = error != 0 ? error : node_lock_workers(node);
    if (error != 0)
        node_unlock(node);
    return error;
}

/* Removes the sockets of killed workers. The locks guarantee that nobody uses them. */
static void node_remove_sockets(const struct node *node)
{
    DIR *folder = opendir(node->paths.run);
    if (!folder)
        return;
    for (struct dirent *entry; (entry = readdir(folder));) {
        const char *ending = strrchr(entry->d_name, '.');
        if (ending && (strcmp(ending, ".sock") == 0 || strcmp(ending, ".bell") == 0))
            unlinkat(dirfd(folder), entry->d_name, 0);
    }
    closedir(folder);
}

static void node_pid_path(const struct node *node, char out[PATH_JOIN_BYTES])
{
    char space[PATH_JOIN_BYTES];
    path_join(out, node_pid_folder(node, space), "insid.pid");
}

static bool node_try_pid(const char *path)
{
    FILE *file = fopen(path, "we");
    if (!file)
        return false;
    bool is_written = fprintf(file, "%ld\n", (long)getpid()) > 0;
    return fclose(file) == 0 && is_written;
}

/* On a full disk the ballast provides space for the file. If even that fails, the node runs
 * without one. */
static int node_write_pid(const struct node *node)
{
    char path[PATH_JOIN_BYTES];
    node_pid_path(node, path);
    while (!node_try_pid(path)) {
        bool is_full = node_lacks_space();
        if (ballast_helps(path))
            continue;
        (void)node_refuse("cannot write", path);
        return is_full ? 0 : E_IO;
    }
    return 0;
}

void node_free_disk_space(const struct node *node)
{
    char path[PATH_JOIN_BYTES];
    uint64_t free_bytes;
    path_join(path, node->paths.run, "any.sock"); /* only its folder matters */
    errno = ENOSPC;
    if (path_space(node->paths.run, &free_bytes, NULL) == 0 && free_bytes < BALLAST_CRUMB_BYTES)
        (void)ballast_helps(path);
}

/* Raises the soft limit to the hard one, and returns that. */
static rlim_t node_raise_limit(int resource)
{
    struct rlimit limit;
    CHECK(getrlimit(resource, &limit) == 0);
    if (limit.rlim_cur < limit.rlim_max) {
        limit.rlim_cur = limit.rlim_max;
        CHECK(setrlimit(resource, &limit) == 0);
    }
    return limit.rlim_max;
}

/* With limits that are too low, no worker could open its map, and LMDB's errors do not name the
 * limit. */
static int node_raise_limits(void)
{
    const struct {
        int resource;
        rlim_t needed_bytes;
        const char *what, *how;
    } limits[] = {
        {RLIMIT_AS, (PROC_WORKER_COUNT + 1) * memory_map_bytes(), "address space of a process",
         "ulimit -v unlimited, or LimitAS=infinity in a systemd unit"},
        {RLIMIT_FSIZE, memory_map_bytes(), "size of a file",
         "ulimit -f unlimited, or LimitFSIZE=infinity in a systemd unit"},
    };
    (void)node_raise_limit(RLIMIT_NOFILE);
    for (unsigned i = 0; i < sizeof(limits) / sizeof(limits[0]); i++) {
        rlim_t limit = node_raise_limit(limits[i].resource);
        if (limit == RLIM_INFINITY || limit >= limits[i].needed_bytes)
            continue;
        fprintf(stderr,
                "insid: the %s is limited to %llu MiB, and a node needs %llu MiB, most of which "
                "stays unused; remove the limit: %s\n",
                limits[i].what, (unsigned long long)limit >> 20,
                (unsigned long long)limits[i].needed_bytes >> 20, limits[i].how);
        return E_IO;
    }
    return 0;
}

/* The kernel may release the lock of a killed gateway before it closes its listening sockets. */
static int node_open_sockets(struct node *node)
{
    int error = listen_open(&node->self->http, "httpBinding", node->http_fds, node->gateway_count,
                            NODE_DYING_MS);
    if (error == 0 && node->self->admin.host)
        error = listen_open(&node->self->admin, "adminBinding", &node->admin_fd, 1, NODE_DYING_MS);
    return error;
}

/* Shared pages on the disk are valid for one run only, but a killed insid leaves them behind. */
static void node_remove_disk_pages(const struct node *node)
{
    if (path_remove_tree(node->paths.disk_pages) != 0)
        (void)node_refuse("cannot remove", node->paths.disk_pages);
}

/* Opens the counters as each gateway will, which allocates their memory. Returns the file that
 * failed, with errno, or NULL. */
static const char *node_make_counters(const struct node *node)
{
    const struct node_paths *paths = &node->paths;
    struct rate *rate;
    struct subscriber_count *seats;
    struct traffic *traffic;

    (void)unlink(paths->rate); /* the files of a killed insid may have counted for other data */
    (void)unlink(paths->seats);
    (void)unlink(paths->traffic);
    if (rate_open(&rate, paths->rate) != 0)
        return paths->rate;
    rate_close(&rate);
    for (unsigned i = 0; i < node->gateway_count; i++) {
        if (subscriber_count_open(&seats, paths->seats, i) != 0)
            return paths->seats;
        int error = traffic_open(&traffic, paths->traffic, seats, i), saved = errno;
        traffic_close(&traffic);
        subscriber_count_close(&seats);
        errno = saved;
        if (error != 0)
            return paths->traffic;
    }
    return NULL;
}

/* Creates all shared pages, because the tmpfs may be full by the time that a worker starts. Returns
 * the file that failed, with errno, or NULL. */
static const char *node_make_pages(struct node *node)
{
    struct stat info;

    CHECK(path_of_node(&node->paths, node->config, node->self->id) == 0);
    if (board_create(node->paths.board) != 0 || stat(node->paths.board, &info) != 0)
        return node->paths.board;
    node->board_device = info.st_dev;
    node->board_inode = info.st_ino;
    FAILPOINT("board_made");
    if (metrics_create(node->paths.metrics, node->gateway_count) != 0 ||
        metrics_join(node->paths.metrics, PROC_SUPERVISOR, 0) != 0)
        return node->paths.metrics;
    return node_make_counters(node);
}

/* The maps of a killed insid may fill the tmpfs, and the workers would discard them anyway. If
 * others have filled it, the board and the other shared pages go to the data folder. */
static int node_place_pages(struct node *node)
{
    node_remove_disk_pages(node);
    const char *failed = node_make_pages(node);
    if (failed != NULL && node_lacks_space()) {
        for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
            (void)path_remove_tree(path_of_map(&node->paths, worker, false));
        failed = node_make_pages(node);
    }
    if (failed != NULL && node_lacks_space()) {
        LOG_WARN("board_on_disk", LOG_STR("folder", node->paths.disk_pages),
                 LOG_STR("reason", "the tmpfs is full"));
        if (node_make_private(node->paths.disk_pages) != 0)
            return E_IO;
        path_write_in_place(node->paths.disk_pages);
        failed = node_make_pages(node);
    }
    if (failed != NULL)
        return node_refuse("cannot create", failed);
    FAILPOINT("pages_placed");
    return 0;
}

bool node_has_board(const struct node *node)
{
    struct stat info;
    return stat(node->paths.board, &info) == 0 && info.st_dev == node->board_device &&
           info.st_ino == node->board_inode;
}

/* A folder that --resolve has changed only in part is neither the old node nor the new one. */
static int node_check_resolved(const struct node *node)
{
    const size_t len = strlen(PATH_RESOLVING);
    DIR *folder = opendir(node->paths.data);
    int error = 0;
    if (!folder)
        return node_refuse("cannot read", node->paths.data);
    errno = 0;
    for (const struct dirent *entry; error == 0 && (entry = readdir(folder));) {
        if (strncmp(entry->d_name, PATH_RESOLVING, len) != 0)
            continue;
        LOG_ERROR("resolve_unfinished", LOG_STR("choice", entry->d_name + len),
                  LOG_STR("reason", "insid --resolve was interrupted; repeat it"),
                  LOG_STR("help", PROC_DIAGNOSE_HELP));
        error = E_IO;
    }
    if (error == 0 && errno != 0)
        error = node_refuse("cannot read", node->paths.data);
    closedir(folder);
    return error;
}

int node_prepare_folder(const struct node *node)
{
    int error = node_check_resolved(node);
    error = error != 0 ? error : node_raise_limits();
    return error != 0 ? error : node_mark_filled_in(node);
}

int node_prepare(struct node *node)
{
    ballast_use(node->paths.ballast);
    int error = node_prepare_folder(node);
    error = error != 0 ? error : node_lock_shm(node);
    error = error != 0 ? error : node_place_pages(node);
    error = error != 0 ? error : node_make_folders(node);
    error = error != 0 ? error : node_write_pid(node);
    error = error != 0 ? error : node_open_sockets(node);
    if (error != 0)
        node_release(node);
    else
        node_remove_sockets(node);
    return error;
}

void node_release(struct node *node)
{
    char pid[PATH_JOIN_BYTES];
    listen_close(node->http_fds, LIMIT_GATEWAYS);
    listen_close(&node->admin_fd, 1);
    if (node->shm_fd >= 0 && path_remove_tree(node->paths.shm) != 0)
        fprintf(stderr, "insid: cannot remove %s: %s\n", node->paths.shm, strerror(errno));
    if (node->shm_fd >= 0) { /* without that lock, the sockets may be those of another insid */
        node_remove_disk_pages(node);
        node_remove_sockets(node);
    }
    node_close(&node->shm_fd);
    node_pid_path(node, pid);
    unlink(pid);
    node_unlock(node);
}
