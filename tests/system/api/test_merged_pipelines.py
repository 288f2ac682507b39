"""The writes of a pipeline share entries of the log, and no client can tell."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import batched

import pytest

from harness import metrics, quotas, seeds
from harness.client import expect, results_of
from harness.idempotency import BUMP, NAME, REPLAYED, WRITES, calls, first_time, send
from harness.journals import postpone
from harness.merged import attempt, call, indexes, merge, sets, with_slots
from harness.subscriber import Stream
from harness.wait import until
from harness.watcher import WatchStream

ADD = call("/bump", **BUMP)


def errors(answers):
    return [answer.error_type for answer in answers]


# ---- one attempt


def test_each_call_has_its_own_index_result_and_refusal(api):
    expect(api.set("old", "1"), 200)
    answers = merge(
        api,
        [ADD, call("/setnx", key="old", value="2"), call("/set", key="no value"), ADD, *sets("a")],
    )
    assert errors(answers) == [None, "CONFLICT", "BAD_REQUEST", None, None]
    first = answers[0].index
    assert [answers[0].json["value"], answers[3].json] == ["1", {"index": first + 2, "value": "2"}]
    assert api.get("a").index == answers[4].index == first + 3
    assert api.get("old").data == "1"


def test_each_write_has_the_result_that_it_has_alone(api, shared_cluster):
    def shown(answer):
        return {name: value for name, value in answer.json.items() if name not in ("index", "job")}

    with closing(shared_cluster.tenant("alone")) as alone:
        for client in api, alone:
            expect(client.set("number", "5"), 200)
        for number, (path, body) in enumerate(WRITES, 1):
            first, again = api.pipeline(*with_slots([call(path, **body)], number) * 2)
            assert (again.headers, again.json) == ({"replayed": True}, first.json)
            assert shown(expect(first, 200)) == shown(alone.post(path, body)), path


def test_refusals_of_rights_quotas_and_queues_leave_the_neighbours_alone(shared, tenant):
    quotas.limit(shared, tenant.owner, value_bytes=2000)
    client = tenant.key(prefix="app/")
    writes = [*sets(["app/a", "other"]), *sets(["app/large"], "x" * 3000), *sets(["app/b"])]
    assert errors(merge(client, writes)) == [None, "FORBIDDEN", "QUOTA_EXCEEDED", None]
    assert client.iterate_all("app/") == ["app/a", "app/b"]

    expect(client.queue_new("app/q", max_length=1), 200)
    pushes = [call("/queue/push", key=key, value="1") for key in ("app/q", "app/q", "app/none")]
    answers = merge(client, [*pushes, call("/cache/set", key="app/c", value="1")], 2)
    assert errors(answers) == [None, "QUOTA_EXCEEDED", "QUEUE_NOT_FOUND", None]


def test_a_call_that_needs_its_own_entry_gets_it(api):
    expect(api.queue_new("group", topics=["jobs"]), 200)
    alone = [
        call("/set", key="a", value="1", exists=False),
        call("/transaction", **calls()),
        call("/set", key="large", value="x" * 20_000),
        call("/events", topic="jobs", data=1),
        call("/queue/new", key="new", topics=["a"]),
    ]
    made = indexes(merge(api, [one for own in alone for one in (ADD, ADD, own)]))
    assert len(set(made)) == 15
    assert (api.get("n").data, api.queue_length("group").json["length"]) == ("11", 1)


def test_drawn_writes_to_one_worker_are_made_in_their_order(api):
    """Programs that replace a key by a delete and a set rely on that, as they could with 1.3.0."""
    chance = random.Random(seeds.draw())
    kinds = [
        lambda key: call("/set", key=key, value="1"),
        lambda key: call("/delete", key=key),
        lambda key: call("/set", key=key, value="x" * 20_000),
        lambda key: call("/cache/set", key=key, value="1"),
        lambda key: call("/cache/delete", key=key),
        lambda _: call("/append", key="long", value="1"),
        lambda _: call("/cache/touch", key="long", ttl=600),
    ]
    for path in "/set", "/cache/set":
        expect(api.post(path, {"key": "long", "value": "x" * 1_000_000}), 200)
    for number in range(1, 21):
        weights = [chance.choice([1, 3, 40]) for _ in kinds]
        drawn = chance.choices(kinds, weights, k=chance.choice([2, 5, 20, 50]))
        drawn += chance.choices(kinds[:2], [50, 1], k=chance.choice([0, 300]))
        writes = [make(chance.choice("abc")) for make in drawn]
        made = {True: [], False: []}
        for write, index in zip(writes, indexes(merge(api, writes, number)), strict=True):
            made[write["call"].startswith("/cache/")].append(index)
        assert all(each == sorted(each) for each in made.values()), writes


@pytest.mark.parametrize("before, behind", [(20, 0), (0, 1), (20, 20)])
def test_a_write_that_takes_several_steps_to_parse_keeps_its_place(api, before, behind):
    escaped, append = '"' * 500_000, call("/append", key="k", value="+")
    expect(api.set("k", "x" * 500_000), 200)
    made = indexes(api.pipeline(*[append] * before, *sets("k", escaped), *[append] * behind))
    assert made == sorted(made)
    assert api.get("k").data.removeprefix(escaped) == "+" * behind


def test_a_large_deletion_lets_no_write_overtake_the_ones_behind_it(api):
    for number in range(5):
        expect(api.set(f"old/{number}", "x" * 1_000_000), 200)
    writes = [call("/delete/prefix", prefix="old/"), call("/delete", key="k"), *sets("k")]
    indexes(api.pipeline(*writes))
    assert api.get("k").data == "1"


def lease_jobs(api, count, size):
    expect(api.queue_new("q", lease=600), 200)
    for _ in range(0, count, 100):
        indexes(api.pipeline(*[call("/queue/push", key="q", value="x" * size)] * min(count, 100)))
    leases = []
    while len(leases) < count:
        leases += expect(api.pop("q", count=100), 200).json["items"]
    return leases


@pytest.mark.parametrize(
    "path, count, size, per_call",
    [("/queue/ack", 4400, 1, 100), ("/queue/nack", 6, 900_000, 1), ("/queue/nack", 300, 20_000, 1)],
)
def test_calls_that_name_many_or_large_jobs_keep_their_order(api, path, count, size, per_call):
    ids = [lease["id"] for lease in lease_jobs(api, count, size)]
    writes = [call(path, key="q", ids=list(some)) for some in batched(ids, per_call, strict=True)]
    writes += [call("/queue/purge", key="q"), call("/queue/push", key="q", value="new")]
    made = indexes(api.pipeline(*writes))
    assert made == sorted(made)
    assert api.queue_length("q").json["length"] == 1


@pytest.mark.expiry
def test_late_acks_are_made_before_a_pop_behind_them(api):
    """The ack of a job that has returned to its queue copies it."""
    ids = [lease["id"] for lease in lease_jobs(api, 50, 100_000)]
    expect(api.post("/queue/extend", {"key": "q", "ids": ids, "lease": 1}), 200)
    until(lambda: api.queue_length("q").json["length"] == len(ids), "the leases end")
    acks = [call("/queue/ack", key="q", id=one) for one in ids]
    answers = api.pipeline(*acks, call("/queue/pop", key="q", lease=600))
    assert errors(answers) == [None] * len(ids) + ["QUEUE_EMPTY"]


def test_drawn_calls_on_large_jobs_are_made_in_their_order(api):
    chance = random.Random(seeds.draw())
    large, priority = "x" * 300_000, lambda: chance.randint(-9, 9)
    kinds = [
        lambda key: call("/queue/signal", key="q", order_key=key, signal="m", value="1", start="s"),
        lambda key: call("/queue/push", key="q", value="1", unique=key, priority=priority()),
        lambda _: call("/queue/push", key="q", value="1"),
        lambda key: call("/cache/set", key=key, value="1"),
        lambda key: call("/cache/delete", key=key),
    ]
    expect(api.queue_new("q"), 200)
    for _ in range(40):
        weights = [chance.choice([1, 10, 300]) for _ in kinds]
        drawn = chance.choices(kinds, weights, k=chance.choice([20, 60, 300]))
        writes = [call("/queue/push", key="q", value=large, order_key=k, unique=k) for k in "ab"]
        writes += [make(chance.choice("ab")) for make in drawn] + [call("/queue/purge", key="q")]
        made = indexes(api.pipeline(*writes))
        assert made == sorted(made), writes[2:]
        assert api.queue_length("q").json["length"] == 0


@pytest.mark.parametrize(
    "last, status",
    [(call("/cache/set", key="k", value="2"), 200), (call("/cache/delete", key="k"), 404)],
)
def test_calls_that_wake_large_jobs_keep_their_order(api, last, status):
    """After a set, all are one entry, which the worker stops. A delete needs another entry."""
    leases = lease_jobs(api, 7, 900_000)
    for lease in leases:
        postpone(api, lease | {"key": "q"})
    signal = {"key": "q", "signal": "go", "value": "1", "optional": True}
    writes = [call("/queue/signal", job=lease["job"], **signal) for lease in leases]
    made = indexes(api.pipeline(*writes, call("/cache/set", key="k", value="1"), last))
    assert made == sorted(made)
    assert api.queue_length("q").json["length"] == 7
    expect(api.cache_get("k"), status)


def test_calls_that_copy_or_carry_more_than_an_entry_holds_are_all_made(api):
    expect(api.set("long", "x" * 1_000_000), 200)
    made = indexes(merge(api, [call("/append", key="long", value="y")] * 12))
    assert (api.get("long").index, len(api.get("long").data)) == (made[-1], 1_000_012)
    assert len(set(indexes(merge(api, sets(map(str, range(300)), "x" * 10_000), 2)))) == 300


def test_a_pipeline_with_a_key_of_its_own_names_the_upgrade_step(api):
    answer = send(api, "/pipeline", {"do": [ADD]}, 1)
    assert "WithMerging(false)" in expect(answer, 400, "BAD_REQUEST").json["message"]
    assert api.iterate_all() == []


# ---- several attempts


def test_a_call_is_retried_alone_or_in_other_company(api):
    keyed = [*with_slots([ADD] * 2), ADD | {"idempotency_key": "k"}]
    first = api.pipeline(*keyed)
    again = api.pipeline(*sets("a"), *reversed(keyed))[:0:-1]
    assert [one.json for one in again] == [one.json for one in first]
    for one, answer in zip(keyed, first, strict=True):
        alone = api.post("/bump", BUMP, one["idempotency_key"], one.get("slot"))
        assert (alone.json, alone.headers[REPLAYED]) == (answer.json, "true")
    assert errors(merge(api, [call("/bump", key="n", value=2)] * 2)) == ["KEY_REUSED"] * 2
    assert api.get("n").data == "3"


def test_a_refusal_for_space_is_not_remembered(api):
    push = [call("/queue/push", key="q", value="1")] * 2
    expect(api.queue_new("q", max_length=1), 200)
    assert errors(merge(api, push)) == [None, "QUOTA_EXCEEDED"]
    expect(api.queue_purge("q"), 200)
    assert errors(merge(api, push)) == [None, None]
    assert api.queue_length("q").json["length"] == 1


def test_a_write_gets_its_first_result_after_it_has_come_to_concern_a_group(api):
    writes = [call("/events", topic="jobs", data=1)] * 2 + [call("/queue/delete", key="q")] * 2
    first = indexes(merge(api, writes))
    expect(api.queue_new("q", topics=["jobs"]), 200)
    assert indexes(merge(api, writes)) == first
    assert api.queue_length("q").json["length"] == 0


# ---- ordered pipelines


def pushes(*values, **fields):
    return [call("/queue/push", key="q", value=value, **fields) for value in values]


def queued(client):
    return [one["value"][0] for one in client.all_items("q")]


@pytest.mark.parametrize(
    ("second", "error"),
    [
        (call("/queue/push", key="none", value="b"), "QUEUE_NOT_FOUND"),
        (call("/queue/push", key="q"), "BAD_REQUEST"),
        (pushes("b")[0] | {"slot": "malformed"}, "BAD_REQUEST"),
        (pushes("b", lock="l", fence=1)[0], "LOCK_LOST"),
    ],
)
def test_an_ordered_call_is_skipped_unless_the_one_before_it_has_succeeded(api, second, error):
    expect(api.queue_new("q"), 200)
    answers = merge(api, [*pushes("a"), second, *pushes("c", "d")], ordered=True)
    assert errors(answers) == [None, error, "SKIPPED", "SKIPPED"]
    second = pushes("b" * 20_000)[0] | {"slot": f"{NAME}1:2"}
    answers = merge(api, [*pushes("a"), second, *pushes("c", "d")], ordered=True)
    assert [bool(one.headers) for one in answers] == [True, False, False, False]
    assert queued(api) == list("abcd")


def test_the_success_of_another_write_in_that_slot_does_not_count(api):
    expect(api.queue_new("q"), 200)
    indexes(merge(api, pushes("x")))
    assert errors(merge(api, pushes("a", "b"), ordered=True)) == ["KEY_REUSED", "SKIPPED"]


def test_ordered_publishes_reach_a_group_between_others(api):
    expect(api.queue_new("q", topics=["jobs"]), 200)
    events = [call("/events", topic=topic, data=1) for topic in ["news", "jobs", "jobs"] * 20]
    for _ in range(3):  # a call that waits for the check of its API key may be overtaken
        answers = merge(api, events, ordered=True)
    made = indexes(answers)
    assert made == sorted(made) and api.queue_length("q").json["length"] == 40


@pytest.mark.parametrize(
    "writes",
    [sets("a"), [*pushes("a"), call("/events")], [pushes("a")[0] | {"slot": None}], [{}]],
)
def test_an_ordered_pipeline_has_one_path_and_slots(api, writes):
    assert "ordered" in expect(attempt(api, writes, ordered=True), 400).json["message"]


# ---- Idempotency-Ends


def ending(client, one, ends, number=1):
    return merge(client, [one | {"ends": ends}], number, "f" * 16)[0]


@pytest.mark.parametrize("later", ["/delete", "/transaction"])
@pytest.mark.parametrize("late", ["/set", "/transaction"])
def test_a_write_ends_one_that_was_given_up(api, late, later):
    def body(path, inner, **fields):
        both = [{"call": inner, "key": "k"} | fields, {"call": "/cache/delete", "key": "other"}]
        return {"do": both} if path == "/transaction" else {"key": "k"} | fields

    others = [f"/append {NAME}:{number}" for number in range(1, 16)]
    ends = ", ".join([*others, f"{late} {NAME}:7"])
    expect(ending(api, {"call": later, "body": body(later, "/delete")}, ends), 200)
    for number in 6, 7:
        expect(send(api, late, body(late, "/set", value="late"), number), 422, "KEY_REUSED")
    expect(api.get("k"), 404)
    first_time(send(api, late, body(late, "/set", value="next"), 8))


def test_a_write_that_was_applied_keeps_its_result_and_a_header_works_too(api):
    first = send(api, "/bump", BUMP, 1)
    headers = {"Idempotency-Key": "k", "Idempotency-Slot": f"{NAME}:1"}
    headers["Idempotency-Ends"] = f"/bump {NAME}:1,/set {NAME}:1"
    expect(api.call("POST", "/delete", {"key": "n"}, headers=headers), 200)
    assert send(api, "/bump", BUMP, 1).json == first.json
    expect(send(api, "/set", {"key": "n", "value": "1"}, 1), 422, "KEY_REUSED")


def test_a_later_write_of_the_named_slot_keeps_its_result(api):
    later = send(api, "/bump", BUMP, 2)
    expect(ending(api, sets("k")[0], f"/bump {NAME}:1"), 200)
    assert send(api, "/bump", BUMP, 2).json == later.json


def test_a_write_with_more_to_end_is_not_made_yet(api):
    assert ending(api, ADD, f"/set {NAME}:1, more").error_type == "SKIPPED"
    expect(send(api, "/set", {"key": "n", "value": "1"}, 1), 422, "KEY_REUSED")
    assert expect(ending(api, ADD, f"/set {NAME}:2"), 200).json["value"] == "1"


@pytest.mark.parametrize(
    "ends",
    ["", "more", f"{NAME}:1", "/set short:1", f"/get {NAME}:1", f"/none {NAME}:1"]
    + [",".join([f"/set {NAME}:1"] * 17)],
)
def test_malformed_ends_are_refused(api, ends):
    assert "Idempotency-Ends" in expect(ending(api, ADD, ends), 400).json["message"]
    assert errors(api.pipeline(ADD | {"ends": f"/set {NAME}:1"})) == ["BAD_REQUEST"]
    assert api.iterate_all() == []


# ---- beside other features


def test_watchers_and_subscribers_resume_after_any_call(shared, api, token):
    keys = list("abcde")
    written = indexes(merge(api, sets(keys)))
    published = indexes(merge(api, [call("/events", topic="t", data=key) for key in keys], 2))
    for place in range(len(keys) - 1):
        with WatchStream(shared, token, {"prefix": ""}, written[place]) as watcher:
            until(lambda watcher=watcher: "e" in watcher.changes, "the last write arrives")
            assert watcher.changes == keys[place + 1 :]
        with Stream(shared, token, "t", published[place]) as subscriber:
            subscriber.wait_index(published[-1])
            assert subscriber.indexes == published[place + 1 :]


def test_a_waiter_gets_the_index_of_the_call_that_serves_it(shared, api, token):
    fence = expect(api.acquire("lock", ttl=600), 200).json["fence"]
    with closing(shared.client(token)) as waiter, ThreadPoolExecutor() as pool:
        granted = pool.submit(waiter.acquire, "lock", ttl=600, wait=30)
        until(lambda: api.lock_get("lock").json["waiting"] == 1, "the acquisition waits")
        released, _ = indexes(merge(api, [call("/lock/release", key="lock", fence=fence), ADD]))
        assert expect(granted.result(), 200).json["fence"] == released
    expect(api.release("lock", released), 200)


def test_a_refused_transaction_does_not_take_back_the_pipeline_before_it(shared, api, token):
    """A rollback redoes the earlier entries of its batch, which a merged one must have ended."""
    refused = calls({"call": "/cache/bump"} | BUMP, {"call": "/setnx", "key": "n", "value": "1"})

    def transact():
        with closing(shared.client(token)) as client:
            for _ in range(30):
                expect(client.post("/transaction", refused), 409)

    with ThreadPoolExecutor() as pool:
        others = [pool.submit(transact) for _ in range(2)]
        for number in range(1, 31):
            indexes(merge(api, [ADD] * 3, number))
        for other in others:
            other.result()
    assert api.get("n").data == "90"
    expect(api.cache_get("n"), 404)


@pytest.mark.sanitized
def test_a_full_table_refuses_only_new_slots_and_metrics_count_each_call(make_cluster):
    cluster = make_cluster(limits={"maxIdempotencyKeys": 100}).start()
    with closing(cluster.tenant("app")) as api, closing(cluster.nodes[0].root()) as root:
        first = [one.status for one in merge(api, [ADD] * 120)]  # they may run in any order
        made = first.count(200)
        assert 0 < made <= 100 and first.count(429) == 120 - made
        before = metrics.read(root)
        for number in range(2, 22):
            statuses = [one.status for one in results_of(attempt(api, [ADD] * 120, number))]
            assert statuses == first
        after = metrics.read(root)
        stopping = merge(api, [ADD | {"ends": f"/set {NAME}:1"}], 22)
        assert errors(stopping) == ["RATE_LIMITED"]  # a late copy could come when there is space
        assert api.get("n").data == str(21 * made)

    def growth(name, **labels):
        return after.get(name, **labels) - before.get(name, **labels)

    assert growth("http_requests_total", route="/bump", status="200") == 20 * made
    assert growth("idempotency_slots", worker="storage") == 0
    assert growth("apply_batch_entries_sum", worker="storage") < 20 * 120 / 4
