"""Rate limits and batches come at level 10, and cancels that survive a delete at level 11."""

from contextlib import closing

from harness.batches import begin, call, final_job, progress, push_parts, step, write
from harness.calls import STRICT
from harness.client import expect
from harness.wait import until

FIELDS = {
    "rate_limit": ("/queue/new", {"key": "q", "rate_limit": 1, "rate_per": 86400}),
    "pause_for": ("/queue/new", {"key": "q", "pause_for": 600}),
    "batch": ("/queue/push", {"key": "q", "value": "plain", "batch": "b"}),
}


def expect_refusals(client):
    for field, (path, body) in FIELDS.items():
        refusal = expect(client.call("POST", path, body, STRICT), 503, "UPGRADE_PENDING")
        assert f"'{field}' needs 1.0.0 on all nodes" in refusal.json["message"]
    for answer in (
        write(client, "new", "b", then="reports"),
        call(client, step("delete", "b")),
        client.get_path("/queue/batch/get", key="b"),
        client.get_path("/queue/batch/list"),
    ):
        expect(answer, 503, "UPGRADE_PENDING")


def test_they_are_refused_until_the_last_node_is_upgraded(make_old):
    upgrade = make_old(level=9)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")
    with closing(last.client(token)) as old:
        expect(old.queue_new("q", lease=600), 200)
        for value in "leased", "old":
            expect(old.push("q", value, order_key="k"), 200)
        leased = old.pop("q").json
        for path, body in FIELDS.values():
            expect(old.call("POST", path, body, STRICT), 400)
    for node in first, second:
        upgrade.install(node)
        with closing(node.client(token)) as client:
            expect(client.queue_new("q"), 200)  # it waits until the node knows the level
            expect_refusals(client)
    upgrade.lead(first)
    with closing(first.client(token)) as client:
        for path, body in FIELDS.values():
            expect(client.post(path, body), 200)
        first.log.wait_for("field_ignored")
        assert client.pop("q", lease=0).json["value"] == "plain"
    cluster.wait_equal()

    upgrade.install(last)
    upgrade.wait_level()
    with closing(last.client(token)) as client:
        expect(client.call("POST", *FIELDS["rate_limit"], STRICT), 200)
        begin(client, "b")
        expect(client.push("q", "part", batch="b", order_key="k"), 200)
        expect(write(client, "seal", "b"), 200)
        expect(client.ack("q", leased["id"]), 200)
        assert client.pop("q", lease=0).json["value"] == "old"
        assert expect(client.pop("q"), 404).json["reason"] == "rate_limit"
        expect(client.queue_new("q", rate_limit=0), 200)
        assert client.pop("q", lease=0).json["batch"] == "b"
        assert final_job(client)["value"] == "b"
        assert progress(client, "b") == ("sealed", True, 0, 1, 0)
    cluster.wait_equal()


def test_a_delete_ends_a_cancel_until_the_last_node_of_1_0_0_is_upgraded(make_old):
    upgrade = make_old(level=10, new=2)
    cluster, (first, _, last) = upgrade.cluster, upgrade.nodes
    upgrade.lead(first)
    with closing(first.client(cluster.create_key("jobs"))) as client:
        for name in "early", "late":
            expect(client.queue_new(name), 200)
            begin(client, name)
            push_parts(client, name, name, ["v"] * 3)
        early = call(client, step("cancel", "early"), step("delete", "early"))
        assert expect(early, 200).json["results"] == [{}, {}]
        cluster.wait_equal()

    upgrade.install(last)
    upgrade.wait_level()
    with closing(last.client(client.token)) as client:
        late = call(client, step("cancel", "late"), step("delete", "late"))
        assert expect(late, 200).json["results"] == [{"cancelled": True}, {}]
        until(lambda: not client.all_items("late"), "its parts are removed")
        assert len(client.all_items("early")) == 3
    cluster.wait_equal()
