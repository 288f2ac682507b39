"""Consumers drain a backlog that has filled the cache or their quota, and other tenants work."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness.client import expect
from harness.quotas import fill_queue, limit
from harness.settings import PATIENT
from harness.wait import until


def send(client, form, path, body):
    """The status of a strict call: alone, in a transaction or in a pipeline."""
    if form == "transaction":
        path, body = "/transaction", {"do": [{"call": path} | body]}
    elif form == "pipeline":
        path, body = "/pipeline", {"do": [{"call": path, "body": body}]}
    answer = client.call("POST", path, body, {"Prefer": "handling=strict"})
    return answer.json["results"][0]["status"] if form == "pipeline" else answer.status


@pytest.mark.parametrize("bound", ["STORAGE_FULL", "QUOTA_EXCEEDED"])
def test_only_the_writes_of_consumers_pass(make_cluster, bound):
    cluster = make_cluster(cache={"maxBytes": "64KiB"}).start()
    with closing(cluster.tenant("busy")) as client:
        if bound == "QUOTA_EXCEEDED":
            limit(cluster.nodes[0], client, queue_bytes=48_000)
        expect(client.queue_new("q", lease=600, topics=["t"]), 200)
        fill_queue(client, "q", bound)
        for form in ("alone", "transaction", "pipeline"):
            for path, body in [
                ("/queue/new", {"key": form}),
                ("/queue/push", {"key": form, "value": "v", "delay": 60, "priority": 1}),
                ("/events", {"topic": "t", "data": 1}),
            ]:
                assert send(client, form, path, body | {"follow_up": False}) == 507
                assert send(client, form, path, body | {"follow_up": "yes"}) == 400
                assert send(client, form, path, body | {"follow_up": True}) == 200
            assert client.queue_length(form).json["delayed"] == 1
        expect(client.queue_new("none", follow_up=True, create=False), 404)
        expect(client.queue_new("group", topics=["u"]), 507, bound)
        expect(client.queue_new("group", topics=["u"], follow_up=True), 200)
        expect(client.queue_new("group", topics=["u", "v"]), 200)
        ack = {"call": "/queue/ack", "key": "q", "id": client.pop("q").json["id"]}
        publish = {"call": "/events", "topic": "u", "data": "x" * 1500}
        expect(client.post("/transaction", {"do": [publish, ack]}), 200)

        expect(client.queue_new("q", max_attempts=1, dead="dead"), 200)
        expect(client.nack("q", client.pop("q").json["id"], error="failed"), 200)
        assert [item["from"] for item in client.queue_items("dead").data] == ["q"]
        assert expect(client.post("/queue/move", {"key": "dead"}), 200).json["moved"] == 1


@pytest.mark.parametrize("bound", ["STORAGE_FULL", "QUOTA_EXCEEDED"])
def test_a_consumer_stores_its_result_in_a_full_cache(make_cluster, bound):
    cluster = make_cluster(cache={"maxBytes": "64KiB"}).start()
    with closing(cluster.tenant("busy")) as client:
        if bound == "QUOTA_EXCEEDED":
            limit(cluster.nodes[0], client, cache_bytes=48_000)
        expect(client.queue_new("q", lease=600), 200)
        expect(client.push("q", "job"), 200)
        results = ({"key": f"result/{n}", "value": "x" * 1000} for n in itertools.count())
        while client.post("/cache/set", next(results)).status == 200:
            pass
        for path in "/cache/set", "/cache/setnx":
            entry = next(results)
            expect(client.post(path, entry), 507, bound)
            expect(client.post(path, entry | {"follow_up": True}), 200)
        expect(client.post("/cache/setnx", entry | {"follow_up": True}), 409)
        ack = {"call": "/queue/ack", "key": "q", "id": client.pop("q").json["id"]}
        expect(
            client.post("/transaction", {"do": [{"call": "/cache/set"} | next(results), ack]}), 200
        )
        more = (client.post("/cache/set", entry | {"follow_up": True}) for entry in results)
        expect(next(answer for answer in itertools.islice(more, 300) if answer.status != 200), 507)


@pytest.mark.extra
def test_a_backlog_whose_jobs_multiply_is_drained_beside_a_producer(make_cluster):
    cluster = make_cluster(3, cache={"maxBytes": "64KiB"}, limits=PATIENT).start()
    busy, small = cluster.create_key("busy"), cluster.create_key("small")
    accepted, finished = [], []
    is_full, is_over = threading.Event(), threading.Event()

    def produce(client):
        """Fills the cache, and pushes until ten more jobs have found space."""
        backlog = None
        while not is_over.is_set() and (backlog is None or len(accepted) < backlog + 10):
            name = str(len(accepted))
            if (answer := client.push("orders", name.ljust(2000))).status == 200:
                accepted.append(name)
            else:
                expect(answer, 507, "STORAGE_FULL")
                backlog = backlog or len(accepted)
                is_full.set()

    def consume(client, queue):
        settings = {"lease": 600, "max_attempts": 1, "dead": "dead", "follow_up": True}
        for key in (queue, "mails"):
            expect(client.queue_new(key, **settings), 200)
        while not is_over.is_set():
            if (answer := client.pop(queue, wait=0.2)).status == 404:
                continue
            name = expect(answer, 200).json["value"].strip()
            jobs = [("mails", name)] if "." in name else [(queue, f"{name}.{n}") for n in "abc"]
            calls = [
                {"call": "/queue/push", "key": key, "value": value.ljust(2000)}
                for key, value in jobs
                if queue == "orders"
            ]
            calls.append({"call": "/queue/ack", "key": queue, "id": answer.json["id"]})
            expect(client.post("/transaction", {"do": calls}), 200)
            if queue == "mails":
                finished.append(name)

    def stay_small(client):
        expect(client.queue_new("q"), 200)
        for number in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count()):
            page = {"key": f"page/{number}", "value": "x" * 1000, "evict": True}
            expect(client.post("/cache/set", page), 200)
            expect(client.cache_set("session", str(number)), 200)
            expect(client.push("q", "job"), 200)
            expect(client.pop("q"), 200)
            expect(client.cache_get(page["key"]), 200)

    def run(work, node, token, *arguments):
        with closing(cluster.nodes[node].client(token)) as client:
            work(client, *arguments)

    def has_ended():
        is_drained = producer.done() and len(finished) >= 3 * len(accepted)
        return is_drained or any(other.done() for other in others)

    with closing(cluster.nodes[0].client(busy)) as client, ThreadPoolExecutor(6) as pool:
        expect(client.queue_new("orders"), 200)
        try:
            producer = pool.submit(run, produce, 0, busy)
            until(is_full.is_set, "the backlog fills the cache", 60)
            others = [pool.submit(run, consume, node, busy, "orders") for node in range(3)]
            others.append(pool.submit(run, consume, 1, busy, "mails"))
            others.append(pool.submit(run, stay_small, 2, small))
            until(has_ended, "the backlog is drained", 90)
        finally:
            is_over.set()
        for future in (producer, *others):
            future.result()
        assert sorted(finished) == sorted(f"{name}.{n}" for name in accepted for n in "abc")
        assert [queue["length"] for queue in client.get_path("/queue/list").data] == [0, 0, 0]
    cluster.wait_equal()
