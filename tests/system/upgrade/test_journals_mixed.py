"""Steps and signals come at level 12."""

from contextlib import closing

import pytest

from harness.client import expect
from harness.journals import postpone, shown, signal, step

STEP, SIGNAL = {"step": "a", "value": "1"}, {"signal": "go", "value": "2"}


def expect_refusals(client, lease):
    in_transaction = {"call": "/queue/signal", "key": "q", "job": lease["job"]} | SIGNAL
    for answer in (
        step(client, lease, "a"),
        signal(client, lease["job"]),
        client.push("q", "forged", journal=[STEP]),
        client.post("/transaction", {"do": [in_transaction]}),
    ):
        expect(answer, 503, "UPGRADE_PENDING")
    assert "journal" not in shown(client, lease["job"])


@pytest.mark.parametrize("level", [11])
def test_jobs_that_were_in_flight_during_the_upgrade_get_journals_afterwards(make_old, level):
    upgrade = make_old(level=level)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")

    def lease(client, value, **fields):
        expect(client.push("q", value, **fields), 200)
        return expect(client.pop("q", consumer=value), 200).json

    with closing(last.client(token)) as old:
        expect(old.queue_new("q", lease=600, dead="dead"), 200)
        running = [lease(old, "old", order_key="k")]
        postpone(old, postponed := lease(old, "postponed"))
        expect(old.nack("q", (dead := lease(old, "dead"))["id"], dead=True), 200)
        delayed = old.push("q", "delayed", delay=600).json["job"]
        blocked = old.push("q", "blocked", order_key="k").json["job"]
    for node in first, second:
        upgrade.install(node)
        upgrade.lead(node)
        with closing(node.client(token)) as client:
            running.append(lease(client, node.id, journal=None))
            expect_refusals(client, running[-1])
    cluster.wait_equal()

    upgrade.install(last)
    upgrade.wait_level()
    with closing(last.client(token)) as client:
        for one in running:
            expect(step(client, one, "a", renew=True), 200)
            postpone(client, one)
        woken = [one["job"] for one in (*running, postponed)]
        for job in (*woken, dead["job"], delayed, blocked):
            expect(signal(client, job), 200)
        expect(client.push("q", "copied", journal=[STEP]), 200)
        popped = expect(client.pop("q", count=10), 200).json["items"]
        assert {one["value"]: (one["journal"], one["attempt"]) for one in popped} == {
            **{name: ([STEP, SIGNAL], 1) for name in ("old", first.id, second.id)},
            "postponed": ([SIGNAL], 1),
            "copied": ([STEP], 1),
        }
        kept = shown(client, dead["job"], "dead"), shown(client, delayed), shown(client, blocked)
        assert [(one["state"], one["journal"]) for one in kept] == [
            (state, [SIGNAL]) for state in ("ready", "delayed", "blocked")
        ]
    cluster.wait_equal()
