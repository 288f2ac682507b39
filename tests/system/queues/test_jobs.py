"""Jobs: items with a lease, delays, and dead letters, as every row of the contract has them."""

import http.client
import json
import signal
import socket
import time
from contextlib import closing
from unittest.mock import ANY

import pytest

from harness.client import BASE, Client, expect
from harness.maps import wait_for_pops
from harness.queues import NOTHING_DONE, Popper, lengths
from harness.steered_jobs import SteeredJobs
from harness.wait import until


@pytest.fixture
def jobs(api, shared_cluster):
    """A client with an empty queue 'q' without settings."""
    expect(api.queue_new("q"), 200)
    wait_for_pops(shared_cluster, 0)
    return api


def push_all(client, items, key="q"):
    for item in items:
        expect(client.push(key, item), 200)


# ---- leases


def test_a_leased_item_is_gone_when_it_is_acked(jobs):
    push_all(jobs, "ab")
    answer = expect(jobs.pop("q", lease=30), 200)
    lease = answer.json["id"]
    assert answer.json == {
        "key": "q", "value": "a", "index": answer.index, "id": lease, "attempt": 1, "lease": 30,
        "job": ANY,
    }  # fmt: skip
    assert lengths(jobs) == (1, 1, 0)
    acked = expect(jobs.ack("q", lease), 200)
    assert acked.json == {"index": acked.index} and acked.index > answer.index
    assert lengths(jobs) == (1, 0, 0)
    assert expect(jobs.ack("q", lease), 200).index == acked.index  # a repeated ack
    popped = expect(jobs.pop("q"), 200)
    assert popped.json == {"key": "q", "value": "b", "index": popped.index}
    assert popped.index >= acked.index + 2  # the shared node has entries of its own


@pytest.mark.expiry
def test_a_lease_that_ends_brings_the_item_back_to_its_place(jobs):
    push_all(jobs, "ab")
    first = expect(jobs.pop("q", lease=0.05), 200).json
    until(lambda: lengths(jobs) == (2, 0, 0), "the lease ends")
    again = expect(jobs.pop("q", lease=30), 200).json
    assert (again["value"], again["attempt"]) == ("a", 2)
    for call in (jobs.ack, jobs.nack, lambda key, lease: jobs.extend(key, lease, 5)):
        expect(call("q", first["id"]), 409, "LEASE_LOST")
    expect(jobs.ack("q", again["id"]), 200)


@pytest.mark.expiry
def test_an_ack_after_the_lease_counts_while_nobody_else_has_the_item(jobs):
    push_all(jobs, "a")
    lease = expect(jobs.pop("q", lease=0.01), 200).json["id"]
    until(lambda: lengths(jobs) == (1, 0, 0), "the lease ends")
    expect(jobs.ack("q", lease), 200)
    assert lengths(jobs) == (0, 0, 0)


@pytest.mark.expiry
def test_nack_and_extend(jobs):
    push_all(jobs, "ab")
    first = expect(jobs.pop("q", lease=30), 200).json["id"]
    expect(jobs.nack("q", first), 200)
    expect(jobs.nack("q", first), 200)  # the answer may have been lost
    again = expect(jobs.pop("q", lease=0.5), 200).json
    assert (again["value"], again["attempt"]) == ("a", 2)
    expect(jobs.extend("q", again["id"], 60), 200)
    time.sleep(0.6)  # the first lease would have ended
    assert lengths(jobs) == (1, 1, 0)
    expect(jobs.nack("q", again["id"], delay=60), 200)
    assert lengths(jobs) == (1, 0, 1)
    assert expect(jobs.pop("q"), 200).json["value"] == "b"
    expect(jobs.pop("q"), 404, "QUEUE_EMPTY")


@pytest.mark.parametrize("is_call", [False, True])
@pytest.mark.expiry
def test_a_nack_after_the_end_of_the_lease_delays_the_item(jobs, is_call):
    push_all(jobs, "a")
    body = {"key": "q", "id": expect(jobs.pop("q", lease=0.01), 200).json["id"], "delay": 3600}
    until(lambda: lengths(jobs) == (1, 0, 0), "the lease ends")
    call = {"do": [{"call": "/queue/nack"} | body]}
    expect(jobs.post("/transaction", call) if is_call else jobs.post("/queue/nack", body), 200)
    assert lengths(jobs) == (0, 0, 1)
    expect(jobs.pop("q"), 404, "QUEUE_EMPTY")


def test_a_pop_that_waits_or_counts_must_name_a_lease_unless_its_queue_does(api):
    expect(api.queue_new("q"), 200)
    for value in "abcde":
        expect(api.push("q", value), 200)
    for fields in {"wait": 0}, {"wait": 5}, {"count": 1}, {"count": 2, "consumer": "c"}:
        assert '"lease":0' in expect(api.post("/queue/pop", {"key": "q"} | fields), 400).json["message"]
    assert lengths(api) == (5, 0, 0)
    expect(api.pop("q"), 200)
    expect(api.pop("q", wait=5, lease=0), 200)
    expect(api.post("/transaction", {"do": [{"call": "/queue/pop", "key": "q", "count": 1}]}), 200)
    expect(api.queue_new("q", lease=600), 200)
    expect(api.pop("q", wait=5), 200)
    assert lengths(api) == (1, 1, 0)


def test_the_default_dead_letter_queue_shows_once_it_exists(api):
    def shown():
        row = api.get_path("/queue/list").data[0]
        return row.get("dead"), row.get("dead_is_default"), row.get("dead_length")

    expect(api.queue_new("q", lease=600, dead="named"), 200)
    expect(api.queue_delete("named"), 200)
    assert shown() == ("named", None, 0)
    expect(api.queue_new("q", no_dead=True, max_attempts=1), 200)
    assert shown() == (None, None, None)
    job = api.push("q", "v").json["job"]
    expect(api.nack("q", api.pop("q").json["id"]), 200)
    assert shown() == ("q~dead", True, 1)
    expect(api.post("/queue/signal", {"key": "q", "job": job, "signal": "s", "value": "1"}), 200)
    expect(api.queue_move("q~dead"), 200)
    assert len(api.pop("q").json["journal"]) == 1


def test_a_pop_that_names_a_count_has_items(jobs):
    values = ["a", "b", "\0" * 150_000, "d", "e"]
    push_all(jobs, values)
    assert "items" not in expect(jobs.pop("q"), 200).json
    call = {"call": "/queue/pop", "key": "q", "count": 1, "lease": 30}
    answers = [
        jobs.pop("q", count=1, lease=0).json,
        jobs.pop("q", count=1, lease=30).json,
        jobs.post("/transaction", {"do": [call]}).json["results"][0],
    ]
    for answer, value in zip(answers, values[1:]):
        [item] = answer.pop("items")
        assert answer == {"key": "q"} | item and item["value"] == value
    assert list(jobs.pop("q", count=2, lease=0).json) == ["key", "items"]


def test_many_at_once(jobs):
    push_all(jobs, "abcde")
    answer = expect(jobs.pop("q", lease=30, count=3), 200).json
    assert [item["value"] for item in answer["items"]] == ["a", "b", "c"]
    ids = [item["id"] for item in answer["items"]]
    expect(jobs.nack("q", ids[1]), 200)
    assert expect(jobs.pop("q", lease=30, count=1), 200).json["value"] == "b"
    assert expect(jobs.ack("q", ids), 200).json["lost"] == [ids[1]]
    assert lengths(jobs) == (2, 1, 0)
    answer = expect(jobs.pop("q", count=1000, lease=0), 200).json
    assert [item["value"] for item in answer["items"]] == ["d", "e"]
    assert set(answer["items"][0]) == {"value", "index"}
    expect(jobs.pop("q", count=10, lease=0), 404, "QUEUE_EMPTY")


def test_settings_of_a_queue_and_items_that_fail_too_often(jobs):
    expect(jobs.queue_new("work", lease=30, max_attempts=2, dead="work.dead"), 200)
    push_all(jobs, "ab", "work")
    for attempt in (1, 2):
        answer = expect(jobs.pop("work"), 200).json
        assert (answer["value"], answer["attempt"], answer["lease"]) == ("a", attempt, 30)
        expect(jobs.nack("work", answer["id"]), 200)
    assert lengths(jobs, "work") == (1, 0, 0)
    assert expect(jobs.pop("work.dead"), 200).json["value"] == "a"
    expect(jobs.ack("work", answer["id"]), 409, "LEASE_LOST")
    expect(jobs.queue_new("work"), 200)  # as it is
    assert expect(jobs.pop("work"), 200).json["lease"] == 30
    expect(jobs.queue_new("work", lease=0), 200)
    push_all(jobs, "c", "work")
    assert "id" not in expect(jobs.pop("work"), 200).json


@pytest.mark.parametrize(
    "path, body",
    [
        ("/queue/new", {"lease": -1}),
        ("/queue/new", {"lease": 86401}),
        ("/queue/new", {"max_attempts": 3, "key": "k" * 476}),
        ("/queue/new", {"max_attempts": 1.5, "dead": "d"}),
        ("/queue/new", {"dead": "q"}),
        ("/queue/new", {"dead": ""}),
        ("/queue/push", {"value": "v", "delay": 2592001}),
        ("/queue/push", {"value": "v", "delay": "1"}),
        ("/queue/push", {"value": "v", "dely": 1}),
        ("/queue/pop", {"lease": 86401}),
        ("/queue/pop", {"count": 0}),
        ("/queue/pop", {"count": 1001}),
        ("/queue/pop", {"count": "5"}),
        ("/queue/ack", {}),
        ("/queue/ack", {"id": "1-2-3", "ids": ["1-2-3"]}),
        ("/queue/ack", {"ids": []}),
        ("/queue/ack", {"ids": "1-2-3"}),
        ("/queue/ack", {"id": 5}),
        ("/queue/ack", {"id": "1-2"}),
        ("/queue/ack", {"id": "1-2-3-4"}),
        ("/queue/ack", {"id": "1-2-0"}),
        ("/queue/ack", {"id": "1-2-4294967296"}),
        ("/queue/nack", {"ids": []}),
        ("/queue/extend", {"id": "1-2-3"}),
        ("/queue/extend", {"id": "1-2-3", "lease": 0}),
        ("/queue/extend", {"ids": ["1-2"], "lease": 1}),
    ],
)
def test_bodies_that_are_refused(jobs, path, body):
    expect(jobs.post(path, {"key": "q"} | body), 400, "BAD_REQUEST")


def test_leases_of_others(jobs, shared, shared_cluster):
    push_all(jobs, "a")
    lease = expect(jobs.pop("q", lease=30), 200).json["id"]
    expect(jobs.ack("none", lease), 404, "QUEUE_NOT_FOUND")
    expect(jobs.queue_new("other"), 200)
    expect(jobs.ack("other", lease), 409, "LEASE_LOST")
    expect(jobs.post("/queue/ack", {"key": "q", "ids": [lease] * 1001}), 400, "BATCH_TOO_LARGE")
    stranger = Client(shared.http_port, shared_cluster.create_key("stranger"))
    expect(stranger.queue_new("q"), 200)
    expect(stranger.ack("q", lease), 409, "LEASE_LOST")
    stranger.close()
    expect(jobs.ack("q", lease), 200)


# ---- waiting, and leaving


@pytest.mark.expiry
def test_a_waiting_pop_gets_what_comes_back_and_what_becomes_due(jobs, shared, shared_cluster, token):
    client = Client(shared.http_port, token, timeout=90)
    frees = [
        lambda lease: expect(jobs.nack("q", lease), 200),
        lambda lease: expect(jobs.extend("q", lease, 0.001), 200),
        lambda lease: [
            expect(jobs.ack("q", lease), 200),
            expect(jobs.push("q", "job", delay=0.001), 200),
        ],
    ]
    push_all(jobs, ["job"])
    for free in frees:
        lease = expect(jobs.pop("q", lease=60), 200).json["id"]
        popper = Popper(client, 30)
        wait_for_pops(shared_cluster, 1)
        free(lease)
        assert expect(popper.join(), 200).json["value"] == "job"
        push_all(jobs, ["job"])
    client.close()


def ask_and_leave(port, token, body):
    raw = socket.create_connection(("127.0.0.1", port))
    raw.sendall(
        b"POST /db/api/v1/queue/pop HTTP/1.1\r\nHost: x\r\nAuthorization: "
        + token.encode()
        + b"\r\nContent-Length: %d\r\n\r\n" % len(body)
        + body
    )
    raw.close()


def test_an_item_whose_client_left_before_the_answer_comes_back_at_once(cluster, node):
    client = cluster.tenant("leaving")
    expect(client.queue_new("q"), 200)
    push_all(client, "abc")
    for _ in range(5):
        node.signal_worker("gateway", signal.SIGSTOP)  # it answers when the clients have left
        for _ in range(5):
            ask_and_leave(node.http_port, client.token, b'{"key":"q","lease":600}')
            ask_and_leave(node.http_port, client.token, b'{"key":"q","lease":600,"wait":5}')
        node.signal_worker("gateway", signal.SIGCONT)
    items = [expect(client.pop("q", lease=600, wait=30), 200).json for _ in range(3)]
    assert sorted((item["value"], item["attempt"]) for item in items) == [("a", 1), ("b", 1), ("c", 1)]
    assert [item.get("error") for item in client.all_items("q", state="leased")] == [None] * 3
    client.close()


def test_a_pipeline_acks_a_job_and_pops_the_next(jobs):
    pop = {"call": "/queue/pop", "body": {"key": "q", "lease": 600}}
    expect(jobs.queue_new("q", max_leased=1), 200)
    push_all(jobs, "ab")
    [first] = jobs.pipeline(pop)
    ack = {"call": "/queue/ack", "body": {"key": "q", "id": first.json["id"]}}
    acked, second = jobs.pipeline(ack, pop | {"idempotency_key": "k"})
    assert acked.index < second.index and second.json["value"] == "b"
    assert jobs.post("/queue/pop", pop["body"], "k").json["id"] == second.json["id"]
    assert [one.status for one in jobs.pipeline(*[pop] * 18)] == [404] * 16 + [400] * 2


def test_the_jobs_of_a_pipeline_whose_client_has_left_come_back_at_once(node):
    """The write to the frozen worker holds the response up."""
    calls = [
        {"call": "/queue/pop", "body": {"key": "left", "lease": 600}},
        {"call": "/delete", "body": {"key": "k"}},
    ]
    body = json.dumps({"do": calls})
    with closing(node.root()) as root:
        expect(root.queue_new("left"), 200)
        expect(root.push("left", "a"), 200)
        node.signal_worker("storage", signal.SIGSTOP)
        try:
            with closing(http.client.HTTPConnection("127.0.0.1", node.http_port)) as leaving:
                leaving.request("POST", BASE + "/pipeline", body, {"Authorization": f"Bearer {root.token}"})
                until(lambda: root.queue_length("left").json["leased"], "the pop has its job")
        finally:
            node.signal_worker("storage", signal.SIGCONT)
        assert expect(root.pop("left", lease=600, wait=30), 200).json["attempt"] == 1


# ---- delays and lists


def test_delayed_items_come_at_their_time_and_in_its_order(jobs):
    assert expect(jobs.push("q", "never", delay=2592000), 200).json["new_length"] == 0
    expect(jobs.push("q", "now", delay=0), 200)
    assert lengths(jobs) == (1, 0, 1)
    begun = time.monotonic()
    expect(jobs.push("q", "late", delay=0.4), 200)
    expect(jobs.push("q", "later", delay=0.5), 200)
    for value, delay in (("now", 0), ("late", 0.4), ("later", 0.5)):
        assert expect(jobs.pop("q", wait=30, lease=0), 200).json["value"] == value
        assert time.monotonic() - begun >= delay - 0.001  # cluster time counts whole ms
    assert lengths(jobs) == (0, 0, 1)


def test_a_list_of_queues_comes_in_pages(jobs):
    for key in ("list/b", "list/a", "list/c"):
        expect(jobs.queue_new(key), 200)
    push_all(jobs, "xyz", "list/b")
    expect(jobs.push("list/b", "w", delay=60), 200)
    expect(jobs.pop("list/b", lease=60), 200)
    empty = {"length": 0, "leased": 0, "delayed": 0, "blocked": 0, "oldest": 0, "paused": False}
    empty |= NOTHING_DONE | {"oldest_blocked": 0}
    page = expect(jobs.get_path("/queue/list", prefix="list/", limit=2), 200).json
    assert page == {
        "data": [
            {"key": "list/a"} | empty,
            empty | {"key": "list/b", "length": 2, "leased": 1, "delayed": 1, "oldest": ANY, "pushed": 4},
        ],
        "next": "list/b",
    }
    page = expect(jobs.get_path("/queue/list", prefix="list/", after=page["next"]), 200).json
    assert page == {"data": [{"key": "list/c"} | empty]}


def test_a_list_of_queues_shows_settings_and_dead_letters(api):
    dead = "\x01" * 480  # the longest name that JSON can have
    settings = {"lease": 90.5, "max_attempts": 1, "dead": dead}
    listed = {"key": "mail", "length": 0, "leased": 0, "delayed": 0, "blocked": 0, "oldest": 0, "paused": False}
    listed |= NOTHING_DONE | {"oldest_blocked": 0, "pushed": 1, "failed": 1}
    listed |= settings
    expect(api.queue_new("mail", **settings), 200)
    expect(api.push("mail", "x"), 200)
    expect(api.nack("mail", api.pop("mail").json["id"]), 200)
    assert api.get_path("/queue/list", prefix="mail").data == [listed | {"dead_length": 1}]
    expect(api.queue_delete(dead), 200)
    assert api.get_path("/queue/list").data == [listed | {"dead_length": 0}]


# ---- restarts


def test_leases_and_delays_outlast_restarts(cluster, node):
    token = cluster.create_key("restart")
    client = node.client(token)
    expect(client.queue_new("q", lease=600, max_attempts=9, dead="d"), 200)
    push_all(client, "abc")
    expect(client.push("q", "late", delay=600), 200)
    leases = [expect(client.pop("q"), 200).json["id"] for _ in range(2)]
    acked = expect(client.ack("q", leases[0]), 200).index
    steered = SteeredJobs(cluster, node)
    for restart in (
        lambda: node.restart_worker("cacheq", 9),
        lambda: (node.stop(), node.start()),
        lambda: (node.kill(), node.start()),
    ):
        client.close()
        restart()
        steered.check(node)
        client = node.client(token)
        assert lengths(client) == (1, 1, 1)
        assert expect(client.ack("q", leases[0]), 200).index == acked
    expect(client.ack("q", leases[1]), 200)
    assert expect(client.pop("q"), 200).json["lease"] == 600
    client.close()


def test_a_nack_that_does_not_count_gives_the_attempt_back_once(shared, api, insic):
    api.queue_new("q", lease=60, max_attempts=2, dead="dead")
    api.push("q", "job")
    expect(api.nack("q", api.pop("q").json["id"]), 200)
    ids = set()
    for _ in range(3):
        job = api.pop("q").json
        assert job["attempt"] == 2 and job["id"] not in ids
        ids.add(job["id"])
        expect(api.nack("q", job["id"], counts="false"), 400, "BAD_REQUEST")
        expect(api.nack("q", job["id"], counts=False), 200)
        nack = {"call": "/queue/nack", "key": "q", "id": job["id"], "counts": False}
        expect(api.post("/transaction", {"do": [nack]}), 200)
    server = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", api.token]
    assert insic(*server, "queue", "nack", "q", api.pop("q").json["id"], "--uncounted").status == 0
    expect(api.nack("q", api.pop("q").json["id"], counts=True), 200)
    assert api.pop("dead").json["value"] == "job"


def test_the_largest_pop_returns_its_items(make_cluster):
    limits = {"maxBody": "64MiB", "maxValue": "64MiB", "requestTimeout": "60s"}
    cluster = make_cluster(limits=limits).start()
    sizes = [(4 << 20) - 100, (64 << 20) - 30]
    with closing(cluster.nodes[0].client(cluster.create_key("large"), timeout=90)) as client:
        expect(client.queue_new("q"), 200)
        for size in sizes:
            expect(client.push("q", "x" * size), 200)
        for replayed in None, "true":
            answer = expect(
                client.post("/queue/pop", {"key": "q", "count": 2, "lease": 600}, "k"), 200
            )
            assert [len(item["value"]) for item in answer.json["items"]] == sizes
            assert answer.headers["Idempotency-Replayed"] == replayed
