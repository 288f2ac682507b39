"""What people write into cluster.yaml, and what a node makes of it."""

import os
import subprocess

from harness import binaries


def test_a_secret_in_a_file_may_change_without_splitting_a_running_node(make_cluster):
    cluster = make_cluster()
    node, values = cluster.nodes[0], cluster.settings.values
    values["instanceSecretFile"] = cluster.scratch.file("secret")
    secret = values.pop("instanceSecret")
    with open(values["instanceSecretFile"], "w", encoding="utf-8") as file:
        file.write(secret + "\n")
    cluster.settings.write(cluster.config_path)
    values["instanceSecret"] = secret  # for the root token of this test
    node.start()
    with open(values["instanceSecretFile"], "w", encoding="utf-8") as file:
        file.write("another one\n")
    command = [binaries.INSID, "ctl", "restart", "gateway", "--config", cluster.config_path]
    subprocess.run(command, check=True, capture_output=True, timeout=30)
    assert node.root().get_path("/admin/cluster").status == 200


def test_variables_are_replaced_except_in_a_node_that_was_set_up_without(make_cluster):
    fresh, old = make_cluster(), make_cluster(instanceSecret="${INSI_TEST_SECRET}")
    fresh.rewrite(instanceSecret="${INSI_TEST_SECRET}")
    os.makedirs(os.path.join(old.nodes[0].data, "log"))
    for cluster in fresh, old:
        cluster.nodes[0].start(environment={"INSI_TEST_SECRET": "from the environment"})
    fresh.settings.values["instanceSecret"] = "from the environment"
    assert fresh.nodes[0].root().get_path("/admin/cluster").status == 200
    assert old.nodes[0].root().get_path("/admin/cluster").status == 200
    assert "event=config_note" not in fresh.nodes[0].log.text()
    assert "instanceSecret: contains a variable" in old.nodes[0].log.text()


def test_nodes_that_listen_everywhere_are_reached_at_their_raft_address(make_cluster):
    cluster = make_cluster(2)
    for node in cluster.settings.values["nodes"].values():
        node["raftAddress"] = node["raftBinding"]
        node["raftBinding"] = node["raftBinding"].replace("127.0.0.1", "0.0.0.0")
    cluster.settings.write(cluster.config_path)
    cluster.start()
    cluster.wait_voters()
