"""Slots, and cache entries that may be evicted."""

import asyncio
import contextlib
import math
import re
import threading

import pytest

from fake_server import refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import FORKING, NAMES, PATIENCE
from .proxy import Broken, drop_answer, has, hold, is_write, reply
from .test_pipelines import Jam
from .test_refusals import page

is_add = has("/atomic/add")


def add(db):
    return db("counter.add", key="n", amount="1")


def slot_of(request):
    assert re.fullmatch(r"[A-Za-z0-9]{16,64}:[1-9]\d*", request.slot or ""), request
    name, _, number = request.slot.partition(":")
    return name, int(number)


def send_copy(api, proxy, request, **headers):
    """As if a slow node had kept the request until now."""
    sent = proxy.change_request(request)
    kept = {name: text for name, text in sent.headers.items() if name.startswith("idempotency-")}
    return api.call(sent.method, sent.call, sent.body, kept | headers)


def write_as_clone(api, proxy):
    """Takes the number that the client will use next, with the same body and another key."""
    last = proxy.seen(is_add)[-1]
    name, number = slot_of(last)
    headers = {
        "idempotency-key": f"clone of {last.key}",
        "idempotency-slot": f"{name}:{number + 1}",
    }
    expect(send_copy(api, proxy, last, **headers), 200)
    return name


def test_a_slot_carries_one_write_at_a_time_and_is_used_again(db, api, proxy):
    all_sent = threading.Event()
    proxy.always(is_add, hold(all_sent))
    adds = [db.start("counter.add", key="n", amount="1") for _ in range(3)]
    until(lambda: len({one.key for one in proxy.seen(is_add)}) == 3, "all are sent", PATIENCE)
    all_sent.set()
    assert sorted(one.result() for one in adds) == ["1", "2", "3"]
    names = {slot_of(one)[0] for one in proxy.seen(is_add)}
    assert len(names) == 3

    assert [add(db) for _ in range(4)] == ["4", "5", "6", "7"]
    slots = {one.key: slot_of(one) for one in proxy.seen(is_add)}.values()
    assert {name for name, _ in slots} == names
    assert len(set(slots)) == 7


def test_late_and_repeated_copies_write_nothing(db, api, proxy):
    proxy.on(is_add, drop_answer)
    assert add(db) == "1"
    first, *retries = proxy.seen(is_add)
    assert {(one.key, slot_of(one)) for one in retries} == {(first.key, slot_of(first))}
    assert expect(send_copy(api, proxy, first), 200).headers["idempotency-replayed"] == "true"

    # No attempt of this write reaches a node before the client gives up.
    proxy.on(is_add, reply(refusal(503, "OUTCOME_UNKNOWN")))
    proxy.on(is_add, reply(refusal(403, "FORBIDDEN")))
    db.fails("counter.add", "OutcomeUnknown", key="n", amount="100")
    stuck = proxy.seen(is_add)[-1]
    assert add(db) == "2"
    copies = [send_copy(api, proxy, one) for one in (stuck, first)]
    assert reading.counter(api, "n") == 2, "a late copy was applied"
    assert [copy.error_type for copy in copies] == ["KEY_REUSED"] * 2


def give_up(db, proxy, requests):
    """Returns the writes, which were in flight together, and have reached no node."""
    before, all_sent = len(proxy.requests), threading.Event()

    def sent():
        return [*{one.key: one for one in proxy.requests[before:] if one.key}.values()]

    async def refuse(connection, request):
        await asyncio.to_thread(all_sent.wait, PATIENCE)
        await connection.respond(request, refusal(400, "BAD_REQUEST"))

    proxy.always(is_write, refuse)
    proxy.on_pipeline(refuse, math.inf)
    calls = db.driver.start_burst([(db, *request) for request in requests])
    until(lambda: len(sent()) == len(calls), "all are sent", PATIENCE, 0.02)
    all_sent.set()
    for call in calls:
        call.error("BadRequest")
    proxy.heal()
    return sent()


def in_tx(op, **arguments):
    return "tx", {"calls": [{"op": op, **arguments}]}


def ends_of(request):
    return [one for one in request.headers.get("idempotency-ends", "").split(",") if one]


SET, CACHE_SET = ("set", {"key": "k", "value": "1"}), ("cache.set", {"key": "k", "value": "1"})
DELETE, CACHE_DELETE = ("delete", {"key": "k"}), ("cache.delete", {"key": "k"})
TX_SET = in_tx("set", key="k", value="1")
TO_CACHE = {"op": "cache_set", "key": "k", "value": "1"}
TX_CACHE_SET = in_tx(**TO_CACHE)
# What is given up, the writes that follow, and how many the last one has to name.
OVERWRITES = [
    (SET, [DELETE], 1),
    (SET, [CACHE_DELETE, ("delete", {"key": "other"}), TX_SET], 1),
    (SET, [("delete_prefix", {"prefix": "k"})], 1),
    (("delete_prefix", {"prefix": "k"}), [SET], 1),
    (TX_SET, [TX_CACHE_SET, in_tx("get", key="k"), DELETE], 1),
    (TX_CACHE_SET, [CACHE_SET], 1),
    (("call", {"path": "/set", "body": {"key": "k", "value": "1"}}), [DELETE], 1),
    (("publish", {"topic": "t", "data": 1}), [in_tx("publish", topic="t", data=2)], 1),
    (SET, [("set", {"key": "other", "value": "1"})], 0),  # it takes the slot
]


def test_a_write_that_was_given_up_does_not_undo_a_later_one(connect, api, proxy):
    for first, later, count in OVERWRITES:
        db = connect()
        (stuck,) = give_up(db, proxy, [first])
        for op, arguments in [*later, later[-1]]:
            db(op, **arguments)
        assert send_copy(api, proxy, stuck).error_type == "KEY_REUSED", "a late copy was applied"
        named = [len(ends_of(one)) for one in proxy.seen(is_write)[-len(later) - 1 :]]
        assert named == [0] * (len(later) - 1) + [count, 0], (first, later)


def test_a_late_write_of_a_blob_does_not_undo_a_later_one(db, api, proxy, tmp_path):
    (tmp_path / "source").write_text("content")
    put = "blobs.put", {"key": "a/b", "file": str(tmp_path / "source")}
    delete = "blobs.delete", {"key": "a/b"}
    for first, (op, arguments), status in (delete, put, 200), (put, delete, 404):
        stuck = give_up(
            db, proxy, [first] * 2
        )  # the next write takes one slot, and names the other
        db(op, **arguments)
        assert {send_copy(api, proxy, one).error_type for one in stuck} == {"KEY_REUSED"}
        assert api.blob("GET", "a/b").status == status
    proxy.on(is_write, drop_answer)
    db("blobs.delete", key="a/b")
    db(put[0], **put[1])
    expect(api.blob("GET", "a/b"), 200)


def test_the_calls_of_a_pipeline_end_the_writes_of_their_keys(db, api, proxy):
    keys = [f"k/{number}" for number in range(40)]
    stuck = give_up(db, proxy, [("set", {"key": key, "value": "old"}) for key in keys])
    jam, before = Jam(proxy), len(proxy.pipelines)
    deletes = db.driver.start_burst([(db, "delete", {"key": key}) for key in keys])
    proxy.wait_for(has("/delete"), len(keys))
    jam.results(deletes)
    assert {send_copy(api, proxy, one).error_type for one in stuck} == {"KEY_REUSED"}
    assert any(ends_of(call) for one in proxy.pipelines[before:] for call in one.calls)


def test_writes_name_the_others_until_one_has_succeeded(db, proxy):
    give_up(db, proxy, [SET] * 16)
    db.fails("cas", "Conflict", "NotFound", key="k", old="1", value="2")
    for _ in range(2):
        db("delete", key="k")
    assert [len(ends_of(one)) for one in proxy.seen(is_write)[-3:]] == [16, 16, 0]


@pytest.mark.parametrize(
    "later",
    [[DELETE], [DELETE] * 12, [("tx", {"calls": [{"op": "delete", "key": "k"}, TO_CACHE]})]],
    ids=["alone", "together", "transaction"],
)
def test_a_write_ends_more_than_one_request_can_name(db, api, proxy, later):
    stuck = give_up(db, proxy, [SET] * 40)
    for call in db.driver.start_burst([(db, *request) for request in later]):
        call.result()
    assert {send_copy(api, proxy, one).error_type for one in stuck} == {"KEY_REUSED"}
    db("delete", key="k")
    assert not ends_of(proxy.seen(is_write)[-1])


def test_a_slot_keeps_the_keys_of_all_its_stuck_writes(db, api, proxy):
    """Above 100 it forgets which they are, and any write of their kind ends them."""
    for count in 2, 102:
        proxy.always(is_write, reply(refusal(403, "FORBIDDEN")))
        for number in range(count):
            db.fails("set", "Forbidden", key=f"k/{number}", value="old")
        proxy.heal()
        first = proxy.seen(is_write)[-count]
        db("delete", key="k/0")
        assert len(ends_of(proxy.seen(is_write)[-1])) == 1
        assert send_copy(api, proxy, first).error_type == "KEY_REUSED"


def test_no_write_names_a_call_that_the_header_does_not_take(db, proxy):
    give_up(
        db, proxy, [("call", {"path": path, "body": {"key": "k"}}) for path in ("/x", "/token")]
    )
    db("delete_prefix", prefix="k")


@pytest.mark.parametrize("name", FORKING)
def test_the_child_of_a_fork_has_its_own_slots(get_driver, name, api, proxy, token):
    db = get_driver(name, is_own=True).connect(endpoints=proxy.urls, token=token)
    add(db)
    for _ in range(2):
        db("fork", key="n")
    assert add(db) == "4"
    parent, *children, _ = {one.key: one for one in proxy.seen(is_add)}.values()
    assert not any(child.slot and slot_of(child)[0] == slot_of(parent)[0] for child in children)
    assert not proxy.seen(lambda request: request.status == 422)


def test_a_client_leaves_a_slot_that_its_clone_has_used(db, api, proxy):
    add(db)
    shared = write_as_clone(api, proxy)
    assert add(db) == "3"
    assert proxy.seen(lambda request: request.status == 422)
    assert add(db) == "4"
    assert slot_of(proxy.seen(is_add)[-1])[0] != shared


@pytest.mark.also_insic
def test_a_write_that_a_clone_has_overtaken_has_an_unknown_outcome(db, api, proxy):
    async def overtake(connection, request):
        await connection.forward(request)
        await asyncio.to_thread(write_as_clone, api, proxy)
        raise Broken

    proxy.on(is_add, overtake)
    db.fails("counter.add", "OutcomeUnknown", key="n", amount="1")
    assert add(db) == "3"
    first, *_, last = proxy.seen(is_add)
    assert slot_of(last)[0] != slot_of(first)[0]


@pytest.mark.also_insic
def test_so_has_one_whose_success_a_proxy_has_replaced(db, api, proxy):
    async def overtake(connection, request):
        await connection.forward(request)
        await asyncio.to_thread(write_as_clone, api, proxy)
        await connection.respond(request, page(404))

    add(db)
    proxy.on(is_add, overtake)
    db.fails("counter.add", "OutcomeUnknown", key="n", amount="1")
    assert reading.counter(api, "n") == 3


def test_a_client_writes_on_beyond_the_limit_of_idempotency_keys(
    make_cluster, make_proxy, get_driver
):
    limit = 16
    cluster = make_cluster(limits={"maxIdempotencyKeys": limit}).start()
    proxy, token = make_proxy(cluster), cluster.create_key("busy")
    for name in NAMES:
        db = get_driver(name).connect(endpoints=proxy.urls, token=token)
        jobs = db.open("queue", name=name)
        for _ in range(limit + 1):
            db("counter.add", key=name, amount="1")
            db("publish", topic=name, data=1)
            jobs("queue.push", value="x")
        assert db("counter.get", key=name) == str(limit + 1)
    assert not proxy.seen(lambda request: request.status == 429)


def test_the_first_marked_write_of_a_client_is_marked(connect, proxy):
    connect()("cache.create", key="k", value="1", evict=True)
    connect()("cache.set", key="k", value="2", evict=True)
    connect()("tx", calls=[{"op": "cache_set", "key": "k", "value": "3", "evict": True}])
    connect()("cache.set", key="k", value="4")
    bodies = [request.json.get("do", [request.json])[0] for request in proxy.seen(is_write)]
    marks = {body["value"]: body.get("evict") for body in bodies}
    assert marks == {"1": True, "2": True, "3": True, "4": None}


def test_watchers_and_mirrors_see_an_eviction(db, api, three):
    with contextlib.closing(three.nodes[0].root()) as root:
        limits = {"scope": api.get_path("/limits").json["scope"], "cache_bytes": 15_000}
        expect(root.post("/admin/limits", limits), 200)
    db("cache.set", key="page/old", value="x" * 10_000, evict=True)
    watch = db.start("watch", prefix="page/", of="cache")
    mirror = db.open("mirror", prefix="page/", of="cache")
    watch.take(2)
    db("cache.set", key="session", value="x" * 10_000)
    assert watch.next() == {"key": "page/old", "deleted": True, "evicted": True}
    until(lambda: mirror("mirror.read") == {}, "the mirror forgets the entry", PATIENCE)
