"""Consumer groups: queues with `topics`, which get a job for each event."""

import base64
import json
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import metrics, quotas
from harness.client import expect
from harness.idempotency import expect_replay, first_time, send
from harness.queues import Popper, lengths
from harness.subscriber import Stream
from harness.wait import until

MIB = 1 << 20
EVENT = {"topic": "t", "data": 1}
PUBLISH = {"call": "/events"} | EVENT


def group(client, key, *topics, **settings):
    return expect(client.queue_new(key, topics=topics, **settings), 200)


def jobs(client, key="q"):
    return [json.loads(item["value"]) for item in client.all_items(key)]


def listed(client):
    rows = expect(client.get_path("/queue/list"), 200).data
    return {row["key"]: row.get("topics") for row in rows}


def metric(node, name):
    with closing(node.root()) as root:
        return metrics.Metrics(expect(root.get_path("/metrics"), 200).body.decode()).get(name)


def together(client, *calls, key=None):
    return client.post("/transaction", {"do": calls}, key)


def test_each_group_gets_the_later_events_of_its_topics_once(api):
    groups = {
        "all": ["*"],
        "exact": ["orders.new"],
        "twice": ["orders.*", "orders.new", "o*"],
        "near": ["orders", "orders.a*", "orders.new.", "orders.nex*", "p*", "a"],
    }
    topics = ["orders.new", "orders.old", "orders", "order", "orders.new.x", "a", "ab", "x" * 480]
    expect(api.publish("orders.new", "too early"), 200)
    for key, patterns in groups.items():
        group(api, key, *patterns)
    assert listed(api) == groups
    for topic in topics:
        expect(api.publish(topic, 1), 200)
    for key, patterns in groups.items():
        prefixes = tuple(one[:-1] for one in patterns if one.endswith("*"))
        wanted = [topic for topic in topics if topic in patterns or topic.startswith(prefixes)]
        assert [job["topic"] for job in jobs(api, key)] == wanted, key


def test_a_job_has_what_a_subscriber_gets(shared, token, api):
    group(api, "q", "*", lease=60)
    bodies = [
        {"topic": 'a"\\\né', "data": {"a": [1, None], "b": 10**30}},
        {"topic": "t", "data": None},
        {"topic": "t", "data": base64.b64encode(b"\xff\0").decode(), "encoding": "base64"},
    ]
    with Stream(shared, token, "*") as subscriber:
        indexes = [expect(api.post("/events", body), 200).index for body in bodies]
        events = subscriber.wait(len(bodies))
    assert [event.pop("index") for event in events] == indexes
    assert [{name: event[name] for name in body} for event, body in zip(events, bodies)] == bodies
    assert jobs(api) == bodies


def test_a_waiting_pop_gets_the_job(shared, token, api):
    group(api, "q", "t", lease=60)
    with closing(shared.client(token)) as other:
        popper = Popper(other, 30, leases=True)
        expect(api.publish("t", 1), 200)
        popped = expect(popper.join(), 200).json
    assert json.loads(popped["value"]) == EVENT
    expect(api.ack("q", popped["id"]), 200)


def test_topics_are_added_and_removed_by_name_up_to_16(api):
    names = [f"t{i}" for i in range(16)]
    group(api, "q", *names[:10], names[0])
    group(api, "q", *names[5:])
    assert "16 topics" in expect(api.queue_new("q", topics=["new"], lease=5), 400).json["message"]
    expect(api.queue_new("q", remove_topics=[]), 200)
    assert listed(api) == {"q": names} and "lease" not in api.get_path("/queue/list").data[0]
    expect(api.queue_new("q", topics=["new"], remove_topics=["new"]), 400)
    group(api, "q", "new", remove_topics=["t0", "unknown"])
    for topic in "t0", "t1", "new":
        expect(api.publish(topic, 1), 200)
    assert [job["topic"] for job in jobs(api)] == ["t1", "new"]
    expect(together(api, {"call": "/queue/new", "key": "q", "remove_topics": ["new"]}), 400)
    expect(api.queue_new("q", remove_topics=[*names[1:], "new"]), 200)
    assert listed(api) == {"q": None}


def test_the_wildcards_of_other_brokers_are_refused(api):
    for topic in "a.*.b", "**", "*a", ">", "a.>", "a.#", "#.a", "a/+/b", "a:+":
        refusal = expect(api.queue_new("q", topics=["fine", topic]), 400)
        assert f"'{topic}'" in refusal.json["message"]
    assert listed(api) == {}
    group(api, "q", "c++", "a.#1", "a>b", "a.#*", remove_topics=["a.>"])


def test_topics_last_until_they_are_removed_or_the_queue_is_deleted(shared, api):
    def is_plain(topic):
        before = metric(shared, "transactions_shared_total")
        expect(together(api, PUBLISH | {"topic": topic}), 200)
        return metric(shared, "transactions_shared_total") == before

    group(api, "q", "a")
    expect(api.queue_new("q", lease=5), 200)
    expect(api.publish("a", 1), 200)
    expect(api.queue_purge("q"), 200)
    expect(api.post("/events/purge", {}), 200)
    assert (is_plain("a"), is_plain("b")) == (False, True)
    group(api, "q", "b")
    assert (is_plain("a"), is_plain("b")) == (False, False)
    expect(api.queue_new("q", remove_topics=["a"]), 200)
    assert (is_plain("a"), is_plain("b")) == (True, False)
    group(api, "q")
    assert is_plain("b") and listed(api) == {"q": None}
    assert [job["topic"] for job in jobs(api)] == ["a", "a", "b", "b"]
    delete = {"call": "/queue/delete", "key": "q"}
    for write in (("/queue/delete", {"key": "q"}), ("/transaction", {"do": [delete]})):
        group(api, "q", "a")
        expect(api.post(*write), 200)
        assert is_plain("a") and quotas.use(api, "queue_bytes") == 0
        expect(api.queue_new("q"), 200)
        assert listed(api) == {"q": None}


def test_jobs_follow_the_other_calls_of_their_transaction(api):
    group(api, "q", "t")
    group(api, "gone", "t")
    fence = expect(api.acquire("lock"), 200).json["fence"]
    answer = together(
        api,
        PUBLISH,
        PUBLISH | {"topic": "other"},
        {"call": "/queue/push", "key": "q", "value": "0"},
        PUBLISH | {"data": 2, "lock": "lock", "fence": fence},
        {"call": "/queue/delete", "key": "gone"},
        {"call": "/queue/length", "key": "q"},
    )
    assert [one.get("length") for one in expect(answer, 200).json["results"]] == [None] * 5 + [1]
    expect(api.post("/events", EVENT | {"data": 3, "lock": "lock", "fence": fence}), 200)
    expect(api.post("/events", EVENT | {"lock": "lock", "fence": fence + 1}), 409, "LOCK_LOST")
    expect(together(api, PUBLISH, {"call": "/check", "key": "absent", "exists": True}), 409)
    assert jobs(api) == [0, EVENT, EVENT | {"data": 2}, EVENT | {"data": 3}]


@pytest.mark.parametrize("topics", ["t", 1, [1], [""], ["a\0"], ["t"] * 17, ["x" * 481]])
def test_bad_topics_create_nothing(api, topics):
    assert "'topics'" in expect(api.queue_new("q", topics=topics), 400).json["message"]
    assert listed(api) == {}


def test_a_transaction_cannot_set_topics(api):
    answer = together(api, PUBLISH, {"call": "/queue/new", "key": "q", "topics": []})
    assert expect(answer, 400, "BAD_REQUEST").json["call"] == 1
    expect(api.queue_new("q", topics=["t"], create=False), 404, "QUEUE_NOT_FOUND")
    expect(api.publish("t", 1), 200)


def test_a_scope_has_100_groups_and_an_entry_makes_5000_jobs(api):
    longest = [letter * 480 + "*" for letter in "abcdefghijklmnop"]
    group(api, "q" * 480, *longest)
    assert listed(api) == {"q" * 480: longest}
    for number in range(99):
        group(api, str(number), "t")
    expect(api.queue_new("q", topics=["t"]), 409, "CONFLICT")
    assert "q" not in listed(api)
    group(api, "0", "t", "u")
    expect(api.queue_delete("q" * 480), 200)
    group(api, "q", "t")
    assert expect(together(api, *[PUBLISH] * 51), 413, "PAYLOAD_TOO_LARGE").json["call"] == 50
    expect(api.publish("t", "x" * (16 * MIB // 99)), 413, "PAYLOAD_TOO_LARGE")
    expect(together(api, *[PUBLISH] * 50), 200)
    assert lengths(api, "0") == lengths(api) == (50, 0, 0)


def test_publishes_into_many_groups_leave_cacheq_to_other_tenants(cluster, node):
    """Each transaction makes 5000 jobs and takes them back, which uses no quota."""
    costly = {"call": "/transaction", "body": {"do": [PUBLISH] * 51}}
    with closing(cluster.tenant("greedy")) as greedy, closing(cluster.tenant("quiet")) as quiet:
        for number in range(100):
            group(greedy, str(number), "t")
        node.signal_worker("cacheq", signal.SIGSTOP)
        try:
            with ThreadPoolExecutor(1) as pool:
                answers = pool.submit(greedy.pipeline, *[costly] * 200)
                until(
                    lambda: metric(node, "shared_refusals_total") >= 190,
                    "the gateway refuses the excess",
                )
                node.signal_worker("cacheq", signal.SIGCONT)
                expect(quiet.cache_set("k", "v"), 200)
        finally:
            node.signal_worker("cacheq", signal.SIGCONT)
        assert {answer.status for answer in answers.result()} == {413, 429}


def test_a_refused_publish_leaves_nothing(make_cluster):
    cluster = make_cluster(cache={"maxBytes": "64KiB"}, limits={"maxValue": "40KiB"}).start()
    (node,) = cluster.nodes
    with closing(cluster.tenant("full")) as api, Stream(node, api.token, "t") as subscriber:
        group(api, "first", "t")
        group(api, "q", "t")
        used = quotas.use(api, "queue_bytes")
        large, small = EVENT | {"data": "x" * 40000}, EVENT | {"data": "x" * 1000}
        expect(api.post("/events", large, "key"), 507, "STORAGE_FULL")
        largest = EVENT | {"data": "x" * (40 * 1024 - 2)}
        expect(api.post("/events", largest, "key"), 400, "VALUE_TOO_LARGE")
        expect(api.post("/events", largest | {"topic": "plain"}), 200)
        quotas.limit(node, api, queue_bytes=used + 1500)
        quotas.expect_full(api.post("/events", small, "key"), "queue_bytes")
        refused = together(api, {"call": "/set", "key": "k", "value": "v"}, PUBLISH | small)
        assert expect(refused, 507).json["call"] == 1
        quotas.expect_full(api.queue_new("q", topics=list("abcdefgt")), "queue_bytes")
        assert (api.get("k").status, quotas.use(api, "queue_bytes")) == (404, used)

        expect(api.queue_delete("first"), 200)
        index = first_time(api.post("/events", small, "key")).index
        subscriber.wait(1)
        assert (subscriber.indexes, jobs(api)) == ([index], [small])


def test_rights_and_prefixes(tenant):
    owner, inside = tenant.owner, tenant.key(prefix="in/")
    writer = tenant.key(rights=["read", "write"])
    assert "subscribe" in expect(writer.queue_new("q", topics=["t"]), 403).json["message"]
    for topic in ("out", "out/*", "in"):
        expect(inside.queue_new("in/q", topics=["in/a", topic]), 403, "FORBIDDEN")
    group(inside, "in/narrow", "*")
    group(owner, "in/wide", "*", "out", "in/a")
    group(owner, "secret", "in/a", max_attempts=1, dead="secret.dead")
    assert listed(inside) == {"in/narrow": ["in/*"], "in/wide": ["in/a"]}
    expect(tenant.root.revoke_key(inside.token), 200)

    publisher = tenant.key(rights=["publish"], prefix="in/")
    expect(publisher.publish("in/a", 1), 200)
    expect(owner.publish("out", 1), 200)
    assert [len(jobs(writer, key)) for key in ("in/narrow", "in/wide", "secret")] == [1, 2, 1]
    quotas.limit(tenant.node, owner, queue_bytes=quotas.use(owner, "queue_bytes") + 200)
    assert b"secret" not in expect(publisher.publish("in/a", 1), 507).body


def test_a_deleted_scope_gives_back_its_groups(cluster, node):
    with closing(cluster.tenant("gone")) as api, closing(node.root()) as root:
        group(api, "q", "t", "u*")
        expect(root.publish("t", "of another scope"), 200)
        expect(api.publish("t", 1), 200)
        assert jobs(api) == [EVENT] and metric(node, "cache_used_bytes") > 0
        expect(root.delete_key(api.token), 200)
    until(lambda: metric(node, "cache_used_bytes") == 0, "the cache is empty")


@pytest.mark.parametrize("has_slot", [False, True])
@pytest.mark.parametrize("first_is_grouped", [False, True])
def test_a_retry_in_the_other_form_gets_the_first_answer(api, has_slot, first_is_grouped):
    def write(path, body, number):
        if has_slot:
            return send(api, path, body, 1, f"{number:016}")
        return api.post(path, body, str(number))

    fence = expect(api.acquire("lock"), 200).json["fence"]
    delete, bump = {"call": "/queue/delete", "key": "q"}, {"key": "n", "value": 1}
    writes = [
        ("/events", EVENT),
        ("/events", EVENT | {"lock": "lock", "fence": fence}),
        ("/transaction", {"do": [PUBLISH, {"call": "/bump"} | bump]}),
        ("/transaction", {"do": [PUBLISH, {"call": "/cache/bump"} | bump | {"ttl": 60}, delete]}),
        ("/transaction", {"do": [delete]}),
        ("/queue/delete", {"key": "q"}),
    ]
    for number, (path, body) in enumerate(writes):
        group(api, "q", *["t"] * first_is_grouped)
        first = first_time(write(path, body, number))
        group(api, "q", *["t"] * (not first_is_grouped))
        before = jobs(api)
        again = write(path, body, number)
        if "/cache/bump" in str(body):  # its time to live goes down
            assert expect(again, 200).index == first.index
        else:
            expect_replay(again, first)
        assert jobs(api) == before


def test_a_large_event_travels_in_pieces_and_is_pushed_once(make_cluster):
    cluster = make_cluster(limits={"maxValue": "2MiB"}).start()
    event = EVENT | {"data": "x" * (MIB + 1)}
    with closing(cluster.tenant("large")) as api:
        group(api, "q", "t")
        first = first_time(send(api, "/events", event, 1))
        expect_replay(send(api, "/events", event, 1), first)
        assert json.loads(expect(api.pop("q"), 200).json["value"]) == event
        expect(api.pop("q"), 404, "QUEUE_EMPTY")


def test_a_write_that_comes_too_late_for_its_form_is_proposed_again(make_cluster):
    """While events is stopped, the gateway's maps do not show the new groups."""
    limits = {"maxValue": "2MiB", "requestTimeout": "60s"}
    cluster = make_cluster(limits=limits).start()
    (node,) = cluster.nodes
    token = cluster.create_key("late")
    large = EVENT | {"data": "x" * (MIB + 1)}
    writes = [
        ("/queue/new", {"key": "q", "topics": ["t"]}),
        ("/queue/new", {"key": "a", "topics": ["t"]}),
        ("/queue/new", {"key": "b", "topics": ["t"]}),
        ("/events", EVENT),
        ("/events", EVENT | {"data": 2}, "key"),
        ("/events", EVENT | {"data": 3}, "key", "0123456789abcdef:1"),
        ("/pipeline", {"do": [{"call": "/events", "body": EVENT | {"data": 4}}]}),
        ("/queue/delete", {"key": "a"}, "key"),
        ("/transaction", {"do": [{"call": "/queue/delete", "key": "b"}]}),
        ("/events", large),
        # Last, because storage waits for events here, and later checks of the API key may wait too.
        ("/transaction", {"do": [{"call": "/bump", "key": "n", "value": 1}, PUBLISH]}, "key"),
    ]

    def post(*write):
        with closing(node.client(token)) as client:
            return first_time(client.post(*write))

    def last_index():
        return cluster.status(node)["members"][0]["match_index"]

    post("/events", EVENT)
    events, _ = node.signal_worker("events", signal.SIGSTOP)
    with ThreadPoolExecutor(len(writes)) as pool:
        answers = []
        try:
            for write in writes:
                before = last_index()
                answers.append(pool.submit(post, *write))
                until(lambda before=before: last_index() > before, "the write is in the log")
        finally:
            events.signal(signal.SIGCONT)
        for answer in answers:
            answer.result()
    with closing(node.client(token)) as api:
        assert (listed(api), api.get("n").data) == ({"q": ["t"]}, "1")
        values = [
            json.loads(item["value"]) for item in api.pop("q", count=10, lease=0).json["items"]
        ]
        assert sorted(str(job["data"]) for job in values) == [*"11234", large["data"]]
