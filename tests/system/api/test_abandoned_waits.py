"""Waits with an idempotency key whose client has left, over both versions of HTTP."""

import contextlib
import json
import signal

import pytest

from harness import http2, metrics
from harness.certificates import Authority
from harness.client import BASE, expect
from harness.metrics import growing_log
from harness.wait import until

BODY = {"key": "l", "wait": 60, "ttl": 3600}


class Site:
    """One node, and copies of a request that all have the same idempotency key."""

    def __init__(self, cluster, cleanup, node=None):
        self.node, self.cleanup = node or cluster.nodes[0], cleanup
        self.root = self.node.root()
        self.token = self.root.token  # the check of an API key would wait for a stopped storage
        self.api = self.client()
        cleanup.callback(self.root.close)
        # Until storage has opened the gateway's session for waits, none of them enters the log.
        expect(self.api.acquire(self.node.id, wait=20, ttl=3600), 200)

    def client(self):
        return self.cleanup.enter_context(contextlib.closing(self.node.client(self.token)))

    @contextlib.contextmanager
    def stopped(self, worker):
        self.node.signal_worker(worker, signal.SIGSTOP)
        try:
            yield
        finally:
            self.node.signal_worker(worker, signal.SIGCONT)

    def send(self, client, body=BODY, path="/lock/acquire", key="once"):
        headers = {"Authorization": f"Bearer {self.token}", "Idempotency-Key": key}
        client.connection.request("POST", BASE + path, json.dumps(body), headers)
        return client

    def abandon(self, version, body=BODY):
        """Sends a copy, and leaves when it is in the log."""
        if version == 1:
            with growing_log(self.node):
                client = self.send(self.client(), body)
            client.close()
            return
        headers = {"idempotency-key": "once"}
        with http2.connect(self.node) as connection:
            with growing_log(self.node):
                http2.post(connection, 1, "/lock/acquire", self.token, body, headers)
            http2.abandon(connection, 1)

    def fences(self):
        return [holder["fence"] for holder in expect(self.api.lock_get("l"), 200).json["holders"]]


def answer_of(client):
    response = client.connection.getresponse()
    body = json.loads(response.read())
    assert response.status == 200, body
    return body


@pytest.fixture
def site(make_cluster, tmp_path):
    limits = {"requestTimeout": "60s"}  # so that no copy is overdue while a worker is stopped
    with contextlib.ExitStack() as cleanup:
        cluster = make_cluster(tls=Authority(tmp_path / "ca").sign(), limits=limits)
        yield Site(cluster.start(), cleanup)


both_versions = pytest.mark.parametrize("version", [1, 2])


@both_versions
@pytest.mark.parametrize(
    ("copies", "limit"), [pytest.param(1, 1, marks=pytest.mark.extra), (3, 1), (2, 2)]
)
def test_a_grant_that_reaches_nobody_is_released(site, version, copies, limit):
    body = BODY | {"limit": limit}
    others = [site.api.acquire("l", limit=limit, ttl=3600).json["fence"] for _ in range(limit - 1)]
    with site.stopped("storage"):
        for _ in range(copies):
            site.abandon(version, body)
    fence = expect(site.api.acquire("l", limit=limit, wait=20), 200).json["fence"]
    assert site.fences() == [*others, fence]

    expect(site.api.release("l", fence), 200)
    repeat = expect(site.api.post("/lock/acquire", body, key="once"), 200)
    assert repeat.json["fence"] > fence and "Idempotency-Replayed" not in repeat.headers


@pytest.mark.long
@both_versions
@pytest.mark.watchdog
def test_a_grant_of_a_worker_that_has_hung_is_released(make_cluster, tmp_path, version):
    with contextlib.ExitStack() as cleanup:
        site = Site(make_cluster(tls=Authority(tmp_path / "ca").sign()).start(), cleanup)
        with site.stopped("storage"):
            site.abandon(version)
            site.node.log.wait_for("child_killed")
        assert [expect(site.api.acquire("l", wait=10), 200).json["fence"]] == site.fences()


@pytest.mark.long
@pytest.mark.parametrize("leads", [True, False])
def test_a_grant_is_released_although_another_wait_has_timed_out(make_cluster, leads):
    """Waits share a session, which breaks when a frozen worker leaves its renewal unanswered."""
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    leader = cluster.wait_leader()
    node = leader if leads else cluster.followers(leader)[0]
    with contextlib.ExitStack() as cleanup:
        site = Site(cluster, cleanup, node)
        healthy = Site(cluster, cleanup, cluster.followers(node)[0])
        other = site.send(site.client(), BODY | {"key": node.id}, key="other")  # Site holds it
        until(lambda: site.api.lock_get(node.id).json["waiting"], "it waits")
        position = node.log.size()
        with site.stopped("storage"):
            node.log.wait_for("worker_stalled", position, worker="storage")  # on the renewal
            client = site.send(site.client())
            (abandoned,) = until(healthy.fences, "the lock is granted")
            client.close()
            assert json.load(other.connection.getresponse())["error_type"] == "OUTCOME_UNKNOWN"
        assert expect(healthy.api.acquire("l", wait=10), 200).json["fence"] > abandoned


@both_versions
@pytest.mark.parametrize("abandoned", ["first", "last"])
def test_a_grant_that_another_copy_has_received_stays(site, version, abandoned):
    with site.stopped("storage"):
        if abandoned == "first":
            site.abandon(version)
        with growing_log(site.node):
            client = site.send(site.client())
        if abandoned == "last":
            site.abandon(version)
    fence = answer_of(client)["fence"]
    expect(site.api.acquire("l", wait=0.5), 409, "CONFLICT")
    assert site.fences() == [fence]


@both_versions
def test_a_grant_without_a_wait_stays_for_a_retry(site, version):
    body = BODY | {"wait": 0}
    with site.stopped("storage"):
        site.abandon(version, body)
    expect(site.api.acquire("l", wait=0.5), 409, "CONFLICT")
    retry = expect(site.api.post("/lock/acquire", body, key="once"), 200)
    assert site.fences() == [retry.json["fence"]]


@pytest.mark.parametrize("is_held", [False, True])
def test_a_grant_after_an_unknown_outcome_is_released(make_cluster, is_held):
    with contextlib.ExitStack() as cleanup:
        site = Site(make_cluster(limits={"requestTimeout": "5s"}).start(), cleanup)
        fence = expect(site.api.acquire("l", wait=20, ttl=3600), 200).json["fence"]
        if not is_held:
            expect(site.api.release("l", fence), 200)
        with site.stopped("raft"):
            expect(site.api.post("/lock/acquire", BODY, key="once"), 503, "OUTCOME_UNKNOWN")
        if is_held:
            expect(site.api.release("l", fence), 200)
        assert [expect(site.api.acquire("l", wait=10), 200).json["fence"]] == site.fences()


def test_an_abandoned_copy_does_not_take_the_place_of_the_one_that_waits(site):
    fence = expect(site.api.acquire("l", ttl=3600), 200).json["fence"]
    waiter, late = site.send(site.client()), site.client()
    until(lambda: site.api.lock_get("l").json["waiting"], "it waits")
    expect(late.lock_get("l"), 200)
    with site.stopped("gateway"):
        site.send(late).close()

    def is_refused():
        return metrics.read(site.root).get("http_requests_total", status="409")

    until(is_refused, "the node has read the copy")
    expect(site.api.release("l", fence), 200)
    assert [answer_of(waiter)["fence"]] == site.fences()


def test_abandoned_copies_of_a_pop_cost_no_attempt(site):
    expect(site.api.queue_new("q"), 200)
    expect(site.api.push("q", "job"), 200)
    copies = [site.client() for _ in range(2)]
    for client in copies:
        expect(client.queue_length("q"), 200)
    with site.stopped("gateway"):
        for client in copies:
            site.send(client, {"key": "q", "lease": 3600, "wait": 60}, "/queue/pop").close()
    assert expect(site.api.pop("q", lease=60, wait=20), 200).json["attempt"] == 1
