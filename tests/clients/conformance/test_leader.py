"""A client moves its calls to the leader. Checks are seconds apart, so each test runs all drivers
at once. The proxy names the leader, because the shared nodes must be left alone."""

import concurrent.futures
import json
import time

import pytest

from fake_server import Answer, refusal
from harness.wait import until

from .driver import FORKING, NAMES, PATIENCE
from .proxy import has, is_stream, is_write, reply, swallow, with_json

is_ping, is_get = has("/ping"), has("/get")


class Caller:
    """A client with a proxy of its own. Node 2 leads at first."""

    def __init__(self, driver, proxy, nodes, token, endpoints=3, **options):
        self.proxy, self.nodes, self.leader = proxy, nodes, 2
        proxy.change_answer = self.name_leader
        self.db = driver.connect(endpoints=proxy.urls[:endpoints], token=token, **options)

    def name_leader(self, request, answer):
        if not is_ping(request):
            return answer
        return with_json(answer, json.loads(answer.body) | {"leader": self.nodes[self.leader].id})

    def read_until(self, condition, what):
        until(lambda: self.db("get", key="missing") is None and condition(), what, PATIENCE, 0.05)

    def wait_at(self, node):
        self.read_until(lambda: self.reads()[-1] == node, f"reads go to node {node}")

    def reads(self):
        return [request.node for request in self.proxy.seen(is_get)]

    def pings(self):
        return [request.node for request in self.proxy.seen(is_ping)]


@pytest.fixture
def with_each(get_driver, make_proxy, three, token):
    """Runs a scenario for each driver. Its argument makes a Caller."""

    def run(scenario, names=NAMES):
        def play(driver):
            scenario(lambda **given: Caller(driver, make_proxy(three), three.nodes, token, **given))

        with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
            list(pool.map(play, [get_driver(name) for name in names]))

    return run


def test_calls_follow_each_new_leader_and_streams_stay(with_each):
    def scenario(make):
        caller = make()
        caller.db.open("mirror", prefix="")
        caller.wait_at(2)
        caller.leader = 1
        caller.wait_at(1)
        caller.db("set", key="k", value="1")
        assert caller.proxy.wait_for(has("/set")).node == 1
        assert [request.node for request in caller.proxy.seen(is_stream)] == [0]

    with_each(scenario, {*NAMES, *FORKING})


def test_new_streams_move_only_when_their_endpoint_fails_and_blob_urls_with_calls(with_each):
    def scenario(make):
        caller = make()
        caller.wait_at(2)
        caller.db.open("mirror", prefix="")
        # A client without streams would never notice that node 0 has died.
        assert caller.db("blobs.url", key="b", token="t").startswith(caller.proxy.urls[2])
        caller.proxy.on(is_stream, reply(refusal(503, "NO_LEADER", "no leader")))
        for _ in range(2):
            caller.db.open("mirror", prefix="")
        assert [request.node for request in caller.proxy.seen(is_stream)] == [0, 0, 1, 1]
        caller.db("get", key="missing")
        assert caller.reads()[-1] == 2

    with_each(scenario)


def test_clients_that_have_no_reason_or_no_way_to_move_stay(with_each):
    def scenario(make):
        idle, unwilling, single = make(), make(follow_leader=False), make(endpoints=1)
        hidden = {make(): Answer(503, b"<h1>503</h1>"), make(): Answer(200, b"[]")}
        for caller, answer in hidden.items():
            caller.proxy.always(is_ping, reply(answer))
        busy, partial = [unwilling, single, *hidden], make(endpoints=2)

        def has_checked_twice():
            for caller in busy:
                caller.db("get", key="missing")
            return len(partial.pings()) >= 3

        partial.read_until(has_checked_twice, "a second check")
        assert partial.pings() == [0, 1, 0]
        assert idle.pings() == unwilling.pings() == single.pings() == []
        assert [caller.pings() for caller in hidden] == [[0], [0]]
        assert {node for caller in (partial, *busy) for node in caller.reads()} == {0}

    with_each(scenario)


@pytest.mark.extra
def test_a_leader_out_of_reach_gets_one_ping_and_no_call(with_each):
    def scenario(make):
        caller = make()
        caller.proxy.always(lambda request: request.node == 2, swallow)
        caller.read_until(lambda: caller.pings().count(0) == 3, "three checks")
        assert sorted(caller.pings()) == [0, 0, 0, 1, 2]
        assert set(caller.reads()) == {0}
        caller.leader = 1
        caller.wait_at(1)

    with_each(scenario)


def test_load_balancers_do_not_make_a_client_move_back_and_forth(with_each):
    def scenario(make):
        def balance(request, answer):
            """The leader always seems to be behind the other endpoint."""
            if not is_ping(request):
                return answer
            node = "a" if request.node == caller.reads()[-1] else "b"
            return with_json(answer, {"node": node, "leader": "b"})

        caller = make(endpoints=2)
        caller.proxy.change_answer = balance
        caller.read_until(lambda: len(caller.pings()) >= 4, "three checks")
        assert caller.pings() == [0, 1, 1, 1]

    with_each(scenario)


@pytest.mark.extra
def test_calls_return_to_a_leader_that_has_failed_only_after_ten_seconds(with_each):
    def scenario(make):
        caller = make()
        caller.leader, began = 0, time.monotonic()
        caller.proxy.on(is_get, reply(refusal(503, "NO_LEADER", "no leader")))
        caller.wait_at(1)
        caller.wait_at(0)
        assert time.monotonic() - began >= 10

    with_each(scenario)


def test_a_call_that_the_leader_limits_returns_to_the_first_endpoint_at_once(with_each):
    limited = refusal(429, "RATE_LIMITED")
    limited.headers["Retry-After"] = "3600"

    def scenario(make):
        caller = make()
        caller.leader = 1  # so that the first endpoint is not the next one
        caller.wait_at(1)
        caller.proxy.always(lambda request: request.node == 1 and is_get(request), reply(limited))
        before, later = len(caller.reads()), make()

        def has_checked_twice():
            caller.db("get", key="missing")
            return later.pings().count(2) >= 2

        later.read_until(has_checked_twice, "a second check of another client")
        first, *rest = caller.reads()[before:]
        assert (first, set(rest)) == (1, {0})

    with_each(scenario)


def test_a_stream_that_is_limited_does_not_keep_calls_from_the_leader(with_each):
    def scenario(make):
        caller, began = make(), time.monotonic()
        caller.proxy.on(is_stream, reply(refusal(429, "RATE_LIMITED")))
        caller.db.open("mirror", prefix="")
        caller.wait_at(2)
        assert time.monotonic() - began < 30, "the pause after a limited call"

    with_each(scenario)


def test_a_client_closes_during_a_ping(with_each):
    def scenario(make):
        caller = make()
        caller.proxy.always(is_ping, swallow)
        caller.read_until(caller.pings, "a ping")
        caller.db("close")
        until(lambda: not caller.proxy.under_way, "the ping has ended")
        assert caller.pings() == [0], caller.db

    with_each(scenario)


@pytest.mark.parametrize("name", FORKING)
def test_the_child_of_a_fork_begins_at_the_leader(get_driver, name, proxy, three, token):
    caller = Caller(get_driver(name, is_own=True), proxy, three.nodes, token)
    caller.wait_at(2)
    caller.db("fork", key="children")
    assert proxy.wait_for(is_write).node == 2
