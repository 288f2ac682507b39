/* node.c - runs insid, and learns the outcome from the events of its log. */
#include "base/temporary/node.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/backup/rescue.h"
#include "base/check.h"
#include "base/error.h"
#include "base/model/proc.h"
#include "base/model/token.h"
#include "base/node/spawn.h"
#include "base/os/ballast.h"
#include "base/os/file.h"

#define TEMPORARY_NAME "u"
#define TEMPORARY_POLL_MS 100
#define TEMPORARY_PROOF_MS 2000 /* a source's log-end lags by a second */
#define TEMPORARY_SILENCE_S 300 /* the longest silence within a backup */
#define TEMPORARY_LOG_BYTES (4u << 20)
#define TEMPORARY_TESTS_POLL_MS 10
#define TEMPORARY_TESTS_START_S 60
#define TEMPORARY_TESTS_TRIES 5

__attribute__((format(printf, 2, 3))) static int temporary_fail(struct temporary_node *node,
                                                                const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(node->problem, sizeof(node->problem), format, arguments);
    va_end(arguments);
    return E_IO;
}

static int temporary_fail_file(struct temporary_node *node, const char *what, const char *path)
{
    return temporary_fail(node, "cannot %s %s: %s", what, path, strerror(errno));
}

/* ---- the port ---- */

static struct sockaddr_in temporary_address(uint16_t port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

/* Returns a socket that holds a free port, or -1. insid can bind that port meanwhile, but the
 * kernel gives it to no other program that asks for a free one. */
static int temporary_reserve_port(struct temporary_node *node, uint16_t *out_port)
{
    static const int on = 1;
    struct sockaddr_in address = temporary_address(0);
    socklen_t len = sizeof(address);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && bind(fd, (struct sockaddr *)&address, len) == 0 &&
        getsockname(fd, (struct sockaddr *)&address, &len) == 0 &&
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0) {
        *out_port = ntohs(address.sin_port);
        return fd;
    }
    (void)temporary_fail_file(node, "find a free port on", "127.0.0.1");
    if (fd >= 0)
        close(fd);
    return -1;
}

/* Returns the socket for the response, or -1. A read of it waits for up to limit_s. */
static int temporary_get(const struct temporary_node *node, const char *path, const char *token,
                         time_t limit_s)
{
    const struct sockaddr_in address = temporary_address(node->port);
    const struct timeval limit = {.tv_sec = limit_s};
    char request[256];
    snprintf(request, sizeof(request), "GET %s HTTP/1.0\r\nAuthorization: %s\r\n\r\n", path, token);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || (setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit)) == 0 &&
                   connect(fd, (const struct sockaddr *)&address, sizeof(address)) == 0 &&
                   send(fd, request, strlen(request), MSG_NOSIGNAL) > 0))
        return fd;
    close(fd);
    return -1;
}

/* Reads a response up to its body. Returns its status, or 0. */
static long temporary_read_status(int fd)
{
    char head[1024] = "";
    for (size_t len = 0; !strstr(head, "\r\n\r\n"); len++)
        if (len + 1 == sizeof(head) || recv(fd, head + len, 1, 0) != 1)
            return 0;
    return strtol(head + strlen("HTTP/1.1"), NULL, 10);
}

static bool temporary_is_ready(const struct temporary_node *node)
{
    const int fd = temporary_get(node, "/readyz", "", 5);
    if (fd < 0)
        return false;
    const bool is_ready = temporary_read_status(fd) == 200;
    close(fd);
    return is_ready;
}

/* ---- the configuration ---- */

static void temporary_on_bad_default(const char *message, void *arg)
{
    (void)temporary_fail(arg, "%s", message);
}

/* Its shmDir is beside its data, so storage's map would only move from there. production is NULL
 * for tests. */
static int temporary_write_config(struct temporary_node *node, const struct config *production)
{
    static const char text[] =
        "{instanceSecret: x, rootPrefix: x, dataDir: x, defaultLeader: " TEMPORARY_NAME ","
        " storage: {maxMemory: 0}, gateway: {processes: 1}, limits: {requestTimeout: 1m},"
        " nodes: {" TEMPORARY_NAME ": {raftBinding: '127.0.0.1:1', httpBinding: '127.0.0.1:2'}}}";
    char secret[TOKEN_SECRET_BYTES], prefix_file[PATH_BYTES];
    struct config defaults;
    if (config_parse(&defaults, slice_text(text), node->config, temporary_on_bad_default, node) !=
        0)
        return E_IO;
    struct config config = defaults; /* it owns nothing */
    token_secret_new(secret);
    token_root(slice_text(secret), node->token);
    config.instance_secret = secret;
    config.data_dir = node->data;
    config.run_dir = node->folder.run;
    config.shm_dir = node->folder.path;
    if (production) {
        config.root_prefix = production->root_prefix;
        config.root_prefix_file = production->root_prefix_file;
        config.cache = production->cache;
        config.events = production->events;
        config.watch = production->watch;
    } else {
        config.logging.level = LOG_LEVEL_WARN; /* each test would add audit lines */
        config.nodes[0].raft.port = config.nodes[0].raft_address.port = node->raft_port;
    }
    config.nodes[0].http.port = config.nodes[0].http_address.port = node->port;
    int error = path_set(prefix_file, node->folder.path, "root-prefix");
    /* A file of its own keeps a prefix that resembles a variable, but loses its line ends. */
    if (error == 0 && config.root_prefix && !strpbrk(config.root_prefix, "\r\n")) {
        error = file_replace(prefix_file, slice_text(config.root_prefix));
        config.root_prefix = NULL;
        config.root_prefix_file = prefix_file;
    }
    char *printed = config_print(&config);
    if (error != 0 || file_replace(node->config, slice_text(printed)) != 0)
        error = temporary_fail_file(node, "write", node->config);
    free(printed);
    config_fini(&defaults);
    return error;
}

/* ---- the log ---- */

static const char *temporary_read_log(struct temporary_node *node)
{
    buf_clear(&node->log);
    (void)file_read(&node->log, node->folder.log); /* a missing log has no events */
    uint8_t *end = node->log.len > 0 ? memrchr(node->log.data, '\n', node->log.len) : NULL;
    if (!end)
        return "";
    *end = '\0';
    return (const char *)node->log.data;
}

void temporary_read_field(const char *line, const char *name, char *out, size_t size)
{
    const char *at = memmem(line, strcspn(line, "\n"), name, strlen(name));
    size_t len = 0;
    at = at ? at + strlen(name) : "";
    const bool is_quoted = *at == '"';
    for (at += is_quoted; !strchr(is_quoted ? "\"\n" : " \n", *at) && len + 1 < size; at++, len++) {
        if (strncmp(at, "\\u00", 4) == 0 &&
            hash_parse_hex(slice_of(at + 4, strnlen(at + 4, 2)), out + len, 1)) {
            at += 5;
        } else {
            at += at[0] == '\\' && at[1] != '\0';
            out[len] = *at;
        }
    }
    out[len] = '\0';
}

/* Returns 0 if the line lacks that name. */
static uint64_t temporary_read_number(const char *line, const char *name)
{
    char digits[TEMPORARY_WORD_BYTES];
    temporary_read_field(line, name, digits, sizeof(digits));
    return strtoull(digits, NULL, 10);
}

/* Returns whether the log has this event, and then takes the point from it. */
static bool temporary_read_point(struct temporary_node *node, const char *event)
{
    const char *line = strstr(temporary_read_log(node), event);
    if (!line)
        return false;
    temporary_read_field(line, " date=", node->date, sizeof(node->date));
    node->before = temporary_read_number(line, " before=");
    return true;
}

static int temporary_explain(struct temporary_node *node)
{
    static const char *const signs[] = {"insid: ", "error node=", "event=child_exited", NULL};
    const char *log = temporary_read_log(node), *line = strstr(log, "event=rescue_refused");
    if (line) {
        temporary_read_field(line, " reason=", node->reason, sizeof(node->reason));
        temporary_read_field(line, " detail=", node->problem, sizeof(node->problem));
        node->last_index = temporary_read_number(line, " last_index=");
        return E_DENIED;
    }
    if (temporary_folder_lacked_space(&node->folder))
        return temporary_fail(node,
                              "the temporary node was removed, because %s is short of disk space; "
                              "use a dataDir on another disk, or another machine",
                              node->folder.parent);
    for (const char *const *sign = signs; *sign && !line; sign++)
        line = strstr(log, *sign);
    if (!line)
        return temporary_fail(node, "the temporary node was killed, perhaps for lack of memory");
    return temporary_fail(node, "the temporary node has failed: %.*s", (int)strcspn(line, "\n"),
                          line);
}

/* ---- the process ---- */

/* Adds an entry of this environment to a list, and returns the list's new end. */
static char **temporary_inherit(char **end, const char *beginning)
{
    char **entry = environ;
    while (*entry && strncmp(*entry, beginning, strlen(beginning)) != 0)
        entry++;
    *end = *entry;
    return *entry ? end + 1 : end;
}

/* The environment is nearly empty, so that the node never notifies its parent's service manager. */
static int temporary_spawn(struct temporary_node *node, const char *source, const char *point)
{
    const char *words[12] = {node->insid, "--as", TEMPORARY_NAME, "--config", node->config};
    const char **next = words + 5;
    char tmpdir[sizeof("TMPDIR=") + PATH_BYTES];
    char *environment[4] = {tmpdir};
    (void)temporary_inherit(temporary_inherit(environment + 1, "PATH="), "LD_LIBRARY_PATH=");
    snprintf(tmpdir, sizeof(tmpdir), "TMPDIR=%s", node->folder.path);
    if (point) {
        *next++ = "--before";
        *next++ = point;
    }
    if (source) {
        *next++ = "--rescue";
        *next++ = node->backup_fd > 0 ? "-" : source;
        *next = "--exit";
    }
    const struct spawn spawn = {.program = node->insid,
                                .arguments = (char *const *)words,
                                .environment = environment,
                                .fds = {-1, -1, -1, -1, -1},
                                .quiet = true,
                                .input_fd = source ? node->backup_fd : 0,
                                .log_fd = temporary_folder_begin_log(&node->folder),
                                .is_background = !node->folder.is_for_tests};
    if (spawn.log_fd < 0)
        return temporary_folder_lacked_space(&node->folder)
                   ? temporary_explain(node)
                   : temporary_fail_file(node, "write", node->folder.log);
    node->child = source && path_remove_tree(node->data) != 0 ? -1 : spawn_start(&spawn);
    close(spawn.log_fd);
    if (node->child < 0)
        return temporary_fail_file(node, "start", node->insid);
    temporary_folder_guard(&node->folder, node->child);
    return 0;
}

static bool temporary_is_running(const struct temporary_node *node)
{
    siginfo_t info = {0};
    return waitid(P_PID, (id_t)node->child, &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
           info.si_pid == 0;
}

static void temporary_kill(struct temporary_node *node)
{
    if (node->child <= 0)
        return;
    temporary_folder_guard(&node->folder, 0);
    if (temporary_is_running(node))
        (void)kill(node->child, SIGKILL);
    (void)TEMP_FAILURE_RETRY(waitpid(node->child, NULL, 0));
    node->child = 0;
}

static void temporary_pause(const struct temporary_node *node)
{
    if (node->progress)
        node->progress(node->arg);
    (void)poll(NULL, 0, TEMPORARY_POLL_MS);
}

static int temporary_rescue_once(struct temporary_node *node, const char *source, const char *point,
                                 bool only_locates)
{
    bool is_located = false;
    node->reason[0] = '\0';
    node->last_index = 0;
    const int error = temporary_spawn(node, source, point);
    if (error != 0)
        return error;
    for (bool is_running = true; is_running && !is_located;) {
        temporary_pause(node);
        is_running = temporary_is_running(node);
        is_located = only_locates && temporary_read_point(node, "event=rescue_point_found");
    }
    temporary_kill(node);
    return is_located || temporary_read_point(node, "event=rescue_prepared")
               ? 0
               : temporary_explain(node);
}

static int temporary_rescue(struct temporary_node *node, const char *source, const char *point,
                            bool only_locates)
{
    const uint64_t deadline_ms = clock_boot_ms() + TEMPORARY_PROOF_MS;
    for (;;) {
        const bool is_last = clock_boot_ms() >= deadline_ms;
        const int error = temporary_rescue_once(node, source, point, only_locates);
        if (is_last || strcmp(node->reason, RESCUE_NOT_COMMITTED) != 0)
            return error;
    }
}

static int temporary_explain_delay(struct temporary_node *node)
{
    const char *log = temporary_read_log(node), *line = strrchr(log, '\n');
    return temporary_fail(node, "the temporary node is not ready after %d s; its log ends with: %s",
                          TEMPORARY_TESTS_START_S, line ? line + 1 : log);
}

static int temporary_await_empty(struct temporary_node *node)
{
    const uint64_t deadline_ms = clock_boot_ms() + TEMPORARY_TESTS_START_S * UINT64_C(1000);
    int error = 0;
    while (error == 0 && !temporary_is_ready(node)) {
        (void)poll(NULL, 0, TEMPORARY_TESTS_POLL_MS);
        error = temporary_node_check(node);
        if (error == 0 && clock_boot_ms() >= deadline_ms)
            error = temporary_explain_delay(node);
    }
    return error;
}

static int temporary_start_empty(struct temporary_node *node)
{
    const int http_fd = temporary_reserve_port(node, &node->port);
    if (http_fd < 0)
        return E_IO;
    const int raft_fd = temporary_reserve_port(node, &node->raft_port);
    int error = raft_fd < 0 ? E_IO : temporary_write_config(node, NULL);
    error = error != 0 ? error : temporary_spawn(node, NULL, NULL);
    error = error != 0 ? error : temporary_await_empty(node);
    if (raft_fd >= 0)
        close(raft_fd);
    close(http_fd);
    return error;
}

/* ---- the steps ---- */

int temporary_node_open(struct temporary_node *node, const struct config *production)
{
    char insid[PATH_BYTES];
    (void)spawn_find_beside(insid, proc_program(PROC_SUPERVISOR)); /* checked below */
    return temporary_node_open_with(node, production, insid);
}

int temporary_node_open_with(struct temporary_node *node, const struct config *production,
                             const char *insid)
{
    *node = (struct temporary_node){.port_fd = -1};
    buf_init(&node->log, TEMPORARY_LOG_BYTES);
    int error = temporary_folder_open(&node->folder, production);
    if (error == E_BUSY) {
        (void)temporary_fail(node, "another undo or restore uses %s; wait until it has ended",
                             node->folder.path);
        return E_BUSY;
    }
    if (error != 0 || path_set(node->config, node->folder.path, "rescue.yaml") != 0 ||
        path_set(node->data, node->folder.path, "data") != 0)
        return temporary_fail_file(node, "create", node->folder.path);
    snprintf(node->insid, sizeof(node->insid), "%s", insid);
    if (access(node->insid, X_OK) != 0)
        return temporary_fail_file(node, "run", node->insid);
    node->port_fd = temporary_reserve_port(node, &node->port);
    return node->port_fd < 0 ? E_IO : temporary_write_config(node, production);
}

int temporary_node_prepare(struct temporary_node *node, const char *source, const char *point)
{
    return temporary_rescue(node, source, point, false);
}

int temporary_node_locate(struct temporary_node *node, const char *source, const char *point)
{
    return temporary_rescue(node, source, point, true);
}

/* insid would restart a worker for ever, also one for which the machine has no memory. */
int temporary_node_check(struct temporary_node *node)
{
    return temporary_is_running(node) && !strstr(temporary_read_log(node), "event=child_exited")
               ? 0
               : temporary_explain(node);
}

/* A replay takes as long as its log needs. insid ends a worker that hangs. */
int temporary_node_start(struct temporary_node *node)
{
    int error = temporary_spawn(node, NULL, NULL);
    while (error == 0 && !temporary_is_ready(node)) {
        temporary_pause(node);
        error = temporary_node_check(node);
    }
    return error;
}

int temporary_node_start_for_tests(struct temporary_node *node)
{
    *node = (struct temporary_node){.port_fd = -1};
    buf_init(&node->log, TEMPORARY_LOG_BYTES);
    if (temporary_folder_open_for_tests(&node->folder) != 0 ||
        path_set(node->config, node->folder.path, "cluster.yaml") != 0 ||
        path_set(node->data, node->folder.path, "data") != 0)
        return temporary_fail_file(node, "create a folder in", node->folder.parent);
    if (spawn_find_beside(node->insid, proc_program(PROC_SUPERVISOR)) != 0)
        return temporary_fail_file(node, "run", node->insid);
    uint64_t free_bytes, total_bytes;
    if (path_space(node->folder.path, &free_bytes, &total_bytes) == 0 &&
        free_bytes < path_disk_floor(total_bytes) + BALLAST_BYTES) /* it would refuse writes */
        return temporary_fail(node, "%s has too little free space for a node; set TMPDIR",
                              node->folder.parent);
    for (unsigned tries = 1;; tries++) { /* a program may bind a reserved port by its number */
        const int error = temporary_start_empty(node);
        const char *log = error != 0 ? temporary_read_log(node) : "";
        if (strstr(log, "set runDir"))
            return temporary_fail(node, "the path %s is too long for sockets; set a shorter TMPDIR",
                                  node->folder.parent);
        if (tries == TEMPORARY_TESTS_TRIES || !strstr(log, "cannot listen on"))
            return error;
        temporary_kill(node);
    }
}

/* The gateway answers when the snapshot is made, or has stalled. */
int temporary_node_back_up(struct temporary_node *node, int *out_fd)
{
    const int fd = temporary_get(node, "/db/api/v1/admin/backup", node->token, TEMPORARY_SILENCE_S);
    if (fd < 0)
        return temporary_fail_file(node, "reach", "the temporary node");
    struct pollfd response = {.fd = fd, .events = POLLIN};
    int error = 0;
    while (error == 0 && poll(&response, 1, TEMPORARY_POLL_MS) <= 0)
        error = temporary_node_check(node);
    const long status = error == 0 ? temporary_read_status(fd) : 0;
    if (status == 200) {
        *out_fd = fd;
        return 0;
    }
    close(fd);
    error = temporary_node_check(node);
    return error != 0
               ? error
               : temporary_fail(node, "the temporary node sent no backup (status %ld)", status);
}

int temporary_node_close(struct temporary_node *node)
{
    temporary_kill(node);
    if (node->port_fd >= 0)
        close(node->port_fd);
    node->port_fd = -1;
    buf_fini(&node->log);
    return temporary_folder_close(&node->folder) == 0
               ? 0
               : temporary_fail_file(node, "remove", node->folder.path);
}
