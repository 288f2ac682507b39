"""POST /transaction on one node: every call, all or nothing, limits and idempotency keys."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import metrics
from harness.client import Client, expect
from harness.queues import NOTHING_DONE
from harness.maps import wait_for_pops
from harness.subscriber import Subscriber
from harness.wait import until
from harness.watcher import WatchSocket

REPLAYED = "Idempotency-Replayed"
MIB = 1 << 20


def call(path, key=None, **fields):
    return {"call": path} | ({} if key is None else {"key": key}) | fields


def run(client, *calls, key=None):
    return client.post("/transaction", {"do": calls}, key)


def results(client, *calls, key=None):
    return expect(run(client, *calls, key=key), 200).json["results"]


def alone(client, one):
    """The same call as a request of its own."""
    fields = {name: value for name, value in one.items() if name != "call"}
    if one["call"].endswith(("/get", "/length", "/peek")):
        return client.get_path(one["call"], **fields)
    return client.post(one["call"], fields)


def expect_refused(answer, place, status=400, error_type="BAD_REQUEST"):
    assert expect(answer, status, error_type).json.get("call") == place, answer
    return answer


SET = call("/set", "a", value="1")
CACHE = call("/cache/set", "a", value="1")
EVENT = call("/events", topic="t", data=1)


# ---- every call

CALLS = [
    SET,
    call("/setnx", "b", value='"\u2028\0'),
    call("/cas", "a", old_value="1", new_value="2"),
    call("/bump", "a", value=3),
    call("/append", "a", value="0"),
    call("/batchset", items=[{"key": "c", "value": ""}, {"key": "d", "value": "4"}]),
    *[call("/get", key) for key in "abcd"],
    call("/delete", "b"),
    call("/batchdelete", keys=["c", "d"]),
    *[call("/get", key) for key in "bcd"],
    call("/cache/set", "a", value="1", ttl=600),
    call("/cache/setnx", "b", value="1"),
    call("/cache/cas", "a", old_value="1", new_value="2", ttl=600),
    call("/cache/bump", "a", value=2),
    call("/cache/delete", "b"),
    *[call("/cache/get", key) for key in "ab"],
    call("/atomic/new", "n"),
    call("/atomic/add", "n", delta=7),
    call("/atomic/add", "n", delta=-2, exact=True),
    call("/atomic/get", "n"),
    call("/atomic/delete", "n"),
    call("/atomic/new", "n"),
    call("/queue/new", "q"),
    call("/queue/new", "q", max_attempts=3, dead="dead"),
    call("/queue/peek", "q"),
    *[call("/queue/push", "q", value=value) for value in "vwxyz"],
    call("/queue/push", "q", value="later", delay=600),
    call("/queue/pop", "q", wait=0, lease=0),
    call("/queue/pop", "q", count=2, lease=600),
    call("/queue/peek", "q"),
    call("/queue/length", "q"),
    call("/queue/delete", "q"),
    call("/queue/length", "q"),
    call("/lock/acquire", "l", owner="me", ttl=600),
    EVENT,
]


VARYING = ("id", "fence", "job")


def comparable(result):
    """Without what depends on the log or the clock."""
    if isinstance(result, list):
        return [comparable(item) for item in result]
    if not isinstance(result, dict):
        return result
    varying = {name: type(result[name]) for name in VARYING if name in result}
    varying |= {"ttl": round(result["ttl"] / 60)} if "ttl" in result else {}
    varying |= {"oldest": result["oldest"] >= 0} if "oldest" in result else {}
    only_alone = {"index", "last_completed", *NOTHING_DONE}
    return {name: comparable(value) for name, value in result.items() if name not in only_alone} | varying


def test_each_call_answers_as_it_does_alone_and_sees_those_before_it(api, shared_cluster):
    other = shared_cluster.tenant("alone")
    answer = expect(run(api, *CALLS), 200)
    for one, result in zip(CALLS, answer.json["results"], strict=True):
        single = alone(other, one)
        assert comparable(result) == (None if single.status == 404 else comparable(single.json))
        if result and one["call"] in ("/get", "/atomic/get"):
            assert result["index"] == answer.index
        else:
            assert "index" not in json.dumps(result), one
    assert api.get("a").json == {"data": "50", "index": answer.index}
    assert api.cache_get("a").data == "4"
    assert results(api, call("/atomic/get", "none")) == [None]
    other.close()


def test_leases_and_locks_of_one_transaction_are_settled_in_the_next(api):
    results(api, call("/queue/new", "q", lease=600), *[call("/queue/push", "q", value="x")] * 5)
    popped, lock = results(api, call("/queue/pop", "q", count=5), call("/lock/acquire", "l"))
    ids, fence = [item["id"] for item in popped["items"]], lock["fence"]
    assert results(
        api,
        call("/check", lock="l", fence=fence),
        call("/queue/ack", "q", id=ids[0]),
        call("/queue/ack", "q", ids=ids[1:3]),
        call("/queue/nack", "q", id=ids[3]),
        call("/queue/extend", "q", id=ids[4], lease=60),
        call("/lock/renew", "l", fence=fence, ttl=9),
        call("/lock/release", "l", fence=fence),
    ) == [{}, {}, {"lost": []}, {}, {}, {"ttl": 9}, {}]
    expect_refused(run(api, SET, call("/queue/ack", "q", ids=ids[::4])), 1, 409, "LEASE_LOST")
    expect_refused(run(api, SET, call("/check", lock="l", fence=fence)), 1, 409, "LOCK_LOST")
    assert api.queue_length("q").json.items() >= {"length": 1, "leased": 1, "delayed": 0}.items()


@pytest.mark.parametrize("of", ["values", "atomics", "cache"])
def test_a_check_passes_only_if_all_its_conditions_hold(api, of):
    write = {"values": SET, "atomics": call("/atomic/add", "a", delta=1), "cache": CACHE}[of]
    index = expect(alone(api, write), 200).index
    holds = [{"exists": True}, {"value": "1"}, {"key": "b", "exists": False}]
    fails = [{"exists": False}, {"value": "2"}, {"key": "b", "exists": True}]
    if of != "cache":
        holds += [{"index": index}, {"index": index, "value": "1", "exists": True}]
        fails += [{"index": index - 1, "value": "1"}, {"index": index, "value": "2"}]
    if of == "atomics":
        holds += [{"value": 1}]
    else:
        fails += [{"key": "b", "value": ""}]
    for conditions in holds:
        assert results(api, call("/check", "a", of=of) | conditions) == [{}]
    for conditions in fails:
        check = call("/check", "a", of=of) | conditions
        answer = expect_refused(run(api, check), 0, 409, "CONFLICT")
        assert f"key '{check['key']}'" in answer.json["message"]


def test_the_data_of_an_event_stays_as_it_was_written(shared, token, api):
    data = '{"data":123456789012345678901234567890,"data":[1.10,"\\u00e4"' + ",0" * 60000 + "]}"
    body = '{"do":[{"data" : %s ,"topic":"t","call":"/events"},%s]}' % (data, json.dumps(EVENT))
    with Subscriber(shared, token, "t") as subscriber:
        index = expect(api.post("/transaction", body.encode()), 200).index
        subscriber.wait(2)
        assert data in subscriber.texts[0] and subscriber.indexes == [index, index]


@pytest.mark.parametrize("of, path", [("values", ""), ("cache", "/cache")])
def test_a_watcher_gets_the_last_change_of_each_key_in_one_frame(shared, token, api, of, path):
    large = "x" * 5000  # the list of changes does not hold such a value
    writes = [("a", large), ("b", "1"), ("c", large), ("a", "2"), ("b", large)]
    calls = [call(f"{path}/set", key, value=value) for key, value in writes]
    with WatchSocket(shared, token, {"prefix": "", "of": of}) as watcher:
        watcher.wait_map({})
        index = expect(run(api, *calls, call(f"{path}/delete", "c"), EVENT), 200).index
        watcher.wait_map({"a": "2", "b": large})
        assert [frame["index"] for frame in watcher.frames if frame["changes"]] == [index]
        assert watcher.changes == ["a", "b", "c"]


# ---- all or nothing

REFUSALS = [
    (call("/setnx", "text", value="x"), 409, "CONFLICT"),
    (call("/bump", "text", value=1), 409, "NOT_A_NUMBER"),
    (call("/atomic/add", "none", delta=-1, exact=True), 409, "CONFLICT"),
    (call("/cache/cas", "none", old_value="1", new_value="2"), 409, "CONFLICT"),
    (call("/queue/push", "none", value="x"), 404, "QUEUE_NOT_FOUND"),
    (call("/queue/pop", "empty"), 404, "QUEUE_EMPTY"),
    (call("/queue/ack", "empty", id="1-1-1"), 409, "LEASE_LOST"),
    (call("/lock/acquire", "held"), 409, "CONFLICT"),
    (call("/lock/release", "held", fence=1), 409, "LOCK_LOST"),
    (call("/set", "k" * 481, value="x"), 400, "KEY_TOO_LONG"),
    (call("/set", "k", value="x", ttl=5), 400, "BAD_REQUEST"),
    (call("/cache/set", "k", value="x", ttl=1e12), 400, "TTL_TOO_LONG"),
    (call("/batchdelete", keys=[1]), 400, "BAD_REQUEST"),
    (call("/events", topic="t*", data=1), 400, "BAD_REQUEST"),
    (call("/events", topic="t"), 400, "BAD_REQUEST"),
]


def refuse_in_every_place(client, writes):
    held = call("/lock/acquire", "held", owner="me", ttl=600)
    results(client, call("/set", "text", value="x"), call("/queue/new", "empty"), held)
    for bad, status, error_type in REFUSALS:
        single = alone(client, bad).json
        for place in range(len(writes) + 1):
            answer = expect(run(client, *writes[:place], bad, *writes[place:]), status, error_type)
            assert comparable(answer.json) == comparable(single) | {"call": place}


@pytest.mark.parametrize(
    ("path", "field"), [("/atomic/add", "delta"), ("/bump", "value"), ("/cache/bump", "value")]
)
def test_a_sum_below_0_refuses_a_transaction_but_no_single_call(api, path, field):
    take = {"key": "k", field: -5}
    refusal = expect(api.post("/transaction", {"do": [{"call": path} | take]}), 409)
    assert refusal.json["reason"] == "below_zero"
    expect(api.post("/transaction", {"do": [{"call": path, "exact": False} | take]}), 200)
    expect(api.post(path, take | {"exists": True}), 200)
    piped = api.post("/pipeline", {"do": [{"call": path, "body": take}] * 2})
    assert [result["status"] for result in piped.json["results"]] == [200, 200]


def test_a_refusal_in_any_place_changes_nothing_and_wakes_nobody(cluster, node):
    token = cluster.create_key("refused")
    client, popper, locker = (node.client(token) for _ in range(3))
    expect(client.queue_new("q"), 200)
    fence = client.acquire("l", ttl=600).json["fence"]
    writes = [SET, CACHE, EVENT, call("/atomic/add", "a", delta=1)]
    writes += [call("/queue/push", "q", value="job"), call("/lock/release", "l", fence=fence)]
    with (
        ThreadPoolExecutor() as pool,
        Subscriber(node, token, "t") as subscriber,
        WatchSocket(node, token, {"key": "a"}) as values,
        WatchSocket(node, token, {"key": "a", "of": "cache"}) as cache,
    ):
        pop, lock = pool.submit(popper.pop, "q", 25, lease=0), pool.submit(locker.acquire, "l", wait=25)
        wait_for_pops(cluster, 1)
        until(lambda: client.lock_get("l").json["waiting"] == 1, "the acquisition waits")
        refuse_in_every_place(client, writes)
        assert client.get("a").status == client.cache_get("a").status == 404
        assert client.atomic_get("a").json["value"] == 0

        index = expect(run(client, *writes), 200).index
        assert pop.result().index == lock.result().json["fence"] == index
        subscriber.wait_index(index)
        assert subscriber.indexes == [index]
        for watcher in (values, cache):
            watcher.wait_map({"a": "1"})
            assert [frame["index"] for frame in watcher.frames if frame["changes"]] == [index]
    for one in (client, popper, locker):
        one.close()


def test_the_earliest_refusal_of_all_workers_counts(api):
    check, push = call("/check", "none", exists=True), call("/queue/push", "none", value="x")
    expect_refused(run(api, SET, SET, check, push), 2, 409, "CONFLICT")
    expect_refused(run(api, CACHE, CACHE, push, check), 2, 404, "QUEUE_NOT_FOUND")


@pytest.mark.parametrize("early, late", [("cacheq", "storage"), ("storage", "cacheq")])
def test_nobody_reads_half_of_a_transaction(make_cluster, tmp_path, early, late):
    cluster = make_cluster()
    node = cluster.nodes[0]
    hold = {"INSI_TEST_FAIL": f"shared_applied_{late}:hold:{tmp_path}/held"}
    node.start(environment=hold)
    node.wait_started()
    client, root = cluster.tenant("reader"), node.root()
    shown, hidden = ("/cache/get", "/get") if late == "storage" else ("/get", "/cache/get")
    expect(client.cache_delete("a"), 200)  # both workers know the gateway's session now
    cluster.wait_equal()
    cluster.set_request_timeout("500ms")
    # The other one sends its verdict before it is held.
    _, position = node.signal_worker(early, signal.SIGSTOP)
    expect(run(client, SET, CACHE), 503, "OUTCOME_UNKNOWN")
    node.log.wait_for("worker_stalled", position, worker=late)  # it has had the entry for a second
    node.signal_worker(early, signal.SIGCONT)

    def read(path, consistency="stale"):
        return client.get_path(path, key="a", consistency=consistency)

    cluster.set_request_timeout("4s")  # a linearizable read must first get its index from raft
    until(lambda: read(shown).status == 200, "one worker shows its part")
    for consistency in ("stale", "linearizable"):
        assert "behind the others" in expect(read(hidden, consistency), 503).json["message"]
    expect(client.ping(), 200)
    assert metrics.read(root).get("transactions_shared_total") == 1
    (tmp_path / "held").write_text("continue")
    until(lambda: read(hidden).status != 503, "the other one continues")
    assert expect(read(hidden), 200).data == "1"
    client.close()
    root.close()


# ---- bad requests and limits


@pytest.mark.parametrize(
    "bad, named",
    [
        (7, "'call'"),
        (["data"], "'call'"),
        ({"key": "a"}, "'call'"),
        (call("set", "a", value="1"), "'set'"),
        (call("/transaction", do=[SET]), "'/transaction'"),
        (call("/admin/api/create", key_name="x"), "'/admin/api/create'"),
        (call("/iterate/prefix"), "'/iterate/prefix'"),
        (call("/get"), "'key'"),
        (call("/get", "a", wait=1), "'wait'"),
        (call("/queue/pop", "q", wait=1), "'wait'"),
        (call("/lock/acquire", "l", wait=0.001), "'wait'"),
        (call("/check", "a"), "condition"),
        (call("/check", exists=True), "'key'"),
        (call("/check", "a", exists=True, vaule="2"), "'vaule'"),
        (call("/check", "a", exists=True, fence=1), "'fence'"),
        (call("/check", "a", exists="false"), "'exists'"),
        (call("/check", "a", exists=False, value="1"), "'exists'"),
        (call("/check", "a", value=None), "'value'"),
        (call("/check", "a", index=0), "'index'"),
        (call("/check", "a", of="cache", index=1), "'index'"),
        (call("/check", "a", of="atomics", value="x"), "'value'"),
        (call("/check", "a", of="queues", exists=False), "'of'"),
        (call("/check", "a", of=None, exists=False), "'of'"),
        (call("/check", lock="l"), "'fence'"),
        (call("/check", "a", lock="l", fence=1), "'key'"),
    ],
)
def test_a_bad_call_is_refused_with_its_place_and_the_cause(api, bad, named):
    assert named in expect_refused(run(api, SET, bad), 1).json["message"]
    expect(api.get("a"), 404)


def test_malformed_json_names_its_call(api):
    for bad in (b'{"a":1,"a":1}', b'{"a":[1e999]}', b'{"data":{"a":[x]}}', b'"\xff"', b"x"):
        expect_refused(api.post("/transaction", b'{"x":[1],"do":[{"a":[1]},{},%s]}' % bad), 2)


def test_a_request_needs_a_token_and_a_list_of_calls(shared, api):
    for body in ({}, {"do": []}, {"do": SET}, [SET], b"", b'{"x":[{x', b'{"do":[{}]'):
        expect_refused(api.post("/transaction", body), None)
    stranger = Client(shared.http_port)
    expect(run(stranger, SET), 401)
    stranger.close()


def test_calls_and_items_are_bounded(api):
    bumps = [call("/bump", "n", value=1), call("/cache/bump", "n", value=1)] * 500
    assert [int(one["value"]) for one in results(api, *bumps)] == [n // 2 + 1 for n in range(1000)]
    expect(run(api, *bumps, SET), 400, "BATCH_TOO_LARGE")
    batches = [call("/batchset", items=[{"key": f"k{n}", "value": ""} for n in range(1000)])] * 5
    results(api, *batches, *bumps[5:])
    for more in (batches[0], call("/queue/pop", "q"), call("/queue/ack", "q", ids=["1-1-1"])):
        expect_refused(run(api, *batches, more), 5, 400, "BATCH_TOO_LARGE")


def test_the_body_and_the_data_that_is_read_are_bounded(api):
    large = call("/set", "large", value="x" * 1000000)
    expect(run(api, *[large] * 9), 413, "PAYLOAD_TOO_LARGE")
    read = results(api, large, CACHE, *[call("/get", "large")] * 16)[2:]
    assert [one["data"] == large["value"] for one in read] == [True] * 16
    expect_refused(run(api, SET, *[call("/get", "large")] * 20), 17, 413, "PAYLOAD_TOO_LARGE")
    expect(run(api, SET, *[call("/append", "large", value="x")] * 999), 413, "PAYLOAD_TOO_LARGE")
    expect(api.get("a"), 404)


@pytest.mark.extra
@pytest.mark.varied
@pytest.mark.parametrize("path", ["/get", "/cache/get", "/queue/peek"])
def test_large_reads_that_are_under_way_together_are_bounded(make_cluster, path):
    node = make_cluster(limits={"requestTimeout": "20s"}).start().nodes[0]
    clients = [node.root() for _ in range(12)]
    writes = [call(to, "a", value="x" * MIB) for to in ("/set", "/cache/set", "/queue/push")]
    reads = [call(path, "a")] * 15
    results(clients[0], call("/queue/new", "a"), *writes)
    node.signal_worker("raft", signal.SIGSTOP)
    with ThreadPoolExecutor(len(clients)) as pool:
        answers = [pool.submit(run, client, *reads) for client in clients]
        until(lambda: any(answer.done() for answer in answers), "one is refused")
        node.signal_worker("raft", signal.SIGCONT)
    assert {answer.result().status for answer in answers} == {200, 429}
    results(clients[0], *reads)
    for client in clients:
        client.close()


def test_each_call_counts_for_the_rate_limit_of_its_kind(make_cluster):
    rates = {kind: {"limit": 1, "burst": 50} for kind in ("cache", "values")}
    client = make_cluster(rateLimiters=rates).start().tenant("eager")
    count = call("/atomic/add", "n", delta=1)
    expect(run(client, *[CACHE] * 51), 400, "BATCH_TOO_LARGE")
    results(client, *[CACHE] * 50, *[count] * 100)
    checks = [call("/check", "a", of="cache", exists=True)] * 40
    assert int(expect(run(client, count, *checks), 429).headers["Retry-After"]) > 20
    assert client.atomic_get("n").json["value"] == 100
    assert {run(client).status for _ in range(100)} == {400, 429}
    client.close()


@pytest.mark.long
def test_a_body_of_64_mib_travels_in_pieces_and_is_applied_whole(make_cluster):
    limits = {"maxBody": "64MiB", "maxValue": "32MiB", "requestTimeout": "20s"}
    client = make_cluster(limits=limits).start().tenant("large")
    values = {"one": "ab" * 15 * MIB} | {f"k{n}": f"{n:04}" * (3000 + n * 8) for n in range(900)}
    cached = "c" * 10 * MIB
    calls = [call("/set", key, value=value) for key, value in values.items()]
    calls += [call("/cache/set", "a", value=cached), EVENT]
    refused = run(client, *calls[800:], call("/queue/pop", "none"))
    expect_refused(refused, 103, 404, "QUEUE_NOT_FOUND")
    assert client.iterate().data == [] and client.cache_get("a").status == 404
    first = expect(run(client, *calls, key="large"), 200)
    assert all(client.get(k).json == {"data": v, "index": first.index} for k, v in values.items())
    assert results(client, call("/cache/get", "a"))[0]["data"] == cached
    expect(run(client, *calls[800:], key="large"), 422, "KEY_REUSED")
    client.close()


# ---- idempotency keys


@pytest.mark.parametrize("paths", [["/bump"], ["/cache/bump"], ["/bump", "/cache/bump"]])
def test_a_repeated_transaction_is_applied_once(api, paths):
    calls = [call(path, "n", value=1) for path in paths]
    first, again = run(api, *calls, key="once"), run(api, *calls, key="once")
    assert (first.headers[REPLAYED], again.headers[REPLAYED]) == (None, "true")
    assert expect(again, 200).body == first.body
    for other in (SET, CACHE, EVENT):
        expect_refused(run(api, other, key="once"), None, 422, "KEY_REUSED")
    assert {one["value"] for one in results(api, *calls)} == {"2"}


def test_a_refusal_is_repeated_although_an_earlier_call_would_now_be_refused(api):
    calls = [call("/setnx", "a", value="1"), call("/queue/push", "q", value="x")]
    first = expect_refused(run(api, *calls, key="k"), 1, 404, "QUEUE_NOT_FOUND")
    for change in (call("/queue/new", "q"), SET, SET):
        results(api, change)
        again = run(api, *calls, key="k")
        assert again.body == first.body and again.headers[REPLAYED] == "true"
    assert api.queue_length("q").json["length"] == 0


def test_an_empty_queue_leaves_the_key_unused_and_a_popped_item_is_remembered(api):
    expect(api.queue_new("q"), 200)
    expect_refused(run(api, SET, call("/queue/pop", "q"), key="k"), 1, 404, "QUEUE_EMPTY")
    expect(api.push("q", "job"), 200)
    for _ in range(2):
        assert results(api, SET, call("/queue/pop", "q"), key="k")[1]["value"] == "job"


@pytest.mark.expiry
def test_a_repeated_transaction_succeeds_although_its_lock_has_ended(api):
    calls = [call("/lock/acquire", "l", ttl=0.01), SET]
    lock = results(api, *calls, key="k")[0]
    until(lambda: not api.lock_get("l").json["holders"], "the lock ends")
    assert results(api, *calls, key="k")[0] == lock | {"ttl": 0}


def test_a_transaction_that_only_reads_ignores_the_key(api):
    calls = [call("/get", "a"), call("/check", "b", exists=False)]
    assert results(api, *calls, key="k") == [None, {}]
    expect(api.set("a", "1"), 200)
    assert results(api, *calls, key="k")[0]["data"] == "1"


def test_metrics_count_transactions(api, root):
    before = metrics.read(root)
    results(api, SET, CACHE, EVENT)
    results(api, SET)
    expect(run(api, call("/check", "a", exists=False)), 409)
    after = metrics.read(root)
    for name, more in {
        "transaction_calls_count": 3,
        "transaction_calls_sum": 5,
        "transactions_shared_total": 1,
        "transactions_applied_total": 2,
        "transactions_refused_total": 1,
    }.items():
        assert after.get(name) - before.get(name) == more, name
