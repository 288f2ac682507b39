/* folder.c - the owner sends the keeper pids over a socket, whose end tells that the owner is done.
 * The keeper sends one byte if space has run short. */
#include "base/temporary/folder.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/backup/rescue_space.h"
#include "base/clock.h"
#include "base/error.h"

#define FOLDER_POLL_MS 10
#define FOLDER_MARGIN_BYTES (32u << 20) /* what a fast disk takes between two polls */
#define FOLDER_FLOOR_POLLS 50           /* polls between two searches for nodes */
#define FOLDER_LOCK_MS 1000   /* the wait for the keeper of an owner that has just ended */
#define FOLDER_DYING_MS 10000 /* the wait for killed processes to disappear */

#define FOLDER_TESTS_NAME "insi-test."
#define FOLDER_TESTS_RANDOM "XXXXXX"
#define FOLDER_TESTS_LOG "insi-temporary-node.log" /* no folder of the user has such a file */
#define FOLDER_TESTS_MEMORY "/dev/shm"
#define FOLDER_TESTS_MEMORY_BYTES (1u << 30)

static int folder_init(struct temporary_folder *folder, const struct config *production)
{
    const bool has_run = production->run_dir[0] != '\0';
    char run[PATH_BYTES];
    *folder = (struct temporary_folder){.lock_fd = -1, .keeper_fd = -1};
    int error = path_absolute(folder->parent, production->data_dir);
    error = error != 0 ? error : path_set(folder->path, folder->parent, TEMPORARY_FOLDER);
    error = error != 0 ? error : path_set(folder->log, folder->path, "log");
    /* The paths of sockets are short, so these must hardly be longer than production's. */
    error = error != 0 ? error : path_absolute(run, has_run ? production->run_dir : folder->parent);
    error = error != 0 ? error : path_set(folder->run, run, has_run ? "+" : TEMPORARY_FOLDER);
    if (error == E_TOO_LARGE)
        errno = ENAMETOOLONG;
    return error != 0 ? E_IO : 0;
}

static int folder_init_for_tests(struct temporary_folder *folder, const char *parent,
                                 const char *name)
{
    *folder = (struct temporary_folder){.is_for_tests = true, .lock_fd = -1, .keeper_fd = -1};
    int error = path_absolute(folder->parent, parent);
    error = error != 0 ? error : path_set(folder->path, folder->parent, name);
    error = error != 0 ? error : path_set(folder->run, folder->parent, name);
    error = error != 0 ? error : path_set(folder->log, folder->path, FOLDER_TESTS_LOG);
    if (error == E_TOO_LARGE)
        errno = ENAMETOOLONG;
    return error != 0 ? E_IO : 0;
}

/* Returns a locked descriptor, or -1 with errno, which is EWOULDBLOCK if the time is over. */
static int folder_open_locked(const char *path, int flags, uint64_t wait_ms)
{
    const uint64_t deadline_ms = clock_boot_ms() + wait_ms;
    const int fd = open(path, flags | O_CLOEXEC, 0600);
    while (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0) {
        if (errno != EWOULDBLOCK || clock_boot_ms() >= deadline_ms) {
            close(fd);
            return -1;
        }
        (void)poll(NULL, 0, FOLDER_POLL_MS);
    }
    return fd;
}

/* All processes of the node inherit this descriptor, so its lock ends with the last of them. */
int temporary_folder_begin_log(const struct temporary_folder *folder)
{
    const int fd = folder_open_locked(folder->log, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW,
                                      FOLDER_DYING_MS);
    if (fd < 0 || ftruncate(fd, 0) == 0)
        return fd;
    close(fd);
    return -1;
}

/* A process that still runs could create its folders again. */
static int folder_remove(const struct temporary_folder *folder)
{
    const int fd = folder_open_locked(folder->log, O_RDONLY | O_NOFOLLOW, FOLDER_DYING_MS);
    if (fd >= 0)
        close(fd);
    const int error = path_remove_tree(folder->path);
    return error != 0 ? error : path_remove_tree(folder->run);
}

/* ---- the keeper ---- */

static void folder_watch(const struct temporary_folder *folder, int fd)
{
    struct pollfd owner = {.fd = fd, .events = POLLIN};
    uint64_t floor = 0, free_bytes;
    pid_t child = 0;
    for (unsigned polls = 0;; polls++) {
        while (poll(&owner, 1, FOLDER_POLL_MS) > 0)
            if (recv(fd, &child, sizeof(child), 0) != sizeof(child))
                return;
        if (polls % FOLDER_FLOOR_POLLS == 0)
            floor = rescue_space_floor(folder->path) + FOLDER_MARGIN_BYTES;
        if (child > 0 && path_space(folder->path, &free_bytes, NULL) == 0 && free_bytes < floor) {
            (void)send(fd, "", 1, MSG_NOSIGNAL);
            (void)kill(child, SIGKILL);
            return;
        }
    }
}

static void folder_await_owner(int fd)
{
    pid_t child;
    while (recv(fd, &child, sizeof(child), 0) > 0)
        continue;
}

/* It keeps only the socket and the lock, so that no reader of the owner's output waits for it. */
[[noreturn]] static void folder_keep(const struct temporary_folder *folder, int fd)
{
    sigset_t all;
    sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    (void)setsid();
    close(folder->keeper_fd);
    if (dup2(fd, STDIN_FILENO) < 0 || dup2(folder->lock_fd, STDOUT_FILENO) < 0)
        _exit(1);
    closefrom(STDERR_FILENO);
    if (folder->is_for_tests)
        folder_await_owner(STDIN_FILENO);
    else
        folder_watch(folder, STDIN_FILENO);
    const int error = folder_remove(folder);
    if (folder->has_made_parent) /* a node may need to create it as another user */
        (void)rmdir(folder->parent);
    _exit(error != 0);
}

void temporary_folder_guard(const struct temporary_folder *folder, pid_t child)
{
    (void)send(folder->keeper_fd, &child, sizeof(child), MSG_NOSIGNAL | MSG_DONTWAIT);
}

bool temporary_folder_lacked_space(const struct temporary_folder *folder)
{
    char byte;
    return recv(folder->keeper_fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 1;
}

/* ---- the owner ---- */

static int folder_start_keeper(struct temporary_folder *folder)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return E_IO;
    folder->keeper_fd = ends[0];
    folder->keeper = fork();
    if (folder->keeper == 0)
        folder_keep(folder, ends[1]);
    close(ends[1]);
    return folder->keeper > 0 ? 0 : E_IO;
}

int temporary_folder_open(struct temporary_folder *folder, const struct config *production)
{
    if (folder_init(folder, production) != 0)
        return E_IO;
    folder->has_made_parent = access(folder->parent, F_OK) != 0;
    if (path_make_folder(folder->parent) != 0)
        return E_IO;
    folder->lock_fd = folder_open_locked(folder->parent, O_RDONLY, FOLDER_LOCK_MS);
    if (folder->lock_fd < 0)
        return errno == EWOULDBLOCK ? E_BUSY : E_IO;
    if (folder_remove(folder) != 0 || mkdir(folder->path, 0700) != 0)
        return E_IO;
    return folder_start_keeper(folder);
}

/* A folder without the log is the user's own, or its owner is about to take its lock. */
static void folder_sweep_test(const char *parent, const char *name)
{
    struct temporary_folder folder;
    struct stat info;
    if (folder_init_for_tests(&folder, parent, name) != 0 || lstat(folder.path, &info) != 0 ||
        info.st_mode != (S_IFDIR | 0700) || info.st_uid != geteuid() ||
        access(folder.log, F_OK) != 0)
        return;
    folder.lock_fd = folder_open_locked(folder.path, O_RDONLY, 0);
    (void)temporary_folder_close(&folder);
}

/* An editor or a CI runner may kill a whole tree of processes, and so the keeper too. */
static void folder_sweep_tests(const char *parent)
{
    DIR *listing = opendir(parent);
    if (!listing)
        return;
    for (const struct dirent *entry; (entry = readdir(listing)) != NULL;)
        if (strlen(entry->d_name) == strlen(FOLDER_TESTS_NAME FOLDER_TESTS_RANDOM) &&
            strncmp(entry->d_name, FOLDER_TESTS_NAME, strlen(FOLDER_TESTS_NAME)) == 0)
            folder_sweep_test(parent, entry->d_name);
    closedir(listing);
}

static const char *folder_choose_place_for_tests(void)
{
    const char *tmpdir = getenv("TMPDIR");
    uint64_t free_bytes;
    if (access(FOLDER_TESTS_MEMORY, W_OK) == 0 &&
        path_space(FOLDER_TESTS_MEMORY, &free_bytes, NULL) == 0 &&
        free_bytes >= FOLDER_TESTS_MEMORY_BYTES)
        return FOLDER_TESTS_MEMORY;
    return tmpdir && tmpdir[0] ? tmpdir : "/tmp";
}

int temporary_folder_open_for_tests(struct temporary_folder *folder)
{
    const char *parent = folder_choose_place_for_tests();
    struct temporary_folder pattern;
    folder_sweep_tests(parent);
    const int error =
        folder_init_for_tests(&pattern, parent, FOLDER_TESTS_NAME FOLDER_TESTS_RANDOM);
    *folder = pattern;
    if (error != 0 || !mkdtemp(pattern.path) ||
        folder_init_for_tests(folder, parent, strrchr(pattern.path, '/') + 1) != 0)
        return E_IO;
    folder->lock_fd = folder_open_locked(folder->path, O_RDONLY, 0);
    if (folder->lock_fd >= 0)
        return folder_start_keeper(folder);
    const int reason = errno;
    (void)rmdir(folder->path);
    errno = reason;
    return E_IO;
}

int temporary_folder_close(struct temporary_folder *folder)
{
    if (folder->lock_fd < 0)
        return 0;
    if (folder->keeper_fd >= 0)
        close(folder->keeper_fd);
    if (folder->keeper > 0)
        (void)TEMP_FAILURE_RETRY(waitpid(folder->keeper, NULL, 0));
    const int error = folder_remove(folder); /* somebody may have killed the keeper */
    close(folder->lock_fd);
    folder->lock_fd = folder->keeper_fd = -1;
    return error;
}

void temporary_folder_sweep(const struct config *production)
{
    struct temporary_folder folder;
    if (folder_init(&folder, production) != 0 || access(folder.path, F_OK) != 0)
        return;
    folder.lock_fd = folder_open_locked(folder.parent, O_RDONLY, 0);
    if (folder.lock_fd < 0)
        return;
    if (temporary_folder_close(&folder) == 0)
        LOG_INFO("undo_folder_removed", LOG_STR("folder", folder.path));
    else
        LOG_WARN("undo_folder_left", LOG_STR("folder", folder.path), LOG_ERRNO(errno));
}
