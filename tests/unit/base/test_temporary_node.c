/* test_temporary_node.c - the port of a temporary node. The system tests run such nodes. */
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <unistd.h>

#include "base/temporary/node.h"
#include "tests/unit/lib/scratch.h"

static void fail_at(const char *message, void *)
{
    cr_assert_fail("%s", message);
}

/* Otherwise another server could get the port during a long replay, and answer in the node's
 * place. */
Test(temporary_node, the_port_is_reserved_before_the_node_starts)
{
    char folder[SCRATCH_PATH_BYTES], text[512];
    scratch_make(folder, "temporary");
    snprintf(text, sizeof(text),
             "{instanceSecret: 0123456789abcdef, rootPrefix: root, defaultLeader: n, dataDir: %s,"
             " nodes: {n: {raftBinding: '127.0.0.1:1', httpBinding: '127.0.0.1:2'}}}",
             folder);
    struct config config;
    cr_assert_eq(config_parse(&config, slice_text(text), "f.yaml", fail_at, NULL), 0);
    struct temporary_node node;
    cr_assert_eq(temporary_node_open_with(&node, &config, "/bin/true"), 0, "%s", node.problem);

    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(node.port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    cr_expect(bind(fd, (const struct sockaddr *)&address, sizeof(address)) != 0 &&
              errno == EADDRINUSE);

    close(fd);
    cr_assert_eq(temporary_node_close(&node), 0);
    config_fini(&config);
    cr_assert_eq(path_remove_tree(folder), 0);
}
