"""GET /get with `after` and `wait`: reads that wait for a change."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import metrics
from harness.client import Client, expect, query
from harness.raw import Raw, request
from harness.wait import until


def later(seconds, call, *arguments):
    timer = threading.Timer(seconds, call, arguments)
    timer.start()
    return timer


@pytest.fixture
def other(shared, token):
    client = Client(shared.http_port, token)
    yield client
    client.close()


def test_it_answers_as_soon_as_the_key_is_set(api, other):
    index = expect(api.set("k", "1"), 200).index
    assert expect(api.get("k", after=index - 1, wait=30), 200).data == "1"
    begin = time.monotonic()
    timer = later(0.2, lambda: (other.set("k2", "x"), other.set("k", "2")))
    answer = expect(api.get("k", after=index, wait=30), 200)
    timer.join()
    assert answer.data == "2" and answer.index > index
    assert 0.2 <= time.monotonic() - begin < 20


def test_it_answers_when_the_key_is_deleted_and_when_it_returns(api, other):
    index = expect(api.set("k", "1"), 200).index
    timer = later(0.1, other.delete, "k")
    absent = expect(api.get("k", after=index, wait=30), 404, "NOT_FOUND")
    timer.join()  # the next timer uses the same connection
    assert absent.index > index
    timer = later(0.1, other.set, "k", "2")
    assert expect(api.get("k", after=absent.index, wait=30), 200).data == "2"
    timer.join()  # before its connection is closed


def test_after_the_wait_comes_what_there_is(api):
    index = expect(api.set("k", "1"), 200).index
    begin = time.monotonic()
    assert expect(api.get("k", after=index, wait=0.3), 200).json == {"data": "1", "index": index}
    assert time.monotonic() - begin >= 0.3
    state = expect(api.get("none"), 404).index
    assert expect(api.get("none", after=state, wait=0.1), 404).index >= state


def test_what_it_refuses(api):
    expect(api.get("k", after=1, wait=61), 400, "BAD_REQUEST")
    expect(api.get("k", after=1, wait="x"), 400, "BAD_REQUEST")
    expect(api.get("k", after="x", wait=1), 400, "BAD_REQUEST")


def test_one_change_answers_many(shared, api, token):
    index = expect(api.set("k", "1"), 200).index
    clients = [Client(shared.http_port, token) for _ in range(100)]
    with ThreadPoolExecutor(len(clients)) as pool:
        polls = [pool.submit(client.get, "k", after=index, wait=30) for client in clients]
        time.sleep(0.2)  # some wait by now; the others find the new value
        expect(api.set("k", "2"), 200)
        assert {expect(poll.result(), 200).data for poll in polls} == {"2"}
    for client in clients:
        client.close()


def test_a_client_that_leaves_ends_its_poll(node, cluster):
    client, root = node.client(cluster.create_key("leave")), node.root()
    index = expect(client.set("k", "1"), 200).index
    waiting = [Raw(node.http_port) for _ in range(20)]
    for raw in waiting:
        raw.send(request("GET", query("/get", key="k", after=index, wait=60), client.token))
    until(lambda: metrics.read(root).get("http_connections") >= 21, "they wait")
    for raw in waiting:
        raw.close()
    until(lambda: metrics.read(root).get("http_connections") <= 2, "they have left")
    for each in (client, root):
        each.close()


def test_a_node_that_stops_answers(node, cluster):
    client = node.client(cluster.create_key("stop"))
    index = expect(client.set("k", "1"), 200).index
    with Raw(node.http_port) as poll:
        poll.send(request("GET", "/ping", client.token))
        expect(poll.answer(), 200)  # the connection is accepted
        poll.send(request("GET", query("/get", key="k", after=index, wait=60), client.token))
        expect(client.set("other", "1"), 200)  # the gateway has read the poll by now
        assert node.stop() == 0
        assert expect(poll.answer(), 200).data == "1"
    client.close()


@pytest.mark.expiry
def test_a_get_waits_for_a_cache_entry(shared, api):
    expect(api.cache_set("k", "expired", 0.001), 200)
    until(lambda: api.cache_get("k").status == 404, "the entry has expired")
    short_lived = [
        {"call": "/cache/set", "key": "k", "value": "deleted"},
        {"call": "/cache/delete", "key": "k"},
    ]
    with Raw(shared.http_port) as poll:
        poll.send(request("GET", "/cache/get?key=k&wait=60", api.token))
        begin = time.monotonic()
        expect(api.cache_get("k", wait=0.1), 404, "NOT_FOUND")
        assert time.monotonic() - begin >= 0.1
        expect(api.post("/transaction", {"do": short_lived}), 200)
        expect(api.set("k", "a value"), 200)
        expect(api.cache_set("k", "an entry"), 200)
        assert expect(poll.answer(), 200).data == "an entry"
    assert expect(api.cache_get("k", wait=60), 200).data == "an entry"


def test_a_cache_get_refuses_a_wait_that_it_cannot_keep(api):
    for wait in 61, "", "-1", "true":
        expect(api.call("GET", f"/cache/get?key=k&wait={wait}"), 400)
    for wait in 1, None, "x":
        body = {"do": [{"call": "/cache/get", "key": "k", "wait": wait}]}
        expect(api.post("/transaction", body), 400)
    body = {"do": [{"call": "/cache/get?key=none&wait=60"}]}
    assert api.post("/pipeline", body).json["results"][0]["status"] == 400
