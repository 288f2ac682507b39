"""One client's request stalls nobody: each kind of request runs at its largest, and neither a turn
of the gateway's loop nor the requests of others take much longer meanwhile."""

import contextlib
import json
import select
import signal
import threading
import time

import pytest

from harness import processes, timing
from harness.client import BASE, expect
from harness.cluster import Cluster
from harness.raw import Raw, request
from harness.turns import Turns
from harness.wait import until
from harness.websocket import CLOSE, RawSocket

KEYS = 300_000
SLACK = 2  # times what is promised: machines differ, and this one may be busy


@pytest.fixture(scope="module")
def turns(tmp_path_factory):
    return Turns(tmp_path_factory.mktemp("turns"))


@pytest.fixture(scope="module")
def large_node(turns):
    """(a node, the token of a scope with KEYS keys)"""
    cluster = Cluster(1)
    cluster.start(environment=turns.environment)
    node, token = cluster.nodes[0], cluster.create_key("large")
    client = node.client(token)
    for start in range(0, KEYS, 1000):
        expect(client.batchset([(key(n), "v") for n in range(start, start + 1000)]), 200)
    client.close()
    yield node, token
    problems = cluster.finish(False, "turns")
    assert not problems, "\n".join(problems)


@pytest.fixture(scope="module")
def wide_node(turns):
    """A node that takes the largest bodies and values there are."""
    limits = {"maxBody": "64MiB", "maxValue": "64MiB", "requestTimeout": "60s"}
    cluster = Cluster(1, limits=limits)
    cluster.start(environment=turns.environment)
    yield cluster.nodes[0], cluster.create_key("wide")
    problems = cluster.finish(False, "wide")
    assert not problems, "\n".join(problems)


def key(number):
    return f"key{number:07d}"


def behind(offset, limit=1):
    return f"/iterate/prefix?offset={offset}&limit={limit}"


@contextlib.contextmanager
def busy(node, token, path, count):
    """So many clients that ask for a path again and again; yields how many answers each had."""
    stopping, answers = threading.Event(), [0] * count

    def ask(number):
        client = node.client(token)
        while not stopping.is_set():
            expect(client.get_path(path), 200)
            answers[number] += 1
        client.close()

    threads = [threading.Thread(target=ask, args=(n,), daemon=True) for n in range(count)]
    for thread in threads:
        thread.start()
    try:
        yield answers
    finally:
        stopping.set()
        for thread in threads:
            thread.join()


def first_answered(clients):
    """The first of many connections that something comes by."""
    poll, by_descriptor = select.poll(), {raw.socket.fileno(): raw for raw in clients}
    for descriptor in by_descriptor:
        poll.register(descriptor, select.POLLIN)
    ready = poll.poll(15_000)
    assert ready, "nobody is answered"
    return by_descriptor[ready[0][0]]


def held_ms(turns, ask, times=4):
    """The longest turn of the gateway's loop while ask() runs, in the best of some runs."""
    longest = []
    for _ in range(times):
        time.sleep(0.05)  # for what the last one left
        turns.reset()
        ask()
        longest.append(turns.longest_ms())
    return min(longest)


def allowed_ms(count):
    """The rule, for a request that sends and gets so many bytes."""
    return SLACK * (1 + count / (256 << 10))


# ---- offsets


@pytest.mark.timing
def test_others_are_served_while_large_offsets_are_walked(large_node, turns, record_property):
    """In one go, each walk would hold the loop for 10 ms, and all would precede the GETs."""
    node, token = large_node
    client, gateway = node.client(token), node.worker("gateway")

    def get():
        for _ in range(10):
            expect(client.get(key(1)), 200)

    with contextlib.ExitStack() as stack:
        walkers = [stack.enter_context(Raw(node.http_port)) for _ in range(800)]
        walkers[-1].send(request("GET", "/ping", token))
        expect(walkers[-1].answer(), 200)  # all are accepted
        gateway.signal(signal.SIGSTOP)
        for raw in walkers:
            raw.send(request("GET", behind(KEYS - 1), token))
        gateway.signal(signal.SIGCONT)
        held = held_ms(turns, get)
        poll = select.poll()
        for raw in walkers:
            poll.register(raw.socket, select.POLLIN)
        assert len(poll.poll(0)) < len(walkers), "the GETs have waited for all walks"
    with busy(node, token, behind(KEYS - 1), 4) as answers:
        until(lambda: get() or all(answers), "walks end beside the GETs")
    client.close()
    record_property("measured longest turn beside 800 large offsets", f"{held:.1f} ms")
    timing.expect_below(held, 5)


@pytest.mark.timing
def test_no_offset_holds_the_loop(large_node, turns, record_property):
    node, token = large_node
    client = node.client(token)
    longest, totals = [], []
    for _ in range(5):
        turns.reset()
        assert expect(client.get_path(behind(KEYS - 1)), 200).data == [key(KEYS - 1)]
        longest.append(turns.longest_ms())
        totals.append(turns.total_ms())
    client.close()
    assert min(totals) > 3 * min(longest), "too little work to see anything"
    record_property("measured longest turn for an offset of 300,000", f"{min(longest):.2f} ms")
    timing.expect_below(min(longest), 3)


@pytest.mark.extra
def test_pages_behind_large_offsets_are_exact(large_node):
    node, token = large_node
    client = node.client(token)
    for offset in (0, 1, 9_999, 123_456, KEYS - 500, KEYS - 1, KEYS):
        page = expect(client.iterate("key", offset=offset, limit=1000), 200).json
        last = min(offset + 1000, KEYS)
        assert page["data"] == [key(n) for n in range(offset, last)]
        assert page.get("next") == (key(last - 1) if last < KEYS else None)
    client.close()


def test_keys_that_come_and_go_move_an_offset_by_no_more_than_their_number(large_node):
    node, token = large_node
    client, stopping = node.client(token), threading.Event()
    moving = [key(n) + "+" for n in range(0, KEYS, KEYS // 500)]

    def change():
        writer = node.client(token)
        while not stopping.is_set():
            expect(writer.batchset([(name, "v") for name in moving]), 200)
            expect(writer.batchdelete(moving), 200)
        writer.close()

    thread = threading.Thread(target=change, daemon=True)
    thread.start()
    try:
        for _ in range(20):
            page = expect(client.iterate("key", offset=KEYS // 2, limit=1000), 200).json["data"]
            steady = [name for name in page if not name.endswith("+")]
            first = int(steady[0].removeprefix("key"))
            assert KEYS // 2 - len(moving) <= first <= KEYS // 2
            assert steady == [key(n) for n in range(first, first + len(steady))]
    finally:
        stopping.set()
        thread.join()
    client.close()


def test_a_walk_ends_with_its_client_and_their_number_is_bounded(large_node):
    """1,100 walks would keep the gateway busy for ten seconds; those that find no place are told
    so at once."""
    node, token = large_node
    gateway = node.worker("gateway")
    clients = [Raw(node.http_port) for _ in range(1100)]
    clients[-1].send(request("GET", "/ping", token))
    expect(clients[-1].answer(), 200)  # all are accepted
    gateway.signal(signal.SIGSTOP)  # or the first walk can end before the last is sent
    for raw in clients:
        raw.send(request("GET", behind(KEYS - 1), token))
    gateway.signal(signal.SIGCONT)
    refused = first_answered(clients).answer()
    assert refused.status == 429 and refused.headers["retry-after"], refused
    for raw in clients:
        raw.close()
    client = node.client(token)
    expect(client.get(key(1)), 200)

    def is_idle():
        before = processes.cpu_seconds(gateway.pid)
        time.sleep(0.2)
        return processes.cpu_seconds(gateway.pid) - before < 0.05

    until(is_idle, "the walks of clients that left have ended", 3)
    client.close()


# ---- requests at their largest


def body(**members):
    return json.dumps(members, ensure_ascii=False).encode()


def long_keys(count=1000):
    return [f"long{n:04d}" + "y" * 472 for n in range(count)]


USUAL = {  # with the default limits
    "batchset": (
        "/batchset",
        lambda: body(items=[{"key": k, "value": "x" * 1500} for k in long_keys()]),
    ),
    "batchset of escapes": (
        "/batchset",
        lambda: body(items=[{"key": k, "value": "\n" * 700} for k in long_keys()]),
    ),
    "many names": (
        "/events",
        lambda: body(topic="t", data={str(n): n for n in range(5000)}),
    ),
    "an event of small parts": ("/events", lambda: body(topic="t", data=[1] * 330_000)),
    "batchdelete": ("/batchdelete", lambda: body(keys=long_keys())),
    "a page": ("/iterate/prefix?prefix=long&limit=1000", None),
    "a page of values": ("/iterate/prefix?prefix=long&limit=1000&values=true", None),
}


@pytest.mark.timing
@pytest.mark.parametrize("kind", USUAL)
def test_a_request_holds_the_loop_no_longer_than_its_size_allows(
    large_node, turns, record_property, kind
):
    node, token = large_node
    path, make = USUAL[kind]
    client, sent = node.client(token), make() if make else None
    if not sent:
        expect(client.call("POST", "/batchset", USUAL["batchset"][1]()), 200)
    answers = []
    held = held_ms(
        turns, lambda: answers.append(client.call("POST" if sent else "GET", path, sent))
    )
    client.close()
    size = len(sent or b"") + len(expect(answers[0], 200).body)
    record_property(f"measured turn of {kind}", f"{held:.1f} ms for {size / (1 << 20):.1f} MiB")
    timing.expect_below(held, allowed_ms(size))


UNITS = {"letters": "x", "escapes": "\n", "accents": "\u00e9"}


@pytest.mark.varied
@pytest.mark.timing
@pytest.mark.parametrize("kind", UNITS)
def test_the_largest_values_hold_the_loop_no_longer_than_their_size_allows(
    wide_node, turns, record_property, kind
):
    node, token = wide_node
    sent = body(key="wide", value=UNITS[kind] * (30 << 20))
    client = node.client(token)
    write = held_ms(turns, lambda: expect(client.call("POST", "/set", sent), 200), 2)
    read = held_ms(turns, lambda: expect(client.get("wide"), 200), 2)
    client.close()
    record_property(
        f"measured turns of a value of {len(sent) >> 20} MiB, {kind}",
        f"{write:.0f} ms to set it, {read:.0f} ms to get it",
    )
    timing.expect_below(write, allowed_ms(len(sent)))
    timing.expect_below(read, 50)


# ---- much to do for others


@pytest.mark.timing
def test_an_event_for_many_and_their_deleted_key(large_node, turns, record_property):
    node = large_node[0]
    root = node.root()
    token = expect(root.create_key("crowd"), 200).json["key"]
    client = node.client(token)
    crowd = [RawSocket(node, token, "t") for _ in range(900)]
    data = "x" * 200

    def publish():
        index = expect(client.publish("t", data), 200).index
        for one in crowd:
            assert json.loads(one.next()[1])["index"] == index

    held = held_ms(turns, publish, 3)
    expect(root.delete_key(token), 200)
    for one in crowd:
        assert one.next()[0] == CLOSE
        one.close()
    client.close()
    root.close()
    record_property("measured turn of an event for 900", f"{held:.1f} ms")
    timing.expect_below(held, allowed_ms(len(crowd) * 300))


@pytest.mark.timing
def test_a_pop_that_is_left_costs_nothing_for_the_others(large_node, turns, record_property):
    node, token = large_node
    client = node.client(token)
    expect(client.queue_new("q"), 200)
    waiting = [Raw(node.http_port) for _ in range(1500)]
    for raw in waiting:
        raw.send(request("POST", "/queue/pop", token, body(key="q", wait=60, lease=0)))
    expect(client.push("q", "first"), 200)
    fed = first_answered(waiting)
    assert fed.answer().json["value"] == "first"
    waiting.remove(fed)
    fed.close()
    held = held_ms(turns, lambda: (waiting.pop().close(), time.sleep(0.02)), 20)
    record_property("measured turn of a client that leaves, of 1,500 that pop", f"{held:.2f} ms")
    timing.expect_below(held, 1)
    for raw in waiting:
        raw.close()
    client.close()


@pytest.mark.extra
def test_all_api_keys_are_listed_while_keys_come_and_go(large_node):
    node = large_node[0]
    root, stopping = node.root(), threading.Event()
    names = [f"steady{n}" for n in range(600)]
    for name in names:
        expect(root.create_key(name), 200)

    def change():
        client = node.root()
        while not stopping.is_set():
            expect(client.delete_key(expect(client.create_key("moving"), 200).json["key"]), 200)
        client.close()

    thread = threading.Thread(target=change, daemon=True)
    thread.start()
    try:
        for limit in (None, 7, 100, 599, 1000):
            found, more = [], {} if limit is None else {"limit": limit}
            while True:
                page = expect(root.get_path("/admin/api/list", **more), 200).json
                found += [row["key_name"] for row in page["data"]]
                assert limit is None or len(page["data"]) <= limit
                if "next" not in page:
                    break
                more["after"] = page["next"]
            steady = [name for name in found if name.startswith("steady")]
            assert sorted(steady) == sorted(names)  # each once
    finally:
        stopping.set()
        thread.join()
    root.close()


# ---- large values


@pytest.mark.long
def test_a_large_value_is_read_whole_while_others_set_it(wide_node):
    """It is copied in steps: no answer mixes two writes of it."""
    node, token = wide_node
    client, stopping = node.client(token), threading.Event()
    values = [letter * (8 << 20) for letter in ("a", "\n")]
    expect(client.set("large", values[0]), 200)
    expect(client.cache_set("large", values[0], 60), 200)

    def change():
        writer = node.client(token)
        while not stopping.is_set():
            for value in reversed(values):
                expect(writer.set("large", value), 200)
                expect(writer.cache_set("large", value, 60), 200)
        writer.close()

    thread = threading.Thread(target=change, daemon=True)
    thread.start()
    seen = set()

    def read():
        for answer in (client.get("large"), client.cache_get("large")):
            data = expect(answer, 200).data
            assert data in values, "parts of two values"
            seen.add(data[0])
        return len(seen) == 2

    try:
        for _ in range(14):
            read()
        until(read, "both values have been read", 60)
    finally:
        stopping.set()
        thread.join()
    client.close()


@pytest.mark.timing
def test_the_response_to_a_transaction_is_made_while_it_is_read(make_cluster, turns, record_property):
    """32 MB of control characters are 192 MB of JSON."""
    node = make_cluster().start(environment=turns.environment).nodes[0]
    client, value = node.root(), "\x01" * 1_000_000
    expect(client.set("k", value), 200)
    expect(client.cache_set("k", value, 600), 200)
    body = {"do": [{"call": path, "key": "k"} for path in ("/get", "/cache/get")] * 16}
    turns.reset()
    results = expect(client.post("/transaction", body), 200).json["results"]
    longest_ms = turns.longest_ms()
    record_property("measured longest turn for a transaction's 192 MB", f"{longest_ms:.0f} ms")
    assert [result["data"] == value for result in results] == [True] * 32
    timing.expect_below(longest_ms, SLACK * 32 * len(value) / (256 << 10))  # to receive and copy the results

    headers = {"Authorization": f"Bearer {client.token}"}
    client.connection.request("POST", BASE + "/transaction", json.dumps(body), headers)
    with client.connection.getresponse() as response:
        assert len(response.read(10 << 20)) == 10 << 20
        most_mib = max(processes.private_kib(one.pid) for one in node.workers("gateway")) >> 10
        record_property("measured gateway's memory while they are read", f"{most_mib} MiB")
        assert most_mib < 160
    client.close()  # in the middle of the response
    with contextlib.closing(node.root()) as other:
        expect(other.ping(), 200)
