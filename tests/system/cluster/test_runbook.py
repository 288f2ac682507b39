"""docs/operations/runbook.md and cluster.md, with their steps as printed, while clients write. (Those about lost
majorities and backups are in test_majority_lost.py and test_backup.py.)"""

import os
import re
import shutil
import signal
import socket
import ssl
from contextlib import closing

import pytest

from harness import binaries, nemesis, wal
from harness.certificates import paste_recipe, read
from harness.client import expect
from harness.clocks import Clock
from harness.disk import Disk, Unavailable
from harness.leading import lead
from harness.manual import Manual
from harness.settings import PATIENT
from harness.wait import until
from harness.workload import Workload

CLUSTER = "operations/cluster.md"
DISK_MIB = 256
NEARLY_FULL_MIB = 56  # free: below the first floor, above the second


def is_ready(node, printed):
    return re.search(rf"^{node.id} +ready$", printed, re.M)


def members(cluster, node):
    """{name: role} as the command of the pages prints them."""
    printed = Manual(cluster, "Runbook").run(0, on=node)
    rows = re.findall(r"^(node\d) +\S+:\d+ +\S+:\d+ +(\w+) ", printed, re.M)
    assert rows, printed
    return dict(rows)


def addresses(cluster, node):
    return {one["id"]: one["raft_address"] for one in cluster.status(node)["members"]}


def wait_members(cluster, node, names):
    wanted = dict.fromkeys((one.id for one in names), "voter")
    until(lambda: members(cluster, node) == wanted, f"{sorted(wanted)} are the members", 30, 0.2)


def test_a_lost_node_is_replaced_under_its_name(three):
    """On another machine with other addresses, which only its own file has."""
    lost = three.wait_leader()
    rest = three.followers(lost)
    manual = Manual(three, "One node lost", {"node2": lost})
    with Workload(three, rest) as work:
        lost.kill()
        work.wait_progress()
    work.check_no_errors()
    leader = three.wait_leader(rest, other_than=lost)
    leader.log.wait_for("member_unreachable", timeout=40, member=lost.id)
    with Workload(three, rest) as later:
        three.allow(f"node={lost.id} .*event=rebuild_ordered")
        nemesis.wipe(lost)
        three.move_node(lost)
        assert is_ready(lost, manual.run(0, 1))
        wait_members(three, rest[0], three.nodes)
        later.wait_progress()
    later.check_no_errors()
    later.check(three.nodes)
    work.check(three.nodes)


@pytest.mark.gate
def test_a_lost_node_is_replaced_under_a_new_name(three):
    lost = three.nodes[0]
    rest = three.nodes[1:]
    with Workload(three, rest) as work:
        lost.kill()
        new = three.add_node()
        del three.settings.values["nodes"][lost.id]
        three.rewrite(defaultLeader=new.id)
        assert is_ready(new, Manual(three, "One node lost", {"node2": new}).run(0, 1))
        Manual(three, "One node lost", {"node2": lost}).run(2, on=new)
        wait_members(three, rest[0], [*rest, new])
        work.wait_progress()
    work.check_no_errors()
    work.check([*rest, new])


def test_the_first_step_after_damage_saves_the_last_good_copy(cluster, node, tmp_path):
    cluster.allow("event=log_check_failed")
    with closing(node.root()) as client:
        expect(client.set("account", "balance=100"), 200)
    os.unlink(wal.segments(node)[0].path)
    manual = Manual(cluster, "Damaged data", paths={"/backup": str(tmp_path)})
    assert "damage found and repaired" in manual.run(0, on=node)
    assert b"balance=100" in (tmp_path / "insi-rescue").read_bytes()
    node.kill()
    with closing(node.start().root()) as client:
        assert expect(client.get("account"), 200).data == "balance=100"


def test_a_full_disk_has_room_again(make_cluster, request):
    cluster = make_cluster(3)
    node, other = cluster.nodes[1:]
    try:
        disk = Disk(cluster.settings.values["dataDir"])
        request.addfinalizer(disk.close)
        disk.tmpfs(DISK_MIB)
    except Unavailable as reason:
        pytest.skip(f"needs mounts of its own (root): {reason}")
    node.prefix = disk.enter
    request.addfinalizer(node.clean_up)
    cluster.start()
    client = other.root()
    lead(other)
    os.mkdir(disk.path(f"{node.id}.copy"))
    disk.fill(NEARLY_FULL_MIB, f"{node.id}.copy/copy")
    until(lambda: client.set("k", "v").status == 507, "writes are refused", pause=0.05)
    assert "member_lacks_room" in client.set("k", "v").json["message"]
    other.log.wait_for("member_lacks_room", member=node.id, refused="growing")
    manual = Manual(cluster, "A full disk", {"node0": node})
    assert f"{node.id}.copy" in manual.run(0, on=node)
    assert "event=writes_refused" in manual.run(2)
    manual.run(1)
    until(lambda: "event=writes_taken_again" in manual.run(2), "it says that it is over", pause=0.2)
    until(lambda: client.set("k", "v").status == 200, "writes go on", pause=0.05)
    other.log.wait_for("member_has_room", member=node.id)
    client.close()


def test_a_wrong_clock_is_set(make_cluster):
    cluster = make_cluster(3)
    node = cluster.nodes[1]
    clock = Clock(cluster, node, ahead=7200)
    cluster.start()
    with Workload(cluster) as work:
        node.log.wait_for("clock_differs")
        ntp = f"""timedatectl() {{
            if [ "$*" = "set-ntp true" ]; then ln -s 0 {clock.path}.new; mv -T {clock.path}.new {clock.path}; fi
        }}
        """
        manual = Manual(cluster, "A wrong clock", shell=ntp)
        assert "event=clock_differs" in manual.run(1, on=node)
        manual.run(0)
        until(lambda: "event=clock_agrees" in manual.run(1), "it says that it is over", 30, 0.2)
        work.wait_progress()
    work.check_no_errors()
    work.check()


@pytest.mark.extra
def test_all_nodes_move_and_no_request_fails(three):
    old = list(three.nodes)
    new = [three.add_node() for _ in old]
    manual = Manual(three, "Moving all nodes to other machines", document=CLUSTER)
    with Workload(three, old) as work:
        for here, there in zip(old, new):
            assert is_ready(there, manual.run(0, on=there, node3=there))
            work.send(here, there)
            manual.run(1, on=here, node0=here)
            work.wait_progress(new[: new.index(there) + 1])
        for node in old:
            del three.settings.values["nodes"][node.id]
        three.rewrite(defaultLeader=new[0].id)
        wait_members(three, new[0], new)
        for node in new:  # they read the new file
            work.send(node, new[new.index(node) - 1])
            assert node.stop() == 0
            node.start()
        work.wait_progress([new[-2]])
    work.check_no_errors()
    work.check(new)


def test_all_nodes_are_upgraded_and_no_request_fails(three):
    installs = "make() { [ install = $1 ]; }"
    manual = Manual(three, "Upgrade", shell=installs, document="operations/upgrade.md")
    with Workload(three) as work:
        for number, node in enumerate(three.nodes):
            other = three.nodes[number - 1]
            work.send(node, other)
            assert is_ready(node, manual.run(0, on=node))
            work.send(other, node)
            work.wait_progress([node])
    work.check_no_errors()
    work.check()


@pytest.mark.gate
def test_one_node_becomes_three_and_one_again_and_no_request_fails(make_cluster):
    cluster = make_cluster(1, limits=PATIENT).start()
    first = cluster.nodes[0]
    assert first.stop() == 0
    cluster.move_node(first)  # it had a binding that others could not reach
    first.start()
    others = [cluster.add_node(), cluster.add_node()]
    manual = Manual(cluster, "From one node to three, and back", document=CLUSTER)
    with Workload(cluster, [first]) as work:
        for node in others:
            assert is_ready(node, manual.run(0, on=node, node1=node))
        wait_members(cluster, first, cluster.nodes)
        bindings = {node: one["raftBinding"] for node, one in cluster.settings.values["nodes"].items()}
        until(lambda: addresses(cluster, others[0]) == bindings, "the members have their addresses")
        work.wait_progress()
        work.send(first, others[0])
        work.wait_progress([others[0]])
        work.send(others[0], first)
        cluster.allow("node=node[12] .*event=node_removed")  # they may notice before their stop
        manual.run(1, on=first)
        for node in others:
            manual.run(2, on=node)
            del cluster.settings.values["nodes"][node.id]
        cluster.rewrite()
        wait_members(cluster, first, [first])
        work.wait_progress([first])
    work.check_no_errors()
    assert first.stop() == 0
    first.start()
    work.check([first])


LOAD, SHOW, SIGN, NEW_CA, RELOAD, SIGN_WITH_NEW_CA = range(2, 8)  # the steps of "New certificates"


class Certificates:
    """The folder in which an operator makes them, and a cluster that uses copies."""

    def __init__(self, made, used, make_cluster):
        self.made, self.used = made, used
        for folder in (made, used):
            folder.mkdir()
        files = paste_recipe(made)
        for setting, path in files.items():
            files[setting] = shutil.copy(path, used)
        self.cluster = make_cluster(3, tls=files, serverMustUseTLS=True, limits=PATIENT).start()
        self.cluster.wait_voters()
        self.manual = Manual(
            self.cluster, "New certificates", paths={"/etc/insi/": f"{used}/"}, folder=made
        )

    def install(self, name, target, step):
        """The copy of a file on each machine, and then this step there."""
        shutil.copy(self.made / name, self.used / target)
        shown = read(self.used / "server.crt")
        for node in self.cluster.nodes:
            yield self.manual.run(step, on=node)
            settings = self.cluster.settings.values["nodes"][node.id]
            for binding in ("httpBinding", "raftBinding"):  # workers reload after the command ends
                host, port = settings[binding].split(":")
                until(
                    lambda: ssl.get_server_certificate((host, int(port))) == shown,
                    f"{node.id} shows the certificate at its {binding}",
                    pause=0.05,
                )
            node.restart_worker("raft", signal.SIGTERM)  # it connects to all others anew
            client = node.root()
            expect(client.set(name, node.id), 200)
            client.close()


@pytest.fixture
def certificates(make_cluster, tmp_path):
    return Certificates(tmp_path / "made", tmp_path / "used", make_cluster)


@pytest.mark.long
def test_certificates_and_their_authority_are_renewed_and_no_request_fails(certificates):
    manual, cluster = certificates.manual, certificates.cluster
    with Workload(cluster) as work:
        manual.run(SIGN, on=cluster.nodes[0])
        for printed in certificates.install("server.crt", "server.crt", LOAD):
            assert "valid configuration" in printed and "notAfter=" in manual.run(SHOW)
            work.wait_progress()
        manual.run(NEW_CA)
        for _ in certificates.install("both.crt", "ca.crt", RELOAD):
            work.wait_progress()
        manual.run(SIGN_WITH_NEW_CA)
        for _ in certificates.install("server.crt", "server.crt", RELOAD):
            work.wait_progress()
        for _ in certificates.install("new-ca.crt", "ca.crt", RELOAD):
            work.wait_progress()
        wait_members(cluster, cluster.nodes[0], cluster.nodes)
    work.check_no_errors()
    work.check()
    for node in cluster.nodes:
        details = [line.fields["detail"] for line in node.log.so_far("peer_refused")]
        assert not [one for one in details if "refused" in one], "a node's certificate was refused"


@pytest.mark.long
def test_nodes_refuse_a_leaked_tls_key_after_its_rotation(certificates):
    cluster, made, used = certificates.cluster, certificates.made, certificates.used
    security = Manual(cluster, "A leaked TLS key", folder=made, document="operations/security.md")
    leaked_key = read(used / "server.key")
    leaked = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    leaked.load_cert_chain(used / "server.crt", used / "server.key")

    security.run(0, on=cluster.nodes[0])
    certificates.manual.run(NEW_CA, on=cluster.nodes[0])
    list(certificates.install("both.crt", "ca.crt", RELOAD))
    certificates.manual.run(SIGN_WITH_NEW_CA)
    shutil.copy(made / "server.key", used)
    list(certificates.install("server.crt", "server.crt", RELOAD))
    list(certificates.install("new-ca.crt", "ca.crt", RELOAD))
    for node in cluster.nodes:
        assert is_ready(node, security.run(1, on=node))

    assert read(used / "server.key") != leaked_key
    leaked.load_verify_locations(used / "ca.crt")
    for settings in cluster.settings.values["nodes"].values():
        host, port = settings["raftBinding"].split(":")
        with (
            socket.create_connection((host, int(port)), 30) as connection,
            pytest.raises(ssl.SSLError, match="ALERT_UNKNOWN_CA"),
            leaked.wrap_socket(connection, server_hostname=host) as peer,
        ):
            peer.recv(1)
