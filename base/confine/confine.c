/* confine.c - probes and applies the two mechanisms. */
#include "base/confine/confine.h"

#include <errno.h>
#include <linux/capability.h>
#include <openssl/crypto.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/confine/confine_landlock.h"
#include "base/confine/confine_seccomp.h"
#include "base/error.h"

/* A node that runs as root may rely on the first three for its files and their disk space. The
 * last is harmless, and keeping it spares a service the call of capset, which its unit may forbid.
 */
#define CONFINE_CAPABILITIES                                                                       \
    (1u << CAP_DAC_OVERRIDE | 1u << CAP_FOWNER | 1u << CAP_SYS_RESOURCE |                          \
     1u << CAP_NET_BIND_SERVICE)

/* Both mechanisms require no_new_privs. Root's other capabilities would lead around them. */
static int confine_drop_privileges(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct held[_LINUX_CAPABILITY_U32S_3] = {0};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || syscall(SYS_capget, &header, held) != 0)
        return E_IO;
    if ((held[0].permitted & ~CONFINE_CAPABILITIES) == 0 && held[1].permitted == 0)
        return 0;
    const struct __user_cap_data_struct kept[_LINUX_CAPABILITY_U32S_3] = {
        {.effective = held[0].effective & CONFINE_CAPABILITIES,
         .permitted = held[0].permitted & CONFINE_CAPABILITIES}};
    return syscall(SYS_capset, &header, kept) == 0 ? 0 : E_IO;
}

/* ---- the probe ---- */

static unsigned confine_try_landlock(void)
{
    const unsigned abi = confine_landlock_abi();
    return abi > 0 && confine_landlock_apply(abi, NULL, 0) == 0 ? abi : 0;
}

static unsigned confine_try_seccomp(void)
{
    return confine_seccomp_apply(PROC_GATEWAY) == 0;
}

/* out gets what the attempt returns in a child process, or 0 if that is killed. */
static int confine_try(unsigned (*attempt)(void), unsigned *out)
{
    int status;
    const pid_t pid = fork();
    if (pid < 0)
        return E_IO;
    if (pid == 0)
        _exit(confine_drop_privileges() == 0 ? (int)attempt() : 0);
    if (TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) < 0)
        return E_IO;
    *out = WIFEXITED(status) ? (unsigned)WEXITSTATUS(status) : 0;
    return 0;
}

int confine_probe(struct confinement *out)
{
    const char *highest = getenv("INSI_TEST_LANDLOCK_ABI");
    unsigned abi, has_seccomp;
    if (confine_try(confine_try_landlock, &abi) != 0 ||
        confine_try(confine_try_seccomp, &has_seccomp) != 0)
        return E_IO;
    if (highest)
        abi = MIN(abi, (unsigned)strtoul(highest, NULL, 10));
    *out = (struct confinement){.landlock_abi = abi, .has_seccomp = has_seccomp != 0};
    return 0;
}

/* ---- a worker ---- */

/* The folders of maps count by themselves, because an operator may have made them links to another
 * disk. The others are never links: insid refuses that. */
void confine_folders(const struct node_paths *paths, const char *out[CONFINE_FOLDERS])
{
    *out++ = paths->data;
    *out++ = paths->shm;
    *out++ = paths->run;
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        *out++ = path_of_map(paths, worker, true);
}

static int confine_files(unsigned abi, const struct node_paths *paths)
{
    const char *folders[CONFINE_FOLDERS];
    /* These read their files at their first use: the time zone, openssl.cnf and its providers. */
    tzset();
    (void)OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL);
    /* If somebody has emptied shmDir, a confined worker could not create its folder again. */
    (void)path_make_folder(paths->shm);
    confine_folders(paths, folders);
    return confine_landlock_apply(abi, folders, CONFINE_FOLDERS);
}

int confine_apply(const struct confinement *confinement, enum proc proc,
                  const struct node_paths *paths)
{
    /* State workers move a new map from its staging folder into place. */
    const unsigned lowest_abi = proc == PROC_GATEWAY ? CONFINE_ABI_FILES : CONFINE_ABI_MOVES;
    const bool has_landlock = confinement->landlock_abi >= lowest_abi;
    if (!has_landlock && !confinement->has_seccomp)
        return 0;
    int error = confine_drop_privileges();
    if (error == 0 && has_landlock)
        error = confine_files(confinement->landlock_abi, paths);
    if (error == 0 && confinement->has_seccomp)
        error = confine_seccomp_apply(proc);
    return error;
}
