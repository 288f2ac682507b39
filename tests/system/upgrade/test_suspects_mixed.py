"""Queues of release 0.7.0 get suspects, lists by key and bounds. Those of 0.8.0 keep their suspects,
holds and times when the cluster gets the rules of level 8."""

import time
from contextlib import closing

import pytest
from upgrading import RELEASES, expect_stop, outrun

from harness.calls import STRICT
from harness.client import expect
from harness.quotas import use
from harness.wait import until

HOUR = 3600


def crash(client):
    """Lets the leases of both jobs end. Returns them as they were popped."""
    items = expect(client.pop("q", count=9, lease=0.05, consumer="c"), 200).json["items"]
    until(lambda: client.queue_length("q").json["length"] == 2, "the jobs return")
    return [(item["value"], item.get("suspect", False)) for item in items]


@pytest.mark.expiry
def test_node_by_node_and_back(make_old):
    upgrade = make_old(level=6, raft={"snapshotLogSize": "64KiB"})
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")
    unsuspected = [("a", False), ("b", False)]
    with closing(first.client(token)) as client:
        expect(client.queue_new("q"), 200)
        expect(client.queue_new("keyed", lease=HOUR, dead="dead"), 200)
        for value in "ab":
            expect(client.push("q", value), 200)
        for value in "wxyz":
            expect(client.push("keyed", value, order_key="k"), 200)
        lease = expect(client.pop("keyed"), 200).json["id"]
        expect(client.post("/queue/nack", {"key": "keyed", "id": lease, "dead": True}), 200)
        expect(client.pop("keyed"), 200)
        assert [crash(client) for _ in range(2)] == [unsuspected] * 2

    upgrade.install(first)
    upgrade.install(second)
    with closing(first.client(token)) as client:
        for setting in ("max_length", "expire_after"):
            expect(client.queue_new("q", **{setting: 9}), 503, "UPGRADE_PENDING")
            expect(client.queue_new("q", **{setting: 0}), 200)
        expect(client.queue_items("keyed", order_key="k"), 503, "UPGRADE_PENDING")
        assert [crash(client) for _ in range(2)] == [unsuspected] * 2
        refusal = client.call("POST", "/queue/pop", {"key": "keyed", "consumer": "c"}, STRICT)
        assert expect(refusal, 404, "QUEUE_EMPTY").json["reason"] == "blocked"
        assert "oldest_blocked" not in client.queue_length("keyed").json
        expect(client.push("keyed", "!", order_key="k"), 200)
    cluster.wait_equal()

    # The old release reads a snapshot of the new one, and its maps.
    expect_stop(last)
    cluster.wait_leader([first, second])
    outrun(cluster, last, token)
    for node in (last, first):
        upgrade.install(node, RELEASES[6])
        cluster.wait_equal()
        with closing(node.client(token)) as client:
            assert [one["value"] for one in client.all_items("keyed", state="blocked")] == list(
                "yz!"
            )

    upgrade.install(first)
    upgrade.install(last)
    upgrade.wait_level()
    with closing(last.client(token)) as client:
        assert crash(client) == unsuspected
        upgrade.install(first, kill=True)
        assert [crash(client) for _ in range(2)] == [unsuspected, [("a", True), ("b", True)]]
        for queue, wanted in (("keyed", "xyz!"), ("dead", "w")):
            assert [one["value"] for one in client.all_items(queue, order_key="k")] == list(wanted)
        blocked_for = client.queue_length("keyed").json["oldest_blocked"]
        assert 0 < blocked_for < client.all_items("keyed", state="blocked")[-1]["age"]
        expect(client.queue_new("keyed", expire_after=1), 200)
        holder = client.all_items("keyed", state="leased")[0]["job"]
        expect(client.post("/queue/move", {"key": "keyed", "to": "keyed", "jobs": [holder]}), 200)
        until(lambda: client.queue_length("dead").json["length"] == 5, "the key's jobs expire")
        for queue in ("q", "keyed", "dead"):
            expect(client.queue_delete(queue), 200)
        until(lambda: use(client, "queue_bytes") == 0, "nothing counts")
    cluster.wait_equal()


@pytest.mark.expiry
def test_suspects_holds_and_expiring_jobs_of_level_7_survive_the_raise(make_old):
    upgrade = make_old(level=7)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")

    def shown(client, key, **query):
        return "".join(item["value"] for item in client.all_items(key, limit=1, **query))

    def pop(client, key, status=200, **fields):
        return expect(client.pop(key, consumer="holder", **fields), status).json

    with closing(first.client(token)) as client:
        expect(client.queue_new("q", lease=HOUR, max_attempts=3, dead="dead"), 200)
        for value in "ab":
            expect(client.push("q", value), 200)
        for _ in range(2):
            crash(client)
        held = pop(client, "q")
        assert (held["value"], held["suspect"]) == ("a", True)
        for key, seconds in ("slow", HOUR), ("quick", 2):
            expect(client.queue_new(key, lease=HOUR, expire_after=seconds, dead="expired"), 200)
        for value in "xyz":
            expect(client.push("slow", value, order_key="k"), 200)
        expect(client.push("slow", "u", unique="u"), 200)
        expect(client.post("/queue/nack", {"key": "slow", "id": pop(client, "slow")["id"]}), 200)

    pushed = {}
    for node in (first, second, last):
        with closing(node.client(token)) as client:
            pushed[node.id] = time.monotonic()
            expect(client.push("quick", node.id), 200)
            if node is not first:
                with closing(first.client(token)) as new:
                    expect(new.queue_new("q", no_dead=True), 503, "UPGRADE_PENDING")
                    assert expect(new.push("slow", "u", unique="u"), 200).json["existed"]
                cluster.wait_equal()
        upgrade.install(node)
    upgrade.wait_level()

    with closing(last.client(token)) as client:

        def all_have_expired():
            found = [item["value"] for item in client.all_items("expired")]
            assert all(time.monotonic() - pushed[value] >= 2 for value in found)
            return found == list(pushed)

        until(all_have_expired, "the quick jobs expire")
        assert (shown(client, "slow"), shown(client, "slow", state="blocked")) == ("xu", "yz")
        expect(client.queue_new("slow", expire_after=1), 200)
        until(lambda: len(client.all_items("expired")) == 7, "the slow jobs expire")
        assert shown(client, "expired", order_key="k") == "xyz"

        pop(client, "q", 404)  # the old hold lasts
        expect(client.post("/queue/extend", {"key": "q", "id": held["id"], "lease": 0.01}), 200)
        until(lambda: shown(client, "q") == "ba", "the last attempt is given back")
        for value in "ba":
            job = pop(client, "q")
            assert (job["value"], job["attempt"]) == (value, 3)
            pop(client, "q", 404)
            expect(client.post("/queue/ack", {"key": "q", "id": job["id"]}), 200)
        assert shown(client, "dead") == ""
        for queue in ("q", "dead", "slow", "quick", "expired"):
            expect(client.queue_delete(queue), 200)
        until(lambda: use(client, "queue_bytes") == 0, "nothing counts")
    cluster.wait_equal()
