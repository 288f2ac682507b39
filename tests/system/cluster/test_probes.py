"""--found-anew and --restore beside addresses that accept connections, but cannot be asked."""

import random
import shutil
import socket
import socketserver
import ssl
import threading
from contextlib import ExitStack, closing, suppress

import pytest

from harness import seeds
from harness.certificates import Authority
from harness.client import expect
from harness.restoring import back_up, restore, run_insid

GREETING = b"INSIPEER".ljust(32, b"\0")


@pytest.fixture
def tls(tmp_path):
    return Authority(str(tmp_path / "ca")).sign()


def drop_tls(values, tls):
    del values["tls"]


def add_tls(values, tls):
    values["tls"] = tls


def change_secret(values, tls):
    values["instanceSecret"] += "-mistyped"


@pytest.mark.varied
@pytest.mark.parametrize("mistake", [add_tls, change_secret, drop_tls])
def test_a_node_with_a_wrong_file_does_not_replace_the_cluster(make_three, tls, mistake):
    cluster = make_three(tls=tls) if mistake is drop_tls else make_three()
    node, other = cluster.followers(cluster.wait_leader())
    backup, right = back_up(node), dict(cluster.settings.values)
    assert node.stop() == 0
    mistake(cluster.settings.values, tls)
    node.config_path = cluster.scratch.file("wrong.yaml")
    cluster.settings.write(node.config_path)
    cluster.settings.values = right

    def check_refused(event, *options):
        run = run_insid(node, *options, stdin=backup)
        assert run.returncode == 1 and event in run.stderr, run.stderr
        assert b"compare tls and instanceSecret" in run.stderr
        assert b"gives up the newer writes of all other nodes" in run.stderr

    check_refused(b"founding_anew_refused", "--found-anew")
    shutil.rmtree(node.data)
    check_refused(b"restore_refused", "--restore", "-", "--exit")
    with closing(other.root()) as root:
        expect(root.set("order", "paid"), 200)
    assert b"cluster_restored" in restore(node, backup, "--replace-cluster")


# ---- addresses of dead nodes


@pytest.fixture
def lost(cluster, node):
    """The backup of a node that is empty now, and whose file names two more nodes."""
    backup = back_up(node)
    assert node.stop() == 0
    shutil.rmtree(node.data)
    cluster.add_node()
    cluster.add_node()
    return backup


class Proxy(socketserver.ThreadingTCPServer):
    """Accepts at a node's raft address, and calls `answer` when a ClientHello arrives."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, node, answer):
        host, port = node.settings.values["nodes"][node.id]["raftBinding"].split(":")
        super().__init__((host, int(port)), None)
        self.answer, self.probes = answer, 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, client_address):
        with suppress(OSError):
            if request.recv(1, socket.MSG_PEEK):
                self.probes += 1
                self.answer(request)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def sending(data):
    def answer(connection):
        connection.sendall(data)
        while connection.recv(4096):
            pass

    return answer


@pytest.fixture
def answers(tls):
    """Behaves like a proxy whose node is dead."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tls["cert"], tls["key"])
    return [
        socket.socket.close,
        sending(b""),
        sending(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n"),
        lambda connection: context.wrap_socket(connection, server_side=True).close(),
    ]


def test_proxies_of_dead_nodes_do_not_stop_a_restore(cluster, node, lost, answers):
    with ExitStack() as stack:
        proxies = [stack.enter_context(Proxy(cluster.add_node(), one)) for one in answers]
        assert b"cluster_restored" in restore(node, lost)
    assert all(proxy.probes for proxy in proxies)


@pytest.mark.long
@pytest.mark.parametrize("running", [0, 1, 2])
@pytest.mark.parametrize("turn", range(3))
def test_among_drawn_peers_only_a_running_node_stops_a_restore(
    cluster, node, lost, answers, tls, running, turn
):
    chance = random.Random(seeds.draw())
    peers = [cluster.add_node() for _ in range(chance.randint(2, 4))]
    chance.shuffle(peers)
    if chance.random() < 0.5:
        cluster.rewrite(tls=tls)
    for peer in peers[:running]:
        peer.start(wait=False).log.wait_for("peers_listening")
    values = cluster.settings.values
    chance.choice([change_secret, drop_tls if "tls" in values else add_tls])(values, tls)
    node.config_path = cluster.scratch.file("wrong.yaml")
    cluster.settings.write(node.config_path)
    with ExitStack() as stack:
        for peer in peers[running:]:
            stack.enter_context(Proxy(peer, chance.choice(answers)))
        run = run_insid(node, "--restore", "-", "--exit", stdin=lost)
    assert (b"a node runs at" if running else b"cluster_restored") in run.stderr, run.stderr
    assert run.returncode == (1 if running else 0)


def test_one_sign_of_life_does_not_stop_a_restore(cluster, node, lost):
    answers = [sending(GREETING)]
    with Proxy(cluster.nodes[1], lambda connection: answers and answers.pop()(connection)) as proxy:
        assert b"cluster_restored" in restore(node, lost)
    assert proxy.probes >= 2


@pytest.mark.gate
def test_empty_nodes_at_the_old_addresses_of_others_do_not_stop_a_restore(cluster, node, lost):
    """One such address leads to a new node, and another to the restoring node itself."""
    cluster.nodes[1].start(wait=False).log.wait_for("peers_listening")
    own, first, second = cluster.settings.values["nodes"].values()
    second["raftBinding"] = first["raftBinding"]
    first["raftBinding"] = own["raftBinding"].replace("127.0.0.1", "localhost")
    node.config_path = cluster.scratch.file("outdated.yaml")
    cluster.settings.write(node.config_path)
    logged = restore(node, lost)
    assert b"fault=identity" in logged and b"cluster_restored" in logged
