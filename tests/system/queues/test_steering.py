"""Jobs that can be seen and steered: their names, lists, errors, moves, removals and pauses."""

import base64
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from unittest.mock import ANY

import pytest

from harness import manual, metrics, quotas
from harness.calls import both_ways
from harness.client import NO_JOB, expect
from harness.maps import wait_for_pops
from harness.queues import Popper, lengths
from harness.wait import until

MIB = 1 << 20
LONG = 3600  # a lease or delay that outlasts the test


@pytest.fixture
def jobs(api):
    """A client with the queue 'q', whose items move to 'dead' when they fail for the second time."""
    expect(api.queue_new("q", lease=LONG, max_attempts=2, dead="dead"), 200)
    return api


def transact(client, calls):
    return expect(client.post("/transaction", {"do": calls}), 200).json["results"]


def push(client, values, key="q", **fields):
    """Returns the jobs."""
    calls = [{"call": "/queue/push", "key": key, "value": value} | fields for value in values]
    return [result["job"] for result in transact(client, calls)]


def shown(client, key="q", field="job", **query):
    return [item.get(field) for item in client.all_items(key, **query)]


def kill(client, value, key="q"):
    """Makes a dead letter in an empty queue, and returns its job."""
    [job] = push(client, [value], key)
    while (popped := client.pop(key)).status == 200:
        expect(client.nack(key, popped.json["id"], error=f"failed {popped.json['attempt']}"), 200)
    return job


def result(answer):
    """Of a call that was sent alone or in a transaction, without the index."""
    found = expect(answer, 200).json
    del found["index"]
    return found["results"][0] if "results" in found else found


def in_each_state(client):
    """Returns a leased, a ready and a delayed job, and the id of the lease."""
    named = push(client, "lr") + push(client, "d", delay=LONG)
    return named, expect(client.pop("q"), 200).json["id"]


# ---- names


def test_a_job_keeps_its_name_from_the_push_to_the_retry(jobs):
    job = expect(jobs.push("q", "mail"), 200).json["job"]
    for attempt in (1, 2):
        popped = jobs.pop("q").json
        assert (popped["job"], popped["attempt"]) == (job, attempt)
        expect(jobs.nack("q", popped["id"], error=f'refused "{attempt}"\n'), 200)
    item = {"job": job, "value": "mail", "bytes": 4, "age": ANY}
    assert jobs.queue_items("dead").json == {
        "data": [item | {"attempts": 2, "error": 'refused "2"\n', "from": "q"}]
    }
    assert jobs.queue_move("dead").json == {"index": ANY, "moved": 1, "more": False}
    assert jobs.queue_items("q").data == [item | {"attempts": 0}]
    [popped] = jobs.pop("q", count=2).json["items"]
    assert (popped["job"], popped["attempt"]) == (job, 1)


def test_every_push_has_a_job_of_its_own(jobs):
    held = {"lock": "l", "fence": jobs.acquire("l", ttl=LONG).json["fence"]}
    seen = []
    for renew in (jobs.queue_purge, jobs.queue_delete, jobs.queue_purge):
        seen += push(jobs, "ab") + push(jobs, "cd", delay=LONG)
        seen.append(expect(jobs.push("q", "e", **held), 200).json["job"])
        expect(renew("q"), 200)
        expect(jobs.queue_new("q"), 200)
    assert len(set(seen)) == 15


def test_a_repeated_push_or_pop_has_the_same_job(jobs):
    pushes = [jobs.post("/queue/push", {"key": "q", "value": "a"}, "push") for _ in range(2)]
    pops = [jobs.post("/queue/pop", {"key": "q"}, "pop") for _ in range(2)]
    assert len({answer.json["job"] for answer in pushes + pops}) == 1


# ---- lists


def test_each_state_is_listed_in_the_order_in_which_it_will_come(jobs):
    a, b, c, d, e = push(jobs, "abcde")
    [late] = push(jobs, "l", delay=3 * LONG)
    [soon] = push(jobs, "s", delay=LONG)
    ids = [item["id"] for item in jobs.pop("q", count=4).json["items"]]
    expect(jobs.extend("q", ids[0], 2 * LONG), 200)
    expect(jobs.nack("q", ids[2], delay=2 * LONG), 200)
    expect(jobs.nack("q", ids[3]), 200)
    for limit in (1, 2, 1000):
        assert shown(jobs, limit=limit) == [d, e]
        assert shown(jobs, limit=limit, state="leased") == [b, a]
        assert shown(jobs, limit=limit, state="delayed") == [soon, c, late]
    assert shown(jobs, consistency="stale") == [d, e]
    assert shown(jobs, field="attempts") == [1, 0] and shown(jobs, field="due") == [None, None]
    for hours, due in enumerate(shown(jobs, field="due", state="delayed")):
        assert hours * LONG < due <= (hours + 1) * LONG + 1
    assert "next" not in jobs.queue_items("q", limit=2).json
    assert lengths(jobs) == (2, 2, 3)


def test_a_list_continues_after_an_item_that_has_left(jobs):
    named = push(jobs, ["x"] * 103)
    page = jobs.queue_items("q").json
    assert len(page["data"]) == 100
    assert jobs.queue_remove("q", named[99:101]).json["removed"] == 2
    assert [item["job"] for item in jobs.queue_items("q", after=page["next"]).data] == named[101:]


def test_one_job_is_found_in_any_state(jobs):
    named, _ = in_each_state(jobs)
    for job, state in zip(named, ("leased", "ready", "delayed")):
        [item] = jobs.queue_items("q", job=job).data
        assert (item["job"], item["state"], item["value"]) == (job, state, state[0])
        assert jobs.queue_items("dead", job=job).json == {"data": []}


def test_values_may_be_any_bytes_or_be_left_out(jobs):
    push(jobs, ["", "long"])
    push(jobs, [base64.b64encode(b"\xff\0").decode()], encoding="base64")
    assert shown(jobs, field="value") == ["", "long", "/wA="]
    assert shown(jobs, field="encoding") == [None, None, "base64"]
    assert shown(jobs, field="value", max_bytes=2) == ["", None, "/wA="]
    for field, wanted in (("value", [None] * 3), ("encoding", [None] * 3), ("bytes", [0, 4, 2])):
        assert shown(jobs, field=field, values="false") == wanted


@pytest.fixture
def large(make_cluster):
    """A node that takes large values."""
    return make_cluster(limits={"maxValue": "6MiB", "maxBody": "16MiB"}).start().nodes[0]


def test_pages_and_moves_of_large_jobs_are_bounded(large):
    client = large.root()
    values = ["a" * 5 * MIB, "b" * 3 * MIB, "c", "d" * 2 * MIB]
    expect(client.queue_new("q", dead="dead"), 200)
    named = [expect(client.push("q", value), 200).json["job"] for value in values]
    pages = [client.queue_items("q").json]
    while "next" in pages[-1]:
        pages.append(client.queue_items("q", after=pages[-1]["next"]).json)
    found = [[values.index(item["value"]) for item in page["data"]] for page in pages]
    assert found == [[0], [1, 2], [3]]
    small = client.queue_items("q", max_bytes=MIB).data
    assert [item.get("value") for item in small] == [None, None, "c", None]
    assert values.index(client.queue_items("q", job=named[1]).data[0]["value"]) == 1
    assert values.index(client.queue_peek("q").json["value"]) == 0
    assert result(client.queue_move("q", to="dead")) == {"moved": 1, "more": True}
    client.close()


@pytest.mark.extra
def test_a_nack_or_extend_of_too_many_bytes_changes_nothing(large):
    """The limit is 16 MiB besides the largest item. An ack has none."""
    client, ids = large.root(), []
    expect(client.queue_new("q", lease=LONG), 200)
    for size in (*[4 * MIB] * 5, 1):
        expect(client.push("q", "x" * size), 200)
        ids.append(client.pop("q").json["id"])
    calls = {"/queue/extend": {"lease": 2 * LONG}, "/queue/nack": {"error": "down"}}
    for path, fields in calls.items():
        expect(client.post(path, {"key": "q", "ids": ids} | fields), 413, "PAYLOAD_TOO_LARGE")
    dues = shown(client, field="due", state="leased", values="false")
    assert len(dues) == 6 and max(dues) <= LONG + 1
    for path, fields in calls.items():
        assert result(client.post(path, {"key": "q", "ids": ids[:5]} | fields)) == {"lost": []}
    assert lengths(client) == (5, 1, 0)
    ids[:5] = [client.pop("q").json["id"] for _ in range(5)]
    assert result(client.post("/queue/ack", {"key": "q", "ids": ids})) == {"lost": []}
    client.close()


@pytest.mark.extra
def test_a_large_value_stays_whole_while_the_first_item_changes(large):
    """It is copied in steps, and items of one transaction have the same index."""
    client, values, stopping = large.root(), ["\n" * 2 * MIB, "\t" * 2 * MIB], threading.Event()
    expect(client.queue_new("q"), 200)
    push(client, values)
    lease = client.pop("q", lease=LONG).json["id"]

    def delay_the_first():
        with closing(large.root()) as consumer:
            while not stopping.wait(0.003):
                expect(consumer.nack("q", lease, delay=0.002), 200)

    with ThreadPoolExecutor() as pool:
        delaying = pool.submit(delay_the_first)
        try:
            for _ in range(5):
                found = [client.queue_peek("q").json, *client.queue_items("q", limit=1).data]
                found += client.queue_items("q", state="delayed").data
                assert all(item["value"] in values for item in found)
        finally:
            stopping.set()
    delaying.result()
    client.close()


def test_age_counts_from_the_push_and_oldest_from_the_return(jobs):
    def oldest():
        call = {"call": "/queue/length", "key": "q"}
        rows = jobs.get_path("/queue/list", prefix="q").data + transact(jobs, [call])
        return [row["oldest"] for row in (jobs.queue_length("q").json, *rows)]

    push(jobs, "a")
    until(lambda: min(oldest()) >= 0.2, "the item has waited")
    lease = jobs.pop("q").json["id"]
    assert oldest() == [0, 0, 0]
    expect(jobs.nack("q", lease), 200)
    since_the_return = max(oldest())
    assert shown(jobs, field="age")[0] > since_the_return + 0.1


# ---- errors, and lists of ids


@pytest.mark.expiry
def test_an_error_stays_until_the_next_attempt_fails(api):
    def fail(**fields):
        expect(api.nack("q", api.pop("q", lease=LONG).json["id"], **fields), 200)
        [item] = api.queue_items("q").data
        return item["attempts"], item.get("error")

    expect(api.queue_new("q"), 200)
    push(api, "a")
    assert fail(error="é" * 512) == (1, "é" * 512)
    assert fail(counts=False) == (1, "é" * 512)
    assert fail(counts=False, error="deploy\0") == (1, "deploy\0")
    assert fail() == (2, None)
    expect(api.pop("q", lease=0.001), 200)
    until(lambda: shown(api, field="error") == ["lease ended"], "the lease ends")


def test_an_error_that_does_not_fit_is_left_out(shared, jobs):
    push(jobs, "ab")
    ids = [item["id"] for item in jobs.pop("q", count=2).json["items"]]
    before = quotas.use(jobs, "queue_bytes")
    expect(jobs.nack("q", ids[0], error="e" * 1000), 200)
    assert quotas.use(jobs, "queue_bytes") > before + 800
    quotas.limit(shared, jobs, queue_bytes=1)
    expect(jobs.nack("q", ids[1], error="e" * 1000), 200)
    assert shown(jobs, field="error") == ["e" * 1000, None]
    assert jobs.queue_move("q", to="dead").json["moved"] == 2


def test_nack_and_extend_take_many_ids(jobs):
    push(jobs, "abc")
    ids = [item["id"] for item in jobs.pop("q", count=3).json["items"]]
    expect(jobs.ack("q", ids[1]), 200)
    extend = {"key": "q", "ids": ids, "lease": 2 * LONG}
    expect(jobs.post("/transaction", {"do": [{"call": "/queue/extend"} | extend]}), 409)
    assert result(jobs.post("/queue/extend", extend)) == {"lost": [ids[1]]}
    assert [due > LONG + 1 for due in shown(jobs, field="due", state="leased")] == [True, True]
    nack = {"key": "q", "ids": ids, "error": "down", "delay": LONG}
    assert result(jobs.post("/queue/nack", nack)) == {"lost": [ids[1]]}
    assert shown(jobs, field="error", state="delayed") == ["down", "down"]


# ---- moving, removing and purging


@both_ways
def test_named_jobs_move_from_any_state(jobs, send):
    named, lease = in_each_state(jobs)
    first, [stays] = push(jobs, "f", "dead"), push(jobs, "s")
    body = {"key": "q", "to": "dead", "jobs": [*named, named[0], NO_JOB]}
    assert result(send(jobs, "/queue/move", body)) == {"moved": 3, "more": False}
    assert result(send(jobs, "/queue/move", body)) == {"moved": 0, "more": False}
    assert (shown(jobs, "dead"), shown(jobs)) == (first + named, [stays])
    assert shown(jobs, "dead", "attempts") == [0] * 4 and lengths(jobs) == (1, 0, 0)
    expect(jobs.ack("q", lease), 409, "LEASE_LOST")


def test_a_move_takes_a_thousand_ready_items(jobs):
    named = push(jobs, ["x"] * 1000) + push(jobs, "y")
    push(jobs, "d", delay=LONG)
    assert result(jobs.queue_move("q", to="dead")) == {"moved": 1000, "more": True}
    assert result(jobs.queue_move("q", to="dead")) == {"moved": 1, "more": False}
    assert shown(jobs, "dead") == named and lengths(jobs) == (0, 0, 1)


@both_ways
def test_dead_letters_return_to_their_own_queues_or_none_does(jobs, send):
    def refusal(**body):
        return expect(send(jobs, "/queue/move", body), 404, "QUEUE_NOT_FOUND").json["message"]

    expect(jobs.queue_new("r", lease=LONG, max_attempts=1, dead="dead"), 200)
    of_q, of_r = kill(jobs, "a"), kill(jobs, "b", "r")
    pushed = push(jobs, "c", "dead")
    assert f"{pushed[0]} has no 'from'" in refusal(key="dead", jobs=[of_q, *pushed])
    assert "'none'" in refusal(key="none") and "'typo'" in refusal(key="dead", to="typo")
    expect(jobs.queue_remove("dead", pushed), 200)
    expect(jobs.queue_delete("r"), 200)
    assert "'r'" in refusal(key="dead")
    assert shown(jobs, "dead") == [of_q, of_r]
    expect(jobs.queue_new("r"), 200)
    assert result(send(jobs, "/queue/move", {"key": "dead"})) == {"moved": 2, "more": False}
    assert (shown(jobs), shown(jobs, "r")) == ([of_q], [of_r])


@both_ways
def test_jobs_are_removed_in_any_state(jobs, send):
    named, lease = in_each_state(jobs)
    stays = push(jobs, "s")
    body = {"key": "q", "jobs": [*named, named[0], NO_JOB]}
    assert result(send(jobs, "/queue/remove", body | {"key": "dead"})) == {"removed": 0}
    assert result(send(jobs, "/queue/remove", body)) == {"removed": 3}
    assert shown(jobs) == stays and lengths(jobs) == (1, 0, 0)
    expect(jobs.ack("q", lease), 409, "LEASE_LOST")


@both_ways
def test_a_purge_keeps_the_settings_and_frees_the_quota(jobs, send):
    empty, used = jobs.get_path("/queue/list").data, quotas.use(jobs, "queue_bytes")
    named, lease = in_each_state(jobs)
    next(row for row in empty if row["key"] == "q")["pushed"] = len(named)
    assert result(send(jobs, "/queue/purge", {"key": "q"})) == {}
    assert jobs.get_path("/queue/list").data == empty
    assert jobs.queue_remove("q", named).json["removed"] == 0
    expect(jobs.ack("q", lease), 409, "LEASE_LOST")
    until(lambda: quotas.use(jobs, "queue_bytes") == used, "the items are freed")


def test_a_refused_transaction_steers_nothing(jobs):
    named = push(jobs, "abc")
    calls = [
        {"call": "/queue/move", "key": "q", "to": "dead", "jobs": named[:1]},
        {"call": "/queue/remove", "key": "q", "jobs": named[1:2]},
        {"call": "/queue/new", "key": "q", "paused": True},
        {"call": "/queue/purge", "key": "q"},
        {"call": "/check", "key": "none", "exists": True},
    ]
    assert expect(jobs.post("/transaction", {"do": calls}), 409).json["call"] == 4
    assert shown(jobs) == named and jobs.pop("q").json["job"] == named[0]


# ---- pauses


@both_ways
def test_a_pause_stops_only_pops_and_keeps_the_settings(jobs, send):
    named, lease = in_each_state(jobs)
    expect(send(jobs, "/queue/new", {"key": "q", "paused": True, "create": False}), 200)
    for settings in ({}, {"lease": LONG, "max_attempts": 2, "dead": "dead"}):
        [row] = jobs.get_path("/queue/list", prefix="q").data
        assert (row["lease"], row["max_attempts"], row["dead"]) == (LONG, 2, "dead")
        expect(jobs.queue_new("q", **settings), 200)
        expect(jobs.pop("q"), 404, "QUEUE_EMPTY")
    expect(jobs.queue_peek("q"), 404, "QUEUE_EMPTY")
    expect(jobs.ack("q", lease), 200)
    assert shown(jobs) == named[1:2] and jobs.push("q", "more").json["new_length"] == 2
    reads = [{"call": path, "key": "q"} for path in ("/queue/length", "/queue/peek")]
    length, peek = transact(jobs, reads)
    assert (length["paused"], peek, jobs.queue_length("q").json["paused"]) == (True, None, True)
    expect(send(jobs, "/queue/new", {"key": "q", "paused": False}), 200)
    assert jobs.pop("q").json["job"] == named[1]


def test_a_waiting_pop_outlasts_a_purge_and_is_served_at_the_resume(jobs, shared, shared_cluster):
    expect(jobs.queue_new("q", paused=True), 200)
    push(jobs, "a")
    wait_for_pops(shared_cluster, 0)
    popper = Popper(shared.client(jobs.token), 25, leases=True)
    wait_for_pops(shared_cluster, 1)
    expect(jobs.queue_purge("q"), 200)
    [job] = push(jobs, "b")
    expect(jobs.queue_new("q", paused=False), 200)
    assert expect(popper.join(), 200).json["job"] == job
    popper.client.close()


# ---- refusals


def test_a_misspelt_queue_is_not_created(api):
    for answer in (
        api.queue_new("typo", paused=True, create=False),
        api.queue_new("typo", dead="dead", create=False),
        api.queue_items("typo"),
        api.queue_remove("typo", [NO_JOB]),
        api.queue_purge("typo"),
    ):
        expect(answer, 404, "QUEUE_NOT_FOUND")
    assert api.get_path("/queue/list").data == []
    expect(api.queue_new("new", paused=True), 200)
    assert api.queue_length("new").json["paused"]


def test_bad_requests_name_their_field_and_change_nothing(jobs):
    named, lease = in_each_state(jobs)
    for path, name, values, rest in [
        ("/queue/nack", "error", ["é" * 512 + "x", 5, None], {"id": lease}),
        ("/queue/new", "paused", ["true", 1, None], {}),
        ("/queue/new", "create", ["false"], {}),
        ("/queue/move", "to", ["q", "", None], {}),
        ("/queue/move", "jobs", [[], None, named[1], [named[1], lease], [1]], {"to": "dead"}),
        ("/queue/move", "job", [named[0]], {"to": "dead"}),
        ("/queue/move", "ids", [[lease]], {"to": "dead"}),
        ("/queue/move", "state", ["delayed"], {"to": "dead"}),
        ("/queue/purge", "jobs", [named[:1], []], {}),
        ("/queue/purge", "job", [named[0]], {}),
        ("/queue/purge", "id", [lease], {}),
        ("/queue/purge", "state", ["delayed"], {}),
        ("/queue/remove", "jobs", [[], [""], [named[1], named[2] + "0"]], {}),
    ]:
        for value in values:
            answer = expect(jobs.post(path, {"key": "q", name: value} | rest), 400, "BAD_REQUEST")
            assert f"'{name}'" in answer.json["message"]
    expect(jobs.post("/queue/remove", {"key": "q"}), 400, "BAD_REQUEST")
    expect(jobs.queue_remove("q", named[:1] * 1001), 400, "BATCH_TOO_LARGE")
    not_text = b'{"key":"q","id":"%s","error":"\xff"}' % lease.encode()
    expect(jobs.call("POST", "/queue/nack", not_text), 400, "BAD_REQUEST")
    assert lengths(jobs) == (1, 1, 1)


def test_bad_queries_name_their_parameter(jobs):
    job, _ = push(jobs, "ab")
    after = jobs.queue_items("q", limit=1).json["next"]
    for query in [
        {"state": "dead"},
        {"after": job},
        {"after": after, "state": "leased"},
        *({"after": damaged} for damaged in (after[:3], after + "-1", after + "9" * 20)),
        {"limit": 1001},
        {"values": "no"},
        {"max_bytes": -1},
        {"job": "7"},
        {"job": job, "state": "ready"},
    ]:
        answer = expect(jobs.queue_items("q", **query), 400, "BAD_REQUEST")
        assert f"'{next(iter(query))}'" in answer.json["message"]


@both_ways
def test_jobs_cannot_be_moved_out_of_the_prefix(tenant, send):
    owner, client = tenant.owner, tenant.alias(tenant.key(prefix="in/"))
    for key in ("in/q", "secret"):
        expect(owner.queue_new(key, lease=LONG, max_attempts=1, dead="in/dead"), 200)
    expect(owner.queue_new("in/leaks", dead="secret"), 200)
    inside, outside = kill(owner, "a", "in/q"), kill(owner, "b", "secret")
    assert shown(client, "in/dead", "from") == ["in/q", None]
    for exists in (True, False):
        for fields in ({}, {"to": "out"}, {"to": "in/leaks"}, {"jobs": [outside]}):
            answer = send(client, "/queue/move", {"key": "in/dead"} | fields)
            assert b"secret" not in expect(answer, 403, "FORBIDDEN").body, exists
        expect(owner.queue_delete("secret"), 200)
    assert shown(client, "in/dead") == [inside, outside]
    assert result(send(client, "/queue/move", {"key": "in/dead", "jobs": [inside]}))["moved"] == 1


def test_a_job_of_another_tenant_is_unknown(jobs, tenant):
    named = push(jobs, "a")
    expect(tenant.owner.queue_new("q"), 200)
    assert tenant.owner.queue_items("q", job=named[0]).data == []
    assert tenant.owner.queue_remove("q", named).json["removed"] == 0
    assert shown(jobs) == named


# ---- for operators


def test_the_runbook_leads_from_dead_letters_to_their_retry(shared, api, insic):
    expect(api.queue_new("jobs", lease=LONG, max_attempts=1, dead="jobs.dead"), 200)
    job = kill(api, "mail", "jobs")
    server = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", api.token]
    steps = manual.blocks("Dead letters") + manual.blocks("Nobody works on a queue")
    runs = [insic(*server, *line.split()[1:]) for step in steps for line in step]
    assert [run.status for run in runs] == [0] * 4
    assert "failed 1" in runs[0].text and job in runs[-1].text


@pytest.mark.extra
def test_metrics_show_a_bounded_number_of_queues(cluster, node, insic):
    root, odd = node.root(), 'a"\\n\n\r\u2028é' + '"' * 460
    expect(root.queue_new("q", lease=LONG, max_attempts=1, dead=odd), 200)
    kill(root, "x")
    in_each_state(root)
    for value in "abaa":
        expect(root.push("q", value, order_key=value), 200)
    expect(root.queue_new("q", paused=True), 200)
    until(lambda: root.queue_length("q").json["oldest"] > 0, "the first item has waited")
    seen, labels = metrics.read(root), {"scope": "root", "queue": "q"}
    states = [seen.get("queue_items", state=it, **labels) for it in ("ready", "leased", "delayed")]
    assert states == [3, 1, 1] and seen.get("queue_items", queue=odd) == 1
    assert seen.get("queue_items", state="blocked", **labels) == 2
    assert seen.get("stored_items", kind="blocked_items") == 2
    assert seen.get("queue_oldest_seconds", **labels) > 0
    assert seen.get("queue_paused", **labels) == seen.get("queue_paused") == 1
    assert seen.samples["insi_queue_dead_letters"] == [(labels | {"dead": odd}, 1)]
    assert seen.samples["insi_queues_omitted"] == [({}, 0)]
    server = ["--endpoint", f"http://127.0.0.1:{node.http_port}", "--key", root.token]
    assert r'queue="a\"\\n\n?' in insic(*server, "metrics", "insi_queue_paused").text

    # With a dead letter, "q" would get lines even if its scope sorts after the first 1000 queues.
    expect(root.queue_purge(odd), 200)
    for number in range(21):
        client = cluster.tenant(f"tenant{number}")
        transact(client, [{"call": "/queue/new", "key": f"{it:02}"} for it in range(51)])
        client.close()
    seen = metrics.read(root)
    names = [labels["queue"] for labels, _ in seen.samples["insi_queue_paused"]]
    assert len(names) == 1000 and "49" in names and "50" not in names
    assert seen.get("queues_omitted") == 2 + 21 * 51 - 1000

    with closing(cluster.tenant("troubled")) as client:
        transact(client, [{"call": "/queue/new", "key": f"{it:03}"} for it in range(200)])
        expect(client.queue_new("q", lease=LONG, max_attempts=1, dead="r"), 200)
        kill(client, "x")
        scope = client.get_path("/limits").json["scope"]
    assert metrics.read(root).get("queue_dead_letters", scope=scope, queue="q") == 1
    root.close()
