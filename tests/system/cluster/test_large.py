"""Large values beside small ones: they arrive whole on all nodes, whatever they are a part of, and
nobody else notices: no election, no restarted process, no refused write."""

import threading
import time

import pytest

from harness import timing
from harness.client import Dropped, expect
from harness.settings import DEFAULT_REQUEST_SECONDS, SHORT
from harness.subscriber import Stream
from harness.wait import until
from harness.writers import Writers

pytestmark = pytest.mark.watchdog

MB = 1_000_000
PIECE = 256 * 1024  # of a large write in the log
LIMITS = {"maxBody": "64MiB", "maxValue": "64MiB"}
ROOM = {"cache": {"maxBytes": "512MiB"}, "events": {"retention": "128MiB"}}


def text(size, letter):
    return letter * (size - 10) + "%010d" % size


def terms(cluster):
    return {cluster.term(node) for node in cluster.nodes}


def check_quiet(cluster, before):
    """Nobody stood for election and no process was restarted since. Elections, stalls and broken
    connections say that something took a second or more, so they count as durations."""
    timing.expect_below(len(terms(cluster) - before), 1, "new terms")
    for node in cluster.nodes:
        for event in ("child_hung", "child_killed", "child_exited"):
            assert node.log.lacks(event), (node.id, event)
        for event in ("peer_down", "worker_stalled"):
            timing.expect_below(len(node.log.so_far(event)), 1, f"{event} at {node.id}")


def patient_tenant(cluster, node):
    """Pieces give way to small writes, so on a busy machine a large write takes as long as a
    round trip for each 256 KiB."""
    return node.client(cluster.create_key("large"), timeout=120)


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.timeout(600)
def test_large_values_of_all_kinds_beside_small_writes(make_three):
    cluster = make_three(limits=LIMITS, **ROOM)
    before = terms(cluster)
    follower = cluster.followers(cluster.wait_leader())[0]
    client = patient_tenant(cluster, follower)
    a, b = text(40 * MB, "a"), text(40 * MB, "b")
    with Writers(cluster.nodes, cluster.create_key("small")) as writers:
        expect(client.set("k", a), 200)
        assert expect(client.get("k"), 200).data == a
        expect(client.cas("k", b, a), 409)
        expect(client.cas("k", a, b), 200)
        assert expect(client.get("k"), 200).data == b
        expect(client.batchset([(f"k{n}", text(2 * MB, "c")) for n in range(20)]), 200)
        assert expect(client.get("k19"), 200).data == text(2 * MB, "c")
        expect(client.cache_set("k", a, 600), 200)
        assert expect(client.cache_get("k"), 200).data == a
        expect(client.queue_new("q"), 200)
        expect(client.push("q", b), 200)
        assert expect(client.pop("q"), 200).json["value"] == b
        with Stream(follower, client.token, "topic") as stream:
            expect(client.publish("topic", a), 200)
            stream.wait(1, timeout=60)
            assert stream.data == [a]
    writers.check_no_errors()
    timing.expect_below(writers.slowest(), DEFAULT_REQUEST_SECONDS, "the slowest small write")
    check_quiet(cluster, before)
    client.close()
    cluster.wait_equal()


@pytest.mark.long
@pytest.mark.timeout(600)
def test_two_values_at_the_full_limit_in_one_cas(make_cluster):
    cluster = make_cluster(limits={"maxBody": "64MiB", "maxValue": "64MiB"}).start()
    client = patient_tenant(cluster, cluster.nodes[0])
    room = 64 * 1024 * 1024 - 100  # for the names around a value
    a, b = text(room, "a"), text(room, "b")
    expect(client.set("k", a), 200)
    expect(client.cas("k", a, b), 200)
    assert expect(client.get("k"), 200).data == b
    assert expect(client.set("k", a + 100 * "a"), 413).error_type == "PAYLOAD_TOO_LARGE"
    client.close()


@pytest.mark.long
@pytest.mark.timing
def test_large_writes_on_a_slow_network(make_three):
    """10 MB/s, on which a value takes longer than limits.requestTimeout."""
    cluster = make_three(proxies=True, limits=LIMITS | SHORT)
    cluster.proxies.set(rate=10 * MB)
    before = terms(cluster)
    client = patient_tenant(cluster, cluster.wait_leader())
    with Writers(cluster.nodes, cluster.create_key("small"), count=3) as writers:
        begun = time.monotonic()
        expect(client.set("k", text(60 * MB, "a")), 200)
        assert time.monotonic() - begun > DEFAULT_REQUEST_SECONDS, "the network was not slow"
    writers.check_no_errors()
    check_quiet(cluster, before)
    cluster.proxies.clear()
    client.close()
    cluster.wait_equal(timeout=60)


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("size", [20 * MB, 5 * MB])
def test_a_large_write_survives_its_leader(make_three, size):
    """The client of a follower sees a pause; each value is there whole, or not at all."""
    cluster = make_three(limits=LIMITS)
    leader = cluster.wait_leader()
    follower = cluster.followers(leader)[0]
    client = cluster.tenant("large", cluster.number(follower))
    values = {f"k{n}": text(size + n, "abcd"[n]) for n in range(4)}
    answers = {}
    before = until(lambda: cluster.status(follower), "it answers")["node"]["commit_index"]

    def write(name, value):
        one = follower.client(client.token, timeout=300)
        try:
            answers[name] = one.set(name, value)
        except Dropped as error:
            answers[name] = error
        one.close()

    def has_pieces():
        status = cluster.status(follower)
        return status and status["node"]["commit_index"] > before + size // PIECE

    threads = [threading.Thread(target=write, args=item) for item in values.items()]
    for thread in threads:
        thread.start()
    until(has_pieces, "pieces are in the log", 120, 0.01)
    leader.worker("raft").signal(9)
    cluster.allow(r"child=raft")
    for thread in threads:
        thread.join()
    for name, value in values.items():
        answer = client.get(name)
        assert answer.status == 404 or answer.data == value, name
        assert answers[name].status != 200 or answer.status == 200, answers[name]
    client.close()
    cluster.wait_equal(timeout=60)
