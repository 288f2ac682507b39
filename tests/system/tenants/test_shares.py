"""What scopes share: one that holds little is served when another has used up a bound."""

import json
import resource
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from harness import metrics, timing
from harness.client import expect
from harness.raw import Raw, request
from harness.settings import PATIENT
from harness.subscriber import Refused, Subscriber
from harness.wait import until

WAITERS = 4096


def refusals(node, bound):
    with closing(node.root()) as root:
        return metrics.read(root).get("shared_refusals_total", bound=bound)


def wait_for_pops(node, count):
    def waiting():
        text = root.call("GET", "/metrics", base="").body.decode()
        return metrics.Metrics(text).get("stored_items", kind="waiting_pops")

    with closing(node.root()) as root:
        until(lambda: waiting() == count, f"{count} pops wait")


def handled(node, start, count):
    """Returns what `start` returns, once this many more writes are in the log, or refused."""

    def total():
        shown = metrics.read(root)
        return shown.get("raft_commit_index") + shown.get("shared_refusals_total", bound="copies")

    with closing(node.root()) as root:
        wanted, started = total() + count, start()
        until(lambda: total() >= wanted, f"{count} writes are handled")
    return started


def post(path, token, **body):
    return request("POST", path, token, json.dumps(body).encode())


@pytest.mark.extra
def test_waiters_of_one_scope_stop_nobody_who_need_not_wait_or_has_few(make_cluster):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 2 * WAITERS:
        pytest.skip("needs more open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2 * WAITERS), hard))
    cluster = make_cluster(gateway={"processes": 1}).start()
    node, busy_key, quiet_key = cluster.nodes[0], *map(cluster.create_key, ("busy", "quiet"))
    with ExitStack() as stack:
        busy = stack.enter_context(closing(node.client(busy_key)))
        quiet = stack.enter_context(closing(node.client(quiet_key)))
        for client, name in ((busy, "idle"), (busy, "jobs"), (quiet, "jobs")):
            expect(client.queue_new(name), 200)
        for _ in range(WAITERS):
            waiter = stack.enter_context(Raw(node.http_port))
            waiter.send(post("/queue/pop", busy_key, key="idle", wait=60, lease=0))
        wait_for_pops(node, WAITERS)

        expect(busy.push("jobs", "ready"), 200)
        assert expect(busy.pop("jobs", wait=5, lease=0), 200).json["value"] == "ready"
        assert refusals(node, "waiters") == 0
        expect(busy.pop("jobs", wait=5, lease=0), 429, "RATE_LIMITED")
        assert refusals(node, "waiters") == 1

        waiter = stack.enter_context(Raw(node.http_port))
        waiter.send(post("/queue/pop", quiet_key, key="jobs", wait=60, lease=0))
        wait_for_pops(node, WAITERS + 1)
        expect(quiet.push("jobs", "later"), 200)
        assert expect(waiter.answer(), 200).json["value"] == "later"


def test_a_scope_without_subscribers_gets_a_spare_place(make_cluster):
    cluster = make_cluster(sessions={"maxConnections": 2}).start()
    node, busy, quiet, third = cluster.nodes[0], *map(cluster.create_key, ("a", "b", "c"))
    with Subscriber(node, busy, "t"), Subscriber(node, busy, "t"):
        with pytest.raises(Refused, match="503"):
            Subscriber(node, busy, "t")
        with Subscriber(node, quiet, "t"), pytest.raises(Refused, match="503"):
            Subscriber(node, third, "t")
    assert refusals(node, "subscribers") == 2


def rewriting_call(client, kind):
    """A small call that makes cacheq copy a large job, as often as it is repeated."""
    for queue in "q", "other":
        expect(client.queue_new(queue), 200)
    job = expect(client.push("q", "v" * 1_000_000, unique="name"), 200).json["job"]
    if kind in ("extend", "nack"):
        lease = expect(client.pop("q", lease=600), 200).json["id"]
        fields = {"lease": 600} if kind == "extend" else {"delay": 600, "error": "failed"}
        return {"call": f"/queue/{kind}", "body": {"key": "q", "id": lease} | fields}
    move, named = {"key": "q", "to": "other"}, {"jobs": [job]}
    path, body = {
        "push": ("/queue/push", {"key": "q", "value": "", "unique": "name", "priority": 1}),
        "move": ("/queue/move", move),
        "move named": ("/queue/move", move | named),
        "move back": ("/queue/move", {"key": "other", "to": "q"} | named),
        "transaction": ("/transaction", {"do": [{"call": "/queue/move"} | move]}),
    }[kind]
    return {"call": path, "body": body}


@pytest.mark.varied
@pytest.mark.parametrize(
    "kind", ["extend", "nack", "push", "move", "move named", "move back", "transaction"]
)
def test_calls_that_rewrite_jobs_leave_cacheq_to_other_tenants(make_cluster, kind):
    cluster = make_cluster(gateway={"processes": 1}, limits=PATIENT).start()
    (node,) = cluster.nodes
    with closing(cluster.tenant("greedy")) as greedy, closing(cluster.tenant("quiet")) as quiet:
        costly, small = rewriting_call(greedy, kind), rewriting_call(quiet, "extend")
        with ThreadPoolExecutor() as pool:
            node.signal_worker("cacheq", signal.SIGSTOP)
            try:
                answers = handled(
                    node, lambda: pool.submit(greedy.pipeline, *[costly] * 1000), 1000
                )
                extended = handled(node, lambda: pool.submit(quiet.post, *small.values()), 1)
            finally:
                node.signal_worker("cacheq", signal.SIGCONT)
        assert expect(extended.result(), 200).json["index"]
        statuses = [answer.status for answer in answers.result()]
        assert set(statuses) == {200, 429} and statuses.count(429) >= 450
        if kind == "move back":  # a missing job counts as 1 MiB
            assert statuses.count(200) >= 500


@pytest.mark.timing
def test_a_result_does_not_wait_for_the_costly_calls_behind_it(make_cluster):
    cluster = make_cluster(gateway={"processes": 1}, limits=PATIENT).start()
    (node,) = cluster.nodes
    with closing(cluster.tenant("greedy")) as greedy, closing(cluster.tenant("quiet")) as quiet:
        for queue in "ab":
            expect(greedy.queue_new(queue), 200)
        pushes = [{"call": "/queue/push", "key": "a", "value": ""}] * 1000
        expect(greedy.post("/transaction", {"do": pushes}), 200)
        moves = [{"call": "/queue/move", "body": {"key": a, "to": b}} for a, b in ("ab", "ba")] * 60
        with ThreadPoolExecutor() as pool:
            node.signal_worker("cacheq", signal.SIGSTOP)
            try:
                first = handled(node, lambda: pool.submit(quiet.cache_set, "k", "v"), 1)
                rest = handled(node, lambda: pool.submit(greedy.pipeline, *moves), len(moves))
            finally:
                node.signal_worker("cacheq", signal.SIGCONT)
            begun = time.monotonic()
            expect(first.result(), 200)
            waited = time.monotonic() - begun
            assert {answer.status for answer in rest.result()} == {200}
        timing.expect_below(waited / (time.monotonic() - begun), 0.5, "its part of the time")


@pytest.mark.long
def test_a_line_keeps_its_order_while_large_items_use_up_the_sessions(make_cluster):
    """Each round pops 16 MiB behind a new waiter, which uses up one session of the gateway."""
    cluster = make_cluster(gateway={"processes": 1}).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    with ExitStack() as stack:
        client = stack.enter_context(closing(node.client(token)))
        expect(client.queue_new("line"), 200)
        expect(client.queue_new("large"), 200)
        waiters = []
        for count in range(1, 10):
            waiters.append(stack.enter_context(Raw(node.http_port)))
            waiters[-1].send(post("/queue/pop", token, key="line", wait=60, lease=0))
            wait_for_pops(node, count)
            for _ in range(17):
                expect(client.push("large", "x" * 1_000_000), 200)
                expect(client.pop("large", wait=5, lease=0), 200)
        for place, waiter in enumerate(waiters):
            expect(client.push("line", str(place)), 200)
            assert expect(waiter.answer(), 200).json["value"] == str(place)
