"""POST /delete/prefix, and insic delete --prefix."""

import pytest

from harness import quotas
from harness.calls import KINDS, each_kind, fill
from harness.client import expect
from harness.watcher import WatchSocket


def left(api, of):
    return expect(api.get_path(KINDS[of][0] + "/iterate/prefix"), 200).data


def delete(api, prefix, **fields):
    body = expect(api.post("/delete/prefix", {"prefix": prefix} | fields), 200).json
    assert set(body) == {"index", "deleted", "more"}
    return body["deleted"], body["more"]


@each_kind
def test_only_keys_of_the_prefix_kind_and_scope_are_deleted(api, root, of):
    keys = ["a", "a/", "a/1", "a0"]
    for kind in KINDS:
        fill(api, kind, keys)
    assert delete(root, "a/", of=of) == (0, False)
    assert delete(api, "a/", of=of) == (2, False)
    for kind in KINDS:
        assert left(api, kind) == (["a", "a0"] if kind == of else keys)
    assert delete(api, "", of=of, all=True) == (2, False)


@each_kind
def test_a_watcher_gets_each_step_in_one_frame(shared, api, of):
    keys = [f"k{number:04}" for number in range(5001)]
    with WatchSocket(shared, api.token, {"prefix": "k", "of": of, "values": "false"}) as watcher:
        watcher.wait_map({})
        fill(api, of, keys)
        watcher.wait_map(dict.fromkeys(keys))
        assert delete(api, "k", of=of) == (5000, True)
        watcher.wait_map({keys[-1]: None})
        frames = [frame["changes"] for frame in watcher.frames[:]]  # the last may be a position
        assert 5000 in [sum("deleted" in change for change in changes) for changes in frames]
        assert delete(api, "k", of=of) == (1, False)
        watcher.wait_map({})


def test_large_values_take_more_steps_and_free_the_quota(api):
    for number in range(10):
        expect(api.set(f"k{number}", "x" * (1 << 20)), 200)
    assert delete(api, "k") == (8, True)
    assert delete(api, "k") == (2, False)
    assert quotas.use(api, "value_bytes") == 0


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"all": True},
        {"prefix": ""},
        {"prefix": "", "all": False},
        {"prefix": "", "all": "true"},
        {"prefix": None, "all": True},
        {"prefix": "k\0"},
        {"prefix": "k", "of": "queues"},
        {"prefix": "k", "of": None},
    ],
)
def test_a_bad_request_deletes_nothing(api, body):
    fill(api, "values", ["k"])
    expect(api.post("/delete/prefix", body), 400, "BAD_REQUEST")
    assert left(api, "values") == ["k"]


def test_the_prefix_must_be_within_that_of_the_key(tenant):
    limited = tenant.key(prefix="in/")
    fill(limited, "values", ["in/a"])
    for prefix in "", "in", "out/":
        expect(limited.post("/delete/prefix", {"prefix": prefix, "all": True}), 403, "FORBIDDEN")
    assert delete(limited, "in/") == (1, False)


@each_kind
def test_a_transaction_deletes_all_keys_or_none(api, of):
    fill(api, of, [f"k{number:04}" for number in range(5001)])
    calls = [{"call": "/delete/prefix", "prefix": "k", "of": of}, KINDS[of][1] | {"key": "k-new"}]
    assert expect(api.post("/transaction", {"do": calls}), 413).json["call"] == 0
    assert left(api, of)[0] == "k0000"
    assert delete(api, "k0", of=of) == (1000, False)
    results = expect(api.post("/transaction", {"do": calls}), 200).json["results"]
    assert results[0] == {"deleted": 4001, "more": False}
    assert left(api, of) == ["k-new"]


@each_kind
def test_insic_repeats_it_to_the_end(shared, api, insic, of):
    fill(api, of, ["other"] + [f"k{number}" for number in range(5001)])
    server = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", api.token]
    command = [*server, *KINDS[of][0][1:].split(), "delete"]
    for wrong in ["--prefix", ""], ["--all", "k"], ["--prefix", "k", "--if-absent"]:
        assert insic(*command, *wrong).status == 2
    assert insic(*command, "--prefix", "k").text == "OK (5001 keys deleted)\n"
    assert left(api, of) == ["other"]
    assert insic(*command, "", "--prefix", "--all").text == "OK (1 keys deleted)\n"
