"""Writes with an Idempotency-Slot, and the shares that scopes have of what is remembered."""

from contextlib import closing

import pytest

from harness import metrics
from harness.client import Client, expect
from harness.idempotency import BUMP, NAME, REPLAYED, WRITES, calls, expect_replay, first_time, send
from harness.wait import until


def test_every_write_is_answered_again_until_the_next_one(api):
    expect(api.set("number", "5"), 200)
    for number, (path, body) in enumerate(WRITES, 2):
        first = first_time(send(api, path, body, number))
        expect_replay(send(api, path, body, number), first)
        expect(send(api, path, body, number - 1), 422, "KEY_REUSED")
    assert expect(api.get("number"), 200).data == "9"
    assert expect(api.get("text"), 200).data == "more"


def test_a_clone_never_gets_the_result_of_another(api):
    first_time(send(api, "/bump", BUMP, 1))
    expect(api.post("/bump", BUMP, "another key", f"{NAME}:1"), 422, "KEY_REUSED")
    expect(send(api, "/bump", BUMP | {"value": 2}, 1), 422, "KEY_REUSED")
    assert expect(api.get("n"), 200).data == "1"


def test_a_slot_belongs_to_its_path_and_scope(api, shared_cluster, shared):
    first_time(send(api, "/bump", BUMP, 2**53))
    first_time(send(api, "/cache/bump", BUMP, 1))
    first_time(send(api, "/set", {"key": "a", "value": "1"}, 1))
    first_time(send(api, "/bump", BUMP, 1, "Z" * 64))
    first_time(api.post("/bump", BUMP, NAME))  # a key is no slot
    with closing(Client(shared.http_port, shared_cluster.create_key("other"))) as other:
        first_time(send(other, "/bump", BUMP, 1))


@pytest.mark.parametrize(
    "slot",
    [
        "",
        NAME,
        f"{NAME}:",
        f"{NAME}:0",
        f"{NAME}:-1",
        f"{NAME}:1.0",
        f"{NAME}:1:2",
        f"{NAME}:{2**53 + 1}",
    ]
    + [f"{NAME}:{2**64 + 1}", f"{NAME[1:]}:1", f"{'a' * 65}:1", f"{NAME}-:1", f"{NAME}\xe9:1"],
)
def test_a_malformed_slot_is_refused(api, slot):
    answer = api.call("POST", "/bump", BUMP, {"Idempotency-Key": "k", "Idempotency-Slot": slot})
    assert "Idempotency-Slot" in expect(answer, 400, "BAD_REQUEST").json["message"]
    expect(api.get("n"), 404)


def test_a_slot_needs_a_key(api):
    expect(api.post("/bump", BUMP, slot=f"{NAME}:1"), 400, "BAD_REQUEST")
    expect(api.get("n"), 404)


def test_each_response_to_a_key_shows_the_level(api, shared):
    level = str(api.get_path("/healthz").json["level"])
    with closing(Client(shared.http_port, "unknown")) as stranger:
        answers = [
            stranger.post("/bump", BUMP, "k"),
            api.post("/bump", {}, "k"),
            api.post("/bump", BUMP, "k"),
        ]
    assert [(answer.status, answer.headers["Insi-Level"]) for answer in answers] == [
        (status, level) for status in (401, 400, 200)
    ]
    assert api.post("/bump", BUMP).headers["Insi-Level"] is None


def test_pops_and_waiting_acquisitions_use_their_key(api):
    expect(api.queue_new("q", lease=60), 200)
    for item in "ab":
        expect(api.push("q", item), 200)
    for path, body in (
        ("/queue/pop", {"key": "q"}),
        ("/lock/acquire", {"key": "l", "ttl": 60, "limit": 2, "wait": 5}),
    ):
        first_time(send(api, path, body, 2))
        first_time(send(api, path, body, 1))
        assert expect(send(api, path, body, 2), 200).headers[REPLAYED] == "true"


def test_a_transaction_that_was_overtaken_in_some_workers_writes_nothing(api):
    cached = calls({"call": "/cache/bump"} | BUMP)
    first = first_time(send(api, "/transaction", cached, 1))
    expect_replay(send(api, "/transaction", cached, 1), first)

    # Only cacheq remembers number 2, because it refuses it.
    refused = calls({"call": "/cache/setnx", "key": "n", "value": "x"})
    first = first_time(send(api, "/transaction", refused, 2), 409)
    expect_replay(send(api, "/transaction", refused, 2), first)
    expect(send(api, "/transaction", cached, 1), 422, "KEY_REUSED")

    # Only storage has a part of number 4.
    first_time(send(api, "/transaction", calls(), 4))
    expect(send(api, "/transaction", cached, 3), 422, "KEY_REUSED")
    assert (api.get("n").data, api.cache_get("n").data) == ("2", "1")


def test_a_late_transaction_is_applied_once_after_a_refusal_in_another_worker(api):
    expect(api.cache_set("taken", "x"), 200)
    refused = calls({"call": "/cache/setnx", "key": "taken", "value": "y"})
    refusal = first_time(send(api, "/transaction", refused, 2), 409)  # only cacheq remembers it
    late = first_time(send(api, "/transaction", calls(), 1))
    expect_replay(send(api, "/transaction", calls(), 1), late)
    expect(api.cache_delete("taken"), 200)
    expect_replay(send(api, "/transaction", refused, 2), refusal)
    assert (api.get("n").data, api.cache_get("taken").status) == ("1", 404)


def test_a_write_with_conditions_is_answered_again(api):
    body = {"key": "a", "value": "1", "exists": False}
    first = first_time(send(api, "/set", body, 1))
    expect_replay(send(api, "/set", body, 1), first)
    first_time(send(api, "/set", body, 2), 409)


def test_the_lost_ids_of_an_ack_are_answered_again(api):
    expect(api.queue_new("q", lease=60), 200)
    for number, slot in (1, None), (2, f"{NAME}:1"):
        expect(api.push("q", "item"), 200)
        ids = [f"1-{number}-1" for number in range(1, 1000)]
        body = {"key": "q", "ids": ids[:500] + [api.pop("q").json["id"]] + ids[500:]}
        first = first_time(api.post("/queue/ack", body, f"k{number}", slot))
        assert first.json["lost"] == ids
        expect_replay(api.post("/queue/ack", body, f"k{number}", slot), first)


def test_a_write_in_pieces_and_one_that_does_not_fit(make_cluster):
    cluster = make_cluster(limits={"maxValue": "8MiB"}, cache={"maxBytes": "4KiB"}).start()
    with closing(cluster.tenant("large")) as client:
        body = {"key": "a", "value": "x" * (2 << 20)}
        first = first_time(send(client, "/append", body, 2))
        expect_replay(send(client, "/append", body, 2), first)
        expect(send(client, "/append", body, 1), 422, "KEY_REUSED")

        large, more = ({"key": key, "value": "x" * 3000} for key in "ab")
        first = first_time(send(client, "/cache/set", large, 1))
        expect(send(client, "/cache/set", more, 2), 507, "STORAGE_FULL")
        expect_replay(send(client, "/cache/set", large, 1), first)  # the slot is as it was
        expect(client.cache_delete("a"), 200)
        first_time(send(client, "/cache/set", more, 2))


def test_a_busy_tenant_does_not_stop_a_quiet_one(make_cluster):
    cluster = make_cluster(limits={"maxIdempotencyKeys": 8}, cache={"maxBytes": "4MiB"}).start()
    busy, quiet, root = cluster.tenant("busy"), cluster.tenant("quiet"), cluster.nodes[0].root()
    with closing(busy), closing(quiet), closing(root):
        for number in range(8):
            first_time(busy.post("/events", {"topic": "t", "data": 1}, f"k{number}"))
            first_time(send(busy, "/events", {"topic": "t", "data": 1}, 1, f"{NAME}{number}"))
        for client, status in (busy, 429), (quiet, 200):
            expect(client.post("/events", {"topic": "t", "data": 1}, "new"), status)
            expect(send(client, "/events", {"topic": "t", "data": 1}, 1), status)
        for number in range(2, 20):  # a known slot needs no place
            first_time(send(busy, "/events", {"topic": "t", "data": 1}, number, f"{NAME}0"))
        until(
            lambda: metrics.read(root).get("idempotency_slots", worker="events") == 9,
            "9 slots count",
        )

        # The results of cache and queues have 1.5 MiB. These two leave less than 1000 bytes.
        reads = calls({"call": "/cache/get", "key": "page"})
        expect(busy.cache_set("page", "x" * 786000), 200)
        expect(quiet.cache_set("page", "x" * 2000), 200)
        first_time(busy.post("/transaction", reads, "k"))
        for number in range(1, 5):  # each replaces the last one
            first_time(send(busy, "/transaction", reads, number))
        expect(busy.post("/transaction", reads, "new"), 429, "RATE_LIMITED")
        expect(send(busy, "/transaction", reads, 1, f"{NAME}0"), 429, "RATE_LIMITED")
        first_time(send(quiet, "/transaction", reads, 1))
        for client in busy, quiet:  # small results free the space
            first_time(
                send(client, "/transaction", calls({"call": "/cache/delete", "key": "none"}), 5)
            )
        first_time(send(busy, "/transaction", reads, 1, f"{NAME}0"))
        assert busy.get("n").data == "7"
        assert metrics.read(root).get("idempotency_result_bytes", worker="cacheq") > 2 * 786000
