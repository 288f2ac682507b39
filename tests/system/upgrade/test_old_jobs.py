"""Queues of release 0.3.0, whose items have no `job`, continue, and can then be steered.

They must get their `job`, and count for their quota as before until they are acked, removed or
purged.
"""

import itertools
from contextlib import closing

from upgrading import WaitingPop

from harness import binaries
from harness.client import expect
from harness.maps import wait_for_pops
from harness.nemesis import wipe
from harness.quotas import ITEM, QUEUE, use
from harness.restoring import back_up, restore
from harness.wait import until

HOUR = 3600
MANY = [str(number) for number in range(2500)]  # more than a page, or a move
LENGTHS = {"jobs": (2, 2, 2), "dead": (1, 0, 0), "many": (len(MANY), 0, 0)}
ITEMS = {  # value and attempts
    ("jobs", "ready"): [("returned", 1), ("waiting", 0)],
    ("jobs", "leased"): [("held", 1), ("stuck", 1)],
    ("jobs", "delayed"): [("nacked", 1), ("delayed", 0)],
    ("many", "ready"): [(value, 0) for value in MANY],
}


class OldQueues:
    """Items in every state, written by a node of 0.3.0."""

    def __init__(self, cluster):
        self.token = cluster.create_key("old queues")
        with closing(cluster.nodes[0].client(self.token)) as client:
            for queue in ("many", "untouched"):
                expect(client.queue_new(queue), 200)
            expect(client.push("untouched", ""), 200)
            for first in range(0, len(MANY), 500):
                values = MANY[first : first + 500]
                calls = [{"call": "/queue/push", "key": "many", "value": one} for one in values]
                expect(client.post("/transaction", {"do": calls}), 200)
            expect(client.queue_new("jobs", lease=HOUR, max_attempts=2, dead="dead"), 200)
            expect(client.push("jobs", "died"), 200)
            for _ in range(2):
                expect(client.nack("jobs", expect(client.pop("jobs"), 200).json["id"]), 200)
            for value in ("held", "stuck", "nacked", "returned", "waiting"):
                expect(client.push("jobs", value), 200)
            expect(client.push("jobs", "delayed", delay=2 * HOUR), 200)
            popped = [expect(client.pop("jobs"), 200).json for _ in range(4)]
            self.ids = {one["value"]: one["id"] for one in popped}
            expect(client.nack("jobs", self.ids["nacked"], delay=HOUR), 200)
            expect(client.nack("jobs", self.ids["returned"]), 200)
            self.bytes = use(client, "queue_bytes")

    def check_unchanged(self, node):
        with closing(node.client(self.token)) as client:
            for queue, lengths in LENGTHS.items():
                shown = expect(client.queue_length(queue), 200).json
                assert (shown["length"], shown["leased"], shown["delayed"]) == lengths
            assert use(client, "queue_bytes") == self.bytes

    def check_level_2(self, node):
        with closing(node.client(self.token)) as client:
            expect(client.queue_move("dead", to="jobs"), 503, "UPGRADE_PENDING")
            calls = [{"call": f"/queue/{name}", "key": "jobs"} for name in ("pop", "purge")]
            expect(client.post("/transaction", {"do": calls}), 503, "UPGRADE_PENDING")
            items = client.all_items("jobs")
            assert [(one["value"], one["attempts"]) for one in items] == ITEMS["jobs", "ready"]
            assert not any("job" in one or "age" in one for one in items)

    def jobs(self, node):
        """{value: job}"""
        with closing(node.client(self.token)) as client:
            lists = {place: client.all_items(place[0], state=place[1]) for place in ITEMS}
            items = list(itertools.chain(client.all_items("dead"), *lists.values()))
        for place, expected in ITEMS.items():
            assert [(one["value"], one["attempts"]) for one in lists[place]] == expected
        assert not any("age" in one or "from" in one for one in items)
        assert len({one["job"] for one in items}) == len(items)
        return {one["value"]: one["job"] for one in items}

    def steer(self, node):
        """Takes every item out, in all the ways that there are."""
        jobs = self.jobs(node)
        self.check_unchanged(node)
        with closing(node.client(self.token)) as client:
            assert expect(client.push("jobs", "new"), 200).json["job"] not in jobs.values()
            expect(client.ack("jobs", self.ids["held"]), 200)
            removed = [jobs[value] for value in ("held", "stuck", "nacked", "waiting")]
            assert expect(client.queue_remove("jobs", removed), 200).json["removed"] == 3
            expect(client.ack("jobs", self.ids["stuck"]), 409, "LEASE_LOST")
            assert expect(client.queue_remove("many", [jobs["1234"]]), 200).json["removed"] == 1

            again = expect(client.pop("jobs"), 200).json
            assert (again["job"], again["attempt"]) == (jobs["returned"], 2)
            expect(client.nack("jobs", again["id"], error="too old"), 200)
            dead = [(one["job"], one.get("from")) for one in client.all_items("dead")]
            assert dead == [(jobs["died"], None), (jobs["returned"], "jobs")]
            expect(client.queue_move("dead", jobs=[jobs["died"]]), 404, "QUEUE_NOT_FOUND")
            expect(client.queue_move("dead", jobs=[jobs["returned"]]), 200)
            expect(client.queue_move("dead", to="jobs"), 200)
            expect(client.queue_move("many", to="jobs", jobs=[jobs["2000"]]), 200)
            ready = client.all_items("jobs")
            assert [one["value"] for one in ready] == ["new", "returned", "died", "2000"]
            assert all(one["job"] == jobs[one["value"]] for one in ready[1:])
            moved = expect(client.queue_move("many", to="dead"), 200).json
            assert (moved["moved"], moved["more"]) == (1000, True)
            assert [one["job"] for one in client.all_items("dead")] == [
                jobs[value] for value in MANY[:1000]
            ]

            for queue in LENGTHS:
                expect(client.queue_purge(queue), 200)
                expect(client.pop(queue), 404, "QUEUE_EMPTY")
                expect(client.queue_delete(queue), 200)
            # An item is left, so that the count cannot hide an error by stopping at 0.
            left = QUEUE + len("untouched") + ITEM
            until(lambda: use(client, "queue_bytes") == left, "only one item counts", 30)
            expect(client.queue_delete("untouched"), 200)
            until(lambda: use(client, "queue_bytes") == 0, "nothing counts", 30)


def check_work_without_jobs(node, token):
    with closing(node.client(token)) as client:
        assert "job" not in expect(client.push("work", node.id), 200).json
        popped = expect(client.pop("work"), 200).json
        assert popped["value"] == node.id and "job" not in popped
        expect(client.nack("work", popped["id"], error="left out"), 200)
        expect(client.ack("work", expect(client.pop("work"), 200).json["id"]), 200)


def test_node_by_node(make_old):
    upgrade = make_old(level=2)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    old, token = OldQueues(cluster), cluster.create_key("workers")
    with closing(first.client(token)) as client:
        for queue in ("work", "early", "late"):
            expect(client.queue_new(queue, lease=HOUR), 200)
    early = WaitingPop(cluster, last, token, "early")
    wait_for_pops(cluster, 1)
    upgrade.install(first)
    early.feed(first, "from the new release to the old one")
    upgrade.install(second, kill=True)
    upgrade.lead(second)
    old.check_level_2(first)
    for node in upgrade.nodes:
        check_work_without_jobs(node, token)
        old.check_unchanged(node)
    upgrade.check_level_is_old()
    cluster.wait_equal()

    late = WaitingPop(cluster, first, token, "late")
    wait_for_pops(cluster, 1)
    upgrade.install(last)
    upgrade.wait_level()
    late.feed(last, "it has waited while the level rose")
    with closing(first.client(token)) as client:
        assert client.all_items("late", state="leased")[0]["job"] == late.answer.json["job"]
    jobs = old.jobs(first)
    upgrade.install(second)  # a stop discards the queues' map, so it applies the log again
    assert old.jobs(second) == jobs
    old.steer(last)
    cluster.wait_equal()


def test_a_backup_is_restored(make_old):
    upgrade = make_old(1, level=2)
    old, node = OldQueues(upgrade.cluster), upgrade.nodes[0]
    backup = back_up(node)
    assert node.stop() == 0
    wipe(node)
    node.insid = binaries.INSID
    restore(node, backup)
    node.start()
    upgrade.wait_level()
    old.steer(node)
