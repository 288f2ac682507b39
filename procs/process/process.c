/* process.c - what every worker does before its own work begins, and its control channel.
 *
 * The control channel is read in the worker's own loop, so that a heartbeat is answered only by a
 * worker whose loop is running. The channel's end means that the supervisor has ended. Nobody is
 * left to restart this process or to keep the node's lock, so it exits at once, and sends nothing
 * more.
 */
#include "procs/process/process.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <lmdb.h>
#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/lsan_interface.h>
#endif

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/model/token.h"
#include "base/os/ballast.h"
#include "base/os/packet.h"
#include "shm/pages/board.h"
#include "shm/pages/metrics.h"

#define PROCESS_ARENAS 2 /* malloc arenas: helper threads need none of their own */
/* The heap ends in a spare part, so that a few large values at a time cause no page faults. Large
 * blocks that do not fit there go back to the system when they are freed, and so does further free
 * memory at the end. Other processes need the memory that a burst of large values took. */
#define PROCESS_LARGE_BYTES (512 << 10)
#define PROCESS_SPARE_BYTES (12 << 20)
#define PROCESS_OOM_SCORE 100 /* added to oom_score_adj: a tenth of the memory */

/* ---- start ---- */

[[noreturn]] static void process_refuse(enum proc proc)
{
    fprintf(stderr, "%s: started by insid only\n", proc_program(proc));
    exit(PROC_EXIT_MISUSED);
}

static bool process_has_control(void)
{
    int type = 0;
    socklen_t len = sizeof(type);
    return getsockopt(PROC_FD_CONTROL, SOL_SOCKET, SO_TYPE, &type, &len) == 0 &&
           type == SOCK_SEQPACKET && fcntl(PROC_FD_CONFIG, F_GETFD) >= 0;
}

static void process_parse(struct process *process, int argc, char **argv)
{
    struct process_founding *founding = &process->founding;
    const char *config_name = NULL, *index = NULL, *landlock = "0";
    const struct {
        const char *name;
        const char **value; /* NULL: it is a flag */
        bool *flag;
    } known[] = {{"node", .value = &process->node},
                 {"index", .value = &index},
                 {"config-name", .value = &config_name},
                 {"found", .flag = &process->found},
                 {"found-anew", .flag = &process->found_anew},
                 {"prepare", .flag = &founding->prepares},
                 {"restore", .value = &founding->backup},
                 {"rescue", .value = &founding->rescue},
                 {"before", .value = &founding->before},
                 {"archive", .value = &founding->insid},
                 {"replace-cluster", .flag = &founding->replaces_cluster},
                 {"if-new", .flag = &founding->only_if_new},
                 {"exit", .flag = &founding->exits},
                 {"read-only", .flag = &founding->is_read_only},
                 {"keep-maps", .flag = &founding->keeps_maps},
                 {"diagnose", .flag = &founding->diagnoses},
                 {"resolve", .value = &founding->choice},
                 {"landlock", .value = &landlock},
                 {"seccomp", .flag = &process->confinement.has_seccomp}};
    enum { COUNT = sizeof(known) / sizeof(known[0]) };
    struct option options[COUNT + 1] = {0};
    for (unsigned i = 0; i < COUNT; i++)
        options[i] = (struct option){.name = known[i].name,
                                     .has_arg = known[i].value ? required_argument : no_argument};
    opterr = 0;
    for (int result, row; (result = getopt_long(argc, argv, "", options, &row)) != -1;) {
        if (result != 0)
            process_refuse(process->proc);
        if (known[row].value)
            *known[row].value = optarg;
        else
            *known[row].flag = true;
    }
    process->confinement.landlock_abi = (unsigned)strtoul(landlock, NULL, 10);
    char *end = NULL;
    unsigned long number = index ? strtoul(index, &end, 10) : LIMIT_GATEWAYS;
    if (!process->node || !config_name || number >= LIMIT_GATEWAYS || *end ||
        !process_has_control())
        process_refuse(process->proc);
    founding->has_archive = founding->insid != NULL;
    if (founding->rescue && !founding->before && !founding->has_archive)
        founding->backup = founding->rescue;
    process->index = (unsigned)number;
    process->config_name = config_name;
}

/* Makes this process end with the supervisor, even if the supervisor has already ended. */
static void process_end_with_parent(void)
{
    struct ucred maker = {0};
    socklen_t len = sizeof(maker);
    CHECK(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0);
    CHECK(getsockopt(PROC_FD_CONTROL, SOL_SOCKET, SO_PEERCRED, &maker, &len) == 0);
    if (getppid() != maker.pid)
        _exit(1);
}

/* When memory is short, the kernel kills the largest process. Raft is the worst one to lose, so all
 * other workers raise their score above that of insid. The score is in thousandths of the memory,
 * and can only be set while the process is dumpable. */
static void process_raise_oom_score(enum proc proc)
{
    char text[16] = "";
    int fd = proc != PROC_RAFT ? open("/proc/self/oom_score_adj", O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0)
        return;
    if (read(fd, text, sizeof(text) - 1) > 0) {
        long score = strtol(text, NULL, 10) + PROCESS_OOM_SCORE;
        int len = snprintf(text, sizeof(text), "%ld", score < 1000 ? score : 1000);
        (void)!pwrite(fd, text, (size_t)len, 0); /* else size alone decides */
    }
    close(fd);
}

static void process_guard_memory(void)
{
    const struct rlimit none = {0, 0};
    CHECK(setrlimit(RLIMIT_CORE, &none) == 0);
#ifndef __SANITIZE_ADDRESS__ /* its leak check attaches to the process */
    CHECK(prctl(PR_SET_DUMPABLE, 0) == 0);
#endif
    mallopt(M_ARENA_MAX, PROCESS_ARENAS);
    mallopt(M_MMAP_THRESHOLD, PROCESS_LARGE_BYTES);
    mallopt(M_TRIM_THRESHOLD, PROCESS_SPARE_BYTES);
    umask(077);
}

static void process_open_signals(struct process *process)
{
    static const int ignored[] = {SIGPIPE, SIGINT, SIGHUP, SIGTTOU};
    sigset_t term;
    for (unsigned i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++)
        CHECK(signal(ignored[i], SIG_IGN) != SIG_ERR);
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    CHECK(sigprocmask(SIG_BLOCK, &term, NULL) == 0); /* threads made later inherit it */
    process->signal_fd = signalfd(-1, &term, SFD_CLOEXEC | SFD_NONBLOCK);
    CHECK(process->signal_fd >= 0);
}

static void process_keep_descriptors(struct process *process)
{
    for (int fd = PROC_FD_CONTROL; fd <= PROC_FD_LOCK; fd++)
        (void)fcntl(fd, F_SETFD, FD_CLOEXEC); /* those that were not handed over do not matter */
    CHECK(fcntl(PROC_FD_CONTROL, F_SETFL, O_NONBLOCK) == 0);
    process->control_fd = PROC_FD_CONTROL;
}

/* ---- configuration ---- */

static void process_on_config_error(const char *message, void *)
{
    LOG_ERROR("config_refused", LOG_STR("reason", message));
}

/* The memfd is sealed: its text cannot change between the supervisor's check and this one. All
 * workers share its offset, so it is mapped, not read. */
static int process_parse_config(struct config *out, int fd, const char *name)
{
    struct stat info;
    if (fstat(fd, &info) != 0 || info.st_size <= 0)
        return E_IO;
    size_t len = (size_t)info.st_size;
    void *text = mmap(NULL, len, PROT_READ, MAP_PRIVATE, fd, 0);
    if (text == MAP_FAILED)
        return E_IO;
    int error = config_parse(out, slice_of(text, len), name, process_on_config_error, NULL);
    munmap(text, len);
    return error;
}

/* Adopts the configuration if it is usable. An insid that was started before an upgrade passes only
 * the paths of certificates and keys. */
static int process_use_config(struct process *process, struct config *config)
{
    const struct config_node *self = config_find_node(config, process->node);
    const bool speaks_tls = process->proc == PROC_RAFT || process->proc == PROC_GATEWAY;
    if (!self)
        return E_NOT_FOUND;
    if (speaks_tls && config_load_certificates(config, process_on_config_error, NULL) != 0)
        return E_INVALID;
    process->config = *config;
    process->self = config_find_node(&process->config, process->node);
    return 0;
}

static void process_init_log(const struct process *process, enum log_level level,
                             enum log_format format)
{
    char name[32];
    if (process->proc == PROC_GATEWAY)
        snprintf(name, sizeof(name), "%s%u", proc_name(process->proc), process->index);
    else
        snprintf(name, sizeof(name), "%s", proc_name(process->proc));
    log_init(name, process->node, level, format);
    if (format == LOG_FORMAT_JSON)
        log_take_streams();
}

static void process_load_config(struct process *process)
{
    struct config config;
    int error = process_parse_config(&config, PROC_FD_CONFIG, process->config_name);
    error = error != 0 ? error : process_use_config(process, &config);
    error = error != 0 ? error : path_of_node(&process->paths, &process->config, process->node);
    if (error != 0) {
        LOG_ERROR("worker_start_failed", LOG_STR("reason", "configuration"),
                  LOG_CAUSE(error, errno));
        process_exit(process, 1);
    }
    close(PROC_FD_CONFIG);
    process_init_log(process, process->config.logging.level, process->config.logging.format);
}

/* Snapshots and backups are LMDB's files. Another major version would take them all for damaged,
 * and the node would set them aside. */
static void process_check_lmdb(struct process *process)
{
    static_assert(MDB_VERSION_MAJOR == 0, "INSI needs LMDB 0.9: see docs/operations/install.md");
    int major;
    const char *version = mdb_version(&major, NULL, NULL);
    if (major == MDB_VERSION_MAJOR)
        return;
    LOG_ERROR("lmdb_unsupported", LOG_STR("found", version),
              LOG_STR("reason", "INSI needs LMDB 0.9, and has not changed the data; build INSI "
                                "again on this system, or use its tarball"));
    process_exit(process, PROC_EXIT_STOP_NODE);
}

/* After an installation, an insid that still runs starts workers of the new release. Other faults
 * of the board are reported by the worker that opens it for its work. */
static void process_check_release(struct process *process)
{
    struct board *board;
    int error = board_open(&board, process->paths.board, false);
    board_close(&board);
    if (error != E_VERSION)
        return;
    LOG_ERROR(
        "board_open_failed", LOG_STR("path", process->paths.board), LOG_CAUSE(error, 0),
        LOG_STR("advice", "insid runs another release than this worker; restart the whole node"));
    process_exit(process, 1);
}

/* An insid that was started before an upgrade may have made another metrics file, or none. */
static void process_join_metrics(const struct process *process)
{
    int error = metrics_join(process->paths.metrics, process->proc, process->index);
    if (error != 0)
        LOG_WARN("metrics_not_shared", LOG_STR("path", process->paths.metrics),
                 LOG_CAUSE(error, errno));
}

/* insid has tried the same, so a failure is a shortage that passes. To continue would leave the
 * worker open while insid reports it as confined. */
static void process_confine(struct process *process)
{
    int error = confine_apply(&process->confinement, process->proc, &process->paths);
    if (error == 0)
        return;
    LOG_ERROR("worker_start_failed", LOG_STR("reason", "confinement"), LOG_CAUSE(error, errno));
    process_exit(process, 1);
}

void process_start(struct process *process, enum proc proc, int argc, char **argv)
{
    memset(process, 0, sizeof(*process));
    process->proc = proc;
    process_parse(process, argc, argv);
    process_end_with_parent();
    process_raise_oom_score(proc);
    process_guard_memory();
    process_init_log(process, LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
    process_keep_descriptors(process);
    process_open_signals(process);
    process_load_config(process);
    process_check_lmdb(process);
    if (!process->founding.prepares) /* otherwise a board is that of another run */
        process_check_release(process);
    process_confine(process);
    ballast_use(process->paths.ballast);
    if (!process->founding.prepares) /* the node does not run yet */
        process_join_metrics(process);
    while (process->start_id == 0)
        token_random(&process->start_id, sizeof(process->start_id));
}

/* ---- the supervisor's messages ---- */

void process_send(struct process *process, enum proc_control what)
{
    char byte = (char)what;
    ssize_t sent = send(process->control_fd, &byte, 1, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent == 1)
        return;
    if (errno == EPIPE || errno == ECONNRESET)
        _exit(1); /* the supervisor has ended */
    LOG_WARN("control_send_failed", LOG_ERRNO(errno));
}

static void process_stop(struct process *process)
{
    if (process->stopping)
        return;
    process->stopping = true;
    LOG_INFO("worker_stopping");
    if (!process->hooks.on_stop)
        process_exit(process, 0); /* nothing was begun yet */
    process->hooks.on_stop(process->hooks.arg);
}

static void process_yield(struct process *process)
{
    if (process->yielding)
        return;
    process->yielding = true;
    LOG_INFO("worker_yielding");
    if (process->hooks.on_yield)
        process->hooks.on_yield(process->hooks.arg);
    else
        process_yielded(process);
}

void process_yielded(struct process *process)
{
    process_send(process, PROC_CONTROL_YIELD);
}

static void process_reload(struct process *process, int fd)
{
    struct config fresh, old = process->config;
    int error = fd < 0 ? E_INVALID : process_parse_config(&fresh, fd, "reloaded configuration");
    if (error == 0) {
        error = process_use_config(process, &fresh);
        if (error != 0)
            config_fini(&fresh);
    }
    if (error != 0) {
        LOG_ERROR("reload_failed", LOG_CAUSE(error, errno));
        return;
    }
    log_set_level(process->config.logging.level);
    if (process->hooks.on_reload)
        process->hooks.on_reload(process->hooks.arg);
    config_fini(&old);
    LOG_INFO("config_reloaded");
}

/* Handles one packet. Returns false if there is none. */
static bool process_receive(struct process *process)
{
    uint8_t bytes[1 + sizeof(uint64_t)] = {0};
    int fd;
    ssize_t got = packet_receive(process->control_fd, bytes, sizeof(bytes), &fd);
    if (got < 0 && (errno == EAGAIN || errno == EINTR))
        return errno == EINTR;
    if (got <= 0)
        _exit(1); /* the supervisor has ended */
    switch (bytes[0]) {
    case PROC_CONTROL_HEARTBEAT:
        process_send(process, PROC_CONTROL_HEARTBEAT);
        break;
    case PROC_CONTROL_STOP:
        process->killed_at_ms = bytes_get_u64(bytes + 1);
        process_stop(process);
        break;
    case PROC_CONTROL_RELOAD:
        process_reload(process, fd);
        break;
    case PROC_CONTROL_YIELD:
        process_yield(process);
        break;
    case PROC_CONTROL_SCRUB:
        if (process->hooks.on_scrub)
            process->hooks.on_scrub(process->hooks.arg);
        else /* as while raft waits to rejoin */
            process_send(process, PROC_CONTROL_SCRUB_FAILED);
        break;
    default:
        LOG_WARN("control_not_understood", LOG_U64("byte", bytes[0]));
    }
    if (fd >= 0)
        close(fd);
    return true;
}

void process_drain_control(struct process *process)
{
    while (process_receive(process))
        ;
}

void process_drain_signals(struct process *process)
{
    struct signalfd_siginfo info;
    while (read(process->signal_fd, &info, sizeof(info)) == (ssize_t)sizeof(info))
        process_stop(process);
}

static void process_on_control(void *arg)
{
    process_drain_control(arg);
}

static void process_on_signal(void *arg)
{
    process_drain_signals(arg);
}

void process_attach(struct process *process, struct loop *loop)
{
    CHECK(loop_add_fd(loop, process->control_fd, process_on_control, process) == 0);
    CHECK(loop_add_fd(loop, process->signal_fd, process_on_signal, process) == 0);
}

void process_set_hooks(struct process *process, const struct process_hooks *hooks)
{
    process->hooks = *hooks;
}

void process_ready(struct process *process)
{
    /* Not earlier: in the heap, calloc would touch the large tables that mostly stay unused. */
    mallopt(M_TOP_PAD, PROCESS_SPARE_BYTES);
    LOG_INFO("worker_ready");
    process->has_served = true;
    process_send(process, PROC_CONTROL_READY);
}

void process_send_reason(const struct process *process, const char *reason)
{
    char message[PROC_REASON_BYTES] = {PROC_CONTROL_FAILED};
    const size_t len = strnlen(reason, sizeof(message) - 1);
    memcpy(message + 1, reason, len);
    (void)!send(process->control_fd, message, 1 + len, MSG_NOSIGNAL | MSG_DONTWAIT);
}

void process_exit(struct process *process, int status)
{
    if (status != 0 && !process->has_served)
        process_send_reason(process, log_first_error());
    LOG_INFO("worker_ended", LOG_I64("status", status));
#ifdef __SANITIZE_ADDRESS__
    /* _exit would skip the leak check. That check needs ptrace, which seccomp denies. */
    if (status == 0 && !process->confinement.has_seccomp)
        __lsan_do_leak_check();
#endif
    _exit(status);
}
