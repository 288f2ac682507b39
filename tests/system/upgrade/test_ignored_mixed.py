"""Beside old nodes, a response lists the fields that need a higher level."""

from contextlib import closing

import pytest

from harness.calls import ignored
from harness.client import expect

PUSH = {"key": "q", "value": "v"}
FIELDS = [  # with their levels
    ("/cache/set", {"key": "k", "value": ""}, {"evict": True}, 4),
    ("/queue/new", {"key": "q"}, {"follow_up": True}, 5),
    ("/queue/new", {"key": "r"}, {"rate_limit": 1, "rate_per": 1, "pause_for": 1}, 10),
    ("/queue/new", {"key": "q"}, {"max_length": 0}, 0),  # there is no limit to remove
    ("/queue/push", PUSH, {"follow_up": True}, 5),
    ("/queue/push", PUSH, {"headers": {"a": "b"}}, 8),
    ("/queue/push", PUSH, {"expiry_delay": 1}, 9),
    ("/queue/push", PUSH, {"batch": "b"}, 10),
    ("/queue/pop", {"key": "q"}, {"consumer": "c"}, 7),
    ("/events", {"topic": "t", "data": 1}, {"follow_up": True}, 5),
]


@pytest.mark.parametrize("level", [0, 9])
def test_fields_above_the_level_are_listed(make_old, level):
    upgrade = make_old(new=1, level=level)
    with closing(upgrade.nodes[0].client(upgrade.cluster.create_key("jobs"))) as client:
        for path, body, fields, needed in FIELDS:
            answer = expect(client.post(path, body | fields), 200).json
            assert ignored(answer) == (sorted(fields) if level < needed else []), answer


def test_a_nacks_error_and_a_blobs_headers_are_listed(make_old):
    upgrade = make_old(new=1, level=2)
    with closing(upgrade.nodes[0].client(upgrade.cluster.create_key("jobs"))) as client:
        expect(client.queue_new("q", lease=600), 200)
        expect(client.push("q", "v"), 200)
        nack = {"key": "q", "id": client.pop("q").json["id"], "error": "refused"}
        assert ignored(client.post("/queue/nack", nack).json) == ["error"]
        headers = {"Cache-Control": "no-store", "Content-Disposition": "inline"}
        assert ignored(client.call("PUT", "/blobs/k", b"x", headers).json) == list(headers)


def test_completed_is_listed(make_old):
    upgrade = make_old(new=1, level=3)
    with closing(upgrade.nodes[0].client(upgrade.cluster.create_key("jobs"))) as client:
        expect(client.queue_new("q"), 200)
        removal = {"key": "q", "jobs": [client.push("q", "v").json["job"]], "completed": True}
        assert ignored(client.post("/queue/remove", removal).json) == ["completed"]
