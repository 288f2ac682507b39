/* The text that names the nodes which a new cluster waits for. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/node/missing.h"

#define ENDING ": insid founds a new cluster when all nodes of the file answer, or with --found"

Test(missing, nodes_are_named_in_the_order_of_the_file)
{
    char first[] = "node0", second[] = "berlin", third[] = "node2", text[MISSING_TEXT_BYTES];
    struct config_node nodes[] = {{.id = first}, {.id = second}, {.id = third}};
    const struct config config = {.nodes = nodes, .node_count = 3};
    missing_describe(text, &config, 6, false);
    cr_assert_str_eq(text, "waits for berlin, node2" ENDING);
    missing_describe(text, &config, 1, false);
    cr_assert_str_eq(text, "waits for node0" ENDING);
}

Test(missing, refused_peers_are_no_reason_to_found_a_cluster)
{
    char name[] = "node0", text[MISSING_TEXT_BYTES];
    const struct config config = {.nodes = &(struct config_node){.id = name}, .node_count = 1};
    missing_describe(text, &config, 1, true);
    cr_assert_not_null(strstr(text, "a release before 1.2.0"));
    cr_assert_null(strstr(text, "--found"));
}

Test(missing, the_longest_list_fits)
{
    static char names[LIMIT_NODES][LIMIT_NODE_ID_BYTES];
    static struct config_node nodes[LIMIT_NODES];
    char text[MISSING_TEXT_BYTES];
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        memset(names[i], 'x', LIMIT_NODE_ID_BYTES - 1);
        nodes[i].id = names[i];
    }
    const struct config config = {.nodes = nodes, .node_count = LIMIT_NODES};
    missing_describe(text, &config, UINT64_MAX, false);
    cr_assert_not_null(strstr(text, " and 56 more" ENDING));
}
