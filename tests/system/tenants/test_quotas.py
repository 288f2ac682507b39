"""The limits of a scope: bytes, events, requests and subscribers."""

import glob
import json
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from harness import maps, metrics
from harness.client import expect
from harness.quotas import CACHE_ENTRY, COUNTER, EVENT, ITEM, QUEUE, VALUE
from harness.quotas import expect_full, limit, shown, use
from harness.subscriber import Refused, Subscriber
from harness.wait import until


def call(path, key, **fields):
    return {"call": path, "key": key, **fields}


def together(client, *calls, key=None):
    return client.post("/transaction", {"do": calls}, key)


def test_limits_are_set_kept_and_removed(shared, root):
    key = expect(root.create_key("limited"), 200).json
    with closing(shared.client(key["key"])) as api:
        assert set(shown(api)["limits"].values()) == {None}
        assert set(shown(api)["use"].values()) == {0} and "counting" not in shown(api)
        body = {"scope": key["id"], "value_bytes": 5, "cache_bytes": 6}
        assert expect(root.post("/admin/limits", body), 200).index > key["index"]
        scope = limit(shared, api, cache_bytes=None, subscribers=7)
        limits = {name: most for name, most in shown(api)["limits"].items() if most}
        assert limits == {"value_bytes": 5, "subscribers": 7}
        before = shown(api)
        expect(api.post("/admin/limits", body), 403)
        expect(api.get_path("/limits", scope=scope), 403)
        expect(together(api, {"call": "/admin/limits", **body}), 400)
    expect(root.post("/admin/api/revoke", {"id": key["id"]}), 200)
    assert root.get_path("/limits", scope=scope).json == before


def test_bad_limits_are_refused_by_name(api, root):
    wrong = [("value_bytes", number) for number in (-1, 1.5, "1GiB", True, 1 << 64)]
    wrong += [("requests_per_second", 0), ("values_bytes", 1), ("scope", "x"), ("scope", None)]
    for name, value in wrong:
        answer = root.post("/admin/limits", {"scope": shown(api)["scope"], name: value})
        assert name in expect(answer, 400).json["message"] or value == 1 << 64
    expect(root.post("/admin/limits", {"value_bytes": 1}), 400)
    for scope in ("ab" * 16, "key_" + "ab" * 12, shown(root)["scope"]):
        expect(root.post("/admin/limits", {"scope": scope, "value_bytes": 1}), 404)
    expect(root.get_path("/limits", scope="ab" * 16), 404)


def test_above_a_lowered_limit_values_can_only_shrink(shared, api):
    expect(api.batchset([("a", "12345"), ("b", "9")]), 200)
    expect(api.atomic_add("n", 1), 200)
    fence = expect(api.acquire("held"), 200).json["fence"]
    limit(shared, api, value_bytes=0)
    refused = [api.set("c", ""), api.setnx("c", ""), api.cas("b", "9", "10"), api.bump("b", 1)]
    refused += [api.append("a", "6"), api.atomic_add("m", 1), api.acquire("other")]
    refused += [api.acquire("held", wait=5), api.batchset([("a", ""), ("a", ""), ("b", "1234567")])]
    for answer in refused:
        expect_full(answer, "value_bytes")
    expect(api.setnx("a", "x" * 100), 409)
    expect(api.acquire("held"), 409)
    done = [api.cas("a", "12345", "54321"), api.batchset([("b", "x" * 99), ("b", "123"), ("a", "")])]
    done += [api.atomic_add("n", 99), api.renew("held", fence), api.release("held", fence)]
    done += [api.batchdelete(["a", "b"]), api.post("/atomic/delete", {"key": "n"})]
    assert {answer.status for answer in done} == {200}
    assert use(api, "value_bytes") == 0


def test_above_a_lowered_limit_jobs_get_done(shared, api):
    expect(api.queue_new("q"), 200)
    for value in "abc":
        expect(api.push("q", value), 200)
    assert use(api, "queue_bytes") == QUEUE + 1 + 3 * (ITEM + 1)
    limit(shared, api, queue_bytes=0)
    refused = [api.push("q", ""), api.push("q", "", delay=5), api.queue_new("r")]
    for answer in (*refused, api.queue_new("q", max_attempts=1, dead="d")):
        expect_full(answer, "queue_bytes")
    expect(api.queue_new("q"), 200)
    expect(api.pop("q"), 200)
    first, second = (expect(api.pop("q", lease=30), 200).json["id"] for _ in range(2))
    done = [api.extend("q", first, 60), api.ack("q", first), api.nack("q", second, delay=60)]
    assert {answer.status for answer in (*done, api.queue_delete("q"))} == {200}
    assert use(api, "queue_bytes") == 0


def test_blobs_count_until_they_are_deleted(shared, api):
    limit(shared, api, blob_bytes=1000)
    expect(api.call("PUT", "/blobs/a", b"x" * 600), 200)
    expect_full(api.call("PUT", "/blobs/b", b"x" * 600), "blob_bytes")
    assert 600 < use(api, "blob_bytes") <= 1000
    limit(shared, api, blob_bytes=0)
    expect(api.call("PUT", "/blobs/a", b"x" * 500), 200)
    expect(api.call("DELETE", "/blobs/a"), 200)
    until(lambda: use(api, "blob_bytes") == 0, "the blob no longer counts")


def test_a_refusal_undoes_a_transaction_and_is_not_remembered(shared, api):
    limit(shared, api, cache_bytes=CACHE_ENTRY + 2)
    calls = [call("/set", "a", value="1"), {"call": "/events", "topic": "t", "data": 1}]
    calls += [call("/cache/set", key, value="1") for key in "ab"]
    large = {"key": "c", "value": "12"}
    expect_full(together(api, *calls, key="once"), "cache_bytes")
    expect_full(api.post("/cache/set", large, "once"), "cache_bytes")
    assert set(shown(api)["use"].values()) == {0}
    limit(shared, api, cache_bytes=None)
    expect(together(api, *calls, key="once"), 200)
    expect(api.post("/cache/set", large, "once"), 200)


def test_the_use_of_values_equals_a_recount(shared, api):
    rng, statuses = random.Random(9), set()

    def any_call():
        key, value = "k" * rng.randint(1, 12), "1" * rng.choice([0, 1, 5, 300])
        calls = [call(path, key, value=value) for path in ("/set", "/setnx", "/append")]
        calls += [call("/delete", key), call("/atomic/delete", key)]
        return rng.choice([*calls, call("/atomic/add", key, delta=1)])

    limit(shared, api, value_bytes=1800)
    for _ in range(200):
        single = any_call()
        statuses.add(api.post(single.pop("call"), single).status)
        statuses.add(together(api, any_call(), any_call(), call("/cache/delete", "k")).status)
        values = api.iterate(values="true").data
        counted = sum(VALUE + len(item["key"]) + len(item["value"]) for item in values)
        counted += sum(COUNTER + len(key) for key in api.atomic_iterate().data)
        assert use(api, "value_bytes") == counted <= 1800
    assert statuses == {200, 409, 507}


@pytest.mark.extra
def test_parallel_writes_at_all_nodes_stop_at_the_limit(make_cluster):
    cluster = make_cluster(3).start()
    token, first = cluster.create_key("tenant"), cluster.nodes[0]
    api = first.client(token)
    expect(api.queue_new("q"), 200)
    most = {"value_bytes": 100 * (VALUE + 5), "cache_bytes": 100 * (CACHE_ENTRY + 5)}
    most |= {"queue_bytes": QUEUE + 1 + 100 * ITEM, "event_bytes": 10 * (EVENT + 2)}
    scope = limit(first, api, **most)

    def write(number):
        with closing(cluster.nodes[number % 3].client(token)) as client:
            answers = []
            for key in (f"{number}-{n:03}" for n in range(25)):
                answers += [client.set(key, ""), client.cache_set(key, "", 600), client.push("q", "")]
                expect(client.publish("t", 1), 200)
            return [answer.status for answer in answers]

    with ThreadPoolExecutor(9) as pool:
        assert sorted(sum(pool.map(write, range(9)), [])) == [200] * 300 + [507] * 375
    for node in cluster.nodes:
        with closing(node.client(token)) as client:
            until(lambda: most.items() <= shown(client)["use"].items(), "all limits are used up")
    found = metrics.read(first.root())
    for name, number in most.items():
        assert found.get("scope_used_bytes", scope=scope, limit=name) == number
        assert found.get("scope_limit_bytes", scope=scope, limit=name) == number
    assert found.get("quota_dropped_events_total") == 215
    cluster.wait_equal()
    expect(first.root().delete_key(token), 200)
    paths = glob.glob(f"{cluster.scratch.tmpfs}/*/*/*.mdb") + glob.glob(
        f"{cluster.settings.values['dataDir']}/*/values/values.mdb"
    )
    assert len(paths) == 9
    until(lambda: not any(maps.entries_at(path, "quotas") for path in paths), "nothing is left")


def test_the_oldest_events_of_the_scope_go_as_whole_indexes(cluster, node):
    token, other = cluster.create_key("loud"), cluster.create_key("quiet")
    api, events = node.client(token), [{"call": "/events", "topic": "t", "data": 1}] * 1000
    kept = expect(node.client(other).publish("t", 1), 200).index
    for _ in range(20):  # more than one step counts or drops
        expect(together(api, *events), 200)
    assert node.stop() == 0
    node.start()
    api = node.client(token)
    limit(node, api, event_bytes=5 * (EVENT + 2))
    with Subscriber(node, token, "t") as live:
        indexes = [expect(together(api, *events[:count]), 200).index for count in (9, 3, 3)]
        live.wait(15)
    until(lambda: use(api, "event_bytes") == 3 * (EVENT + 2), "one index is left")
    for _ in range(2):
        with Subscriber(node, token, "t", after=0) as loud, Subscriber(node, other, "t", 0) as quiet:
            loud.wait(3), quiet.wait(1)
        assert loud.indexes == [indexes[2]] * 3 and loud.gaps == [{"from": 1, "to": indexes[1]}]
        assert quiet.indexes == [kept] and not quiet.gaps
        node.restart_worker("events", signal.SIGTERM)


@pytest.fixture
def gateways(make_cluster):
    return make_cluster(gateway={"processes": 3}).start()


@pytest.mark.parametrize("calls", [1, 10])
def test_requests_count_over_all_gateways_and_in_transactions(gateways, calls):
    node, token = gateways.nodes[0], gateways.create_key("tenant")
    limit(node, node.client(token), requests_per_second=21)
    began, reads = time.monotonic(), [call("/get", "k")]
    expect(together(node.client(token), *reads * 22), 400, "BATCH_TOO_LARGE")

    def ask(_):
        with closing(node.client(token)) as client:
            return (client.ping() if calls == 1 else together(client, *reads * calls)).status

    with ThreadPoolExecutor(6) as pool:
        statuses = list(pool.map(ask, range(200)))
    assert set(statuses) == {200, 429}
    assert 10 <= calls * statuses.count(200) <= 21 * (1 + time.monotonic() - began)
    expect(together(gateways.tenant("other"), *reads * 100), 200)


def test_subscribers_count_over_all_gateways(gateways):
    node, token = gateways.nodes[0], gateways.create_key("tenant")
    api = node.client(token)
    with ExitStack() as stack:
        early = [stack.enter_context(Subscriber(node, token, "t")) for _ in range(11)]
        limit(node, api, subscribers=12)
        stack.enter_context(Subscriber(node, token, "t"))
        for _ in range(10):
            with pytest.raises(Refused, match="503"):
                Subscriber(node, token, "t")
        expect(api.get_path("/watch", prefix="k"), 503, "TOO_MANY_SESSIONS")
        stack.enter_context(Subscriber(node, gateways.create_key("other"), "t"))
        early[0].close()
        until(lambda: use(api, "subscribers") == 11, "a seat is free")
        stack.enter_context(Subscriber(node, token, "t"))
        node.kill()
    node.start()
    with Subscriber(node, token, "t"):
        assert use(node.client(token), "subscribers") == 1


def test_insic_sets_and_shows_limits(shared, root, api, insic):
    endpoint, scope = f"http://127.0.0.1:{shared.http_port}", shown(api)["scope"]
    insic.environment = {"INSI_ENDPOINT": endpoint, "INSI_API_KEY": root.token}
    for words in ("value_bytes 1KiB", "cache_bytes 0", "cache_bytes none"):
        assert insic("api", "limit", scope, *words.split()).text == "OK\n"
    expect(api.set("k", "v"), 200)
    rows = [line.split() for line in insic("limits", scope).text.splitlines()]
    assert rows[1:3] == [["value_bytes", "66B", "1.0KiB"], ["cache_bytes", "0B", "none"]]
    assert json.loads(insic("-o", "json", "limits", scope).text) == shown(api)
    assert "subscribers must be" in insic("api", "limit", scope, "subscribers", "1KiB").error
    assert "unknown limit" in insic("api", "limit", scope, "bytes", "1").error
