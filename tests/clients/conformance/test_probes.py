"""A client probes a silent node, and moves its open calls only if another node is ready."""

import asyncio
import socket
import threading
import time

import pytest

from fake_server import NO_LEADER, Answer, answer
from harness import timing
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import GREEN, NAMES, PATIENCE, also_green
from .proxy import Detour, delay, has, hold, is_probe, is_write, relay, reply, stall_answer, swallow

READY = answer(status="ok")
READY.headers["insi-node"] = "node"
SOON = 2.9  # seconds: a move takes 1.5, and the shortest timeout is 3

is_add, is_pop = has("/atomic/add"), has("/queue/pop")


def probe_at(node):
    return lambda request: is_probe(request) and request.node == node


def nodes(proxy, concerns):
    return [request.node for request in proxy.seen(concerns)]


def expect_soon(began):
    timing.expect_below(time.monotonic() - began, SOON, "seconds until the calls continue")


@pytest.mark.timing
@pytest.mark.gate
@also_green
def test_open_writes_move_to_the_node_that_is_ready(db, api, proxy):
    db("set", key="k", value="1")
    proxy.freeze(0)
    proxy.always(probe_at(1), reply(NO_LEADER))
    began = time.monotonic()
    adds = [db.start("counter.add", key="n", amount="1") for _ in range(12)]
    assert sorted(int(add.result()) for add in adds) == list(range(1, 13))
    expect_soon(began)
    assert set(nodes(proxy, is_add)) == {0, 2}
    assert len({(one.key, one.slot) for one in proxy.seen(is_add)}) == 12
    assert not any(probe.token for probe in proxy.seen(is_probe))
    assert reading.counter(api, "n") == 12


@pytest.mark.timing
@pytest.mark.also_insic
def test_a_call_moves_while_its_response_stalls(db, proxy):
    proxy.on(is_add, stall_answer)
    proxy.always(probe_at(0), reply(NO_LEADER))
    began = time.monotonic()
    assert db("counter.add", key="n", amount="1") == "1"
    expect_soon(began)


@pytest.mark.timing
@also_green
@pytest.mark.also_insic
def test_a_call_moves_while_it_connects(connect, proxy, servers):
    """A listener whose backlog is full drops packets, as a machine without power does."""
    address = servers.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0)).getsockname()
    servers.enter_context(socket.create_connection(address))
    db = connect(endpoints=[f"http://127.0.0.1:{address[1]}", proxy.urls[1]])
    began = time.monotonic()
    assert db("get", key="k") is None
    expect_soon(began)


@pytest.mark.parametrize("name", [name for name in NAMES + GREEN if name != "python"])
def test_a_program_with_deadlines_of_its_own_fails_over(db, proxy):
    def reads():
        read = db.start("get", key="k", deadline=0.3)
        return read.ended.wait(PATIENCE) and "error" not in read.reply

    db("get", key="k")
    proxy.freeze(0)
    until(reads, "a read succeeds", PATIENCE, 0.5)


@pytest.mark.timing
def test_long_polls_move_and_lose_no_job_and_no_place(connect, db, api, proxy):
    async def take_in_silence(connection, request):
        """A frozen node does not notice that the client closes its connection."""
        await asyncio.shield(Detour(proxy, connection.node, None, None).run(relay, request))
        await swallow(connection, request)

    def wait_for_line(count):
        until(lambda: api.get_path("/lock/get", key="l").json["waiting"] == count, "they wait")

    rival = connect(endpoints=proxy.urls[2:])
    held = rival.open("lock", key="l")
    proxy.on(has("/lock/acquire"), take_in_silence)
    first = db.start("lock", key="l", wait=30)
    wait_for_line(1)
    second = rival.start("lock", key="l", wait=30)
    wait_for_line(2)
    jobs = db.open("queue", name="jobs", lease=600)
    jobs("queue.push", value="x")
    proxy.on(is_pop, take_in_silence)
    work = jobs.start("queue.work", concurrency=1)
    until(lambda: reading.items(api, "jobs") == (0, 1, 0), "the job is leased")
    proxy.freeze(0)
    began = time.monotonic()
    assert work.next().attempt == 1
    proxy.wait_for(lambda request: request.has("/lock/acquire") and request.node == 1)
    expect_soon(began)
    wait_for_line(2)
    held("lock.release")
    until(lambda: first.ended.is_set() or second.ended.is_set(), "one gets the lock")
    assert not second.ended.is_set()
    first("lock.release")
    second.result()


def test_a_lock_wait_keeps_its_place_when_it_moves_from_a_live_node(connect, db, api, proxy):
    """Unlike a frozen node, this one would notice at once that the client closes its connection."""
    rival, is_acquire = connect(endpoints=proxy.urls[2:]), has("/lock/acquire")
    held, waits = rival.open("lock", key="l"), []
    for client in (db, rival):
        waits.append(client.start("lock", key="l", wait=30))
        until(lambda: reading.waiting(api, "l") == len(waits), "it waits")
    proxy.on(lambda request: is_acquire(request) and request.node == 1, delay(request_by=0.3))
    proxy.always(probe_at(0), reply(NO_LEADER))
    proxy.wait_for(lambda request: is_acquire(request) and request.node == 1)
    held("lock.release")
    first, second = waits
    until(lambda: first.ended.is_set() or second.ended.is_set(), "one gets the lock")
    assert not second.ended.is_set()
    first("lock.release")
    second.result()


@pytest.mark.parametrize("name", [name for name in NAMES if name in ("python", "asyncio")])
def test_a_moved_wait_takes_its_place_back_from_its_late_original(db, api, proxy):
    fence, is_acquire = expect(api.acquire("l", ttl=600), 200).json["fence"], has("/lock/acquire")
    proxy.on(is_acquire, hold(has_moved := threading.Event()))
    proxy.always(probe_at(0), reply(NO_LEADER))
    lock = db.start("lock", key="l", wait=30)
    until(lambda: reading.waiting(api, "l"), "the copy waits")
    has_moved.set()
    assert proxy.wait_for(is_acquire, 3).key == proxy.seen(is_acquire)[0].key
    expect(api.release("l", fence), 200)
    lock.result()


def test_a_write_without_an_idempotency_key_is_not_broken_off(db, api, proxy):
    expect(api.queue_new("jobs"), 200)
    expect(api.push("jobs", "x"), 200)
    proxy.on(is_write, hold(is_over := threading.Event()))
    proxy.always(probe_at(0), reply(NO_LEADER))
    pop = db.start("call", path="/queue/pop", body={"key": "jobs"})  # it has no lease
    proxy.wait_for(is_write)
    proxy.on(has("/get"), swallow)
    db("get", key="k")
    is_over.set()
    pop.result()
    assert nodes(proxy, is_write) == [0]


def test_idle_consumers_share_one_probe_a_second(connect, db, proxy):
    proxy.always(is_probe, reply(READY))
    began = time.monotonic()
    for client in (db, db, db, connect(endpoints=proxy.urls[2:])):
        client.open("queue", name="jobs").start("queue.work", concurrency=2)
    assert proxy.wait_for(is_probe, 3).at - began > 2.9
    assert not proxy.seen(probe_at(2)), "a client with one endpoint has probed"
    assert set(nodes(proxy, is_pop)) == {0, 2}


@pytest.mark.parametrize("status", [200, 404])
@pytest.mark.also_insic
def test_a_hidden_path_is_probed_once_and_moves_nothing(db, proxy, status):
    proxy.always(probe_at(0), reply(Answer(status, b"<p>", {"content-type": "text/html"})))
    proxy.on(is_add, delay(answer_by=2.5))
    db("counter.add", key="n", amount="1")
    assert nodes(proxy, is_probe) == nodes(proxy, is_add) == [0]


@pytest.mark.parametrize("probe", [delay(answer_by=1), reply(NO_LEADER)], ids=["slow", "electing"])
@pytest.mark.also_insic
def test_nothing_is_resent_while_no_node_is_better(db, proxy, probe):
    proxy.always(is_probe, probe)
    proxy.always(is_add, delay(answer_by=3))
    began = time.monotonic()
    db("counter.add", key="n", amount="1")
    assert nodes(proxy, is_add) == [0]
    assert 1 <= len(proxy.seen(probe_at(0))) <= time.monotonic() - began


@pytest.mark.long
@pytest.mark.parametrize(("size", "route"), [(1, [0, 1, 0]), (20_000, [0, 1])])
def test_a_call_leaves_each_slow_node_once_and_a_large_one_moves_once(connect, proxy, size, route):
    """The node that has the call always seems to be the sick one."""
    sick = reply(NO_LEADER)
    proxy.always(lambda one: is_probe(one) and one.node in nodes(proxy, is_write)[-1:], sick)
    proxy.on(is_write, delay(answer_by=PATIENCE), times=len(route) - 1)
    proxy.always(is_write, delay(answer_by=3))
    db = connect(endpoints=proxy.urls[:2])
    db("append", key="k", value="x" * size)
    assert nodes(proxy, is_write) == route
    assert db("get", key="k")["value"] == "x" * size
