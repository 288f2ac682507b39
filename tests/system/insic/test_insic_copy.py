"""insic copy. Most tests share a cluster and a rescue node that have the same empty tenants, and
write the past directly to the rescue node."""

import base64
import hashlib
import json
import os
import random
import subprocess
import time
from contextlib import closing, contextmanager
from datetime import datetime
from pathlib import Path

import pytest

from harness import batches, front, journals
from harness.client import expect
from harness.cluster import Cluster
from harness.rescue import rescue_node
from harness.restoring import back_up
from harness.terminal import on_a_terminal
from harness.wait import until
from harness.waiting_jobs import DAY, begin, pause, record, send, signal, step
from insic_tool import INSIC

TENANTS = 34
STATES = "leased", "ready", "delayed", "blocked"


class Pair:
    """A tenant on both sides. past, now: its clients there. past_root, root: those of root."""

    def __init__(self, cluster, rescue, token, insic):
        self.cluster, self.rescue, self.token, self.insic = cluster, rescue, token, insic
        self.past, self.past_root = rescue.nodes[0].client(token), rescue.nodes[0].root()
        self.now, self.root = cluster.nodes[0].client(token), cluster.nodes[0].root()
        self.scope = ok(self.past.get_path("/limits"))["scope"]

    def words(self, *words):
        scope = [] if words[0] == "tenant" else ["--scope", self.scope]
        sides = ["--config", self.cluster.config_path, "--from", self.rescue.config_path]
        return ["--root", "--timeout", "40s", "copy", *words[:2], *scope, *sides, *words[2:]]

    def run(self, *words):
        return self.insic(*self.words(*words))

    def copy(self, *words, is_whole=True):
        """{kind: (copied, overwritten, kept)}, for the kinds that it has found."""
        run = self.run(*words, "-o", "json")
        assert run.status == int(not is_whole), run.error
        assert is_whole or "the copy has ended, but" in run.error
        counts = {kind: row for kind, row in json.loads(run.out).items() if isinstance(row, dict)}
        return {kind: tuple(row.values()) for kind, row in counts.items() if any(row.values())}

    def limit(self, **limits):
        ok(self.root.post("/admin/limits", {"scope": self.scope, **limits}))

    def delete(self):
        ok(self.root.post("/admin/api/delete", {"scope": self.scope, "data": True}))

    def close(self):
        for client in self.past, self.past_root, self.now, self.root:
            client.close()


def ok(answer):
    return expect(answer, 200).json


@contextmanager
def rescue_from_backup(cluster):
    backup = Path(cluster.scratch.file("backup"))
    backup.write_bytes(back_up(cluster.nodes[0]))
    with rescue_node(cluster, backup) as rescue:
        yield rescue


@pytest.fixture(scope="module")
def copy_sides():
    cluster = Cluster(1)
    try:
        cluster.start()
        tokens = [cluster.create_key(f"tenant {number}") for number in range(TENANTS)]
        with rescue_from_backup(cluster) as rescue:
            yield cluster, rescue, tokens
    finally:
        problems = cluster.finish(name="copy")
    assert problems == []


@pytest.fixture
def pair(copy_sides, insic):
    cluster, rescue, tokens = copy_sides
    with closing(Pair(cluster, rescue, tokens.pop(), insic)) as made:
        yield made


def encoded(content):
    return {"value": base64.b64encode(content).decode(), "encoding": "base64"}


def push_all(client, queue, jobs):
    calls = [{"call": "/queue/push", "key": queue, **job} for job in jobs]
    for first in range(0, len(calls), 1000):
        ok(client.post("/transaction", {"do": calls[first : first + 1000]}))


def values_of(client, queue, state="ready"):
    return [job["value"] for job in client.all_items(queue, state=state)]


def queues(client):
    """Their settings."""
    changing = {*STATES, "length", "oldest", "oldest_blocked", "dead_length"}
    changing |= {"pushed", "completed", "failed", "last_completed", "run_seconds", "timed_runs"}
    rows = ok(client.get_path("/queue/list"))["data"]
    return [{name: row[name] for name in row.keys() - changing} for row in rows]


def blobs(client):
    rows = ok(client.get_path("/blobs"))["data"]
    return [
        row | {"index": hashlib.sha256(client.blob("GET", row["key"]).body).digest()}
        for row in rows
    ]


def api_keys(root):
    return ok(root.get_path("/admin/api/list", hashes="true"))["data"]


@pytest.mark.extra
def test_keys_of_every_form_return_and_newer_ones_stay(pair):
    past, now = pair.past, pair.now
    for first in range(0, 2500, 500):
        ok(past.batchset([(f"k/{number:04}", "old") for number in range(first, first + 500)]))
    contents = {"k/binary": os.urandom(4 << 20), "k/escapes": b"\0" * 1_500_000, "k/é &+": b""}
    for key, content in contents.items():
        ok(past.post("/set", {"key": key, **encoded(content)}))
    ok(past.set("other", "old"))
    for key, value in ("k/largest", 2**63 - 1), ("k/zero", 0), ("k/newer", 1):
        ok(past.post("/atomic/new", {"key": key, "value": value}))
    headers = {"Content_Disposition": 'attachment; filename="a"', "Cache_Control": "max-age=9"}
    ok(past.blob("PUT", "k/a b/../large", os.urandom(5 << 20), Content_Type="image/png", **headers))
    ok(past.blob("PUT", "k/empty", b""))
    ok(past.blob("PUT", "k/latin", b"x", Content_Disposition="é" * 255))
    newer = [(f"k/{number:04}{end}", "new") for number in range(0, 2500, 5) for end in ("", "+")]
    ok(now.batchset(newer))
    ok(now.atomic_add("k/newer", 5))

    counts = {"values": (2003, 0, 500), "counters": (2, 0, 1), "blobs": (3, 0, 0)}
    assert pair.copy("keys", "k/", "--dry-run") == counts
    assert len(now.iterate_all()) == len(newer) and blobs(now) == []
    assert pair.copy("keys", "k/", is_whole=False) == counts
    assert pair.copy("keys", "k/", is_whole=False) == {
        kind: (0, 0, sum(row)) for kind, row in counts.items()
    }

    found = {row["key"]: row["value"] for row in now.iterate_all(to="k/a", values="true")}
    assert found == {f"k/{number:04}": "old" for number in range(2500)} | dict(newer)
    assert {key: now.get(key, raw="true").body for key in contents} == contents
    assert now.get("other").status == 404
    counters = ok(now.atomic_iterate(values="true"))["data"]
    assert [row["value"] for row in counters] == [2**63 - 1, 5, 0]
    assert blobs(now) == blobs(past)
    assert "insic copy" not in [row["key_name"] for row in api_keys(pair.root)]


def test_only_keys_below_the_index_are_overwritten(pair):
    def write(client, key, number):
        ok(client.set(key, str(number)))
        ok(client.post("/atomic/new", {"key": key, "value": number, "overwrite": True}))
        return ok(client.blob("PUT", key, b"%d" % number))["index"]

    def read(key):
        blob = pair.now.blob("GET", key).body
        return {int(pair.now.get(key).data), ok(pair.now.atomic_get(key))["value"], int(blob)}

    for key in "bad", "lost", "repaired":
        write(pair.past, key, 1)
    while write(pair.now, "bad", 2) < write(pair.past, "bad", 1) + 10:
        ok(pair.now.set("bad", "2"))  # until the indexes of both sides differ
    end = write(pair.now, "repaired", 2) + 1
    write(pair.now, "repaired", 3)
    for counts, flags in ((1, 1, 1), ["--dry-run"]), ((1, 1, 1), []), ((0, 0, 3), []):
        found = pair.copy("keys", "", "--overwrite-before", str(end), *flags, is_whole=bool(flags))
        assert found == dict.fromkeys(["values", "counters", "blobs"], counts)
    assert [read(key) for key in ("bad", "lost", "repaired")] == [{1}, {1}, {3}]


def test_only_keys_that_differ_are_named_with_both_values(pair):
    for client, text in (pair.past, "a"), (pair.now, "b"):
        ok(client.batchset([(f"v{number:02}", text + "é" * 50) for number in range(25)]))
        ok(client.post("/set", {"key": "binary", **encoded(b"\xff" + text.encode())}))
        ok(client.atomic_add("counter", ord(text)))
        ok(client.set("same", "x"))
        ok(client.blob("PUT", "same", b"x"))
        ok(client.set("q/copied", json.dumps({"before": ord(text), "jobs": 1})))
    index = ok(pair.past.blob("PUT", "blob", b"a"))["index"]
    until(lambda: ok(pair.now.blob("PUT", "blob", b"b"))["index"] != index, "the indexes differ")
    ok(pair.past.post("/cache/set", {"key": "session", "value": "ada", "ttl": 9999}))

    run = pair.run("keys", "", "--exit-codes")
    lines = run.text.splitlines()
    assert run.status == 3 and "The state before index" in run.error
    assert lines[0] == "kept: value 'binary': old 2 bytes, present 2 bytes"
    assert lines[1] == f"kept: value 'v00': old 'a{'é' * 29}'..., present 'b{'é' * 29}'..."
    assert lines[20] == "kept: 8 more; -o json shows all"
    assert "28 kept keys differ" in run.error and "1 cache entry is missing" in run.error
    assert cache_of(pair.now) == {}
    named = json.loads(pair.run("keys", "", "-o", "json").out)["keys"]
    found = {row["key"]: (row["old"], row["present"]) for row in named}
    assert len(found) == 28 and found["v24"][0] == {"value": "a" + "é" * 50}
    assert found["binary"] == (encoded(b"\xffa"), encoded(b"\xffb"))
    assert found["counter"] == ({"value": 97}, {"value": 98})
    assert found["blob"] == ({"bytes": 1}, {"bytes": 1})


def test_a_key_that_a_client_creates_during_the_copy_is_named(pair):
    """insic has listed both keys when it waits for the reader of its output."""
    ok(pair.past.batchset([("a", "old"), ("b", "old")]))
    ok(pair.now.set("a", "x" * 500_000))
    words = pair.words("keys", "", "-o", "json")
    with subprocess.Popen([INSIC, *words], stdout=subprocess.PIPE) as process:
        first = process.stdout.read(1)
        ok(pair.now.set("b", "new"))
        _, late = json.loads(first + process.stdout.read())["keys"]
    assert (late["key"], late["outcome"], late["present"]) == ("b", "kept", {"value": "new"})


def test_a_blob_that_a_client_deletes_during_the_copy_is_named(pair):
    """insic has listed the last blob when the names of the others fill the pipe."""
    for number in range(60):
        for client, content in (pair.past, b"a"), (pair.now, b"bb"):
            ok(client.blob("PUT", f"{number:0200}", content))
    index = ok(pair.past.blob("PUT", "last", b"a"))["index"]
    until(lambda: ok(pair.now.blob("PUT", "last", b"a"))["index"] != index, "the indexes differ")
    words = [INSIC, *pair.words("keys", "", "-o", "json")]
    with subprocess.Popen(words, stdout=subprocess.PIPE, bufsize=0, pipesize=4096) as process:
        first = process.stdout.read(1)
        ok(pair.now.blob("DELETE", "last"))
        late = json.loads(first + process.stdout.read())["keys"][-1]
    assert process.returncode == 1
    assert (late["key"], late["outcome"], late["present"]) == ("last", "kept", None)


def cache_of(client):
    rows = ok(client.get_path("/cache/iterate/prefix", prefix="", details="true"))["data"]
    return {row["key"]: row for row in rows}


@pytest.mark.expiry
def test_a_tenants_cache_returns_until_an_api_key_works(pair):
    for key, ttl in ("session", 9999), ("page", 9999), ("expired", 0.002):
        entry = {"key": key, "ttl": ttl, "evict": key == "page", **encoded(b"\xff")}
        ok(pair.past.post("/cache/set", entry))
    pair.delete()
    assert "cache_entries" not in pair.copy("tenant", pair.scope, "--no-cache")
    run = pair.run("tenant", pair.scope, "--api-keys")
    assert "sessions that have ended" in run.error and "cache_entries: 2 copied" in run.text
    found = cache_of(pair.now)
    assert {key: row.get("evict") for key, row in found.items()} == {"session": None, "page": True}
    date = datetime.fromisoformat(ok(pair.past_root.get_path("/admin/cluster"))["rescue"]["date"])
    assert found["session"]["ttl"] == pytest.approx(date.timestamp() + 9999 - time.time(), abs=2)
    assert pair.now.get_path("/cache/get", key="session", raw="true").body == b"\xff"
    ok(pair.now.post("/cache/delete", {"key": "session"}))
    run = pair.run("tenant", pair.scope, "--api-keys")
    assert "already works" in run.error and run.error.endswith("1 cache entry is missing\n")
    assert list(cache_of(pair.now)) == ["page"]


@pytest.mark.skipif(not front.HAPROXY, reason="needs HAProxy")
@pytest.mark.parametrize("status", [200, 403, 404])
def test_a_tenant_returns_without_its_cache_if_a_proxy_hides_the_metrics(pair, tmp_path, status):
    ok(pair.past.set("k", "v"))
    ok(pair.past.post("/cache/set", {"key": "session", "value": "v", "ttl": 9999}))
    pair.delete()
    with front.hiding(pair.cluster, tmp_path, "/metrics", status) as url:
        run = pair.run("tenant", pair.scope, "--api-keys", "--endpoint", url)
    assert run.status == 1 and run.error.endswith("1 cache entry is missing\n"), run
    assert "/metrics" in run.error and "Error" not in run.error
    assert ok(pair.now.get("k"))["data"] == "v"


def test_a_tenants_cache_leaves_space_for_others(pair, make_cluster):
    entries = [{"key": f"s{number}", "value": "v" * 100_000} for number in range(12)]
    entries += [{"key": "a page", "value": "v" * 100_000, "evict": True}]
    entries += [{"key": "lasts too long", "value": "", "ttl": 99999}]
    for entry in entries:
        ok(pair.past.post("/cache/set", {"ttl": 9999, **entry}))
    pair.cluster = make_cluster(cache={"maxBytes": "1MiB", "maxTTL": "5h"}).start()
    for flags in [], ["--api-keys"]:
        run = pair.run("tenant", pair.scope, *flags)
        assert run.status == 1 and run.error.endswith("but 7 cache entries are missing\n"), run
    with closing(pair.cluster.nodes[0].client(pair.token)) as moved:
        assert [key[0] for key in cache_of(moved)] == ["s"] * 7


@pytest.mark.extra
def test_jobs_return_in_their_order_with_their_options(pair):
    past, now = pair.past, pair.now
    ok(past.queue_new("q", lease=61.5, max_leased=9, expire_after=9999, order_by_topic=True))
    jobs = [
        {"value": "running", "order_key": "k", "expiry_delay": 900},
        {"value": "blocked", "order_key": "k", "priority": 9},
        {"value": "low", "priority": -3, "unique": "u", "headers": {"trace": "é\n", "x": ""}},
        {"value": "later", "delay": 3600, "order_key": "d"},
        {"value": "soon", "delay": 0.001},
        {"value": "after later", "order_key": "d"},
        encoded(b"\xff"),
    ]
    push_all(past, "q", jobs)
    ok(past.post("/queue/push", {"key": "q", **encoded(b"\1" * 1_500_000)}))
    assert ok(past.pop("q", lease=60))["value"] == "running"

    assert pair.copy("queue", "q", "--dry-run") == {"queues": (1, 0, 0), "jobs": (8, 0, 0)}
    assert queues(now) == []
    assert pair.copy("queue", "q") == {"queues": (1, 0, 0), "jobs": (8, 0, 0)}
    assert queues(now) == queues(past)
    ready = now.all_items("q")
    assert [job["value"][:7] for job in ready] == ["running", "/w==", "\1" * 7, "soon", "low"]
    assert 600 < ready[0]["expiry_delay"] < 901
    assert (ready[1]["encoding"], ready[-1]["priority"], ready[-1]["unique"]) == ("base64", -3, "u")
    assert [job.get("headers") for job in ready] == [None] * 4 + [jobs[2]["headers"]]
    assert values_of(now, "q", "blocked") == ["blocked", "after later"]
    [later] = now.all_items("q", state="delayed")
    assert 3000 < later["due"] < 3600

    ok(now.queue_purge("q"))
    assert pair.copy("queue", "q") == {"queues": (0, 0, 1), "jobs": (0, 0, 8)}
    assert "8 jobs count as kept" in pair.run("queue", "q").error
    ok(now.delete("q/copied"))
    assert pair.copy("queue", "q")["jobs"] == (8, 0, 0)


def journals_of(client, queue, state="ready"):
    found = client.all_items(queue, state=state, journal="true", max_bytes=100)
    return {job.get("value"): job.get("journal") for job in found}


def test_journals_return_and_a_job_with_steps_comes_ready(pair):
    """A signal would not end the delay of a push, and a merge would drop a signal."""
    past, now = pair.past, pair.now
    for client in past, now:
        ok(client.queue_new("q"))
    steps = [step("charge", 'é "\n'), pause("#wait 1 packed")]
    begin(past, "q", "waits", *steps)
    early = [signal("packed", unique="event")]
    later = ok(past.push("q", "later", delay=3600, unique="once"))["job"]
    ok(send(past, "q", later, early[0]))
    ok(past.push("q", "plain"))
    ok(now.push("q", "newer", unique="once"))
    for flags in ["--dry-run"], []:
        run = pair.run("queue", "q", *flags)
        assert run.status == 0 and run.error.count("signals to the old ids") == 1, run
    assert journals_of(now, "q") == {"newer": None, "plain": None, "waits": steps}
    assert journals_of(now, "q", "delayed") == {"later": early}
    [waits] = [job for job in now.all_items("q") if job["value"] == "waits"]
    assert DAY - 600 < waits["expiry_delay"] <= DAY, "it must not expire before it would have woken"


def test_messages_and_sealed_steps_return_and_lost_children_fail_the_copy(pair):
    past = pair.past
    ok(past.queue_new("q"))
    message = {"key": "q", "order_key": "7", "start": "cart"} | signal("add")
    job = ok(past.post("/queue/signal", message))["job"]
    steps = [step(f"step {number}", "r" * 20_000) for number in range(15)]
    record(past, ok(past.pop("q", lease=600)), *steps)
    batches.begin(past, "b", "q", parent=job)
    batches.push_parts(past, "q", "b", ["child"])
    assert "2 jobs have lost their batches" in pair.run("queue", "q").error
    journal = [signal("add") | {"start": True}, *steps]
    assert journals_of(pair.now, "q") == {"cart": journal, "child": None}


@pytest.mark.parametrize(
    "first", [{"value": "cart"}, {"value": ""}, {"value": "/w==", "encoding": "base64"}]
)
def test_a_late_message_restarts_a_copied_job_with_its_first_value(pair, first):
    past, now = pair.past, pair.now
    ok(past.queue_new("q"))
    ok(past.post("/queue/push", {"key": "q", "order_key": "7"} | first))
    ok(journals.ack(past, ok(past.pop("q", lease=600)), restart="full cart"))
    pair.copy("queue", "q")
    lease = ok(now.pop("q", lease=600))
    assert lease["value"] == "full cart"
    ok(journals.signal_by_key(now, "7", start="cart"))
    ok(journals.ack(now, lease))
    assert first.items() <= ok(now.pop("q", lease=600)).items()


def test_a_cancel_removes_only_the_copies_of_jobs_that_have_never_run(pair):
    """The others may have begun a step, which their handler must undo."""
    past, now = pair.past, pair.now
    ok(past.queue_new("q"))
    for value, fields in {"leased": None, "failed": {}, "postponed": {"counts": False}}.items():
        ok(past.push("q", value))
        lease = ok(past.pop("q", lease=600))
        if fields is not None:
            ok(past.nack("q", lease["id"], delay=600, **fields))
    ok(past.push("q", "ready"))
    ok(past.push("q", "delayed", delay=600))
    pair.copy("queue", "q")
    removed = {}
    for job in now.all_items("q") + now.all_items("q", state="delayed"):
        cancel = {"key": "q", "job": job["job"], "remove_unstarted": True} | signal("#cancel")
        removed[job["value"]] = ok(now.post("/queue/signal", cancel)).get("removed", 0)
    assert removed == {"leased": 0, "failed": 0, "postponed": 0, "ready": 1, "delayed": 1}


@pytest.mark.extra
def test_journals_at_their_limits_return(pair):
    """So do many short ones, whose entries exceed the JSON values of one request."""
    entries = [signal("s", 1, unique=str(number)) for number in range(5000)]
    long = [step(f"{number:04}", "r" * 806) for number in range(5000)]
    spare = (4 << 20) - len(json.dumps(long, separators=(",", ":"))) + 1
    long[0] = step("0000", "r" * (806 + spare))
    ok(pair.past.queue_new("q"))
    entries += [step(str(number), 1) for number in range(50_000)]
    ok(pair.past.push("q", "entries", journal=entries))
    job = ok(pair.past.push("q", "v" * 3_000_000, journal=long))["job"]
    assert pair.past.queue_items("q", job=job, values="false").data[0]["journal_bytes"] == 4 << 20
    short = [step(name, 1) for name in "abcdefghijklmnopqrstuvwxyz"]
    for number in range(0, 1000, 100):
        push_all(pair.past, "q", [{"value": str(number + n), "journal": short} for n in range(100)])
    assert pair.copy("queue", "q")["jobs"] == (1002, 0, 0)
    assert journals_of(pair.now, "q") == journals_of(pair.past, "q")


@pytest.mark.extra
def test_a_job_that_exceeds_one_request_stops_the_copy_until_the_limit_is_raised(
    pair, make_cluster
):
    entry = step("charge", "r" * ((4 << 20) - 100))
    ok(pair.past.queue_new("q"))
    job = ok(pair.past.push("q", "v" * (4 << 20)))["job"]
    ok(send(pair.past, "q", job, signal("packed")))
    record(pair.past, ok(pair.past.pop("q", lease=600)), entry)
    run = pair.run("queue", "q")
    assert run.status == 1 and f"job {job} of queue 'q' needs a request of" in run.error, run
    assert queues(pair.now) == []
    pair.cluster = make_cluster(limits={"maxBody": "9MiB"}).start()
    assert pair.copy("tenant", pair.scope, "--api-keys")["jobs"] == (1, 0, 0)
    with closing(pair.cluster.nodes[0].client(pair.token)) as moved:
        assert journals_of(moved, "q") == {None: [signal("packed"), entry]}


def test_keep_runs_returns_without_the_runs(pair):
    ok(pair.past.queue_new("q", keep_runs=3600))
    ok(pair.past.push("q", "done"))
    ok(pair.past.pop("q"))
    assert len(pair.past.get_path("/queue/runs", key="q").data) == 1
    assert pair.run("queue", "q").status == 0
    assert [queue["keep_runs"] for queue in queues(pair.now)] == [3600]
    assert pair.now.get_path("/queue/runs", key="q").data == []


def test_a_limit_and_a_timed_pause_return_and_parts_become_plain_jobs(pair):
    ok(pair.past.queue_new("q", rate_limit=10, rate_per=0.25, pause_for=7200))
    batches.begin(pair.past, "b")
    batches.push_parts(pair.past, "q", "b", ["a", "b"])
    ok(pair.past.push("q", "plain"))
    assert "parts of batches: 2 to copy as plain" in pair.run("queue", "q", "--dry-run").text
    assert json.loads(pair.run("queue", "q", "-o", "json").out)["plain_parts"] == 2
    [queue] = queues(pair.now)
    assert (queue["rate_limit"], queue["rate_per"]) == (10, 0.25)
    assert 3600 < queue["pause_for"] < 7200
    assert [job.get("batch") for job in pair.now.all_items("q")] == [None] * 3
    again = pair.run("queue", "q")
    assert again.status == 0 and "parts" not in again.text and "settings" not in again.error
    pair.delete()
    assert "batches, such as 'b', are not copied" in pair.run("tenant", pair.scope).error


@pytest.mark.extra
def test_a_queue_keeps_its_settings_and_a_refusal_can_be_continued(pair):
    name = "n" * 480
    ok(pair.past.queue_new(name, paused=True))
    push_all(pair.past, name, [{"value": f"{number:0500}"} for number in range(1100)])
    ok(pair.now.queue_new(name))
    pair.limit(queue_bytes=400_000, requests_per_second=400)
    run = pair.run("queue", name)
    assert run.status == 1 and "QUOTA_EXCEEDED" in run.error and "not complete" in run.error
    assert "keeps its present settings" in run.error
    pair.limit(queue_bytes=None, requests_per_second=None)
    assert f"jobs: {len(values_of(pair.now, name))} copied" in run.text
    pair.copy("queue", name, is_whole=False)
    assert values_of(pair.now, name) == values_of(pair.past, name)
    assert not queues(pair.now)[0]["paused"]


def test_a_bounded_queue_gets_the_jobs_that_fit(pair):
    for client in pair.past, pair.now:
        ok(client.queue_new("q", max_length=5))
    push_all(pair.past, "q", [{"value": value} for value in "abcde"])
    ok(pair.now.push("q", "new"))
    run = pair.run("queue", "q")
    assert run.status == 1 and "max_length" in run.error and "jobs: 4 copied" in run.text, run
    ok(pair.now.pop("q"))
    pair.copy("queue", "q")
    assert values_of(pair.now, "q") == list("abcde")


def test_a_scope_whose_key_was_revoked_keeps_its_name(pair):
    def names(field):
        return [row[field] for row in api_keys(pair.root) if row["scope"] == pair.scope]

    before = names("key_name")
    ok(pair.past.set("k", "v"))
    ok(pair.root.post("/admin/api/revoke", {"key": pair.token}))
    assert pair.copy("keys", "k") == {"values": (1, 0, 0)}
    assert names("last_key_name") == before


@pytest.mark.extra
def test_a_rehearsed_move_does_not_hide_the_data_of_a_later_backup(pair):
    ok(pair.past.set("k", "at the rehearsal"))
    pair.delete()
    rehearsed = json.loads(pair.run("tenant", pair.scope, "-o", "json").out)["scope"]
    ok(pair.past.set("k", "at the move"))
    with (
        rescue_from_backup(pair.rescue) as rescue,
        closing(Pair(pair.cluster, rescue, pair.token, pair.insic)) as later,
    ):
        words = "tenant", pair.scope, "--api-keys"
        for flags in ["--dry-run"], []:
            run = later.run(*words, *flags)
            assert run.status == 1 and f"scope '{rehearsed}' is a copy" in run.error, run
        ok(pair.root.post("/admin/api/delete", {"scope": rehearsed, "data": True}))
        until(lambda: later.run(*words).status == 0, "the rehearsal is deleted")
    assert pair.now.get("k").data == "at the move"


def test_a_quota_stops_keys(pair):
    ok(pair.past.batchset([(f"{number}", "v" * 1000) for number in range(20)]))
    ok(pair.past.blob("PUT", "blob", b"b" * 100_000))
    pair.limit(value_bytes=10_000, blob_bytes=1000)
    for limit, what in ("value_bytes", "key '"), ("blob_bytes", "blob 'blob'"):
        run = pair.run("keys", "")
        assert run.status == 1 and what in run.error and limit in run.error, run
        pair.limit(**{limit: None})
    assert pair.copy("keys", "") == {"values": (0, 0, 20), "blobs": (1, 0, 0)}


def test_a_cursor_that_does_not_fit_stops_the_copy(pair):
    past, now = pair.past, pair.now
    ok(past.queue_new("q"))
    push_all(past, "q", [{"value": "a"}, {"value": "b"}])
    pair.copy("queue", "q")
    cursor = now.get("q/copied").data

    def refused(text):
        run = pair.run("queue", "q")
        assert run.status == 1 and text in run.error, run
        assert values_of(now, "q") == ["a", "b"]

    ok(now.set("q/copied", json.dumps(json.loads(cursor) | {"before": 1})))
    refused("from before index 1;")
    ok(now.set("q/copied", "the tenant's"))
    refused("other data in the target")
    ok(past.push("q", "c"))
    ok(now.set("q/copied", cursor + "\0"))  # so each transaction meets a conflict
    refused("somebody has changed the value")
    ok(now.set("q/copied", cursor))
    ok(past.pop("q"))
    refused("has changed since the last copy")
    ok(past.set("q/copied", "the tenant's"))
    refused("other data in the rescue node")


def test_a_tenant_returns_with_its_settings_limits_and_keys(pair):
    past, root = pair.past, pair.past_root
    ok(past.queue_new("z", max_attempts=3, dead="m", topics=["orders.*"], paused=True))
    ok(past.queue_new("m", expire_after=5000, dead="a", max_length=2))
    ok(past.queue_new("a", max_leased=1))
    ok(past.queue_new("ring", dead="ring 2", lease=5))
    ok(past.queue_new("ring 2", dead="ring", topics=["x"]))
    push_all(past, "m", [{"value": value, "follow_up": True} for value in "abc"])
    ok(past.set("z/schedule/daily", "1700000000000"))
    ok(root.post("/admin/limits", {"scope": pair.scope, "value_bytes": 1, "subscribers": 7}))
    narrow = ok(
        root.create_key("narrow", scope=pair.scope, rights=["read"], prefix="z/", expires_in=9999)
    )
    leaked = ok(root.create_key("leaked", scope=pair.scope))
    expired = ok(root.create_key("expired", scope=pair.scope, expires_in=0.001))
    alias = ok(past.get_path("/alias/set"))
    words = "tenant", pair.scope, "--api-keys", "--except", leaked["id"]
    assert "still has scope" in pair.run(*words).error
    pair.delete()
    until(lambda: pair.now.ping().status == 401, "the key has ended")

    before = api_keys(pair.root)
    assert "--except takes" in pair.run(*words[:-1], "key_" + "1" * 24).error
    run = pair.run(*words, "--dry-run")
    assert run.status == 0 and f"{narrow['id']} 'narrow': would work again" in run.error
    assert [row["id"] for row in api_keys(pair.root)] == [row["id"] for row in before]
    counts = pair.copy(*words)
    assert "queues: 5 to copy, 0 to keep" in run.text and counts["queues"] == (5, 0, 0)
    assert (counts["jobs"], counts["values"], counts["api_keys"]) == (
        (3, 0, 0),
        (1, 0, 0),
        (2, 0, 0),
    )

    assert queues(pair.now) == queues(past) and values_of(pair.now, "m") == ["a", "b", "c"]
    limits = ok(pair.now.get_path("/limits"))
    assert limits["limits"] == ok(past.get_path("/limits"))["limits"]
    rows = {row["id"]: row for row in api_keys(pair.root) if row["scope"] == limits["scope"]}
    assert len(rows) == 3 and not {leaked["id"], expired["id"], alias["id"]} & set(rows)
    assert f"copy of {pair.scope}" in [row["key_name"] for row in rows.values()]
    [old] = [row for row in api_keys(root) if row["id"] == narrow["id"]]
    new = rows[narrow["id"]]
    assert (new["rights"], new["prefix"]) == (["read"], "z/")
    ends = [datetime.fromisoformat(row["expires_at"]).timestamp() for row in (old, new)]
    assert abs(ends[0] - ends[1]) < 60
    with closing(pair.cluster.nodes[0].client(narrow["key"])) as client:
        assert client.get("z/schedule/daily").data == "1700000000000"

    ok(pair.root.post("/admin/limits", {"scope": limits["scope"], "value_bytes": 5000}))
    ok(pair.now.queue_new("z", paused=False))
    assert all(row[:2] == (0, 0) for row in pair.copy(*words, is_whole=False).values())
    assert "the scope has other limits" in pair.run(*words).error
    assert ok(pair.now.get_path("/limits"))["limits"]["value_bytes"] == 5000
    assert not queues(pair.now)[-1]["paused"]


def test_bad_input_changes_nothing(pair):
    ok(pair.past.set("k", "v"))
    live, rescue, scope = pair.cluster.config_path, pair.rescue.config_path, pair.scope
    only_past = ok(pair.past_root.create_key("only in the past"))["id"]
    position = pair.cluster.nodes[0].log.size()
    for target, source, words, status, text in [
        (rescue, live, ["keys", "k", "--scope", scope], 1, "swap --from and --config"),
        (live, live, ["keys", "k", "--scope", scope], 1, "does not name a rescue node"),
        (rescue, rescue, ["tenant", scope], 1, "the target is a rescue node"),
        (live, "missing.yaml", ["keys", "k"], 2, "missing.yaml"),
        (live, "", ["keys", "k"], 2, "--from"),
        (live, rescue, ["keys", "k", "--scope", "f" * 32], 1, "the rescue node has no scope"),
        (live, rescue, ["keys", "k", "--scope", only_past], 1, "use 'copy tenant'"),
        (live, rescue, ["keys", "k", "--scope", ""], 2, "--scope"),
        (live, rescue, ["keys", "k", "--scope", pair.token], 2, "32 hex digits"),
        (live, rescue, ["keys", "k"], 1, "give --scope"),
        (live, rescue, ["keys", "k", "--overwrite-before", "9" * 15], 1, "after the target's last"),
        (live, rescue, ["keys", "k", "--overwrite-before", "0"], 2, "--overwrite-before"),
        (live, rescue, ["queue", "none"], 1, "no queue 'none'"),
        (live, rescue, ["tenant", scope, "--except", only_past], 2, "needs --api-keys"),
    ]:
        run = pair.insic("--root", "--config", target, "copy", *words, "--from", source)
        assert (run.status, run.out) == (status, b"") and text in run.error, (words, run)
        assert pair.token not in run.error
    assert pair.now.iterate_all() == []
    assert b"event=audit" not in Path(pair.cluster.nodes[0].log.path).read_bytes()[position:]


def test_roots_data_is_the_default_and_has_the_scope_of_its_audit_lines(pair):
    pair.scope = ok(pair.root.get_path("/limits"))["scope"]
    ok(pair.past_root.set("of root", "v"))
    sides = "--config", pair.cluster.config_path, "--from", pair.rescue.config_path
    assert (
        pair.insic("--root", "copy", "keys", "of", *sides).text == "values: 1 copied, 0 kept\nOK\n"
    )
    assert pair.copy("keys", "of") == {"values": (0, 0, 1)}
    assert "root's data" in pair.run("tenant", pair.scope).error


def test_a_terminal_shows_the_progress(pair):
    ok(pair.past.batchset([(f"{number}", "v") for number in range(1000)]))
    shown = on_a_terminal(pair.insic.folder, *pair.words("keys", ""))
    assert b"\r1000 values" in shown and shown.endswith(b"\r\033[K")


@pytest.mark.long
@pytest.mark.parametrize("differ", [False, True])
def test_memory_does_not_grow_with_the_data(pair, differ):
    def peak_kib(prefix, count):
        for number in range(count):
            ok(pair.past.set(f"{prefix}{number}", "v" * (1 << 20)))
            if differ:
                ok(pair.now.set(f"{prefix}{number}", "w" * (1 << 20)))
        ok(pair.past.blob("PUT", prefix, bytes(count << 20)))
        for client in pair.past, pair.now:  # the node may close them during a slow copy
            client.close()
        words = pair.words("keys", prefix, "-o", "json")
        process = subprocess.Popen([INSIC, *words], stdout=subprocess.DEVNULL)
        peak = 0
        while process.poll() is None:  # getrusage would count the fork of pytest
            status = Path(f"/proc/{process.pid}/status").read_text().partition("VmHWM:")[2]
            peak = max(peak, int(status.split()[0]) if status else 0)
            time.sleep(0.01)
        assert process.returncode == differ
        return peak

    if b"__asan_init" in Path(INSIC).read_bytes():
        pytest.skip("the sanitizer keeps freed memory")
    assert peak_kib("large", 50) < peak_kib("small", 10) + (16 << 10)


def test_jobs_that_the_queue_still_has_do_not_come_twice(cluster, insic):
    token = cluster.create_key("shop")
    with closing(cluster.nodes[0].client(token)) as client:
        ok(client.queue_new("q"))
        jobs = [ok(client.push("q", value))["job"] for value in ("a", "b", "c" * 9999, "d")]
        ok(client.set("unchanged", "v"))
    with (
        rescue_from_backup(cluster) as rescue,
        closing(Pair(cluster, rescue, token, insic)) as pair,
    ):
        ok(pair.now.pop("q", lease=600))
        end = ok(pair.now.queue_remove("q", jobs[1::2]))["index"]
        for flags in ["--dry-run"], []:
            assert pair.copy("queue", "q", *flags)["jobs"] == (2, 0, 2)
        assert values_of(pair.now, "q") == ["c" * 9999, "b", "d"]
        assert pair.copy("keys", "", "--overwrite-before", str(end)) == {"values": (0, 0, 1)}


@pytest.mark.extra
@pytest.mark.slow
def test_kills_of_insic_and_of_the_leader_lose_and_repeat_no_job(make_cluster, insic):
    """Two copies run at once, so one also meets a cursor that has moved."""
    cluster = make_cluster(3).start()
    token = cluster.create_key("shop")
    pushed = [f"{number:02000}" for number in range(3000)]
    with (
        rescue_from_backup(cluster) as rescue,
        closing(Pair(cluster, rescue, token, insic)) as pair,
    ):
        ok(pair.past.queue_new("q", max_attempts=5, dead="dead"))
        push_all(pair.past, "q", [{"value": value} for value in pushed])
        ok(pair.past.batchset([(f"k{number:03}", "v") for number in range(1000)]))
        pair.delete()
        words = pair.words("tenant", pair.scope, "--api-keys")

        def queue_bytes(node):
            with closing(node.root()) as root:
                answer = root.get_path("/limits", scope=f"key_{pair.scope[:24]}")
                return answer.json["use"]["queue_bytes"] if answer.status == 200 else -1

        def wait_copied(node, count, *copies):
            until(
                lambda: (
                    queue_bytes(node) >= count
                    or all(each.process.poll() is not None for each in copies)
                ),
                f"{count} bytes are copied",
                60,
            )

        moments = sorted(random.sample(range(5_000_000), 5))
        kills_leader = random.sample(moments, 2)
        for moment in moments:
            leader = cluster.wait_leader()
            with insic.start(*words) as one, insic.start(*words) as other:
                wait_copied(leader, moment, one, other)
                if moment in kills_leader:
                    leader.kill()
                    cluster.wait_leader(cluster.followers(leader), other_than=leader)
                    leader.start()
        run = insic(*words)
        assert run.status == 0, run.error
        with closing(cluster.wait_leader().client(token)) as client:
            assert values_of(client, "q") == pushed
            assert len(client.iterate_all("k")) == 1000 and queues(client) == queues(pair.past)
        with closing(cluster.wait_leader().root()) as root:
            assert len({row["scope"] for row in api_keys(root)}) == 1


def test_a_default_dead_letter_queue_is_no_setting(pair):
    """As a setting, it would also take the jobs that expire."""
    ok(pair.past.queue_new("q", lease=600))
    push_all(pair.past, "q", [{"value": "fails"}, {"value": "waits"}])
    ok(
        pair.past.post(
            "/queue/nack", {"key": "q", "id": ok(pair.past.pop("q"))["id"], "dead": True}
        )
    )
    for _ in range(2):
        pair.copy("queue", "q")
    row = ok(pair.now.get_path("/queue/list", prefix="q"))["data"][0]
    assert (row["length"], row["dead"], row["dead_is_default"]) == (1, "q~dead", True)


def test_fair_keys_and_their_limits_return(pair):
    ok(pair.past.queue_new("q", fair_max_leased=2, fair_rate_limit=3, fair_rate_per=60))
    push_all(pair.past, "q", [{"value": "v", "fair_key": "ada"}])
    pair.copy("queue", "q")
    assert queues(pair.now) == queues(pair.past) and queues(pair.now)[0]["fair_max_leased"] == 2
    assert [job["fair_key"] for job in pair.now.all_items("q")] == ["ada"]
