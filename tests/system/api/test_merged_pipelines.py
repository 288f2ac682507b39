"""A pipeline with an Idempotency-Key, on one node."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import metrics, quotas
from harness.client import expect, results_of
from harness.idempotency import BUMP, WRITES, calls, first_time, send
from harness.merged import attempt, call, indexes, merge, sets, withdrawn
from harness.subscriber import Stream
from harness.wait import until
from harness.watcher import WatchStream

ADD = call("/bump", **BUMP)
NOT_MERGED, UNKNOWN = "NOT_MERGED", "OUTCOME_UNKNOWN"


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
            [first] = merge(api, [call(path, **body)], number)
            if path == "/delete/prefix" and "of" in body:  # its path is one of values
                expect(first, 409, NOT_MERGED)
                first = api.post(path, body)
            else:
                [again] = merge(api, [call(path, **body)], number)
                assert (again.headers, again.index) == ({"replayed": True}, first.index)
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


def test_a_call_that_needs_its_own_entry_is_not_merged(api):
    alone = [
        call("/set", key="a", value="1", exists=False),
        call("/transaction", **calls()),
        call("/set", key="large", value="x" * 600_000),
    ]
    assert errors(merge(api, [*alone, *sets("b")])) == [NOT_MERGED] * 3 + [None]
    assert api.iterate_all() == ["b"]

    expect(api.queue_new("group", topics=["jobs"]), 200)
    events = [call("/events", topic=topic, data=1) for topic in ("jobs", "news")]
    assert errors(merge(api, events, 2)) == [NOT_MERGED, None]
    assert errors(merge(api, [call("/queue/delete", key="group")], 3)) == [NOT_MERGED]
    assert errors(merge(api, [call("/queue/new", key="new", topics=["a"])], 4)) == [NOT_MERGED]
    expect(api.queue_length("new"), 404)
    assert api.queue_length("group").json["length"] == 0


def test_the_worker_stops_after_it_has_copied_4_mib(api):
    expect(api.set("long", "x" * 1_000_000), 200)
    answers = merge(api, [call("/append", key="long", value="y")] * 7)
    assert errors(answers) == [None] * 5 + [NOT_MERGED] * 2
    assert api.get("long").index == answers[4].index
    assert len(api.get("long").data) == 1_000_005


@pytest.mark.parametrize(
    ("writes", "words"),
    [
        (sets("a" * 257), "1 to 256"),
        ([*sets("a"), {"call": "/get?key=a"}], "must be a write"),
        ([*sets("a"), {"call": "/none"}], "must be a write"),
        ([*sets("a"), 7], "must be a write"),
        ([*sets("a"), call("/cache/set", key="a", value="1")], "only one of these"),
        ([*sets("a"), sets("b")[0] | {"withdrawn": 1}], "'withdrawn' must be"),
        ([call("/set"), call("/set")], "each call of this pipeline was refused"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_malformed_pipeline_makes_no_call_and_takes_no_slot(api, writes, words):
    assert words in expect(attempt(api, writes, 2), 400, "BAD_REQUEST").json["message"]
    assert api.iterate_all() == []
    assert errors(merge(api, [sets("a")[0] | {"withdrawn": None}], 1)) == [None]


def test_a_call_has_no_key_of_its_own_and_only_a_merged_one_can_be_withdrawn(api):
    odd = [sets("a")[0] | {name: "k"} for name in ("idempotency_key", "withdraw")]
    assert errors(merge(api, [*odd, *sets("b")])) == ["BAD_REQUEST", "BAD_REQUEST", None]
    assert errors(api.pipeline(withdrawn(sets("a")[0]))) == ["BAD_REQUEST"]
    assert api.iterate_all() == ["b"]


# ---- several attempts


def test_the_first_attempt_decides_which_calls_are_made(api):
    first = merge(api, [ADD, withdrawn(ADD), ADD, withdrawn(ADD)])
    assert errors(first) == [None, NOT_MERGED, None, NOT_MERGED]
    again = merge(api, [ADD, ADD, withdrawn(ADD), withdrawn(ADD)])
    assert errors(again) == [None, NOT_MERGED, UNKNOWN, NOT_MERGED]
    assert (again[0].json, again[0].headers) == (first[0].json, {"replayed": True})
    assert api.get("n").data == "2"
    expect(attempt(api, [ADD] * 3), 422, "KEY_REUSED")
    expect(attempt(api, [ADD] * 3 + sets("n")), 422, "KEY_REUSED")


def test_a_key_works_without_a_slot(api):
    first, again = (results_of(api.post("/pipeline", {"do": [ADD] * 100}, "k")) for _ in range(2))
    assert [one.json for one in first] == [one.json for one in again]
    assert api.get("n").data == "100"


def test_a_refusal_stands_when_its_cause_has_passed(api):
    push = [call("/queue/push", key="q", value="1")] * 2
    expect(api.queue_new("q", max_length=1), 200)
    assert errors(merge(api, push)) == [None, "QUOTA_EXCEEDED"]
    expect(api.queue_purge("q"), 200)
    assert errors(merge(api, push)) == [None, "QUOTA_EXCEEDED"]
    assert api.queue_length("q").json["length"] == 0


@pytest.mark.parametrize("neighbours", [[], ["news"]], ids=["alone", "with a neighbour"])
def test_a_publish_gets_its_first_result_after_its_topic_has_got_a_group(api, neighbours):
    events = [call("/events", topic=topic, data=1) for topic in ("jobs", "jobs", *neighbours)]
    first = merge(api, [events[0], withdrawn(events[1]), *events[2:]])
    expect(api.queue_new("group", topics=["jobs"]), 200)
    again = merge(api, events)
    assert errors(again) == [None, NOT_MERGED] + [None] * len(neighbours)
    assert [one.json for one in again] == [one.json for one in first]
    assert again[0].headers == {"replayed": True}
    assert errors(merge(api, [withdrawn(events[0]), *events[1:]]))[:2] == [UNKNOWN, NOT_MERGED]
    assert api.queue_length("group").json["length"] == 0


def test_a_delete_gets_its_first_result_after_its_queue_has_returned_as_a_group(api):
    deletes = [call("/queue/delete", key="q")]
    expect(api.queue_new("q"), 200)
    expect(api.push("q", "job"), 200)
    [first] = merge(api, deletes)
    expect(api.queue_new("q", topics=["jobs"]), 200)
    [again] = merge(api, deletes)
    assert expect(again, 200).json == first.json
    expect(api.queue_length("q"), 200)


def test_a_call_gets_its_first_result_from_a_retry_that_has_no_space_for_it(api):
    writes = sets("ab", "x" * 300_000)
    first = merge(api, [withdrawn(writes[0]), writes[1]])
    again = merge(api, writes)
    assert errors(first) == errors(again) == [NOT_MERGED, None]
    assert again[1].index == api.get("b").index == first[1].index


def test_a_publish_that_was_left_out_stays_so_after_its_group_is_deleted(api):
    events = [call("/events", topic="jobs", data=1)]
    expect(api.queue_new("group", topics=["jobs"]), 200)
    assert errors(merge(api, events)) == [NOT_MERGED]
    expect(api.post("/queue/delete", {"key": "group"}), 200)
    assert errors(merge(api, events)) == [NOT_MERGED]


def test_withdrawing_all_calls_stops_an_attempt_that_comes_late(tenant):
    stop = [withdrawn(ADD)] * 2
    expect(attempt(tenant.key(rights=["read"]), stop), 403)
    assert errors(merge(tenant.owner, stop)) == [NOT_MERGED] * 2
    assert errors(merge(tenant.owner, [ADD] * 2)) == [NOT_MERGED] * 2
    expect(tenant.owner.get("n"), 404)


def test_each_call_counts_for_the_rate_limit(shared, tenant):
    """The burst is 3, and the limit refills far more slowly than these attempts use it up."""
    client, writes = tenant.token(limits={"requests_per_second": 3}), [ADD] * 200
    first = merge(client, writes)
    made = [answer.json for answer in first if answer.status == 200]
    assert 3 <= len(made) < 200
    assert {answer.status for answer in first} == {200, 429}

    def is_refused_whole():
        whole = attempt(client, writes)
        if whole.status == 200:  # some calls have passed the limit, and the others are in doubt
            for before, now in zip(first, results_of(whole)):
                allowed = (None, UNKNOWN) if before.status == 200 else (NOT_MERGED, "RATE_LIMITED")
                assert now.error_type in allowed
        return whole.status != 200 and expect(whole, 429, "RATE_LIMITED").headers["Retry-After"]

    until(is_refused_whole, "the gateway refuses every call")
    only_first = [ADD] + [withdrawn(ADD)] * 199

    def result():
        whole = attempt(client, only_first)
        return whole.status == 200 and results_of(whole)

    assert until(result, "one call passes the limit", pause=0.1)[0].json == made[0]
    assert tenant.owner.get("n").data == str(len(made))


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
def test_a_pipeline_without_calls_counts_as_refused_if_it_gets_no_slot(make_cluster):
    cluster = make_cluster(limits={"maxIdempotencyKeys": 3}).start()
    with closing(cluster.tenant("app")) as api, closing(cluster.nodes[0].root()) as root:
        statuses = [attempt(api, [withdrawn(ADD)], 1, f"{slot:016}").status for slot in range(5)]
        counted = metrics.read(root).get("shared_refusals_total", bound="idempotency")
        assert counted == statuses.count(429) >= 2


@pytest.mark.sanitized
def test_results_have_a_budget_of_their_own_and_metrics_count_each_call(make_cluster):
    """Cache and queues remember 1.5 MiB of large results, and a quarter of that for pipelines."""
    cluster = make_cluster(cache={"maxBytes": "24MiB"}).start()
    pushes = [call("/queue/push", key="q", value="1")] * 256
    with closing(cluster.tenant("busy")) as busy, closing(cluster.tenant("quiet")) as quiet:
        for client in busy, quiet:
            expect(client.queue_new("q"), 200)
        slots = 0
        while (whole := attempt(busy, pushes, 1, f"{slots:016}")).status == 200:
            slots += 1
            assert slots < 200
        expect(whole, 429, "RATE_LIMITED")
        expect(busy.post("/pipeline", {"do": pushes}, "k"), 429, "RATE_LIMITED")
        assert busy.queue_length("q").json["length"] == 256 * slots

        assert merge(busy, pushes, 1, f"{0:016}")[0].headers == {"replayed": True}
        assert errors(merge(busy, [withdrawn(pushes[0])])) == [NOT_MERGED]
        indexes(merge(quiet, pushes))
        expect(busy.cache_set("page", "x" * 750_000), 200)
        for number in range(2):  # these two need nearly all of the other budget
            reads = calls({"call": "/cache/get", "key": "page"})
            first_time(send(busy, "/transaction", reads, 1, f"{number:016}"))

        node = cluster.nodes[0]
        with closing(node.root()) as root:
            counted = metrics.read(root)
        assert counted.get("http_requests_total", route="/queue/push", status="200") == 256 * (
            slots + 2
        )
        assert counted.get("merged_result_bytes", worker="cacheq") >= 384 << 10
        assert counted.get("http_requests_total", route="/pipeline", status="429") == 2
        assert counted.get("shared_refusals_total", bound="idempotency") == 0
        expect(send(busy, "/transaction", reads, 1, f"{2:016}"), 429, "RATE_LIMITED")
        with closing(node.root()) as root:
            assert metrics.read(root).get("shared_refusals_total", bound="idempotency") == 1

        assert node.stop() == 0
        node.start()
        with closing(node.client(busy.token)) as again:
            expect(attempt(again, pushes, 1, f"{slots:016}"), 429, "RATE_LIMITED")
            for slot in range(3):  # small results replace the large ones
                merge(again, [withdrawn(pushes[0])], 2, f"{slot:016}")
            indexes(merge(again, pushes, 1, f"{slots:016}"))
