/* confine_landlock.c - builds and enforces a Landlock ruleset; see landlock(7). */
#include "base/confine/confine_landlock.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/landlock.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/confine/confine.h"
#include "base/error.h"
#include "base/os/failpoint.h"
#include "base/os/memory.h"

/* The system's headers may know only ABI 1. */
#define ACCESS_OF_ABI_1 ((LANDLOCK_ACCESS_FS_MAKE_SYM << 1) - 1)
#define ACCESS_REFER (1ull << 13)
#define ACCESS_TRUNCATE (1ull << 14)
#define ACCESS_RESOLVE_UNIX (1ull << 16)
#define ACCESS_TCP_BIND_AND_CONNECT 3ull
#define SCOPE_ABSTRACT_UNIX_AND_SIGNAL 3ull

struct ruleset { /* an older kernel accepts it if the fields that it does not know are 0 */
    uint64_t handled_access_fs, handled_access_net, scoped;
};

/* Denied in the node's folders too. insid and raft would follow a link out of them. */
#define ACCESS_NEVER                                                                               \
    (LANDLOCK_ACCESS_FS_EXECUTE | LANDLOCK_ACCESS_FS_MAKE_SYM | LANDLOCK_ACCESS_FS_MAKE_CHAR |     \
     LANDLOCK_ACCESS_FS_MAKE_BLOCK | LANDLOCK_ACCESS_FS_MAKE_FIFO)

/* Landlock itself hides the memory, environment and descriptors of other processes in /proc. */
static const char *const confine_readable[] = {
    "/proc",
    "/sys/devices/system/cpu", /* for sysconf */
#ifdef __SANITIZE_ADDRESS__    /* the symbols for its reports */
    "/proc/self/exe",
    "/usr/lib",
#endif
};

unsigned confine_landlock_abi(void)
{
    const long abi = syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION);
    return abi > 0 ? (unsigned)abi : 0;
}

static struct ruleset confine_ruleset_of(unsigned abi)
{
    struct ruleset ruleset = {.handled_access_fs = ACCESS_OF_ABI_1};
    if (abi >= CONFINE_ABI_MOVES)
        ruleset.handled_access_fs |= ACCESS_REFER;
    if (abi >= CONFINE_ABI_TRUNCATE)
        ruleset.handled_access_fs |= ACCESS_TRUNCATE;
    if (abi >= CONFINE_ABI_TCP)
        ruleset.handled_access_net = ACCESS_TCP_BIND_AND_CONNECT;
    if (abi >= CONFINE_ABI_SCOPES)
        ruleset.scoped = SCOPE_ABSTRACT_UNIX_AND_SIGNAL;
    if (abi >= CONFINE_ABI_UNIX)
        ruleset.handled_access_fs |= ACCESS_RESOLVE_UNIX;
    return ruleset;
}

/* A path that the process cannot reach anyway needs no rule. */
static int confine_allow(int ruleset_fd, const char *path, int flags, uint64_t access)
{
    const struct landlock_path_beneath_attr rule = {
        .allowed_access = access, .parent_fd = open(path, O_PATH | O_CLOEXEC | flags)};
    if (rule.parent_fd < 0)
        return errno == ENOENT || errno == ENOTDIR || errno == EACCES || errno == ELOOP ? 0 : E_IO;
    const long failed =
        syscall(SYS_landlock_add_rule, ruleset_fd, LANDLOCK_RULE_PATH_BENEATH, &rule, 0);
    const int saved = errno;
    close(rule.parent_fd);
    errno = saved;
    return failed != 0 ? E_IO : 0;
}

/* The limits of all cgroups above the process count, so the rule is for the topmost one. */
static int confine_allow_cgroups(int ruleset_fd, struct cgroup_tree *tree)
{
    if (tree->leaf[0] == '\0')
        return 0;
    tree->leaf[tree->top_len] = '\0';
    return confine_allow(ruleset_fd, tree->leaf, 0, LANDLOCK_ACCESS_FS_READ_FILE);
}

static int confine_allow_kernel_files(int ruleset_fd)
{
    struct memory_places places;
    memory_find(&places, "");
    int error = confine_allow_cgroups(ruleset_fd, &places.v1);
    error = error != 0 ? error : confine_allow_cgroups(ruleset_fd, &places.v2);
    for (unsigned i = 0; i < sizeof(confine_readable) / sizeof(*confine_readable) && error == 0;
         i++)
        error = confine_allow(ruleset_fd, confine_readable[i], 0, LANDLOCK_ACCESS_FS_READ_FILE);
    return error;
}

static int confine_allow_failpoints(int ruleset_fd)
{
    char path[PATH_BYTES];
    int error = 0;
    for (unsigned i = 0; failpoint_file(i) && error == 0; i++) {
        snprintf(path, sizeof(path), "%s", failpoint_file(i));
        error = confine_allow(ruleset_fd, dirname(path), O_DIRECTORY,
                              LANDLOCK_ACCESS_FS_MAKE_REG | LANDLOCK_ACCESS_FS_WRITE_FILE);
    }
    return error;
}

int confine_landlock_apply(unsigned abi, const char *const *folders, unsigned count)
{
    const struct ruleset ruleset = confine_ruleset_of(abi);
    const int fd = (int)syscall(SYS_landlock_create_ruleset, &ruleset, sizeof(ruleset), 0);
    if (fd < 0)
        return E_IO;
    int error = confine_allow_kernel_files(fd);
    error = error != 0 ? error : confine_allow_failpoints(fd);
    for (unsigned i = 0; i < count && error == 0; i++)
        error =
            confine_allow(fd, folders[i], O_DIRECTORY, ruleset.handled_access_fs & ~ACCESS_NEVER);
    if (error == 0 && syscall(SYS_landlock_restrict_self, fd, 0) != 0)
        error = E_IO;
    const int saved = errno;
    close(fd);
    errno = saved;
    return error;
}
