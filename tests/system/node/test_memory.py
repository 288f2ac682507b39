"""Nodes that may use less memory than their settings say: they go on, and the kernel kills
nothing."""

import itertools
import os
import resource
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import binaries, processes
from harness.cache_load import CacheLoad
from harness.client import expect
from harness.disk import Unavailable
from harness.memory import Memory
from harness.raw import Raw
from harness.wait import until


@pytest.fixture
def in_memory(make_cluster, request):
    """Makes a started node in a cgroup of so many MiB, with the default sizes."""

    def make(mib, **options):
        cluster = make_cluster(limits={"requestTimeout": "15s"}, **options)
        node = cluster.nodes[0]
        try:
            memory = Memory(f"insi-test-{os.getpid()}", mib)
        except Unavailable as reason:
            pytest.skip(f"needs a memory cgroup of its own (root): {reason}")
        request.addfinalizer(memory.close)
        request.addfinalizer(node.clean_up)
        node.prefix = memory.enter
        # By default, a sanitized process keeps up to 256 MiB that it has freed, and old frames.
        node.environment["ASAN_OPTIONS"] = "quarantine_size_mb=1:detect_stack_use_after_return=0"
        return cluster.start(), memory

    return make


def check_serves(client):
    expect(client.cache_delete("own"), 200)  # a key that no load sets again
    expect(client.cache_get("own"), 404)
    expect(client.set("k", "v"), 200)
    assert expect(client.get("k"), 200).data == "v"
    expect(client.call("GET", "/readyz"), 200)


@pytest.mark.extra
@pytest.mark.varied
@pytest.mark.slow
@pytest.mark.parametrize(("mib", "seconds"), [(128, 12), (256, 12), (512, 12), (512, 2)])
def test_a_node_serves_with_less_memory_than_configured(in_memory, mib, seconds):
    cluster, memory = in_memory(mib, raft={"snapshotLogSize": "16MiB"})
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    node.log.wait_for("setting_too_large", setting="cache.maxBytes")
    pids = [process.pid for process in node.all_processes()]
    client = node.client(token)
    with CacheLoad([node], token, 64, [80], 1_000_000) as load:
        for _ in range(seconds):
            load.stopping.wait(1)
            check_serves(client)
        until(lambda: load.counts.get(200, 0) > 20, "the load is served")
    print(load.counts, load.lost, memory.used_mib())
    assert load.counts[200] > 20 and load.lost == 0
    assert [process.pid for process in node.all_processes()] == pids
    client.close()


@pytest.mark.extra
@pytest.mark.skipif(binaries.sanitized(), reason="sanitized programs alone exceed the low limit")
def test_a_limit_that_is_lowered_is_kept(in_memory):
    """Another container of the pod needs the memory, or an operator takes it."""
    cluster, memory = in_memory(512)
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    pids = [process.pid for process in node.all_processes()]
    client, fresh = node.client(token), itertools.count()

    def add():
        return client.cache_set(f"new{next(fresh)}", "v" * 10_000).status

    expect(client.cache_set("own", "v" * 10_000), 200)
    with CacheLoad([node], token, 8, [50_000], 1200) as load:
        load.wait_for(200, 1200, 120)
        memory.set_limit(128)
        until(lambda: add() == 507, "there is no room")
        check_serves(client)
        memory.set_limit(512)
        until(lambda: add() == 200, "there is room")
    assert [process.pid for process in node.all_processes()] == pids
    client.close()


@pytest.mark.watchdog
def test_a_map_leaves_the_memory_that_another_program_takes(in_memory):
    cluster, memory = in_memory(256)
    node, client = cluster.nodes[0], cluster.tenant("tenant")
    filler, sizes = os.path.join(cluster.scratch.tmpfs, "filler"), iter(range(128, 256, 4))
    expect(client.cache_set("kept", "v", 3000), 200)

    def has_moved():
        subprocess.run([*memory.enter, "fallocate", "-l", f"{next(sizes)}M", filler], check=True)
        expect(client.cache_set("k", "v"), 200)
        return node.log.find("map_moved_to_disk", process="cacheq")

    try:
        (line,) = until(has_moved, "the map moves", 60, 0.03)
    finally:
        os.unlink(filler)
    assert "memory is nearly exhausted" in line.text
    assert expect(client.cache_get("kept"), 200).data == "v"
    assert node.log.lacks("child_exited")
    client.close()


@pytest.mark.varied
@pytest.mark.parametrize(
    ("worker", "call"), [("storage", "set"), ("cacheq", "cache_set"), ("events", "publish")]
)
def test_a_write_after_a_pause_is_answered_before_memory_is_measured(
    make_cluster, tmp_path, worker, call
):
    held = tmp_path / "held"
    held.touch()  # the failpoint is inactive while its file exists
    hold = {"INSI_TEST_FAIL": f"memory_measured_{worker}:hold:{held}"}
    with closing(make_cluster().start(environment=hold).tenant("tenant")) as client:
        expect(getattr(client, call)("k", "v"), 200)
        time.sleep(2)  # the pause, in which the worker's last timer measures once more
        held.unlink()
        try:
            expect(getattr(client, call)("k", "v"), 200)
            until(held.exists, "the worker measures after the write")
        finally:
            held.write_text("continue")


@pytest.mark.extra
@pytest.mark.skipif(binaries.sanitized(), reason="sanitized programs have another malloc")
def test_raft_returns_the_memory_of_a_burst_while_a_few_writes_continue(node):
    raft = node.worker("raft")

    def raft_mib():
        return processes.anonymous_mib(raft.pid)

    def write(value):
        # With an API key, a late write would wait in the gateway until storage confirms the key.
        with closing(node.root()) as client:
            return expect(client.set("k", value), 200)

    idle_mib = raft_mib()
    with ThreadPoolExecutor(16) as pool:
        node.signal_worker("storage", signal.SIGSTOP)  # so that the entries pile up in raft
        try:
            writes = pool.map(write, ["v" * 900_000] * 16)
            until(lambda: raft_mib() >= idle_mib + 10, "raft holds the burst")
        finally:
            node.signal_worker("storage", signal.SIGCONT)
        list(writes)
    until(lambda: write("v") and raft_mib() < idle_mib + 6, "raft returns the memory", 15, 0.05)


def test_announced_bodies_take_no_memory_before_they_arrive(make_cluster):
    """100 clients announce 60 MB each and send little. They need no API key."""
    cluster = make_cluster(limits={"maxBody": "64MiB"})
    node = cluster.start().nodes[0]
    gateway = node.worker("gateway")
    with open(f"/proc/{gateway.pid}/statm", encoding="ascii") as file:
        used = int(file.read().split()[0]) * resource.getpagesize()
    resource.prlimit(gateway.pid, resource.RLIMIT_AS, (used + (1 << 30), used + (1 << 30)))
    head = b"POST /db/api/v1/set HTTP/1.1\r\nHost: x\r\nContent-Length: 60000000\r\n\r\n"
    connections = [Raw(node.http_port) for _ in range(100)]
    for connection in connections:
        connection.send(head + b"x" * 100_000)
    client = node.root()
    check_serves(client)
    assert node.worker("gateway").pid == gateway.pid
    client.close()
    for connection in connections:
        connection.close()
