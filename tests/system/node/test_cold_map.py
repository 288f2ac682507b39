"""If storage's map is not in the page cache, the disk reads the pages of many keys together."""

import ctypes
import errno
import http.client
import json
import os
import signal
import socket
import time
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from harness import disk, maps, processes
from harness.client import BASE, expect
from harness.settings import PATIENT

COUNT = 48  # keys in each test of a kind of call
APART = 10  # so that no two of them share a page
VALUE = "v" * 100


def names(kind, step=APART):
    return [f"{kind}/{number:04}".ljust(400, "_") for number in range(0, COUNT * APART, step)]


def fill(root, kind):
    expect(root.batchset((name, VALUE) for name in names(kind, 1)), 200)
    adds = [{"call": "/atomic/add", "key": name, "delta": 7} for name in names(kind, 1)]
    expect(root.post("/transaction", {"do": adds}), 200)


def skip_without_nowait(file):
    byte, rwf_nowait = ctypes.c_char(), 8
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(byte), 1)
    try:
        processes.libc("preadv2", file.fileno(), vector, 1, ctypes.c_long(0), rwf_nowait)
    except OSError as error:
        if error.errno == errno.EOPNOTSUPP:
            pytest.skip("nothing is prefetched on this file system: set INSI_TEST_TMP to another")
        assert error.errno == errno.EAGAIN


def drop_from_cache(node):
    """The kernel keeps the pages that a process has mapped."""
    for worker in "storage", "gateway":
        node.restart_worker(worker, signal.SIGTERM)
    node.wait_started()
    with Path(maps.folder(node), "values.mdb").open("rb") as file:
        skip_without_nowait(file)
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def faults_and_reads(node, worker):
    pid = node.worker(worker).pid
    thread = Path(f"/proc/{pid}/task/{pid}")
    faults = (thread / "stat").read_text().rsplit(")", 1)[1].split()[9]
    read_bytes = (thread / "io").read_text().split("read_bytes: ")[1].split()[0]
    return int(faults), int(read_bytes) // 4096


@contextmanager
def prefetching(node, worker, kind):
    before = faults_and_reads(node, worker)
    yield names(kind)
    faults, reads = (b - a for a, b in zip(before, faults_and_reads(node, worker), strict=True))
    assert reads >= COUNT and faults < COUNT / 2, f"{kind}: {faults} faults, {reads} pages"


@pytest.fixture
def make_cold(make_cluster, real_disk):
    def make(*kinds, limits=PATIENT):
        cluster = make_cluster(storage=maps.NEVER_IN_MEMORY, limits=limits)
        node = cluster.start().nodes[0]
        with closing(node.root()) as root:
            for kind in "first", *kinds:
                fill(root, kind)
            fill(root, "first")  # leaves free pages
        drop_from_cache(node)
        return node

    return make


def pipeline(root, calls):
    results = expect(root.post("/pipeline", {"do": calls}), 200).json["results"]
    assert {result["status"] for result in results} == {200}
    return [result["body"] for result in results]


@pytest.mark.root
def test_the_gateway_prefetches_for_all_reads_of_values_and_counters(make_cold):
    node = make_cold("single", "batch", "pipeline", "transaction")
    with closing(node.root()) as root:
        expect(root.post("/batchget", {"keys": names("first")}), 200)  # shows that the map is cold
        with prefetching(node, "gateway", "single") as keys:
            assert {expect(root.get(key), 200).data for key in keys[1:]} == {VALUE}
            with socket.create_connection((node.http_host, node.http_port)) as connection:
                token = f"Authorization: {node.settings.root_token()}"
                request = f"GET {BASE}/get?key={keys[0]} HTTP/1.1\r\nHost: x\r\n{token}\r\n\r\n"
                connection.sendall(request.encode())
                connection.shutdown(socket.SHUT_WR)  # as netcat does
                assert connection.makefile("rb").readline().startswith(b"HTTP/1.1 200")
        with prefetching(node, "gateway", "single") as keys:
            assert {root.get_path("/atomic/get", key=key).json["value"] for key in keys} == {7}
        with prefetching(node, "gateway", "transaction") as keys:
            calls = [{"call": "/get", "key": key} for key in keys]
            expect(root.post("/transaction", {"do": calls}), 200)
        for of, path, field, value in (
            ("values", "/get", "data", VALUE),
            ("atomics", "/atomic/get", "value", 7),
        ):
            with prefetching(node, "gateway", "batch") as keys:
                found = expect(root.post("/batchget", {"keys": keys, "of": of}), 200).data
                assert [item[field] for item in found] == [value] * COUNT
            with prefetching(node, "gateway", "pipeline") as keys:
                found = pipeline(root, [{"call": f"{path}?key={key}"} for key in keys])
                assert [item[field] for item in found] == [value] * COUNT


@pytest.mark.root
def test_only_one_request_of_a_turn_prefetches_for_its_later_calls(make_cold):
    """On a slow disk, all of them together would outlast a heartbeat."""
    node = make_cold("later")
    with closing(node.root()) as root:
        expect(root.post("/batchget", {"keys": names("first")}), 200)
    connections = [http.client.HTTPConnection(node.http_host, node.http_port) for _ in range(12)]
    for connection in connections:
        connection.request("GET", f"{BASE}/healthz")
        connection.getresponse().read()
    _, before = faults_and_reads(node, "gateway")
    node.signal_worker("gateway", signal.SIGSTOP)
    for number, connection in enumerate(connections):
        gets = [{"call": "/get", "key": key} for key in names("later")[number::12]]
        body = json.dumps({"do": [{"call": "/refused"}, *gets]})
        token = {"Authorization": node.settings.root_token()}
        connection.request("POST", f"{BASE}/transaction", body.encode(), token)
    node.signal_worker("gateway", signal.SIGCONT)
    for connection in connections:
        with closing(connection):
            assert connection.getresponse().status == 400
    assert 0 < faults_and_reads(node, "gateway")[1] - before < COUNT * 3 // 4


def read_in_pieces(root, keys):
    """A transaction of more than 256 KiB, which changes nothing."""
    calls = [{"call": "/check", "key": key, "exists": True} for key in keys] * 14
    expect(root.post("/transaction", {"do": calls}), 200)


@pytest.mark.root
def test_storage_prefetches_for_all_writes_of_values_and_counters(make_cold):
    node = make_cold("single", "batch", "transaction", "pieces")
    with closing(node.root()) as root:
        expect(root.batchset((key, "") for key in names("first")), 200)
        for call, fields in ("/set", {"value": "new"}), ("/atomic/add", {"delta": 1}):
            with prefetching(node, "storage", "single") as keys:
                pipeline(root, [{"call": call, "body": {"key": key} | fields} for key in keys])
            with prefetching(node, "storage", "transaction") as keys:
                calls = [{"call": call, "key": key} | fields for key in keys]
                expect(root.post("/transaction", {"do": calls}, f"once {call}"), 200)
        with prefetching(node, "storage", "batch") as keys:
            expect(root.batchset((key, "new") for key in keys), 200)
        for _ in range(4):  # the pieces themselves then reuse cached pages
            read_in_pieces(root, names("first"))
        with prefetching(node, "storage", "pieces") as keys:
            read_in_pieces(root, keys)
        for kind in "single", "batch", "transaction":
            found = expect(root.post("/batchget", {"keys": names(kind)}), 200).data
            assert {item["data"] for item in found} == {"new"}


def test_entries_without_keys_to_prefetch_still_share_commits(make_cold):
    node = make_cold()
    path = Path(maps.folder(node), "values.mdb")
    with closing(node.root()) as root:
        fence = expect(root.post("/lock/acquire", {"key": "a", "ttl": 600}), 200).json["fence"]
        calls = [{"call": "/lock/renew", "body": {"key": "a", "fence": fence, "ttl": 600}}] * 500
        before = maps.commits_at(path)
        pipeline(root, calls)
        assert 0 < maps.commits_at(path) - before < len(calls) / 4


@pytest.mark.long
@pytest.mark.watchdog
def test_storage_is_not_taken_for_hung_during_a_long_prefetch(make_cold):
    try:
        slow = disk.preload("slow_sync") | {"INSI_TEST_PREFETCH_MS": "60"}
    except disk.Unavailable as reason:
        pytest.skip(str(reason))
    node = make_cold(limits={"requestTimeout": "60s"})
    assert node.stop() == 0
    node.start(environment=slow)
    drop_from_cache(node)
    with closing(node.root(90)) as root:
        expect(root.batchset((key, "") for key in names("first")[:4]), 200)
        began = time.monotonic()
        expect(root.batchset((key, "new") for key in names("first")), 200)
        seconds = time.monotonic() - began
    assert node.log.lacks("child_hung")
    assert seconds > 7, "the prefetch was too short to test the watchdog"
