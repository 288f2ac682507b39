/* test.c - insic test: an empty node for the tests of an application. */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/temporary/node.h"
#include "insic/child/child.h"
#include "insic/command.h"
#include "insic/text/print.h"
#include "insic/text/redirect.h"

#define TEST_ADDRESS_BYTES sizeof("http://127.0.0.1:65535")
#define TEST_REQUEST_MS 60000

static int test_check_usage(const struct options *options, const struct arguments *arguments)
{
    const bool has_endpoint = options->endpoint && options->endpoint != getenv("INSI_ENDPOINT");
    if (has_endpoint || options->config || options->target || options->root || options->key) {
        print_error("Error", "'test' starts a node of its own, so it takes no --config, --target, "
                             "--endpoint, --root or --key");
        return E_USAGE;
    }
    if (arguments->count == 0 && options->plain_from <= options->word_count) {
        print_error("Error", "a command is missing after '--'"); /* as from an empty variable */
        return E_USAGE;
    }
    if (arguments->count == 0 || arguments->plain_from == 0)
        return 0;
    print_error("Error", "put '--' before the command");
    return E_USAGE;
}

static int test_report(const struct temporary_node *node, int error)
{
    if (error != 0)
        print_error("Error", "%s", node->problem);
    return error;
}

/* ---- the variables ---- */

static void test_set(json_t *variables, const char *name, const char *value)
{
    CHECK(setenv(name, value, 1) == 0);
    /* JSON cannot have other bytes than UTF-8, and the old URL must not stay in force. */
    json_t *text = json_string(value);
    (void)json_object_set_new(variables, name, text ? text : json_string(""));
}

static int test_add_tenant(const struct temporary_node *node, json_t *variables)
{
    char endpoint[TEST_ADDRESS_BYTES];
    snprintf(endpoint, sizeof(endpoint), "http://127.0.0.1:%u", node->port);
    const struct options options = {
        .endpoint = endpoint, .key = node->token, .timeout_ms = TEST_REQUEST_MS};
    struct client client;
    json_t *answer = NULL;
    int error = client_init(&client, &options);
    error = error != 0 ? error : client_open(&client, true);
    if (error == 0) {
        const struct call call = {.path = "/admin/api/create",
                                  .body = json_pack("{s:s}", "key_name", "test")};
        error = client_call(&client, &call, &answer);
    }
    client_close(&client);
    const char *key = json_string_value(json_object_get(answer, "key"));
    if (key) {
        test_set(variables, "INSI_ENDPOINT", endpoint);
        test_set(variables, "INSI_API_KEY", key);
        test_set(variables, "INSI_TEST_ROOT", node->token);
    } else if (error == 0) {
        error = client_refuse_answer();
    }
    json_decref(answer);
    return error;
}

/* The note leaves out the old value, which may have a token. */
static void test_redirect(const struct temporary_node *node, json_t *variables)
{
    char address[TEST_ADDRESS_BYTES];
    snprintf(address, sizeof(address), "127.0.0.1:%u", node->port);
    for (size_t i = 0; environ[i]; i++) { /* setenv keeps the place of a variable that exists */
        const char *sign = strchr(environ[i], '=');
        char *value = sign && sign != environ[i] ? redirect_urls(sign + 1, address) : NULL;
        if (!value)
            continue;
        char *name = strndup(environ[i], (size_t)(sign - environ[i]));
        CHECK(name);
        print_error("Note", "%s now names the test's node", name);
        test_set(variables, name, value);
        free(name);
        free(value);
    }
}

/* ---- with a command ---- */

static void test_on_exit(void *arg)
{
    struct temporary_node *node = arg;
    (void)test_report(node, temporary_node_check(node)); /* it explains why tests have failed */
    (void)test_report(node, temporary_node_close(node));
}

/* The node stays a child of the guard, so it is no part of what the command leaves running. */
static int test_run(struct temporary_node *node, char *const *words)
{
    struct child child = {.words = words, .input = STDIN_FILENO};
    child_at_exit(test_on_exit, node);
    child_split();
    buf_fini(&node->log); /* the keeper's copy */
    const int failure = child_start(&child);
    if (failure != 0)
        return -failure;
    child_wait(&child);
    if (child_guard_is_gone())
        return E_IO;
    return WIFSIGNALED(child.status) ? -(128 + WTERMSIG(child.status)) : -WEXITSTATUS(child.status);
}

/* ---- without a command ---- */

/* Returns a descriptor for the signals that end the service, and for SIGCHLD; or -1 with errno. */
static int test_open_signals(void)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGCHLD};
    struct sigaction action;
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        if (sigaction(numbers[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN) /* nohup */
            sigaddset(&signals, numbers[i]);
    CHECK(pthread_sigmask(SIG_BLOCK, &signals, NULL) == 0);
    return signalfd(-1, &signals, SFD_CLOEXEC);
}

static bool test_input_has_ended(void)
{
    char ignored[4096];
    const ssize_t len = read(STDIN_FILENO, ignored, sizeof(ignored));
    return len == 0 || (len < 0 && errno != EINTR && errno != EAGAIN);
}

/* A shell without job control gives /dev/null to a command in the background. */
static void test_note_empty_input(void)
{
    struct stat input, null;
    if (fstat(STDIN_FILENO, &input) == 0 && stat("/dev/null", &null) == 0 &&
        S_ISCHR(input.st_mode) && input.st_rdev == null.st_rdev)
        print_error("Note", "stdin is /dev/null, so the node stops at once; keep a pipe to stdin "
                            "open, or use 'insic test -- command'");
}

static int test_serve(struct temporary_node *node, const json_t *variables)
{
    struct pollfd fds[] = {{.fd = STDIN_FILENO, .events = POLLIN},
                           {.fd = test_open_signals(), .events = POLLIN}};
    struct signalfd_siginfo info;
    if (fds[1].fd < 0)
        return print_file_error("wait for", "signals");
    print_json_value(stdout, variables);
    putchar('\n');
    int error = print_finish();
    test_note_empty_input();
    for (bool is_over = false; error == 0 && !is_over;) {
        CHECK(TEMP_FAILURE_RETRY(poll(fds, 2, -1)) > 0);
        if (fds[1].revents != 0)
            is_over = read(fds[1].fd, &info, sizeof(info)) < 0 || info.ssi_signo != SIGCHLD;
        else
            is_over = test_input_has_ended();
        error = test_report(node, temporary_node_check(node));
    }
    close(fds[1].fd);
    return error;
}

int command_test(struct client *client, struct arguments *arguments)
{
    char *const *words = arguments->count > 0 ? (char *const *)arguments->list : NULL;
    struct temporary_node node;
    if (test_check_usage(client->options, arguments) != 0) {
        print_note("Usage: insic test [-- command]...");
        return E_USAGE;
    }
    const int failure = words ? child_find(words[0]) : 0;
    if (failure != 0)
        return -failure;
    CHECK(signal(SIGCHLD, SIG_DFL) != SIG_ERR); /* if it is ignored, no child can be awaited */
    json_t *variables = json_object();
    int error = temporary_node_start_for_tests(&node);
    error = test_report(&node, error);
    error = error != 0 ? error : test_add_tenant(&node, variables);
    if (error == 0)
        test_redirect(&node, variables);
    if (error == 0 && !words)
        error = test_serve(&node, variables);
    json_decref(variables);
    if (error == 0 && words)
        return test_run(&node, words);
    return test_report(&node, temporary_node_close(&node)) != 0 ? E_IO : error;
}
