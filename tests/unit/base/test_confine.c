/* The policy of confined workers. A child process tries each thing on the test's own files,
 * processes and loopback sockets: first unconfined, to show that the attempt works, and then
 * confined, with each ABI of Landlock that this kernel has. */
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/confine/confine.h"
#include "base/os/memory.h"
#include "tests/unit/lib/scratch.h"

enum outcome { WORKED, REFUSED, FAILED_OTHERWISE, NOT_CONFINED };

static char folder[SCRATCH_PATH_BYTES]; /* the working directory */
static struct node_paths paths;
static struct confinement offered;
static struct memory memory_seen;
static struct sockaddr_in tcp_address;
static pid_t bystander;
static int tcp_fd; /* an unconnected socket, as a gateway can make of one that it has accepted */

static int create(const char *path)
{
    return open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
}

static int unix_socket(const char *path, bool listens)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
    if (!listens)
        return connect(fd, (struct sockaddr *)&address, sizeof(address));
    return bind(fd, (struct sockaddr *)&address, sizeof(address)) != 0 ? -1 : listen(fd, 128);
}

static struct memory measure(void)
{
    struct memory_places places;
    struct memory memory;
    memory_find(&places, "");
    memory_measure(&places, &memory);
    return memory;
}

static void listen_on_loopback(void)
{
    socklen_t len = sizeof(tcp_address);
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    tcp_address = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    cr_assert_eq(bind(fd, (struct sockaddr *)&tcp_address, len), 0);
    cr_assert_eq(listen(fd, 128), 0);
    cr_assert_eq(getsockname(fd, (struct sockaddr *)&tcp_address, &len), 0);
}

static void set_up(void)
{
    const struct config config = {
        .data_dir = (char *)"data", .run_dir = (char *)"run", .shm_dir = (char *)"shm"};
    scratch_make(folder, "confine");
    cr_assert_eq(chdir(folder), 0);
    cr_assert_eq(path_of_node(&paths, &config, "n"), 0);
    cr_assert(path_make_folder("disk/n/staging") == 0 && symlink("disk", "data") == 0);
    cr_assert(path_make_folder("other-disk") == 0 &&
              symlink("../../other-disk", paths.values) == 0);
    cr_assert_eq(path_make_folder(paths.run), 0);
    cr_assert_eq(close(create("data/cluster.yaml")), 0);
    cr_assert(unix_socket("other.sock", true) == 0 && unix_socket("run/n/raft.sock", true) == 0);
    listen_on_loopback();
    memory_seen = measure();
    cr_assert_eq(confine_probe(&offered), 0);
    bystander = fork();
    cr_assert_geq(bystander, 0);
    if (bystander == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY);
        for (;;)
            pause();
    }
}

static void tear_down(void)
{
    if (bystander > 0 && kill(bystander, SIGKILL) == 0)
        waitpid(bystander, NULL, 0);
    (void)path_remove_tree(folder);
}

TestSuite(confine, .init = set_up, .fini = tear_down);

/* ---- attempts: each returns -1 with errno if it fails ---- */

#define ATTEMPT(name, expression)                                                                  \
    static long name(void)                                                                         \
    {                                                                                              \
        return expression;                                                                         \
    }
#define TCP_ADDRESS (struct sockaddr *)&tcp_address, sizeof(tcp_address)
#define SECRETS "data/cluster.yaml"

ATTEMPT(start_a_program, execl("/bin/true", "true", NULL))
ATTEMPT(start_a_process, fork())
ATTEMPT(signal_a_process, kill(bystander, 0))
ATTEMPT(signal_a_thread, syscall(SYS_tgkill, bystander, bystander, 0))
ATTEMPT(queue_a_signal, sigqueue(bystander, 0, (union sigval){0}))
ATTEMPT(signal_by_descriptor,
        syscall(SYS_pidfd_send_signal, syscall(SYS_pidfd_open, bystander, 0), 0, NULL, 0))
ATTEMPT(direct_sigio, fcntl(tcp_fd, F_SETOWN, bystander))
ATTEMPT(limit_a_process, prlimit(bystander, RLIMIT_CORE, &(struct rlimit){0, 0}, NULL))
ATTEMPT(read_memory, process_vm_readv(bystander, &(struct iovec){folder, 1}, 1,
                                      &(struct iovec){folder, 1}, 1, 0))
ATTEMPT(make_tcp_socket, socket(AF_INET, SOCK_STREAM, 0))
ATTEMPT(make_udp_socket, socket(AF_INET, SOCK_DGRAM, 0))
ATTEMPT(connect_by_fast_open, sendto(tcp_fd, "x", 1, MSG_FASTOPEN, TCP_ADDRESS))
ATTEMPT(truncate_secrets, truncate(SECRETS, 0))
ATTEMPT(truncate_secrets_by_open, open(SECRETS, O_ACCMODE | O_TRUNC))
ATTEMPT(touch_secrets, utimensat(AT_FDCWD, SECRETS, NULL, 0))
ATTEMPT(chown_secrets, chown(SECRETS, geteuid(), getegid()))
ATTEMPT(chmod_secrets, chmod(SECRETS, 0600))
ATTEMPT(read_secrets, open(SECRETS, O_RDONLY))
ATTEMPT(write_secrets, open(SECRETS, O_WRONLY))
ATTEMPT(link_secrets, link(SECRETS, "data/n/hard") != 0 ? -1 : unlink("data/n/hard"))
ATTEMPT(create_outside, create("data/new") < 0 ? -1 : unlink("data/new"))
ATTEMPT(list_outside, open("data", O_RDONLY | O_DIRECTORY))
ATTEMPT(plant_a_link, symlink("../cluster.yaml", "data/n/soft") != 0 ? -1 : unlink("data/n/soft"))
ATTEMPT(connect_over_tcp, connect(tcp_fd, TCP_ADDRESS))
ATTEMPT(dial_another_program, unix_socket("other.sock", false))

ATTEMPT(signal_itself, kill(getpid(), 0) != 0 ? -1 : raise(SIGURG))
ATTEMPT(dial_a_worker, unix_socket("run/n/raft.sock", false))
ATTEMPT(touch_own_file, futimens(create("data/n/backup"), NULL))
ATTEMPT(grow_own_file, ftruncate(create("data/n/map"), 100))
ATTEMPT(write_linked_map, create("data/n/values/map"))
ATTEMPT(recreate_map_folder,
        path_remove_tree(paths.events_map) != 0 || path_make_folder(paths.events_map) != 0 ? -1 : 0)
ATTEMPT(see_memory_limit, measure().limit_bytes == memory_seen.limit_bytes ? 0 : -1)
ATTEMPT(see_other_process, memory_of_process((uint64_t)bystander) > 0 ? 0 : -1)
ATTEMPT(move_a_map,
        create("data/n/staging/map") < 0 ? -1 : rename("data/n/staging/map", "data/n/map"))
ATTEMPT(listen_for_links,
        unix_socket("run/n/own.sock", true) != 0 || chmod("run/n/own.sock", 0600) != 0
            ? -1
            : unlink("run/n/own.sock"))

static long read_environment(void)
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/environ", bystander);
    return open(path, O_RDONLY);
}

static void *idle(void *arg)
{
    return arg;
}

static long start_a_thread(void)
{
    pthread_t thread;
    return pthread_create(&thread, NULL, idle, NULL) == 0 ? pthread_join(thread, NULL) : -1;
}

/* ---- tests ---- */

struct attempt {
    long (*run)(void);
    const char *name;
};
#define OF(function) {function, #function}
#define ATTEMPTS(...) ((const struct attempt[]){__VA_ARGS__, {NULL, NULL}})

static enum outcome outcome_of(const struct attempt *attempt, struct confinement confinement,
                               enum proc proc)
{
    int status;
    const pid_t pid = fork();
    cr_assert_geq(pid, 0);
    if (pid == 0) {
        tcp_fd = socket(AF_INET, SOCK_STREAM, 0);
        if (confine_apply(&confinement, proc, &paths) != 0)
            _exit(NOT_CONFINED);
        if (attempt->run() >= 0)
            _exit(WORKED);
        _exit(errno == EPERM || errno == EACCES || errno == EXDEV ? REFUSED : FAILED_OTHERWISE);
    }
    cr_assert_eq(waitpid(pid, &status, 0), pid);
    cr_assert(WIFEXITED(status), "%s: status %d", attempt->name, status);
    return WEXITSTATUS(status);
}

static void expect(enum outcome wanted, struct confinement confinement, enum proc proc,
                   const struct attempt *attempts)
{
    for (; attempts->run; attempts++) {
        const enum outcome outcome = outcome_of(attempts, confinement, proc);
        cr_expect_eq(outcome, wanted, "%s as %s with ABI %u: %d", attempts->name, proc_name(proc),
                     confinement.landlock_abi, outcome);
    }
}

static void expect_landlock_refuses(unsigned lowest_abi, const struct attempt *attempts)
{
    if (offered.landlock_abi < lowest_abi)
        cr_skip_test("needs Landlock's ABI %u", lowest_abi);
    expect(WORKED, (struct confinement){0}, PROC_GATEWAY, attempts);
    for (unsigned abi = lowest_abi; abi <= offered.landlock_abi; abi++) {
        expect(REFUSED, (struct confinement){.landlock_abi = abi}, PROC_GATEWAY, attempts);
        if (abi >= CONFINE_ABI_MOVES)
            expect(REFUSED, (struct confinement){.landlock_abi = abi}, PROC_STORAGE, attempts);
    }
}

Test(confine, seccomp_alone_refuses_programs_signals_and_new_network_sockets)
{
    const struct confinement seccomp = {.has_seccomp = true};
    const struct attempt *attempts = ATTEMPTS(
        OF(start_a_program), OF(start_a_process), OF(signal_a_process), OF(signal_a_thread),
        OF(queue_a_signal), OF(signal_by_descriptor), OF(direct_sigio), OF(limit_a_process),
        OF(read_memory), OF(make_tcp_socket), OF(make_udp_socket), OF(connect_by_fast_open),
        OF(truncate_secrets), OF(truncate_secrets_by_open), OF(touch_secrets), OF(chown_secrets));
    if (!offered.has_seccomp)
        cr_skip_test("needs seccomp");
    expect(WORKED, (struct confinement){0}, PROC_GATEWAY, attempts);
    expect(REFUSED, seccomp, PROC_GATEWAY, attempts);
    expect(REFUSED, seccomp, PROC_STORAGE, attempts);
    expect(WORKED, (struct confinement){0}, PROC_GATEWAY, ATTEMPTS(OF(chmod_secrets)));
    expect(REFUSED, seccomp, PROC_GATEWAY, ATTEMPTS(OF(chmod_secrets), OF(listen_for_links)));
}

Test(confine, landlock_alone_refuses_files_outside_the_node)
{
    expect_landlock_refuses(CONFINE_ABI_FILES,
                            ATTEMPTS(OF(start_a_program), OF(read_secrets), OF(write_secrets),
                                     OF(link_secrets), OF(create_outside), OF(list_outside),
                                     OF(plant_a_link), OF(read_environment), OF(read_memory)));
}

Test(confine, landlock_refuses_to_connect_a_socket_that_exists)
{
    expect_landlock_refuses(CONFINE_ABI_TCP, ATTEMPTS(OF(connect_over_tcp)));
}

Test(confine, landlock_refuses_signals)
{
    expect_landlock_refuses(CONFINE_ABI_SCOPES, ATTEMPTS(OF(signal_a_process)));
}

Test(confine, landlock_refuses_the_unix_sockets_of_other_programs)
{
    expect_landlock_refuses(CONFINE_ABI_UNIX, ATTEMPTS(OF(dial_another_program)));
}

Test(confine, every_abi_allows_what_workers_do)
{
    const struct attempt *attempts =
        ATTEMPTS(OF(start_a_thread), OF(signal_itself), OF(dial_a_worker), OF(touch_own_file),
                 OF(grow_own_file), OF(write_linked_map), OF(recreate_map_folder),
                 OF(see_memory_limit), OF(see_other_process));
    for (unsigned abi = 0; abi <= offered.landlock_abi; abi++) {
        const struct confinement confinement = {abi, offered.has_seccomp};
        cr_assert_eq(path_remove_tree(paths.shm), 0);
        expect(WORKED, confinement, PROC_GATEWAY, attempts);
        expect(WORKED, confinement, PROC_STORAGE, attempts);
        expect(WORKED, confinement, PROC_STORAGE, ATTEMPTS(OF(move_a_map), OF(listen_for_links)));
    }
}
