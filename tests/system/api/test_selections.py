"""A call that takes all keys or items refuses a selection, and returns all that it takes."""

from contextlib import closing

import pytest

from harness.calls import both_ways
from harness.client import expect

NAMES = [
    "from",
    "to",
    "after",
    "limit",
    "offset",
    "count",
    "key",
    "keys",
    "prefix",
    "job",
    "jobs",
    "id",
    "ids",
    "state",
    "priority",
    "unique",
    "older_than",
    "dry_run",
]
NAMES += ["dryRun", "older-than", "To", "Of"]
CALLS = [
    ("/delete/prefix", {"prefix": "a"}),
    ("/delete/prefix", {"prefix": "a", "of": "cache"}),
    ("/queue/delete", {"key": "q"}),
    ("/queue/purge", {"key": "q"}),
    ("/queue/move", {"key": "q", "to": "r"}),
]


@pytest.fixture
def kept(api):
    """A client whose data must still exist after the test."""
    for answer in (
        api.set("a", "1"),
        api.cache_set("a", "1"),
        api.queue_new("q"),
        api.queue_new("r"),
        api.push("q", "1"),
    ):
        expect(answer, 200)
    yield api
    assert (
        api.get("a").status,
        api.cache_get("a").status,
        api.queue_length("q").json["length"],
    ) == (200, 200, 1)


def expect_refusal(answer, name):
    assert f"'{name}'" in expect(answer, 400, "BAD_REQUEST").json["message"]


@both_ways
def test_a_selection_in_the_body_is_refused(kept, send):
    for path, body in CALLS:
        for name in set(NAMES) - set(body):
            expect_refusal(send(kept, path, body | {name: 1}), name)


def test_a_selection_in_the_query_is_refused(kept):
    for path, body in CALLS:
        for name in [*NAMES, "of"]:
            expect_refusal(kept.post(f"{path}?{name}=1", body), name)
        expect(kept.post(f"{path}?keys=a&keys=b", body), 400, "BAD_REQUEST")


def test_a_transaction_has_no_dry_run(kept):
    for path, body in CALLS:
        calls = {"do": [{"call": path} | body]}
        expect_refusal(kept.post("/transaction", calls | {"dry_run": True}), "dry_run")


def test_a_selection_in_the_query_of_a_transaction_is_refused(kept):
    for path, body in CALLS:
        for name in [*NAMES, "of"]:
            answer = kept.post(f"/transaction?{name}=1", {"do": [{"call": path} | body]})
            expect_refusal(answer, name)


@both_ways
def test_a_selection_of_nothing_is_refused(kept, send):
    for path, body in CALLS:
        for name, value in {"keys": [], "limit": 0, "id": "", "priority": 0, "dry_run": ""}.items():
            expect_refusal(send(kept, path, body | {name: value}), name)
    expect_refusal(send(kept, "/queue/purge", {"key": "q", "jobs": None}), "jobs")


def test_a_malformed_query_hides_no_selection(kept):
    for query in (
        "a=%&dry_run",
        "dry_run=false&dry_run=true",
        "dry%5Frun=%",
        "a&" * 20 + "dry_run=1",
    ):
        expect_refusal(kept.post(f"/delete/prefix?{query}", {"prefix": "a"}), "dry_run")


@both_ways
def test_fields_that_narrow_nothing_are_ignored(api, send):
    unset = dict.fromkeys(set(NAMES) - {"job", "jobs", "id", "ids"})
    expect(api.queue_new("r"), 200)
    for fields in unset, {"dry_run": False, "offset": 0, "after": "", "from": "", "state": ""}:
        expect(api.set("a", "1"), 200)
        for path, body in CALLS:
            expect(api.queue_new("q"), 200)
            expect(send(api, path, fields | body), 200)
        expect(api.get("a"), 404)


def test_parameters_that_narrow_nothing_are_ignored(api):
    for query in "dry_run=False&offset=0&after=&limit=", "prefix=a", "a=1&a=2&&b=%&%":
        for path, body in (
            ("/delete/prefix", {"prefix": "a"}),
            ("/transaction", {"dry_run": False, "do": [{"call": "/delete/prefix", "prefix": "a"}]}),
        ):
            expect(api.set("a", "1"), 200)
            expect(api.post(f"{path}?{query}", body), 200)
            expect(api.get("a"), 404)


@both_ways
@pytest.mark.parametrize("unset", [None, False, 0, ""])
def test_fields_that_earlier_releases_ignored_may_be_unset(api, send, unset):
    body = {"key": "q", "value": "1"}
    body |= dict.fromkeys(["evict", "priority", "unique", "topics", "follow_up"], unset)
    for path in "/cache/setnx", "/cache/set", "/queue/new", "/queue/push":
        expect(send(api, path, body), 200)
    expect(send(api, "/events", {"topic": "t", "data": 1, "follow_up": None}), 200)
    lease = expect(api.pop("q", lease=60), 200).json["id"]
    expect(send(api, "/queue/nack", {"key": "q", "id": lease, "dead": unset}), 200)
    assert api.queue_length("q").json["length"] == 1
    assert "evict" not in expect(api.cache_get("q"), 200).json


def test_other_names_are_still_ignored(api):
    expect(api.queue_new("r"), 200)
    for path, body in CALLS:
        expect(api.queue_new("q"), 200)
        expect(api.post(f"{path}?trace=1", body | {"comment": "x"}), 200)
        expect(api.queue_new("q"), 200)
        expect(api.post("/transaction", {"id": "mine", "do": [{"call": path} | body]}), 200)
    job = expect(api.push("q", "1"), 200).json["job"]
    body = {"key": "q", "to": "r", "jobs": [job], "state": "ready"}
    assert expect(api.post("/queue/move?a=1&a=2", body), 200).json["moved"] == 1


@pytest.mark.long
def test_the_largest_pop_returns_its_items(make_cluster):
    limits = {"maxBody": "64MiB", "maxValue": "64MiB", "requestTimeout": "60s"}
    cluster = make_cluster(limits=limits).start()
    sizes = [(4 << 20) - 100, (64 << 20) - 30]
    with closing(cluster.nodes[0].client(cluster.create_key("large"), timeout=90)) as client:
        expect(client.queue_new("q"), 200)
        for size in sizes:
            expect(client.push("q", "x" * size), 200)
        for replayed in None, "true":
            answer = expect(
                client.post("/queue/pop", {"key": "q", "count": 2, "lease": 600}, "k"), 200
            )
            assert [len(item["value"]) for item in answer.json["items"]] == sizes
            assert answer.headers["Idempotency-Replayed"] == replayed
