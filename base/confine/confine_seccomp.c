/* confine_seccomp.c - a deny-list of system calls, as a BPF program; see seccomp(2).
 *
 * An allow-list would break whenever a library begins to use another call. Calls that need a
 * capability are not listed, because the worker has dropped those.
 */
#include "base/confine/confine_seccomp.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <linux/sockios.h>
#include <sched.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"

#if defined(__x86_64__) && defined(__LP64__)
#define FILTER_ARCH AUDIT_ARCH_X86_64
#elif defined(__AARCH64EL__) && defined(__LP64__)
#define FILTER_ARCH AUDIT_ARCH_AARCH64
#endif

#ifdef FILTER_ARCH

#define FILTER_STEPS_MAX 384
/* The list covers the calls of Linux 6.4. Later ones, and those of x32, seem not to exist. */
#define FILTER_LAST_CALL 450

/* BPF reads 32 bits at a time, and both processors are little-endian. */
#define LOW(argument) (offsetof(struct seccomp_data, args) + (argument) * sizeof(uint64_t))
#define HIGH(argument) (LOW(argument) + sizeof(uint32_t))
#define ALL_BITS UINT32_MAX

struct filter {
    struct sock_filter steps[FILTER_STEPS_MAX];
    unsigned short count;
};

enum filter_when { IF_EQUAL, UNLESS_EQUAL };

// clang-format off
static const uint32_t filter_denied[] = {
    /* programs */
    SYS_execve, SYS_execveat,
    /* other processes */
    SYS_ptrace, SYS_process_vm_readv, SYS_process_vm_writev, SYS_process_madvise, SYS_tkill,
    SYS_rt_sigqueueinfo, SYS_rt_tgsigqueueinfo, SYS_pidfd_getfd, SYS_pidfd_send_signal,
    /* what the processes of a user share outside the file system */
    SYS_shmget, SYS_shmat, SYS_shmctl, SYS_msgget, SYS_msgsnd, SYS_msgrcv, SYS_msgctl, SYS_semget,
    SYS_semop, SYS_semtimedop, SYS_semctl, SYS_mq_open, SYS_mq_unlink, SYS_add_key,
    SYS_request_key, SYS_keyctl,
    /* changes of files that Landlock does not check, or only from ABI 3 on */
    SYS_truncate, SYS_fchownat, SYS_setxattr, SYS_lsetxattr, SYS_removexattr, SYS_lremovexattr,
    /* ways around this filter, and large parts of the kernel that no worker needs */
    SYS_io_uring_setup, SYS_unshare, SYS_setns, SYS_bpf, SYS_perf_event_open, SYS_userfaultfd,
#ifdef __x86_64__ /* older forms */
    SYS_fork, SYS_vfork, SYS_chown, SYS_lchown, SYS_utime, SYS_utimes, SYS_futimesat,
#endif
};

/* State workers need these for the sockets of their links. A gateway only dials. */
static const uint32_t filter_denied_to_gateway[] = {
    SYS_bind, SYS_listen, SYS_fchmodat,
#ifdef __x86_64__
    SYS_chmod,
#endif
};
// clang-format on

/* ---- steps ---- */

static void filter_add(struct filter *filter, uint16_t code, uint32_t operand, uint8_t skip_if_true,
                       uint8_t skip_if_false)
{
    CHECK(filter->count < FILTER_STEPS_MAX);
    filter->steps[filter->count++] =
        (struct sock_filter){code, skip_if_true, skip_if_false, operand};
}

static void filter_load(struct filter *filter, size_t offset)
{
    filter_add(filter, BPF_LD | BPF_W | BPF_ABS, (uint32_t)offset, 0, 0);
}

static void filter_fail(struct filter *filter, uint32_t error_number)
{
    filter_add(filter, BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error_number, 0, 0);
}

/* Between two rules, the accumulator has the number of the call. */
static void filter_deny(struct filter *filter, uint32_t call, uint32_t error_number)
{
    filter_add(filter, BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1);
    filter_fail(filter, error_number);
}

static void filter_allow(struct filter *filter, uint32_t call)
{
    filter_add(filter, BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1);
    filter_add(filter, BPF_RET | BPF_K, SECCOMP_RET_ALLOW, 0, 0);
}

/* Denies the call depending on how the masked word of its arguments compares with the value. */
static void filter_deny_when(struct filter *filter, uint32_t call, size_t word, uint32_t mask,
                             enum filter_when when, uint32_t value)
{
    filter_add(filter, BPF_JMP | BPF_JEQ | BPF_K, call, 0, 5);
    filter_load(filter, word);
    filter_add(filter, BPF_ALU | BPF_AND | BPF_K, mask, 0, 0);
    filter_add(filter, BPF_JMP | BPF_JEQ | BPF_K, value, when == UNLESS_EQUAL, when == IF_EQUAL);
    filter_fail(filter, EPERM);
    filter_load(filter, offsetof(struct seccomp_data, nr));
}

/* ---- rules ---- */

/* Libraries fall back to an older call after ENOSYS. */
static void filter_hide_unchecked_calls(struct filter *filter)
{
    filter_load(filter, offsetof(struct seccomp_data, arch));
    filter_add(filter, BPF_JMP | BPF_JEQ | BPF_K, FILTER_ARCH, 1, 0);
    filter_fail(filter, ENOSYS);
    filter_load(filter, offsetof(struct seccomp_data, nr));
    filter_add(filter, BPF_JMP | BPF_JGT | BPF_K, FILTER_LAST_CALL, 0, 1);
    filter_fail(filter, ENOSYS);
    filter_deny(filter, SYS_clone3, ENOSYS); /* a filter cannot read the flags of these two */
    filter_deny(filter, SYS_openat2, ENOSYS);
}

static void filter_guard_processes(struct filter *filter)
{
    const uint32_t self = (uint32_t)getpid();
    filter_deny_when(filter, SYS_clone, LOW(0), CLONE_THREAD, IF_EQUAL, 0);
    filter_deny_when(filter, SYS_kill, LOW(0), ALL_BITS, UNLESS_EQUAL, self);
    filter_deny_when(filter, SYS_tgkill, LOW(0), ALL_BITS, UNLESS_EQUAL, self);
    filter_deny_when(filter, SYS_prlimit64, LOW(0), ALL_BITS, UNLESS_EQUAL, 0);
    /* The owner of a descriptor gets signals. */
    filter_deny_when(filter, SYS_fcntl, LOW(1), ALL_BITS, IF_EQUAL, F_SETOWN);
    filter_deny_when(filter, SYS_fcntl, LOW(1), ALL_BITS, IF_EQUAL, F_SETOWN_EX);
    filter_deny_when(filter, SYS_ioctl, LOW(1), ALL_BITS, IF_EQUAL, FIOSETOWN);
    filter_deny_when(filter, SYS_ioctl, LOW(1), ALL_BITS, IF_EQUAL, SIOCSPGRP);
    /* The log may go to a terminal, and these type into its shell. */
    filter_deny_when(filter, SYS_ioctl, LOW(1), ALL_BITS, IF_EQUAL, TIOCSTI);
    filter_deny_when(filter, SYS_ioctl, LOW(1), ALL_BITS, IF_EQUAL, TIOCLINUX);
}

/* The kernel skips the filter for a call that is allowed whatever its arguments are. Of the others,
 * only sendmsg and sendto are frequent, so these rules come first, and end the filter for them. */
static void filter_guard_network(struct filter *filter)
{
    /* TCP Fast Open connects a socket, and Landlock misses that before Linux 7.2. */
    filter_deny_when(filter, SYS_sendmsg, LOW(2), MSG_FASTOPEN, UNLESS_EQUAL, 0);
    filter_allow(filter, SYS_sendmsg);
    filter_deny_when(filter, SYS_sendto, LOW(3), MSG_FASTOPEN, UNLESS_EQUAL, 0);
    filter_allow(filter, SYS_sendto);
    filter_deny_when(filter, SYS_sendmmsg, LOW(3), MSG_FASTOPEN, UNLESS_EQUAL, 0);
    filter_deny_when(filter, SYS_socket, LOW(0), ALL_BITS, UNLESS_EQUAL, AF_UNIX);
    filter_deny_when(filter, SYS_socketpair, LOW(0), ALL_BITS, UNLESS_EQUAL, AF_UNIX);
}

static void filter_guard_files(struct filter *filter)
{
    /* Landlock lets any file be opened for neither reading nor writing. */
    filter_deny_when(filter, SYS_openat, LOW(2), O_ACCMODE, IF_EQUAL, O_ACCMODE);
#ifdef __x86_64__
    filter_deny_when(filter, SYS_open, LOW(1), O_ACCMODE, IF_EQUAL, O_ACCMODE);
#endif
    /* Without a path, this is futimens. */
    filter_deny_when(filter, SYS_utimensat, LOW(1), ALL_BITS, UNLESS_EQUAL, 0);
    filter_deny_when(filter, SYS_utimensat, HIGH(1), ALL_BITS, UNLESS_EQUAL, 0);
}

int confine_seccomp_apply(enum proc proc)
{
    struct filter filter = {0};
    filter_hide_unchecked_calls(&filter);
    filter_guard_network(&filter);
    for (size_t i = 0; i < sizeof(filter_denied) / sizeof(uint32_t); i++)
        filter_deny(&filter, filter_denied[i], EPERM);
    if (proc == PROC_GATEWAY)
        for (size_t i = 0; i < sizeof(filter_denied_to_gateway) / sizeof(uint32_t); i++)
            filter_deny(&filter, filter_denied_to_gateway[i], EPERM);
    filter_guard_processes(&filter);
    filter_guard_files(&filter);
    filter_add(&filter, BPF_RET | BPF_K, SECCOMP_RET_ALLOW, 0, 0);
    /* Not seccomp(2), which systemd 252 leaves out of @system-service. */
    const struct sock_fprog program = {.len = filter.count, .filter = filter.steps};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program, 0, 0) == 0 ? 0 : E_IO;
}

#else

int confine_seccomp_apply(enum proc)
{
    errno = ENOSYS;
    return E_IO;
}

#endif
