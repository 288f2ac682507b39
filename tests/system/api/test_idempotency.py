"""Writes with an Idempotency-Key: applied once, and answered again as they were at first."""

import concurrent.futures

import pytest

from harness import metrics
from harness.client import Client, expect
from harness.idempotency import REPLAYED, WRITES
from harness.maps import wait_for_pops
from harness.subscriber import Subscriber
from harness.wait import until


def test_every_write_is_answered_again_as_at_first(api):
    expect(api.set("number", "5"), 200)
    for number, (path, body) in enumerate(WRITES):
        key = f"write {number}"
        first = expect(api.post(path, body, key), 200)
        assert first.headers[REPLAYED] is None
        again = expect(api.post(path, body, key), 200)
        assert (again.headers[REPLAYED], again.body) == ("true", first.body), path
    assert expect(api.get("number"), 200).data == "9"
    assert expect(api.get("text"), 200).data == "more"


def test_a_refusal_is_remembered_too(api):
    expect(api.set("a", "1"), 200)
    first = expect(api.post("/setnx", {"key": "a", "value": "2"}, "k"), 409, "CONFLICT")
    expect(api.delete("a"), 200)
    again = expect(api.post("/setnx", {"key": "a", "value": "2"}, "k"), 409, "CONFLICT")
    assert (again.headers[REPLAYED], again.body) == ("true", first.body)
    expect(api.get("a"), 404)


def test_the_same_key_with_another_body_is_refused(api):
    expect(api.post("/bump", {"key": "n", "value": 1}, "k"), 200)
    answer = expect(api.post("/bump", {"key": "n", "value": 2}, "k"), 422, "KEY_REUSED")
    assert answer.headers[REPLAYED] is None
    assert expect(api.get("n"), 200).data == "1"


def test_a_key_counts_for_its_path_and_scope_alone(api, shared_cluster, shared):
    expect(api.post("/set", {"key": "a", "value": "1"}, "k"), 200)
    assert expect(api.post("/setnx", {"key": "a", "value": "1"}, "k"), 409).headers[REPLAYED] is None
    other = Client(shared.http_port, shared_cluster.create_key("other"))
    assert expect(other.post("/set", {"key": "a", "value": "1"}, "k"), 200).headers[REPLAYED] is None
    other.close()


def test_a_bad_request_does_not_use_up_its_key(api):
    body = {"key": "q", "value": "x"}
    expect(api.post("/queue/push", {"key": "q", "value": 1}, "k"), 400)
    expect(api.post("/queue/push", body, "k"), 404, "QUEUE_NOT_FOUND")
    expect(api.queue_new("q"), 200)
    answer = expect(api.post("/queue/push", body, "k"), 404, "QUEUE_NOT_FOUND")
    assert answer.headers[REPLAYED] == "true"  # a refusal by the worker is remembered


def test_a_full_cache_is_tried_again(make_cluster):
    cluster = make_cluster(cache={"maxBytes": "4KiB"}).start()
    client = cluster.tenant("full")
    expect(client.cache_set("large", "x" * 3000), 200)
    body = {"key": "more", "value": "x" * 3000}
    expect(client.post("/cache/set", body, "k"), 507, "STORAGE_FULL")
    expect(client.cache_delete("large"), 200)
    assert expect(client.post("/cache/set", body, "k"), 200).headers[REPLAYED] is None
    client.close()


@pytest.mark.parametrize("key", ["", "x" * 129, "caf\xe9", "a\tb"])
def test_invalid_keys_are_refused(api, key):
    body = {"key": "a", "value": "1"}
    answer = api.call("POST", "/set", body, {"Idempotency-Key": key})
    expect(answer, 400, "BAD_REQUEST")
    expect(api.get("a"), 404)


def test_the_longest_key_and_any_printable_character(api):
    key = "".join(chr(code) for code in range(33, 127)).ljust(128, "x")
    assert expect(api.post("/bump", {"key": "n", "value": 1}, key), 200).headers[REPLAYED] is None
    assert expect(api.post("/bump", {"key": "n", "value": 1}, key), 200).headers[REPLAYED] == "true"


def test_a_pop_without_a_lease_takes_no_key(api):
    expect(api.queue_new("q"), 200)
    expect(api.push("q", "item"), 200)
    expect(api.post("/queue/pop", {"key": "q"}, "k"), 400, "BAD_REQUEST")
    expect(api.post("/queue/pop", {"key": "q", "wait": 1}, "k"), 400, "BAD_REQUEST")
    assert expect(api.queue_length("q"), 200).json["length"] == 1


@pytest.mark.parametrize("more", [{}, {"wait": 5}, {"count": 2}])
def test_a_repeated_pop_gets_the_same_items_while_their_leases_last(api, more):
    expect(api.queue_new("q"), 200)
    for item in "abcdef":
        expect(api.push("q", item), 200)
    body = {"key": "q", "lease": 60} | more

    def popped(key="k"):
        answer = expect(api.post("/queue/pop", body, key), 200)
        items = answer.json.get("items") or [answer.json]
        return answer.headers[REPLAYED], [(item["value"], item["id"], item["index"]) for item in items]

    _, first = popped()
    assert popped() == ("true", first)
    assert popped("other")[1][0][0] not in [value for value, *_ in first]
    expect(api.post("/queue/pop", body | {"lease": 5}, "k"), 422, "KEY_REUSED")
    if "wait" in more:  # insic ends a moved wait in this way
        expect(api.post("/queue/pop", {"key": "q", "lease": 60}, "k"), 422, "KEY_REUSED")
        assert popped() == ("true", first)
    for _, lease, _ in first:
        expect(api.ack("q", lease), 200)
    replayed, items = popped()
    assert replayed is None and items[0][0] not in [value for value, *_ in first]


def test_a_repeated_pop_takes_the_place_of_the_one_that_waits(api, shared, shared_cluster, token):
    expect(api.queue_new("q", lease=60), 200)
    wait_for_pops(shared_cluster, 0)  # those of earlier tests
    clients = [Client(shared.http_port, token, timeout=60) for _ in range(3)]
    with concurrent.futures.ThreadPoolExecutor(3) as pool:

        def wait(number, key):
            return pool.submit(clients[number].post, "/queue/pop", {"key": "q", "wait": 30}, key)

        first = wait(0, "k")
        wait_for_pops(shared_cluster, 1)
        second = wait(1, "other")
        wait_for_pops(shared_cluster, 2)
        again = wait(2, "k")
        expect(first.result(30), 409, "CONFLICT")
        expect(api.push("q", "one"), 200)
        expect(api.push("q", "two"), 200)
        assert expect(again.result(30), 200).json["value"] == "one"
        assert expect(second.result(30), 200).json["value"] == "two"
        answer = expect(api.post("/queue/pop", {"key": "q", "wait": 30}, "k"), 200)
        assert (answer.headers[REPLAYED], answer.json["value"]) == ("true", "one")
    for client in clients:
        client.close()


def test_reads_and_admin_calls_ignore_the_header(api, root):
    expect(api.set("a", "1"), 200)
    headers = {"Idempotency-Key": "x" * 200}
    expect(api.call("GET", "/get?key=a", headers=headers), 200)
    expect(root.call("POST", "/admin/api/create", {"key_name": "ignores"}, headers), 200)


def test_a_large_value_is_written_once(make_cluster):
    cluster = make_cluster(limits={"maxValue": "8MiB"}).start()
    client = cluster.tenant("large")
    body = {"key": "a", "value": "x" * (5 << 20)}
    first = expect(client.post("/append", body, "k"), 200)
    again = expect(client.post("/append", body, "k"), 200)
    assert (again.headers[REPLAYED], again.body) == ("true", first.body)
    assert again.json["length"] == 5 << 20
    client.close()


def test_requests_at_the_same_time_are_one_write(shared, token):
    def bump(_):
        client = Client(shared.http_port, token)
        answer = expect(client.post("/bump", {"key": "n", "value": 1}, "at once"), 200)
        client.close()
        return answer.headers[REPLAYED], answer.body

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(bump, range(40)))
    assert len({body for _, body in answers}) == 1
    assert [replayed for replayed, _ in answers].count(None) == 1


def test_an_event_is_published_once(shared, token, api):
    subscriber = Subscriber(shared, token, "t")
    for _ in range(3):
        expect(api.post("/events", {"topic": "t", "data": "once"}, "k"), 200)
    expect(api.publish("t", "last"), 200)
    subscriber.wait(2)
    assert subscriber.data == ["once", "last"]
    subscriber.close()


def test_a_full_table_refuses_new_keys_alone(make_cluster):
    cluster = make_cluster(limits={"maxIdempotencyKeys": 3}).start()
    client = cluster.tenant("bounded")
    body = {"key": "n", "value": 1}
    for key in "abc":
        expect(client.post("/bump", body, key), 200)
    answer = expect(client.post("/bump", body, "d"), 429, "RATE_LIMITED")
    assert int(answer.headers["Retry-After"]) > 0
    assert expect(client.post("/bump", body, "a"), 200).headers[REPLAYED] == "true"
    expect(client.bump("n", 1), 200)
    expect(client.post("/cache/set", {"key": "a", "value": "1"}, "d"), 200)  # another table
    assert expect(client.get("n"), 200).data == "4"
    client.close()
    root = cluster.nodes[0].root()

    def counts():
        shown = metrics.read(root)
        return [shown.get("idempotency_keys", worker=name) for name in ("storage", "cacheq")]

    until(lambda: counts() == [3, 1], "the metrics count the keys")
    root.close()


def test_keys_outlive_a_restart(cluster, node):
    client = node.client(cluster.create_key("restart"))
    first = expect(client.post("/bump", {"key": "n", "value": 1}, "k"), 200)
    pushed = expect(client.post("/cache/setnx", {"key": "a", "value": "1"}, "k"), 200)
    client.close()
    node.kill()
    node.start()
    client = node.client(client.token)
    again = expect(client.post("/bump", {"key": "n", "value": 1}, "k"), 200)
    assert (again.headers[REPLAYED], again.body) == ("true", first.body)
    assert expect(client.post("/cache/setnx", {"key": "a", "value": "1"}, "k"), 200).body == pushed.body
    client.close()
