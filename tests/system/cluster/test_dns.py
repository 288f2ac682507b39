"""While the names of its peers do not resolve, a node's warnings say so."""

import os

import pytest

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs mounts of its own (root)")

MOUNTS = """mount --bind "$0/hosts" /etc/hosts; mount --bind "$0/sources" /etc/nsswitch.conf
exec "$@" """


def test_the_warnings_name_a_host_that_does_not_resolve(make_cluster, tmp_path):
    cluster, hosts = make_cluster(2), tmp_path / "hosts"
    first, second = cluster.nodes
    (tmp_path / "sources").write_text("hosts: files\n")
    for node in cluster.nodes:
        own = cluster.settings.values["nodes"][node.id]
        own["raftAddress"] = own["raftBinding"].replace("127.0.0.1", f"{node.id}.test")
        node.prefix = ["unshare", "--mount", "sh", "-ec", MOUNTS, str(tmp_path)]
    cluster.rewrite()
    names = "127.0.0.1 node0.test node1.test\n"
    blame = "cannot resolve the host name of node1.test:"

    def start_alone(known, event):
        hosts.write_text(known)
        position = first.log.size()
        first.start(wait=False)
        return first.log.wait_for(event, position).fields["reason"]

    def repair_and_stop():
        hosts.write_text(names)
        second.start()
        cluster.wait_voters()
        assert [node.stop() for node in cluster.nodes] == [0, 0]

    assert blame in start_alone("", "founding_waits")
    repair_and_stop()
    assert blame in start_alone("", "majority_lost")
    repair_and_stop()
    assert "resolve" not in start_alone(names, "majority_lost")
