"""Subscribers, watchers and mirrors."""

import base64
import contextlib
import json
import threading
import time

import pytest

from fake_server import HOLD, NO_LEADER, stream
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE, also_green
from .proxy import is_stream, reply, without_cursor

TEXT = "é\u2028\u0085😀"


def frame(cursor, **members):
    return f"id: {cursor}\ndata: {json.dumps(members, ensure_ascii=False)}\n\n".encode()


def event(cursor, data):
    index, _, place = cursor.partition("-")
    members = {"index": int(index), "emitted_at": "2026-11-24T08:15:30.123Z"}
    members |= {"position": cursor} if place else {}
    return frame(cursor, topic="t", data=data, **members)


def changes(**values):
    return [{"key": key, "value": value} for key, value in values.items()]


def cursors(server):
    """Where each request to a scripted server has resumed."""
    return [one.headers.get("last-event-id") or one.query.get("after") for one in server.asked]


def wait_equal(mirror, expected):
    with contextlib.suppress(AssertionError):  # the assertion below shows the difference
        until(lambda: mirror("mirror.read") == expected, "the mirror is current", PATIENCE, 0.02)
    assert mirror("mirror.read") == expected, f"{mirror} differs from the database"


# ---- events


def test_events_arrive_in_order_and_resume_after_a_cursor(db, proxy):
    events = db.start("subscribe", topic="orders.*")
    request = proxy.wait_for_stream()
    assert 1 <= float(request.query["ping"]) <= 5
    sent = [{"n": [1, 2.5, None, 1970670598291982290, -(10**30), 1e20]}, TEXT, None]
    db("publish", topic="other", data="unseen")
    db("tx", calls=[{"op": "publish", "topic": "orders.new", "data": data} for data in sent])
    db("publish", topic="orders.raw", base64=base64.b64encode(b"\xff\0").decode())

    received = events.take(4)
    assert [(one["topic"], one.get("data")) for one in received[:3]] == [
        ("orders.new", data) for data in sent
    ]
    assert base64.b64decode(received[3]["base64"]) == b"\xff\0"
    resumed = db.start("subscribe", topic="orders.*", after=received[0]["cursor"])
    assert resumed.take(3) == received[1:]


@also_green
def test_a_subscriber_misses_nothing_while_it_is_away(db, api, proxy):
    events = db.start("subscribe", topic="t")
    for number in range(3):  # the first time, it has only the id that begins a stream
        proxy.wait_for_stream(number + 1)
        if number == 0:
            until(lambda: proxy.pieces, "the stream has its first id")
            db("get", key="k")  # whose answer follows that id
        proxy.cut()
        expect(api.publish("t", f"away {number}"), 200)
        proxy.heal()
        proxy.on(is_stream, reply(NO_LEADER))
        proxy.wait_for_stream(number + 2)
        expect(api.publish("t", f"back {number}"), 200)
        assert events.next()["data"] == f"away {number}", "an event is missing"
        assert events.next()["data"] == f"back {number}"


def test_a_gap_is_a_value(db, api, three):
    with contextlib.closing(three.nodes[0].root()) as root:
        limits = {"scope": api.get_path("/limits").json["scope"], "event_bytes": 1000}
        expect(root.post("/admin/limits", limits), 200)
    indexes = [expect(api.publish("t", "x" * 600), 200).index for _ in range(3)]
    events = db.start("subscribe", topic="t", after=str(indexes[0] - 1))
    gap, retained = events.take(2)
    assert gap.get("gap") is True
    assert retained["cursor"] == str(indexes[-1])
    assert db.start("subscribe", topic="t", after=gap["cursor"]).next() == retained


def test_a_cursor_of_a_longer_log_gives_a_gap_and_then_new_events(db, api, proxy):
    events = db.start("subscribe", topic="t", after=str(2**40))
    assert events.next().get("gap") is True
    proxy.cut()
    expect(api.publish("t", "new"), 200)
    proxy.heal()
    assert events.next().get("data") == "new"


def test_the_cursor_is_the_last_id_of_a_whole_frame(scripted):
    db, server = scripted(
        stream(b"id: 7\nretry: 10\n\n"),
        stream(event("25-1", "a"), cut=True),
        stream(event("25-2", "b"), b"id: 25\n", b'data: {"topic":"t","da', cut=True),
        stream(event("25", "c"), b"id: 31\n: ping\n\n"),
        stream(b": ping\n\n"),
        stream(event("32", "d"), HOLD),
    )
    received = db.start("subscribe", topic="t").take(4)
    expected = [("a", "25-1"), ("b", "25-2"), ("c", "25"), ("d", "32")]
    assert [(one["data"], one["cursor"]) for one in received] == expected
    assert cursors(server)[:6] == [None, "7", "25-1", "25-2", "31", "31"]


def test_a_stream_is_utf_8_whose_lines_end_only_at_newlines(scripted):
    whole = b"id: 0\n\n" + event("1", TEXT)
    inside = whole.index("é".encode()) + 1
    large = "x" * 1_000_000  # line readers have limits, such as 64 KiB
    pieces = whole[:inside], lambda: time.sleep(0.1), whole[inside:] + event("2", large)
    db, _ = scripted(stream(*pieces, HOLD))
    assert [one["data"] for one in db.start("subscribe", topic="t").take(2)] == [TEXT, large]


def test_streams_end_with_an_error_when_their_token_is_revoked(db, proxy, three, token):
    streams = [db.start("subscribe", topic="t"), db.start("watch", prefix="")]
    proxy.wait_for_stream(2)
    with contextlib.closing(three.nodes[0].root()) as root:
        expect(root.revoke_key(token), 200)
    for one in streams:
        one.error("AuthenticationFailed")
    db.fails("mirror", "AuthenticationFailed", prefix="")


# ---- watchers and mirrors


def test_a_watcher_gets_the_state_and_then_each_change(db, api, proxy):
    expect(api.set("cfg/a", "1"), 200)
    watch = db.start("watch", prefix="cfg/")
    assert watch.take(2) == [{"reset": True}, {"key": "cfg/a", "value": "1"}]
    db("set", key="other", value="unseen")
    db("set", key="cfg/b", value=b"\xff")
    assert watch.next() == {"key": "cfg/b", "value": b"\xff"}
    proxy.cut()
    expect(api.delete("cfg/a"), 200)
    proxy.heal()
    assert watch.next() == {"key": "cfg/a", "deleted": True}


def test_a_watcher_of_one_key_sees_no_longer_ones(db, api):
    expect(api.batchset([("a", "1"), ("ab", "1")]), 200)
    watch = db.start("watch", prefix="a", exact=True)
    assert watch.take(2) == [{"reset": True}, {"key": "a", "value": "1"}]
    expect(api.batchset([("ab", "2")]), 200)
    expect(api.delete("a"), 200)
    assert watch.next() == {"key": "a", "deleted": True}


def test_a_mirror_equals_the_database_also_after_a_reset(db, api, proxy):
    expect(api.batchset([(f"cfg/{number}", TEXT * 50) for number in range(1000)]), 200)
    mirror = db.open("mirror", prefix="cfg/")
    assert mirror("mirror.read") == reading.values(api, "cfg/")

    for number in range(2):
        proxy.cut()
        expect(api.delete(f"cfg/{number}"), 200)
        expect(api.batchset([("cfg/new", str(number)), ("other", "x")]), 200)
        proxy.heal()
        wait_equal(mirror, reading.values(api, "cfg/"))
        proxy.change_request = without_cursor  # as if the node had dropped those changes

    mirror("mirror.close")
    until(lambda: not proxy.under_way, "its stream has ended")


def test_a_mirror_shows_a_new_state_only_when_that_is_whole(scripted):
    sent, checked = threading.Event(), threading.Event()
    db, server = scripted(
        stream(frame("", reset=True, changes=changes(a="1", b="1")), frame(5, index=5, changes=[])),
        stream(b"id: 5\n\n", frame("", reset=True, changes=changes(a="2", half="2"))),
        stream(
            frame("", reset=True, changes=changes(a="3")),
            sent.set,
            checked.wait,
            frame("", changes=changes(c="3")),
            frame(9, index=9, changes=[]),
            HOLD,
        ),
    )
    try:
        mirror = db.open("mirror", prefix="")
        assert sent.wait(PATIENCE)
        assert mirror("mirror.read") == {"a": "1", "b": "1"}
    finally:
        checked.set()
    wait_equal(mirror, {"a": "3", "c": "3"})
    assert cursors(server)[:3] == [None, "5", None]


@pytest.mark.expiry
def test_a_mirror_of_the_cache_forgets_what_expires(db, api):
    expect(api.cache_set("up/a", "1", 600), 200)
    expect(api.cache_set("up/b", "2", 600), 200)
    mirror = db.open("mirror", prefix="up/", of="cache")
    assert mirror("mirror.read") == {"up/a": "1", "up/b": "2"}
    expect(api.cache_set("up/b", "2", 0.1), 200)
    wait_equal(mirror, {"up/a": "1"})


def test_a_mirror_reports_only_what_differs_and_knows_whether_it_is_connected(db, api, proxy):
    def wait_for(**wanted):
        until(lambda: wanted.items() <= mirror("mirror.state").items(), f"{wanted}", PATIENCE, 0.02)

    def renew_and_change(value):
        before = mirror("mirror.state")["changes"]
        for _ in range(3):
            expect(api.cache_set("up/a", "1", 600), 200)
            db("get", key="k")  # so that the mirror gets each write by itself
        expect(api.cache_set("up/b", value, 600), 200)
        wait_equal(mirror, {"up/a": "1", "up/b": value})
        wait_for(changes=before + 1, connected=True)
        return before + 1

    expect(api.cache_set("up/a", "1", 600), 200)
    mirror = db.open("mirror", prefix="up/", of="cache")
    assert mirror("mirror.state")["connected"] is True
    changes = renew_and_change("1")
    proxy.cut()
    wait_for(connected=False)
    proxy.change_request = without_cursor  # the same state comes again
    proxy.heal()
    wait_for(connected=True)
    assert renew_and_change("2") == changes + 1
    mirror("mirror.close")
    wait_for(connected=False)


# ---- a frozen node
