"""Steps and signals over HTTP. tests/unit/cacheq/test_promises.c draws them beside the other
features of queues."""

import json
from contextlib import closing

import pytest

from harness import restoring
from harness.archives import Archive
from harness.batches import begin
from harness.calls import both_ways
from harness.client import NO_JOB, expect
from harness.journals import postpone, shown, signal, step
from harness.maps import wait_for_pops
from harness.nemesis import wipe
from harness.queues import Popper
from harness.quotas import expect_full, limit, use
from harness.runs import runs
from harness.snapshots import join_from_snapshot

MIB = 1 << 20
STEP, SIGNAL = {"step": "a", "value": "1"}, {"signal": "go", "value": "2"}
SEALED = STEP | {"value": "1" * 20_000}  # more than an item keeps of its journal
# Texts that a careless server would take for the frame of an entry.
ODD = [
    {"step": 'a","value":"1"}\n{"step":"b', "value": ' {"step":"b",\n"value": 1e999}\t'},
    {"step": "b", "value": '"\\ud800 é\\u0000"'},
    {"signal": '#","unique":"\0', "value": "[" * 31 + "]" * 31},
    {"signal": "é" * 240, "unique": "\\" * 480, "value": "false"},
]
NOT_JSON = [None, 1, {}, "", "yes", "NaN", '1,"a":2', "[1", "1 2", "[" * 32 + "]" * 32]
NOT_NAMES = ["", 7, ["a"], "é" * 241]


@pytest.fixture
def api(api):
    """With the queue `q`."""
    expect(api.queue_new("q", lease=600, dead="dead"), 200)
    return api


def add(client, value="v", key="q", **fields):
    return expect(client.push(key, value, **fields), 200).json["job"]


def take(client, key="q", **fields):
    return expect(client.pop(key, **fields), 200).json


def text_of(size):
    """A value of this many bytes."""
    return json.dumps("x" * (size - 2))


def expect_refusal(answer, *words, error_type="BAD_REQUEST"):
    message = expect(answer, 400, error_type).json["message"]
    assert all(word in message for word in words), message


# ---- steps ----


@both_ways
def test_a_step_is_recorded_once_and_extends_the_lease(api, send):
    job = add(api)
    lease = take(api, lease=100)
    assert not lease.keys() & {"journal", "crowded"} and "journal" not in shown(api, job)
    body = {"key": "q", "id": lease["id"], "lease": 900, "renew": None} | STEP
    expect(send(api, "/queue/step", body), 200)
    again = send(api, "/queue/step", body | {"value": "2", "lease": 5000})
    assert expect(again, 409, "CONFLICT").json["reason"] == "exists"
    item = shown(api, job)
    assert item["journal"] == [STEP] and item["state"] == "leased" and 800 < item["due"] <= 900

    expect(api.nack("q", lease["id"]), 200)
    assert take(api)["journal"] == [STEP]
    for name in "ab":
        expect(send(api, "/queue/step", body | {"step": name}), 409, "LEASE_LOST")
    expect(send(api, "/queue/step", body | {"key": "none"}), 404, "QUEUE_NOT_FOUND")
    assert shown(api, job)["journal"] == [STEP]


def test_a_step_commits_with_its_transaction_or_not_at_all(api):
    job, lease = add(api), take(api)
    record = {"call": "/queue/step", "key": "q", "id": lease["id"], "lease": 600} | STEP
    count = {"call": "/atomic/add", "key": "n", "delta": 1}
    check = {"call": "/check", "key": "none", "exists": True}
    expect(api.post("/transaction", {"do": [record, count, check]}), 409)
    assert "journal" not in shown(api, job)
    for _ in range(2):
        expect(api.post("/transaction", {"do": [record, count]}, key="once"), 200)
    assert expect(api.post("/transaction", {"do": [count, record]}), 409).json["call"] == 1
    assert shown(api, job)["journal"] == [STEP] and api.atomic_get("n").json["value"] == 1


def test_only_a_step_that_renews_gives_its_job_new_attempts(api):
    expect(api.queue_new("q", max_attempts=2, dead="dead", keep_runs=600), 200)
    job, attempts = add(api), []
    for name, renews in ("a", True), ("b", True), ("c", True), ("d", False):
        attempts.append((lease := take(api))["attempt"])
        expect(step(api, lease, name, renew=renews), 200)
        expect(api.nack("q", lease["id"]), 200)
    assert attempts == [1, 2, 2, 2] and len(shown(api, job, "dead")["journal"]) == 4
    assert [run["attempt"] for run in runs(api, "q")] == [2, 2, 1, 1, 1]


def test_names_and_values_come_back_as_they_were_sent(api):
    job, lease = add(api, "/wA=", encoding="base64"), take(api)
    for entry in ODD:
        if "step" in entry:
            expect(step(api, lease, entry["step"], entry["value"]), 200)
        else:
            expect(api.post("/queue/signal", {"key": "q", "job": job} | entry), 200)
    postpone(api, lease, 0)
    add(api, "/wA=", encoding="base64", journal=shown(api, job)["journal"])
    popped = take(api, count=2, lease=0)["items"]
    assert [(one["value"], one["journal"]) for one in popped] == [("/wA=", ODD)] * 2


# ---- signals ----


def test_a_signal_wakes_a_postponed_job_and_ends_the_next_postponement_of_a_running_one(api):
    job, lease = add(api), take(api)
    expect(signal(api, job), 200)
    expect(api.extend("q", lease["id"], 600), 200)
    postpone(api, lease)
    lease = take(api)
    assert (lease["journal"], lease["attempt"]) == ([SIGNAL], 1)
    postpone(api, lease)
    assert shown(api, job)["state"] == "delayed"
    expect(signal(api, job), 200)
    lease = take(api)
    assert (lease["journal"], lease["attempt"]) == ([SIGNAL] * 2, 1)
    assert api.queue_length("q").json["failed"] == 0

    expect(api.nack("q", lease["id"], delay=600), 200)
    expect(signal(api, job), 200)
    assert shown(api, job)["due"] > 500


def test_other_jobs_keep_their_state_and_place(api):
    jobs = add(api, delay=600), add(api, order_key="k"), add(api, order_key="k")
    add(api)
    for job in jobs:
        expect(signal(api, job), 200)
    items = [shown(api, job) for job in jobs]
    assert [item["state"] for item in items] == ["delayed", "ready", "blocked"]
    assert all(item["journal"] == [SIGNAL] for item in items) and items[0]["due"] > 500
    assert take(api)["job"] == jobs[1]


@both_ways
def test_a_signal_with_the_same_name_and_unique_counts_once_and_wakes_nothing(api, send):
    job = add(api)
    first, body = SIGNAL | {"unique": "event 1"}, {"key": "q", "job": job}
    expect(send(api, "/queue/signal", body | first), 200)
    postpone(api, take(api))
    expect(send(api, "/queue/signal", body | first | {"value": "3"}), 200)
    assert shown(api, job)["state"] == "delayed"
    others = [first | {"unique": "event 10"}, first | {"signal": "stop"}, SIGNAL, SIGNAL]
    for entry in others:
        expect(send(api, "/queue/signal", {"unique": None} | body | entry), 200)
    assert take(api)["journal"] == [first, *others]


@both_ways
def test_a_signal_follows_a_dead_letter_and_a_journal_survives_moves(api, send):
    expect(api.queue_new("parked"), 200)
    job, lease = add(api), take(api)
    body = {"key": "q", "job": job} | SIGNAL
    expect(step(api, lease, "a"), 200)
    expect(api.queue_move("q", to="parked", jobs=[job]), 200)
    expect(send(api, "/queue/signal", body), 404, "NOT_FOUND")
    expect(api.queue_move("parked", to="q"), 200)
    expect(api.nack("q", take(api)["id"], dead=True), 200)
    expect(send(api, "/queue/signal", body), 200)
    expect(api.queue_move("dead"), 200)
    lease = take(api)
    assert lease["journal"] == [STEP, SIGNAL]
    expect(api.ack("q", lease["id"]), 200)
    expect(send(api, "/queue/signal", body), 404, "NOT_FOUND")
    expect(send(api, "/queue/signal", body | {"key": "none"}), 404, "QUEUE_NOT_FOUND")


# ---- what shows a journal ----


def test_a_list_has_journals_only_on_request_and_max_bytes_ignores_them(api):
    journal = [{"step": "a", "value": text_of(1_500_000)}]
    for _ in range(3):
        add(api, journal=journal)
    page = expect(api.queue_items("q", max_bytes=1), 200)
    assert len(page.body) < 1000 and "next" not in page.json
    size = len(json.dumps(journal[0], separators=(",", ":"))) + 1
    assert [(one["value"], one["bytes"], one["journal_bytes"]) for one in page.data] == [
        ("v", 1, size)
    ] * 3
    page = expect(api.queue_items("q", journal="true", values="false"), 200).json
    assert [one["journal"] for one in page["data"]] == [journal] * 2 and "next" in page
    expect_refusal(api.queue_items("q", journal="yes"), "'journal'")


def test_peeks_runs_and_failures_have_the_plain_value(api):
    expect(api.queue_new("q", keep_runs=600), 200)
    begin(api, "b")
    job = add(api, batch="b", journal=[{"step": "a", "value": text_of(20_000)}])
    peek = api.post("/transaction", {"do": [{"call": "/queue/peek", "key": "q"}]})
    assert api.queue_peek("q").json == peek.json["results"][0] == {"key": "q", "value": "v"}
    expect(api.queue_remove("q", [job]), 200)
    [run], [failure] = runs(api, "q"), api.get_path("/queue/batch/failures", key="b").data
    assert (run["value"], run["bytes"]) == (failure["value"], failure["bytes"]) == ("v", 1)
    assert run["journal"] == [{"step": "a"}]


# ---- bad input, and rights ----


@both_ways
def test_a_bad_field_is_named_and_changes_nothing(api, send):
    job, lease = add(api), take(api)
    bodies = {
        "step": {"key": "q", "id": lease["id"], "lease": 5000} | STEP,
        "signal": {"key": "q", "job": job} | SIGNAL,
    }
    for kind, field, values in [
        ("step", "id", [None, job, 1]),
        ("step", "lease", [None, 0, "60", 86401]),
        ("step", "step", [None, *NOT_NAMES]),
        ("step", "value", NOT_JSON),
        ("step", "renew", [0, "", "true"]),
        ("signal", "job", [None, lease["id"], 1]),
        ("signal", "signal", [None, *NOT_NAMES]),
        ("signal", "unique", [False, *NOT_NAMES]),
        ("signal", "value", [*NOT_JSON, "null", " null\n"]),
    ]:
        for value in values:
            expect_refusal(send(api, f"/queue/{kind}", bodies[kind] | {field: value}), f"'{field}'")
    item = shown(api, job)
    assert "journal" not in item and item["due"] <= 600


@both_ways
def test_a_bad_journal_is_refused_with_the_place_of_its_entry(api, send):
    def push(journal):
        return send(api, "/queue/push", {"key": "q", "value": "v", "journal": journal})

    unique = SIGNAL | {"unique": "u"}
    for journal in "", 0, False, STEP:
        expect_refusal(push(journal), "'journal'")
    for word, entries in {
        "'step' or 'signal'": [1, None, [], {}, {"value": "1"}, STEP | SIGNAL],
        "'step' must": [STEP | {"step": name} for name in NOT_NAMES],
        "'unique' must": [SIGNAL | {"unique": name} for name in NOT_NAMES],
        "'value'": [SIGNAL | {"value": value} for value in (*NOT_JSON, "null")],
        "has only": [STEP | {"unique": "u"}, SIGNAL | {"other": 1}],
        "the same": [STEP | {"value": "2"}, unique | {"value": "3"}],
    }.items():
        for entry in entries:
            expect_refusal(push([STEP, unique, entry]), "entry 2 of 'journal'", word)
    assert api.all_items("q") == []
    for journal in None, []:
        expect(push(journal), 200)
    assert ["journal_bytes" in item for item in api.all_items("q")] == [False, False]


def test_only_a_key_that_may_write_to_the_queue_changes_its_journals(tenant):
    owner = tenant.owner
    expect(owner.queue_new("a/q", lease=600, topics=["a/t"]), 200)
    expect(owner.queue_new("a/leaks", dead="dead"), 200)
    job, lease = add(owner, key="a/q"), take(owner, "a/q")
    browser = tenant.token(rights=["read", "publish", "subscribe"])
    for client in browser, tenant.key(prefix="b/"):
        expect(step(client, lease, "a"), 403)
        expect(signal(client, job, key="a/q"), 403)
        expect(client.push("a/q", "v", journal=[STEP]), 403)
    expect(signal(tenant.key(prefix="a/"), NO_JOB, key="a/leaks"), 403)

    event = {"topic": "a/t", "data": {"journal": [STEP]}, "journal": [STEP]}
    expect_refusal(browser.call("POST", "/events", event), "'journal'")
    expect(browser.post("/events", {"topic": "a/t", "data": event["data"]}), 200)
    assert "journal" not in take(owner, "a/q") and "journal" not in shown(owner, job, "a/q")


# ---- limits ----


@both_ways
def test_steps_fill_a_sixteenth_of_the_cache_and_leave_signals_their_part(api, send):
    job, lease = add(api), take(api)
    size = 4 * MIB - len('{"step":"a","value":"\\\\"}\n')
    body = {"key": "q", "id": lease["id"], "lease": 600, "step": "a"}
    steps = [{"step": name, "value": text_of(size)} for name in "abcd"]
    too_large = send(api, "/queue/step", body | {"value": text_of(size + 1)})
    expect_refusal(too_large, "journal", error_type="VALUE_TOO_LARGE")
    for entry in steps:
        expect(send(api, "/queue/step", body | entry), 200)
    expect_refusal(step(api, lease, "e"), "journal", error_type="VALUE_TOO_LARGE")
    expect(signal(api, job), 200)
    postpone(api, lease, 0)
    popped = take(api, count=1)
    assert popped["journal"] == popped["items"][0]["journal"] == [*steps, SIGNAL]


@both_ways
def test_a_journal_holds_5000_signals(api, send):
    def push(count):
        journal = [SIGNAL | {"unique": str(n)} for n in range(count)]
        return send(api, "/queue/push", {"key": "q", "value": "v", "journal": journal})

    expect_refusal(push(5001), "'journal'", error_type="VALUE_TOO_LARGE")
    expect(push(5000), 200)
    expect(push(4999), 200)
    full, last = take(api), take(api)
    expect(signal(api, last["job"]), 200)
    for lease in full, last:
        expect_refusal(signal(api, lease["job"]), "journal", error_type="VALUE_TOO_LARGE")
        expect(step(api, lease, "b"), 200)
        expect(signal(api, lease["job"], unique="7"), 200)


def test_steps_may_exceed_a_quota_and_pops_show_when_little_of_that_is_left(shared, api):
    sleeper = add(api, "x" * 80_000)
    postpone(api, take(api))
    add(api)
    lease = take(api)
    limit(shared, api, queue_bytes=use(api, "queue_bytes"))
    expect_full(api.push("q", "v", journal=[STEP]), "queue_bytes")
    for name, is_crowded in ("a", False), ("b", True):
        expect(step(api, lease, name, text_of(4000)), 200)
        postpone(api, lease, 0)
        lease = take(api)
        assert lease.get("crowded", False) == is_crowded
    expect_full(step(api, lease, "c", text_of(4000)), "queue_bytes")
    expect_full(signal(api, sleeper, value=text_of(4000)), "queue_bytes")
    assert shown(api, sleeper)["state"] == "delayed"
    expect(signal(api, sleeper), 200)
    assert "crowded" not in take(api)


@pytest.mark.sanitized
def test_steps_may_exceed_a_small_cache_whose_journals_hold_less(make_cluster):
    cluster = make_cluster(1, cache={"maxBytes": "1MiB"}).start()
    with closing(cluster.tenant("jobs")) as client:

        def record(lease, name, size):
            body = {"key": "q", "id": lease["id"], "lease": 600, "step": name}
            call = {"call": "/queue/step", "value": text_of(size)} | body
            return client.post("/transaction", {"do": [call]})

        expect(client.queue_new("q", lease=600), 200)
        for _ in range(4):
            add(client, "x" * 200_000)
        first, second, third = (take(client) for _ in range(3))
        for name in "abc":
            expect(record(first, name, MIB // 2 - 100), 200)
        expect_refusal(record(first, "d", 1000), "journal", error_type="VALUE_TOO_LARGE")
        postpone(client, first)
        assert take(client)["crowded"] is True
        expect(record(second, "a", MIB), 200)
        expect(record(third, "a", MIB), 507, "STORAGE_FULL")
        expect(client.ack("q", second["id"]), 200)
        expect(record(third, "a", MIB), 200)


# ---- durability ----


def leave_journals(client, key):
    """Leaves a job with a journal in each state. Returns the one that waits."""
    expect(client.queue_new(key, lease=600, dead=f"{key}.dead"), 200)
    for _ in range(3):
        add(client, key=key)
    leases = [take(client, key) for _ in range(3)]
    for lease in leases:
        expect(step(client, lease, "a", SEALED["value"]), 200)
    postpone(client, leases[0])
    expect(client.nack(key, leases[1]["id"], dead=True), 200)
    for fields in {"order_key": "k"}, {"order_key": "k"}, {"delay": 600}:
        expect(signal(client, add(client, key=key, **fields), key=key), 200)
    return leases[0]["job"]


def expect_journals(client, key, waiting):
    def journals(queue, state):
        items = client.all_items(queue, state=state, journal="true")
        return sorted((item["journal"] for item in items), key=str)

    assert journals(key, "ready") == journals(key, "blocked") == [[SIGNAL]]
    assert journals(key, "leased") == journals(f"{key}.dead", "ready") == [[SEALED]]
    assert journals(key, "delayed") == [[SIGNAL], [SEALED]]
    expect(signal(client, waiting, key=key), 200)
    assert take(client, key)["journal"] == [SEALED, SIGNAL]


@pytest.mark.long
def test_journals_survive_a_crash_a_backup_and_an_archive(make_cluster, tmp_path):
    cluster = make_cluster(1, history={"maxAge": "1h", "maxBytes": "1GiB"}).start()
    [node], token, archive = cluster.nodes, cluster.create_key("jobs"), Archive(cluster, tmp_path)
    node.log.wait_for("history_kept")
    with closing(node.client(token)) as client:
        waiting = {"in a backup": leave_journals(client, "in a backup")}
        archive.catch_up()
        waiting["in the log"] = leave_journals(client, "in the log")
        archive.catch_up()
    for restores in False, True:
        node.kill()
        if restores:
            wipe(node)
            run = restoring.run_insid(node, "--restore", tmp_path, "--exit")
            assert run.returncode == 0, run.stderr
        cluster.start()
        with closing(node.client(token)) as client:
            for key, job in waiting.items():
                expect_journals(client, key, job)


@pytest.mark.long
def test_a_node_that_joins_from_a_snapshot_has_the_journals_and_serves_a_waiting_pop(make_cluster):
    cluster = make_cluster(3).start()
    token = cluster.create_key("jobs")
    with closing(cluster.nodes[0].client(token)) as client:
        waiting = leave_journals(client, "kept")
        expect(client.queue_new("q", lease=600), 200)
        job, lease = add(client), take(client)
        expect(step(client, lease, "a"), 200)
        postpone(client, lease)
    node = join_from_snapshot(cluster)
    with closing(node.client(token)) as client, closing(node.client(token)) as other:
        expect_journals(client, "kept", waiting)
        popper = Popper(other, 30, leases=True)
        wait_for_pops(cluster, 1)
        expect(signal(client, job), 200)
        assert expect(popper.join(), 200).json["journal"] == [STEP, SIGNAL]
    cluster.wait_equal()
