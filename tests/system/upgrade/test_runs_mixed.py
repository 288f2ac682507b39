"""Past runs come at level 11."""

from contextlib import closing

from harness.client import expect
from harness.runs import page, runs
from harness.wait import until


def test_jobs_that_were_in_flight_during_the_upgrade_get_runs_afterwards(make_old):
    upgrade = make_old(level=10)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token, leases = cluster.create_key("jobs"), {}

    def lease(client, value):
        expect(client.push("q", value), 200)
        leases[value] = expect(client.pop("q", consumer=value), 200).json["id"]

    with closing(last.client(token)) as old:
        expect(old.queue_new("q", lease=600, keep_runs=60), 200)  # it ignores the field
        for value in "acked early", "old", "failing":
            lease(old, value)
        delayed = old.push("q", "delayed", delay=600).json["job"]
    for node in first, second:
        upgrade.install(node)
        upgrade.lead(node)
        with closing(node.client(token)) as client:
            lease(client, node.id)
            expect(client.ack("q", leases["acked early"]), 200)
            for keep_runs in 0, 60:
                expect(client.queue_new("q", keep_runs=keep_runs), 503, "UPGRADE_PENDING")
            expect(client.queue_new("q", keep_runs=None), 200)
            expect(page(client, "q"), 503, "UPGRADE_PENDING")
    cluster.wait_equal()

    upgrade.install(last)
    upgrade.wait_level()
    with closing(last.client(token)) as client:
        assert until(lambda: page(client, "q").json == {"data": []}, "it has no runs")
        expect(client.queue_new("q", keep_runs=600), 200)
        expect(client.ack("q", [leases[name] for name in ("old", first.id, second.id)]), 200)
        expect(client.nack("q", leases["failing"]), 200)
        expect(client.queue_remove("q", [delayed]), 200)
        assert [
            (run["value"], run["outcome"], run.get("consumer"), "held" in run)
            for run in reversed(runs(client, "q"))
        ] == [
            *((name, "completed", name, True) for name in ("old", first.id, second.id)),
            ("failing", "failed", "failing", True),
            ("delayed", "removed", None, False),
        ]
    cluster.wait_equal()
