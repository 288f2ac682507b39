"""Queues of release 0.4.0 get priorities, names and dead nacks when the cluster reaches level 4."""

from contextlib import closing

from harness.client import expect
from harness.quotas import use
from harness.wait import until

HOUR = 3600


def test_node_by_node(make_old):
    upgrade = make_old(level=3)
    cluster, (first, *others) = upgrade.cluster, upgrade.nodes
    token, jobs = cluster.create_key("jobs"), {}
    with closing(first.client(token)) as client:
        expect(client.queue_new("q", lease=HOUR, dead="dead"), 200)
        for value in ("doomed", "hung", "nacked", "ready", "delayed"):
            delay = HOUR if value == "delayed" else 0
            jobs[value] = expect(client.push("q", value, delay=delay), 200).json["job"]
        doomed, hung, nacked = (one["id"] for one in client.pop("q", count=3).json["items"])
        expect(client.nack("q", nacked, delay=HOUR, error="down"), 200)
    new_calls = [
        ("/queue/push", {"key": "q", "value": "high", "priority": 1}),
        ("/queue/push", {"key": "q", "value": "low", "priority": -1}),
        ("/queue/push", {"key": "q", "value": "named", "unique": "name"}),
        ("/queue/nack", {"key": "q", "id": doomed, "dead": True}),
        ("/queue/move", {"key": "q", "to": "q", "jobs": list(jobs.values())}),
    ]

    upgrade.install(first)
    with closing(first.client(token)) as client:
        for path, body in new_calls:
            expect(client.post(path, body), 503, "UPGRADE_PENDING")
            together = {"do": [{"call": path} | body]}
            expect(client.post("/transaction", together), 503, "UPGRADE_PENDING")
        expect(client.push("q", "plain", priority=0), 200)
        expect(client.extend("q", hung, HOUR), 200)
        assert not any("held" in one for one in client.all_items("q", state="leased"))
        used = use(client, "queue_bytes")
        with closing(others[0].client(token)) as old_client:
            until(lambda: use(old_client, "queue_bytes") == used, "both releases count the same")
        cluster.wait_equal()

        for node in others:
            upgrade.install(node)
        upgrade.wait_level()
        expect(client.extend("q", hung, HOUR), 200)
        assert ["held" in one for one in client.all_items("q", state="leased")] == [False, True]
        for path, body in new_calls:
            expect(client.post(path, body), 200)
        assert expect(client.push("q", "", unique="name"), 200).json["existed"]
        assert [one["job"] for one in client.all_items("dead")] == [jobs["doomed"]]
        popped = expect(client.pop("q", count=100), 200).json["items"]
        order = ["high", "hung", "nacked", "ready", "plain", "named", "delayed", "low"]
        assert [one["value"] for one in popped] == order
        assert all(one["job"] == jobs.get(one["value"], one["job"]) for one in popped)
        for queue in ("q", "dead"):
            expect(client.queue_delete(queue), 200)
        until(lambda: use(client, "queue_bytes") == 0, "nothing counts")
        cluster.wait_equal()
