"""Values, cache, counters, transactions, blobs and administration, without faults."""

import base64
import gzip
import hashlib
import json
import random
import urllib.request

import pytest

from fake_server import NO_LEADER
from harness.client import expect
from harness.wait import until

from . import reading
from .proxy import cut_answer, drop_answer, format_head, has, is_any, reply

AWKWARD_KEYS = ["a b+c&d=e", "a/../b", "./c", "//", "100%2F?#", "é\u2028😀", 'quote"\\', "a\nb"]
AWKWARD_VALUES = ["", "\ufeffmark", "é\u2028😀\r\n\0", "null", bytes(range(256)), b"\xed\xa0\x80"]


def pairs(entries):
    return [(entry["key"], entry["value"]) for entry in entries]


def test_values(db, api):
    assert db("get", key="a") is None
    db("set", key="a", value="1")
    entry = db("get", key="a")
    assert (entry["key"], entry["value"], entry["index"]) == ("a", "1", api.get("a").index)

    db.fails("create", "Conflict", key="a", value="2")
    db.fails("cas", "Conflict", key="a", old="0", value="2")
    db.fails("cas", "Conflict", key="missing", old="", value="2")
    db("create", key="b", value="new")
    db("cas", key="a", old="1", value="2")
    db("append", key="a", value="3")
    assert reading.values(api) == {"a": "23", "b": "new"}

    db("delete", key="a")
    db("delete", key="a")
    assert reading.values(api) == {"b": "new"}


def test_a_conflict_has_its_reason(db):
    db("set", key="a", value="1")
    assert db.fails("create", "Conflict", key="a", value="2").reason == "exists"


@pytest.mark.parametrize("of", ["", "cache."])
def test_set_and_delete_take_conditions(db, api, of):
    set_, delete, binary = f"{of}set", f"{of}delete", b"\xff"
    db.fails(set_, "Conflict", key="k", value="1", exists=True)
    index = db(set_, key="k", value=binary, exists=False)
    held, lost = db.open("lock", key="held", ttl=600), db.open("lock", key="lost", ttl=600)
    lost("lock.release")
    refused = [{"exists": False}, {"old_value": ""}, {"exists": True, "old_value": "other"}]
    for op, arguments in ((set_, {"key": "k", "value": "2"}), (delete, {"key": "k"})):
        for conditions in refused + ([] if of else [{"index": index - 1}]):
            db.fails(op, "Conflict", **arguments, **conditions)
        db.fails(op, "LockLost", lock=lost, **arguments)
    assert db(f"{of}get", key="k")["value"] == binary

    index = db(set_, key="k", value="2", old_value=binary, lock=held)
    db(delete, key="k", **({"old_value": "2"} if of else {"index": index}))
    assert db(f"{of}get", key="k") is None


def test_a_transaction_needs_a_call(db):
    db.fails("tx", "BadRequest", calls=[])


def test_a_write_returns_its_index(db):
    first = db("cache.set", key="a", value="1")
    for op in ("set", "append"):
        assert first < db(op, key="a", value="1") == db("get", key="a")["index"]


def test_lists_and_deletes_of_a_prefix_hide_their_pages(db, api):
    many = [(f"many/{number:04}", str(number)) for number in range(5100)]
    for begin in range(0, len(many), 1000):
        expect(api.batchset(many[begin : begin + 1000]), 200)
    expect(api.set("other", "stays"), 200)

    assert pairs(db("list", prefix="many/")) == many
    assert pairs(db("list", prefix="many/", reverse=True, limit=1001)) == many[:-1002:-1]
    assert not db("list", prefix="none/")
    assert db("delete_prefix", prefix="many/") == len(many)
    assert pairs(db("list", prefix="")) == [("other", "stays")]


@pytest.mark.parametrize("of", ["", "cache.", "counters."])
def test_ranges_and_reads_of_many_keys(db, proxy, of):
    most = str(2**63 - 1)
    write = {
        "": {"op": "set", "value": most},
        "cache.": {"op": "cache_set", "value": most, "ttl": 600},
        "counters.": {"op": "add", "amount": most},
    }[of]
    index = db("tx", calls=[write | {"key": key} for key in ("a", "b", "c é", "d")])["index"]
    for options, keys in (
        ({"start": "b"}, ["b", "c é", "d"]),
        ({"end": "c é"}, ["a", "b"]),
        ({"start": "b", "end": "d", "reverse": True}, ["c é", "b"]),
        ({"limit": 1}, ["a"]),
    ):
        entries = db(f"{of}list", prefix="", **options)
        assert pairs(entries) == [(key, most) for key in keys]
    assert 300 < entries[0]["ttl"] <= 600 if of == "cache." else entries[0]["index"] == index

    proxy.on(has("/batchget"), drop_answer)  # a POST, but one that is safe to repeat
    found, missing = db(f"{of}get_many", keys=["d", "none"])
    assert pairs([found]) == [("d", most)]
    assert missing["value"] == "0" if of == "counters." else missing is None
    assert db(f"{of}get_many", keys=[]) == []
    assert db(f"{of}delete_prefix", prefix="c") == 1
    db.fails(f"{of}delete_prefix", "BadRequest", prefix="")
    assert db(f"{of}delete_prefix", prefix="", all=True) == 3


def test_keys_stay_as_they_are(db, api):
    for key in AWKWARD_KEYS:
        db("set", key=key, value=key)
        assert db("get", key=key)["value"] == key
        assert pairs(db("list", prefix=key)) == [(key, key)]
    assert reading.values(api) == {key: key for key in AWKWARD_KEYS}


@pytest.mark.parametrize("fault", ["other type", "no headers", "compressed", "cut", "older node"])
def test_a_raw_read_never_returns_another_value(connect, proxy, fault):
    db = connect(endpoints=proxy.urls[:1])  # on a busy machine, a read might move
    value = '{"data":"other","index":1}'.ljust(2000)
    index = db("set", key="k", value=value)
    body, headers = value.encode(), {"content-type": "application/json"}
    raw = {"content-type": "application/octet-stream", "insi-index": index}
    body, headers = {
        "other type": (body, raw | headers),
        "no headers": (body, headers),
        "compressed": (gzip.compress(body), raw | {"content-encoding": "gzip"}),
        "cut": (body[:9], raw),
        "older node": (json.dumps({"data": value, "index": index}).encode(), headers),
    }[fault]

    async def respond(connection, request) -> None:
        length = "" if fault == "cut" else f"content-length: {len(body)}\r\n"
        head = format_head("HTTP/1.1 200 OK", headers, f"{length}connection: close")
        connection.writer.write(head + body)
        connection.writer.close()

    raw_reads = proxy.always(lambda request: "raw" in request.query, respond)
    as_json = db("get", key="k")
    assert db("get", key="k") == db("get", key="k") == as_json
    assert raw_reads.used == (2 if fault == "other type" else 1)


def test_any_bytes_come_back_from_everywhere(db, api):
    jobs = db.open("queue", name="jobs")
    for value in AWKWARD_VALUES:
        db("set", key="k", value=value)
        stored = api.get("k").json
        assert (base64.b64decode if "encoding" in stored else str)(stored["data"]) == value
        assert db("get", key="k")["value"] == value
        assert pairs(db("list", prefix="k")) == [("k", value)]
        db("cache.set", key="k", value=value, ttl=60)
        assert db("cache.get", key="k")["value"] == value
        assert pairs(db("cache.list", prefix="k")) == [("k", value)]
        jobs("queue.push", value=value)
        assert jobs("queue.pop")["value"] == value
        calls = [{"op": "set", "key": "t", "value": value}, {"op": "get", "key": "t"}]
        assert pairs(db("tx", calls=calls)["reads"]) == [("t", value)]


@pytest.mark.parametrize("of", ["", "cache."])
def test_cas_compares_text_with_bytes(db, of):
    """One `encoding` stands for both of its values."""
    db(f"{of}set", key="k", value="text")
    db(f"{of}cas", key="k", old="text", value=b"\xff")
    db(f"{of}cas", key="k", old=b"\xff", value="é")
    db(f"{of}cas", key="k", old="é".encode(), value="done")
    assert db(f"{of}get", key="k")["value"] == "done"


def test_update_begins_again_when_the_key_was_written_meanwhile(db, api):
    update = db.start("update", key="k")
    # The second write keeps the value, and changes only the index.
    for seen, meanwhile in ((None, "1"), ("1", "1")):
        ask = update.next()
        assert ask.value == seen
        expect(api.set("k", meanwhile), 200)
        ask.answer(value="stale")
    update.next().answer(value="2")
    update.result()

    update = db.start("update", key="k")
    update.next().answer(value="3", fail="no way")
    assert "no way" in update.error().message
    assert reading.values(api) == {"k": "2"}


@pytest.mark.expiry
def test_cache(db, api):
    assert db("cache.get", key="a") is None
    assert db("cache.touch", key="a", ttl=60) is False
    db("cache.set", key="a", value="1", ttl=100)
    assert 50 < db("cache.get", key="a")["ttl"] <= 100
    assert db("cache.touch", key="a", ttl=1000) is True
    assert api.cache_get("a").json["ttl"] > 900

    db.fails("cache.create", "Conflict", key="a", value="2", ttl=60)
    db.fails("cache.cas", "Conflict", key="a", old="0", value="2", ttl=60)
    db("cache.cas", key="a", old="1", value="2", ttl=60)
    assert db("cache.add", key="a", amount="40") == "42"
    assert db("cache.add", key="b/1", amount=str(2**53 + 1), ttl=60) == str(2**53 + 1)
    db("cache.create", key="b/2", value="x")
    assert db("get", key="a") is None

    assert db("cache.delete_prefix", prefix="b/") == 2
    assert pairs(db("cache.list", prefix="")) == [("a", "42")]
    db("cache.delete", key="a")
    expect(api.cache_get("a"), 404)
    db("cache.set", key="brief", value="x", ttl=0.05)
    until(lambda: db("cache.get", key="brief") is None, "the entry has expired")


def test_counters_are_exact_in_64_bits(db, api):
    most = 2**63 - 1
    assert db("counter.get", key="n") == "0"
    db.fails("counter.take", "Insufficient", key="n", amount="1")
    assert db("counter.add", key="n", amount=str(2**53 + 1)) == str(2**53 + 1)
    db("counter.set", key="n", amount=str(most))
    assert db("counter.get", key="n") == str(most)
    db.fails("counter.add", "Overflow", key="n", amount="1")
    assert db("counter.take", key="n", amount=str(most - 2)) == "2"
    db.fails("counter.take", "Insufficient", key="n", amount="3")
    assert reading.counter(api, "n") == 2
    db("counter.delete", key="n")
    assert api.atomic_iterate().data == []


def test_a_transaction_has_every_call(db, api, proxy):
    expect(api.batchset([("old", "x"), ("swapped", "1"), ("read", "r")]), 200)
    expect(api.cache_set("stale", "x"), 200)
    jobs = db.open("queue", name="jobs")
    jobs("queue.push", value="first")
    events = db.start("subscribe", topic="news")
    proxy.wait_for_stream()
    calls = [
        {"op": "check", "key": "read", "entry": db.open("get", key="read")},
        {"op": "check", "key": "none", "entry": db.open("get", key="none")},
        {"op": "holds", "lock": db.open("lock", key="lock")},
        {"op": "ack", "job": jobs.open("queue.pop")},
        {"op": "get", "key": "none"},
        {"op": "set", "key": "a", "value": "1"},
        {"op": "append", "key": "a", "value": "2"},
        {"op": "get", "key": "a"},
        {"op": "create", "key": "b", "value": "new"},
        {"op": "cas", "key": "swapped", "old": "1", "value": "2"},
        {"op": "delete", "key": "old"},
        {"op": "add", "key": "n", "amount": str(2**62 + 5)},
        {"op": "take", "key": "n", "amount": "2"},
        {"op": "cache_set", "key": "fresh", "value": "y", "ttl": 60},
        {"op": "cache_delete", "key": "stale"},
        {"op": "push", "queue": jobs, "value": "later", "delay": 600},
        {"op": "push", "queue": db.open("queue", name="unused"), "value": "now"},
        {"op": "publish", "topic": "news", "data": {"n": 9}},
        {"op": "call", "path": "/bump", "body": {"key": "bumped", "value": 7}},
        {"op": "call", "path": "/atomic/get", "body": {"key": "missing"}},  # its result is null
    ]
    done = db("tx", calls=calls)

    assert done["index"] == api.get("a").index
    assert [entry and entry["value"] for entry in done["reads"]] == [None, "12"]
    expected = {"a": "12", "b": "new", "bumped": "7", "read": "r", "swapped": "2"}
    assert reading.values(api) == expected
    assert reading.counter(api, "n") == 2**62 + 3
    assert api.get_path("/cache/iterate/prefix").data == ["fresh"]
    assert (reading.items(api, "jobs"), reading.items(api, "unused")) == ((0, 0, 1), (1, 0, 0))
    assert events.next()["data"] == {"n": 9}


def test_a_transaction_reads_counters_deletes_a_prefix_and_touches(db, api):
    expect(api.batchset([("old/1", "x"), ("old/2", "x"), ("other", "x")]), 200)
    expect(api.cache_set("k", "x", ttl=100), 200)
    calls = [
        {"op": "counter_get", "key": "n"},
        {"op": "add", "key": "n", "amount": str(2**53 + 1)},
        {"op": "counter_get", "key": "n"},
        {"op": "delete_prefix", "prefix": "old/"},
        {"op": "cache_touch", "key": "k", "ttl": 1000},
    ]
    assert db("tx", calls=calls)["numbers"] == ["0", str(2**53 + 1)]
    assert reading.values(api) == {"other": "x"}
    assert api.cache_get("k").json["ttl"] > 100


def test_a_refused_transaction_names_its_call_and_writes_nothing(db, api):
    expect(api.set("k", "1"), 200)
    stale, absent = db.open("get", key="k"), db.open("get", key="new")
    expect(api.batchset([("k", "1"), ("new", "1")]), 200)
    released = db.open("lock", key="lock")
    released("lock.release")
    before = [
        {"op": "push", "queue": db.open("queue", name="jobs"), "value": "x"},
        {"op": "create", "key": "written", "value": "x"},
        {"op": "add", "key": "stock", "amount": "1"},
        {"op": "take", "key": "stock", "amount": "1"},
    ]
    for refused, error_type in (
        ({"op": "take", "key": "stock", "amount": "1"}, "Insufficient"),
        ({"op": "create", "key": "k", "value": "2"}, "Conflict"),
        ({"op": "cas", "key": "k", "old": "0", "value": "2"}, "Conflict"),
        ({"op": "check", "key": "k", "entry": stale}, "Conflict"),
        ({"op": "check", "key": "new", "entry": absent}, "Conflict"),
        ({"op": "holds", "lock": released}, "LockLost"),
    ):
        calls = [*before, refused, {"op": "delete", "key": "k"}]
        assert db.fails("tx", error_type, calls=calls).call == len(before), refused
    assert reading.values(api) == {"k": "1", "new": "1"}


def test_sold_out_does_not_stay_after_a_restock(db, api):
    """The cluster replays a refusal to the same idempotency key."""
    order = [
        {"op": "create", "key": "order:9", "value": "x"},
        {"op": "take", "key": "stock", "amount": "1"},
    ]
    db.fails("tx", "Insufficient", calls=order)
    db("counter.add", key="stock", amount="1")
    db("tx", calls=order)
    assert reading.values(api) == {"order:9": "x"}


def test_each_request_is_strict_and_own_bodies_have_no_nulls(db, proxy):
    db("cache.set", key="k", value="1")
    db("cache.add", key="k", amount="1")
    db.open("lock", key="k")("lock.release")
    jobs = db.open("queue", name="jobs")
    jobs("queue.push", value="x")
    jobs.open("queue.pop")("job.nack")
    db("tx", calls=[{"op": "cache_set", "key": "k", "value": "1"}])
    assert not proxy.seen(lambda request: b"null" in request.body)

    db.fails("call", "BadRequest", path="/set", body={"key": "k", "value": "1", "remark": 1})
    index = db("call", path="/set", body={"key": "k", "value": "1"})["index"]
    assert db("call", path="/get?key=k") == {"data": "1", "index": index}
    db.fails("call", "NotFound", path="/get?key=missing")
    db("list", prefix="")
    db("blobs.stat", key="k")
    db.open("mirror", prefix="")
    assert {request.headers.get("prefer") for request in proxy.seen(is_any)} == {"handling=strict"}


def test_blobs(db, api, tmp_path):
    content = random.randbytes(3_000_001)
    source, copy = tmp_path / "source", tmp_path / "copy"
    source.write_bytes(content)
    assert db("blobs.stat", key="a/b") is None
    assert db("blobs.get", key="a/b", file=str(copy)) is None

    db("blobs.put", key="a/b", file=str(source), content_type="image/png", if_absent=True)
    assert api.blob("GET", "a/b").body == content
    download = db("blobs.get", key="a/b", file=str(copy))
    assert copy.read_bytes() == content
    described = db("blobs.stat", key="a/b")
    expected = {"key": "a/b", "size": len(content), "content_type": "image/png"}
    assert expected.items() <= described.items()
    assert (download["size"], download["index"]) == (len(content), described["index"])
    assert db("blobs.list", prefix="a/") == [described]

    source.write_bytes(b"")
    db.fails("blobs.put", "PreconditionFailed", key="a/b", file=str(source), if_absent=True)
    db("blobs.put", key="a/b", file=str(source))
    replaced = db("blobs.stat", key="a/b")
    assert replaced["size"] == 0
    db.fails("blobs.delete", "PreconditionFailed", key="a/b", if_index=described["index"])
    db("blobs.delete", key="a/b", if_index=replaced["index"])
    db("blobs.put", key="a/b", file=str(source))
    db("blobs.delete", key="a/b")
    expect(api.blob("GET", "a/b"), 404)


def test_a_longer_name_does_not_stand_for_a_missing_one(db, api, proxy):
    """The libraries look a blob or a queue up in a list, with its name as the prefix."""
    expect(api.blob("PUT", "photo2", b"x"), 200)
    assert db("blobs.stat", key="photo") is None

    expect(api.queue_new("jobs2", lease=700), 200)
    assert db.open("queue", name="jobs")("queue.pop") is None
    assert {one.json["lease"] for one in proxy.requests if one.call == "/queue/pop"} == {30}


def test_a_blob_has_a_digest_headers_parts_and_an_address(db, proxy, token, tmp_path):
    key, content = "a/../é ?.txt", random.randbytes(1000)
    source, copy = tmp_path / "source", tmp_path / "copy"
    source.write_bytes(content)
    put = {"key": key, "file": str(source)}
    db.fails("blobs.put", "BadRequest", sha256=hashlib.sha256(b"other").digest(), **put)
    assert "ASCII" in db.fails("blobs.put", content_disposition="é", **put).message
    assert db("blobs.stat", key=key) is None

    stored = {"content_disposition": 'inline; filename="a.txt"', "cache_control": "no-cache"}
    db("blobs.put", sha256=hashlib.sha256(content).digest(), if_absent=True, **put, **stored)
    assert stored.items() <= db("blobs.stat", key=key).items()
    for part, expected in (
        ({"offset": 990}, content[990:]),
        ({"length": 1}, content[:1]),
        ({"offset": 900, "length": 500}, content[900:]),
        ({"offset": 100, "length": 700}, content[100:800]),
    ):
        proxy.on(lambda request: "range" in request.headers, cut_answer, times=len(expected) > 1)
        download = db("blobs.get", key=key, file=str(copy), **part)
        assert (stored | {"size": 1000}).items() <= download.items()
        assert copy.read_bytes() == expected

    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with browser.open(db("blobs.url", key=key, token=token)) as page:
        assert page.read() == content


def test_keys_of_blobs_are_not_taken_for_paths(db, api, tmp_path):
    source, copy = tmp_path / "source", tmp_path / "copy"
    for key in AWKWARD_KEYS:
        source.write_bytes(key.encode())
        db("blobs.put", key=key, file=str(source))
        assert db("blobs.get", key=key, file=str(copy))
        assert copy.read_bytes() == key.encode()
    assert [blob["key"] for blob in api.get_path("/blobs").data] == sorted(AWKWARD_KEYS)


def test_administration(connect, db, three, tmp_path):
    db.fails("admin.cluster", "Forbidden")
    root = connect(token=three.settings.root_token())
    assert root("admin.cluster")["leader"] in three.settings.node_ids()

    reader = root("admin.create_key", name="reader", rights=["read"], prefix="a/")
    as_reader = connect(token=reader["key"])
    assert as_reader("get", key="a/1") is None
    as_reader.fails("get", "Forbidden", key="b")
    as_reader.fails("set", "Forbidden", key="a/1", value="x")

    writer = root("admin.create_key", name="writer")
    root("admin.set_limits", scope=writer["id"], value_bytes=100)
    connect(token=writer["key"]).fails("set", "QuotaExceeded", key="k", value="x" * 100)

    assert {reader["id"], writer["id"]} <= set(root("admin.list_keys"))
    root("admin.revoke_key", id=reader["id"])
    root("admin.delete_key", id=writer["id"], data=True)
    assert not {reader["id"], writer["id"]} & set(root("admin.list_keys"))
    as_reader.fails("get", "AuthenticationFailed", key="a/1")


def test_a_sum_below_0_refuses_a_transaction_unless_it_may_become_0(db):
    db("counter.set", key="ada", amount="3")
    debit, credit = ({"op": "add", "key": key} for key in ("ada", "bob"))
    calls = [credit | {"amount": "5"}, debit | {"amount": "-5"}]
    assert db.fails("tx", "Insufficient", calls=calls).call == 1
    db("tx", calls=[debit | {"amount": "-5", "exact": False}])
    assert db("counter.get", key="ada") == db("counter.get", key="bob") == "0"


def test_a_cas_without_a_ttl_keeps_the_expiry(db):
    db("cache.set", key="k", value="1", ttl=9000)
    db("cache.cas", key="k", old="1", value="2")
    assert db("cache.get", key="k")["ttl"] > 8000


@pytest.mark.parametrize("space", ["", "cache."])
def test_stale_reads_need_no_leader(db, proxy, space):
    db(f"{space}set", key="price", value="3")
    proxy.always(lambda request: request.query.get("consistency") != "stale", reply(NO_LEADER))
    gets = [db.start(f"{space}get", key="price", stale=True) for _ in range(20)]
    assert {get.result()["value"] for get in gets} == {"3"}
    assert db(f"{space}get", key="missing", stale=True) is None
    assert db(f"{space}get_many", keys=["price"], stale=True)[0]["value"] == "3"
    assert [entry["key"] for entry in db(f"{space}list", prefix="", stale=True)] == ["price"]
