"""Consumer groups, before and after the cluster reaches level 4."""

import json
from contextlib import closing

from harness.client import expect
from harness.idempotency import expect_replay, first_time

EVENT = {"topic": "t", "data": 1}


def test_topics_wait_for_level_4_and_then_fit_a_queue_of_release_0_4(make_old):
    upgrade = make_old(new=1, level=3)
    token = upgrade.cluster.create_key("groups")
    with closing(upgrade.nodes[0].client(token)) as client:
        expect(client.queue_new("q", topics=["t"]), 503, "UPGRADE_PENDING")
        expect(client.queue_length("q"), 404, "QUEUE_NOT_FOUND")
        expect(client.queue_new("q"), 200)
        expect(client.push("q", "0"), 200)
        first = first_time(client.post("/events", EVENT, "old"))
        expect(client.queue_delete("other"), 200)
        upgrade.cluster.wait_equal()

    for node in upgrade.nodes[1:]:
        upgrade.install(node)
    upgrade.wait_level()
    with closing(upgrade.nodes[1].client(token)) as client:
        expect(client.queue_new("q", topics=["t"]), 200)
        expect_replay(client.post("/events", EVENT, "old"), first)
        expect(client.publish("t", 2), 200)
        values = [json.loads(item["value"]) for item in client.all_items("q")]
        assert values == [0, EVENT | {"data": 2}]
    upgrade.cluster.wait_equal()
