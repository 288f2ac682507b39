"""insic and the machine around it: a dead name server, a name that moves, and a replaced CA."""

import contextlib
import ipaddress
import os
import re
import shutil
import signal
import socket

import pytest

from fake_server import DROP, HANG, FakeServer, answer
from harness.certificates import Authority
from harness.client import expect
from harness.name_server import REFUSED, SERVER_FAILURE, NameServer
from harness.wait import until
from insic_tool import INSIC, KEY

NAMES = [f"db{number}.insi.test" for number in range(3)]


class Resolver:
    """Two name servers on the loopback, and an insic whose resolv.conf has only these."""

    def __init__(self, insic, stack):
        self.insic = insic
        network = ipaddress.ip_address("127.128.0.0") + 2 * os.getpid()  # no other test has it
        self.hosts = str(network), str(network + 1)
        self.first, self.second = (
            stack.enter_context(
                contextlib.closing(NameServer(socket.socket(type=socket.SOCK_DGRAM), host))
            )
            for host in self.hosts
        )
        self.names = self.first.names = self.second.names = dict.fromkeys(NAMES, "127.0.0.1")
        conf = insic.write("resolv.conf", "".join(f"nameserver {host}\n" for host in self.hosts))
        self.prefix = "--mount", "sh", "-ec", 'mount --bind "$0" /etc/resolv.conf; exec "$@"', conf

    def use_sources(self, hosts):
        conf = self.insic.write("nsswitch.conf", f"passwd: files\nhosts: {hosts}\n")
        self.prefix += "sh", "-ec", 'mount --bind "$0" /etc/nsswitch.conf; exec "$@"', conf

    def start(self, *words):
        return self.insic.start(*self.prefix, INSIC, *words, executable="unshare")

    def run(self, *words):
        with self.start(*words) as running:
            return running.end()


@pytest.fixture
def resolver(insic):
    with contextlib.ExitStack() as stack:
        yield Resolver(insic, stack)


def endpoints(port, names=NAMES):
    return "--endpoint", ",".join(f"http://{name}:{port}" for name in names)


def port_of(cluster):
    return cluster.settings.values["nodes"]["node0"]["httpBinding"].rpartition(":")[2]


@pytest.mark.extra
@pytest.mark.root
def test_a_dead_name_server_only_delays_the_commands(cluster, node, resolver):
    """The resolver needs 5 s, and no attempt at one of three nodes gets more than 4 s."""
    with contextlib.closing(node.root()) as root:
        expect(root.set("k", "v"), 200)
        expect(root.queue_new("q"), 200)
        expect(root.push("q", "job"), 200)
    resolver.first.is_dead = True
    flags = "--config", cluster.config_path, "--root", *endpoints(port_of(cluster))
    commands = [
        ["get", "k"],
        ["set", "other", "v"],
        ["ready"],
        ["backup", "file"],
        ["archive", "folder"],
        ["work", "q", "--jobs", "2", "--burst", "--", "cat"],
        ["watch", "k"],
    ]
    with contextlib.ExitStack() as stack:
        *others, watcher = [
            stack.enter_context(resolver.start(*flags, "--timeout", "12s", *command))
            for command in commands
        ]
        for command, running in zip(commands, others):
            run = running.end()
            assert run.status == 0, (command, run)
        watcher.wait_lines(1)


@pytest.mark.extra
@pytest.mark.root
def test_a_lock_is_kept_while_a_lookup_takes_longer_than_its_ttl(cluster, node, resolver):
    """With one endpoint, each renewal needs a new connection."""
    resolver.first.is_dead = True
    flags = "--config", cluster.config_path, "--root", *endpoints(port_of(cluster), NAMES[:1])
    run = resolver.run(*flags, "--timeout", "30s", "lock", "l", "--ttl", "9s", "--", "sleep", "8")
    assert run.status == 0, run


@pytest.mark.root
def test_the_last_address_counts_while_a_later_lookup_hangs(cluster, node, resolver):
    flags = "--config", cluster.config_path, "--root", *endpoints(port_of(cluster), NAMES[:1])
    with resolver.start(*flags, "--timeout", "4s", "watch", "k") as watcher:
        watcher.wait_error("Connected")
        resolver.first.is_dead = True
        node.restart_worker("gateway", signal.SIGKILL)
        watcher.wait_error("Reconnected")


@pytest.mark.root
@pytest.mark.parametrize("code", [SERVER_FAILURE, REFUSED], ids=hex)
def test_the_last_address_counts_while_the_name_servers_fail(resolver, code):
    """Each request is dropped, and so makes a lookup due."""
    with FakeServer(DROP) as server:
        flags = *endpoints(server.port, NAMES[:1]), "--key", KEY
        with resolver.start(*flags, "work", "q", "--", "cat"):
            until(lambda: server.asked, "it has the address")
            resolver.first.otherwise = resolver.second.otherwise = code
            resolver.names.clear()
            count = len(server.asked)
            until(lambda: len(server.asked) > count + 3, "further requests arrive")


@pytest.mark.long
@pytest.mark.root
def test_a_lock_outlasts_an_outage_that_a_later_source_reports_as_no_name(cluster, node, resolver):
    """Red Hat has `myhostname` after `dns`. The command outlasts the minute between two lookups."""
    resolver.use_sources("dns files")
    flags = "--config", cluster.config_path, "--root", *endpoints(port_of(cluster), NAMES[:1])
    command = "sh", "-c", "echo began >&2; sleep 75"
    with resolver.start(*flags, "lock", "l", "--ttl", "9s", "--", *command) as running:
        running.wait_error("began")
        resolver.first.otherwise = resolver.second.otherwise = SERVER_FAILURE
        resolver.names.clear()
        assert running.end(timeout=120).status == 0


@pytest.mark.slow
@pytest.mark.root
def test_a_name_that_no_longer_exists_loses_its_address(resolver):
    with FakeServer(DROP) as server:
        flags = *endpoints(server.port, NAMES[:1]), "ready", "--wait", "5s"
        with resolver.start(*flags) as running:
            until(lambda: server.asked, "it has the address")
            resolver.names.clear()
            assert "Could not resolve" in running.end().error


@pytest.mark.expiry
@pytest.mark.root
def test_without_any_name_server_the_error_names_the_lookup(resolver):
    resolver.first.is_dead = resolver.second.is_dead = True
    with FakeServer() as server:
        flags = *endpoints(server.port, NAMES[:1]), "--key", KEY, "--timeout", "1s"
        run = resolver.run(*flags, "get", "k")
    assert run.status == 1 and "the lookup of its name has timed out" in run.error


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.root
def test_a_slow_lookup_counts_toward_the_timeout(resolver):
    """The resolver needs 5 s. The error has the limit of the request, so load does not matter."""
    resolver.first.is_dead = True
    with FakeServer(HANG) as server:
        flags = *endpoints(server.port, NAMES[:1]), "--key", KEY, "--timeout", "9s"
        run = resolver.run(*flags, "get", "k")
    waited = re.search(r"timed out after (\d+) milliseconds", run.error)
    assert run.status == 1 and waited and int(waited[1]) < 9000, run


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.root
def test_a_name_that_hangs_does_not_hide_the_other_servers(resolver):
    resolver.first.is_dead = resolver.second.is_dead = True
    with FakeServer(answer(data="v", index=1)) as server:  # which hides /readyz
        urls = f"http://{NAMES[0]}:{server.port},{server.url}"
        run = resolver.run("--endpoint", urls, "--key", KEY, "--timeout", "12s", "get", "k")
    assert run.out == b"v\n", run


@pytest.mark.root
def test_a_name_that_moves_is_followed(cluster, node, resolver):
    resolver.names[NAMES[0]] = "127.0.0.2"
    with socket.socket() as closed:
        closed.bind(("127.0.0.2", int(port_of(cluster))))
        flags = *endpoints(port_of(cluster), NAMES[:1]), "ready", "--wait", "30s"
        with resolver.start(*flags) as running:
            running.wait_error("Waiting for")
            resolver.names[NAMES[0]] = "127.0.0.1"
            assert running.end().status == 0


@pytest.mark.parametrize("command", [("archive", "folder", "--follow"), ("work", "q", "--", "cat")])
def test_each_connection_trusts_the_present_ca(insic, tmp_path, command):
    old, new = Authority(str(tmp_path / "old"), "old"), Authority(str(tmp_path / "new"), "new")
    tls, ca = new.sign(), tmp_path / "ca.crt"

    def trust(authority):
        os.replace(shutil.copy(authority.path("ca.crt"), tmp_path / "next.crt"), ca)

    trust(old)
    with FakeServer(DROP, certificate=(tls["cert"], tls["key"])) as server:
        more = f"tls: {{cert: {tls['cert']}, key: {tls['key']}, ca: {ca}}}\n"
        insic.configure(server.binding, more=more)
        with insic.start("--root", *command) as running:
            running.wait_error("SSL certificate problem")
            assert not server.asked
            trust(new)
            until(lambda: server.asked, "it trusts the new CA")
