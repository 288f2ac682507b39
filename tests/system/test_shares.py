"""What scopes share: one that holds little is served when another has used up a bound."""

import json
import resource
from contextlib import ExitStack, closing

import pytest

from harness import metrics
from harness.client import expect
from harness.raw import Raw, request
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


def post(path, token, **body):
    return request("POST", path, token, json.dumps(body).encode())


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
            waiter.send(post("/queue/pop", busy_key, key="idle", wait=60))
        wait_for_pops(node, WAITERS)

        expect(busy.push("jobs", "ready"), 200)
        assert expect(busy.pop("jobs", wait=5), 200).json["value"] == "ready"
        assert refusals(node, "waiters") == 0
        expect(busy.pop("jobs", wait=5), 429, "RATE_LIMITED")
        assert refusals(node, "waiters") == 1

        waiter = stack.enter_context(Raw(node.http_port))
        waiter.send(post("/queue/pop", quiet_key, key="jobs", wait=60))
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
            waiters[-1].send(post("/queue/pop", token, key="line", wait=60))
            wait_for_pops(node, count)
            for _ in range(17):
                expect(client.push("large", "x" * 1_000_000), 200)
                expect(client.pop("large", wait=5), 200)
        for place, waiter in enumerate(waiters):
            expect(client.push("line", str(place)), 200)
            assert expect(waiter.answer(), 200).json["value"] == str(place)
