"""`insic work --post` needs nothing that 1.0.0 lacks."""

from contextlib import closing

from fake_route import Route, done, start_worker
from fake_server import answer
from harness.client import expect


def test_all_outcomes_of_a_route_work_at_an_old_node(make_old, insic):
    cluster = make_old(count=1, level=10).cluster
    with closing(cluster.tenant("shop")) as client, Route() as route:
        route.usual = done({"call": "/append", "key": "commits", "value": "x"})
        route.script = {
            "good": [answer(outcome=outcome, delay=0) for outcome in ("postpone", "retry")],
            "bad": [answer(outcome="fail", error="no such user")],
        }
        expect(client.queue_new("q", max_attempts=2, dead="dead"), 200)
        for value in route.script:
            expect(client.push("q", value), 200)
        flags = ["--burst", "--config", cluster.config_path, "--key", client.token]
        with start_worker(insic, route, *flags) as running:
            assert running.end().status == 0
        assert expect(client.get("commits"), 200).data == "x"
        assert [item["error"] for item in client.all_items("dead")] == ["no such user"]
