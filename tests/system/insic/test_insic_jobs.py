"""insic lists and steers jobs. test_insic_docs.py has the common cases."""

import json

import pytest

from fake_server import FakeServer, answer
from harness import binaries
from harness.client import expect
from harness.wait import until


@pytest.fixture
def queue(insic, shared, token, api):
    """Runs `insic queue …`. The queue q exists, and its jobs die after one attempt."""
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token
    )
    expect(api.queue_new("q", lease=600, max_attempts=1, dead="dead"), 200)
    return lambda *words, **how: insic("queue", *words, **how)


def push(api, *values):
    return [api.push("q", value).json["job"] for value in values]


def pop(api, count):
    return [item["id"] for item in api.pop("q", count=count).json["items"]]


def column(api, key, member, **query):
    return [item.get(member) for item in api.all_items(key, **query)]


def cells(run):
    return [row.split(None, 4) for row in run.text.splitlines()]


def test_push_and_pop_print_the_job_only_when_asked(queue, api):
    job = queue("push", "q", "a b", "--print-job").text
    assert [job] == [name + "\n" for name in column(api, "q", "job")]
    assert queue("push", "q", "c").text == "New length: 2\nOK\n"
    printed_job, lease, value = queue("pop", "q", "--print-job").text.split("\t")
    assert (printed_job + "\n", value) == (job, "a b\n")
    expect(api.ack("q", lease), 200)
    assert queue("pop", "q", "--print-job", "--lease", "0s").text == "-\tc\n"


def test_text_of_users_moves_no_cursor(queue, api):
    (job,) = push(api, "\x1b[2J\x9b2J\n" + "é" * 50)
    error = "first\x07\n\tjob:      j0\nlast \x1b]0;title\x07"
    assert queue("nack", "q", *pop(api, 1), "--error", "-", stdin=error.encode()).status == 0
    value = "?[2J?2J?" + "é" * 32 + "..."
    assert cells(queue("items", "dead"))[1][3:] == ["q", f"{value}  ...last ?]0;title?"]
    assert queue("items", "dead", job).text.splitlines()[4:] == [
        "from:     q",
        "value:    ?[2J?2J",
        "          " + "é" * 50,
        "error:    first?",
        "          \tjob:      j0",
        "          last ?]0;title?",
    ]


def test_a_value_that_is_large_or_not_text_shows_its_size(queue, api):
    binary = queue("push", "q", "-", "--print-job", stdin=b"\xff\0\x1b").text.strip()
    push(api, "x" * 20480, "")
    assert [row[3:] for row in cells(queue("items", "q"))] == [
        ["VALUE"],
        ["(3B)"],
        ["(20.0KiB)"],
        [],
    ]
    assert queue("items", "q", binary, "--raw").out == b"\xff\0\x1b"
    assert json.loads(queue("items", "q", "-o", "json").out)["data"][1]["value"] == "x" * 20480


def test_a_list_has_a_state_and_a_limit(queue, api):
    jobs = push(api, "a", "b", "c")
    pop(api, 1)
    first, leased = queue("items", "q", "--limit", "1"), queue("items", "q", "--state", "leased")
    assert [row[0] for row in cells(first)] == ["JOB", jobs[1]] and "more jobs" in first.error
    assert [row[0] for row in cells(leased)] == ["JOB", jobs[0]] and leased.err == b""
    assert cells(leased)[0][3] == "DUE"
    missing = queue("items", "dead", jobs[0], "--exit-codes")
    assert (missing.status, missing.error) == (3, f"Error: queue 'dead' has no job '{jobs[0]}'\n")


def test_several_ids_and_a_lost_one(queue, api):
    jobs = push(api, *"abcde")
    ids = pop(api, 5)
    assert queue("extend", "q", *ids[:2], "2h").text == "OK\n"
    assert [due > 600 for due in column(api, "q", "due", state="leased")] == [False] * 3 + [
        True
    ] * 2
    assert queue("ack", "q", *ids[3:]).text == "OK\n"
    expect(api.queue_remove("q", jobs[:1]), 200)
    run = queue("--exit-codes", "nack", "q", *ids[:3], "--error", "x" * 2000 + "end")
    assert (run.status, run.out) == (3, b"") and run.error.count("LEASE_LOST") == 1
    assert f"'{ids[0]}'" in run.error
    assert column(api, "dead", "error") == ["x" * 1021 + "end"] * 2


def test_named_jobs_are_moved_and_missing_ones_are_counted(queue, api):
    jobs = push(api, "a", "b", "c")
    expect(api.post("/queue/nack", {"key": "q", "ids": pop(api, 3)}), 200)
    assert queue("retry", "dead", jobs[1], jobs[1]).text == "OK (1 job moved)\n"
    run = queue("remove", "dead", *jobs[:2], "--exit-codes")
    assert (run.status, run.text) == (3, "") and "1 job removed before the error" in run.error
    assert run.error.startswith("Conflict: queue 'dead' does not have 1 of the jobs\n")
    assert (column(api, "q", "value"), column(api, "dead", "value")) == (["b"], ["c"])


def test_all_jobs_are_moved_and_removed_in_several_calls(queue, api):
    values = [str(number) for number in range(1100)]
    for part in (values[:1000], values[1000:]):
        calls = [{"call": "/queue/push", "key": "q", "value": value} for value in part]
        expect(api.post("/transaction", {"do": calls}), 200)
    assert queue("move", "q", "dead").text == "OK (1100 jobs moved)\n"
    assert column(api, "dead", "value") == values
    assert queue("remove", "dead", *column(api, "dead", "job")).text == "OK (1100 jobs removed)\n"


@pytest.mark.parametrize("count, step", [(2500, 1000), (5, 2)], ids=["many", "large"])
def test_retry_does_not_chase_jobs_that_fail_again_at_once(insic, count, step):
    dead = [f"j{number}" for number in range(count)]
    retried = []

    def respond(asked):
        if asked.path.endswith("/length"):
            return answer(length=len(dead))
        if asked.path.endswith("/items"):
            first = dead[: int(asked.query["limit"])]
            return answer(data=[{"job": job, "from": "q"} for job in first])
        wanted = asked.json.get("jobs") or list(dead)
        for job in wanted[:step]:
            retried.append(job)
            dead.remove(job)
            dead.append(job)
        return answer(moved=len(wanted[:step]), more=len(wanted) > step)

    with FakeServer(respond=respond) as server:
        assert insic.at(server, "queue", "retry", "dead").text == f"OK ({count} jobs moved)\n"
    assert retried == [f"j{number}" for number in range(count)]


def test_a_job_without_an_origin_blocks_no_retry_and_is_named(queue, api):
    _, parked, _ = push(api, "ada", "hangs", "eve")
    first, _, last = pop(api, 3)
    queue("nack", "q", first)
    queue("move", "q", "dead", parked)
    queue("nack", "q", last)
    run = queue("retry", "dead", *column(api, "dead", "job"))
    assert run.status == 1 and parked in run.error and column(api, "q", "value") == []
    run = queue("retry", "dead")
    assert (run.status, run.text) == (1, "") and parked in run.error
    assert column(api, "q", "value") == ["ada", "eve"] and column(api, "dead", "job") == [parked]
    run = queue("retry", "dead")
    assert run.status == 1 and f"job {parked} has no 'from'" in run.error


def test_a_retry_of_the_wrong_queue_points_to_its_dead_letters(queue, api):
    note = "the dead letters of 'q' are in 'dead'"
    [job] = push(api, "ada")
    queue("nack", "q", *pop(api, 1))
    run = queue("retry", "q")
    assert (run.status, run.text) == (0, "OK (0 jobs moved)\n") and note in run.error
    assert note in queue("retry", "q", job).error
    assert len(queue("retry", "q", "-o", "json").text.splitlines()) == 1
    push(api, "bob")
    run = queue("retry", "q")
    assert run.status == 1 and note in run.error
    assert [queue("retry", "dead").error for _ in range(2)] == ["", ""]


def test_a_push_to_a_missing_queue_says_how_to_create_it(queue):
    run = queue("push", "missing", "ada")
    assert run.status == 1 and "insic queue new" in run.error


def test_a_retry_in_several_calls_passes_jobs_without_an_origin(queue, api):
    def push_many(key, count):
        calls = [{"call": "/queue/push", "key": key, "value": key}] * count
        expect(api.post("/transaction", {"do": calls}), 200)

    for count in (1000, 100):
        push_many("dead", count)
        push_many("q", count)
        expect(api.post("/queue/nack", {"key": "q", "ids": pop(api, count)}), 200)
        push_many("dead", 1)
    assert "1100 jobs moved before the error" in queue("retry", "dead").error
    assert column(api, "dead", "value") == ["dead"] * 1102


def test_the_list_shows_the_line_of_an_exception(queue, api):
    push(api, "v")
    queue("nack", "q", *pop(api, 1), "--error", "KeyError: 'to'\n  at send\n  at main")
    assert queue("items", "dead").text.endswith("KeyError: 'to'...\n")


def test_priorities_and_names_are_pushed_and_listed(queue, api):
    queue("push", "q", "low", "--priority", "-9")
    queue("push", "q", "plain", "--priority=0")
    job = queue("push", "q", "first", "--unique", "n", "--print-job").text
    assert queue("push", "q", "second", "--unique", "n", "--print-job").text == job
    run = queue("push", "q", "third", "--unique", "n", "--priority", "+9")
    assert (run.status, run.text) == (0, f"Already queued: {job}OK\n")
    rows = [row.split() for row in queue("items", "q").text.splitlines()]
    assert [[row[2], *row[4:]] for row in rows] == [
        ["PRIORITY", "UNIQUE", "VALUE"],
        ["9", "n", "first"],
        ["-", "-", "plain"],
        ["-9", "-", "low"],
    ]
    assert "\npriority: 9\n" in queue("items", "q", job.strip()).text


def test_a_job_is_failed_for_good_or_made_ready(queue, api):
    expect(api.queue_new("q", max_attempts=5, dead="dead"), 200)
    jobs = push(api, "hopeless", "delayed", "leased", "ready")
    hopeless, delayed, _ = pop(api, 3)
    assert queue("nack", "q", hopeless, "--dead", "--error", "why").text == "OK\n"
    assert column(api, "dead", "error") == ["why"]
    queue("nack", "q", delayed, "--delay", "1h")
    assert "HELD" in queue("items", "q", "--state", "leased").text.split()
    run = queue("now", "q", *jobs[1:])
    assert (run.status, run.text) == (1, "") and "2 jobs made ready" in run.error
    assert "Conflict: queue 'q' has no delay or lease for 1 of the jobs\n" in run.error
    assert sorted(column(api, "q", "attempts")) == [0, 1, 1]


@pytest.mark.parametrize("command", ["pop", "peek"])
def test_an_empty_answer_names_a_pause(queue, command):
    assert "paused" not in queue(command, "q").error
    queue("pause", "q")
    run = queue(command, "q", "--exit-codes")
    assert run.status == 3 and "QUEUE_EMPTY" in run.error and "the queue is paused" in run.error


@pytest.mark.parametrize(
    "words",
    [
        "push q v --priority 10",
        "push q v --priority high",
        "push q v --priority -",
        "new q --topic a --no-topics",
        "new q a --topic b",
        "nack q 1 --dead --delay 1s",
        "nack q 1 --dead --uncounted",
        "now q",
    ],
)
def test_wrong_options_of_jobs_send_nothing(insic, words):
    with FakeServer() as server:
        assert insic.at(server, "queue", *words.split()).status == 2 and not server.asked


def test_order_keys_and_the_limit_are_set_shown_and_removed(queue, api):
    def listed():
        return dict(zip(*map(str.split, queue("list", "q").text.splitlines()), strict=True))

    assert queue("new", "q", "--max-leased", "2", "--order-by-topic").status == 0
    for value in "ab":
        assert queue("push", "q", value, "--order-key", "ada").status == 0
    assert listed().items() >= {"BLOCKED": "1", "MAX-LEASED": "2", "ORDER-BY-TOPIC": "yes"}.items()
    titles, row = cells(queue("items", "q", "--state", "blocked"))
    assert (titles[3], row[3:]) == ("ORDER-KEY", ["ada", "b"])
    assert "\norder_key: ada\n" in queue("items", "q", row[0]).text
    assert queue("new", "q", "--max-leased", "0", "--no-order-by-topic").status == 0
    assert not listed().keys() & {"MAX-LEASED", "ORDER-BY-TOPIC"}
    assert queue("new", "q", "--order-by-topic", "--no-order-by-topic").status == 2
    for wrong in ("", "k" * 481, b"\xff"):
        assert queue("push", "q", "v", "--order-key", wrong).status != 0


def test_a_move_takes_blocked_jobs_along_and_fails_for_those_that_stay(queue, api):
    values = [str(number) for number in range(1200)]
    for key, part in (("held", "xyz"), ("free", values[:600]), ("free", values[600:])):
        calls = [{"call": "/queue/push", "key": "q", "value": v, "order_key": key} for v in part]
        expect(api.post("/transaction", {"do": calls}), 200)
    pop(api, 1)
    expect(api.queue_new("other"), 200)
    run = queue("move", "q", "other")
    assert (run.status, run.text) == (1, "") and "2 blocked jobs stay in 'q'" in run.error
    assert column(api, "other", "value", state="blocked") == values[1:]


def test_a_retry_in_several_calls_keeps_the_order_of_each_key(queue, api):
    keys = [{"call": "/queue/push", "key": "q", "order_key": f"k{number}"} for number in range(520)]
    for job in {"value": "created"}, {"value": "cancelled", "priority": 5}:
        expect(api.post("/transaction", {"do": [key | job for key in keys]}), 200)
        expect(api.post("/queue/nack", {"key": "q", "ids": pop(api, len(keys))}), 200)
    assert queue("retry", "dead").text == "OK (1040 jobs moved)\n"
    assert column(api, "q", "value") == ["created"] * len(keys)


@pytest.mark.expiry
def test_the_jobs_of_a_key_and_the_bounds_are_shown(queue, api):
    for key, value in ("é&", "first"), ("other", "third"), ("é&", "second"):
        queue("push", "q", value, "--order-key", key)
    title, *rows = map(str.split, queue("items", "q", "--order-key", "é&").text.splitlines())
    shown = [(row[title.index("STATE")], row[-1]) for row in rows]
    assert shown == [("ready", "first"), ("blocked", "second")]
    queue("new", "q", "--max-length", "3", "--expire-after", "2h")
    listed = dict(zip(*map(str.split, queue("list", "q").text.splitlines()), strict=True))
    assert (listed["MAX-LENGTH"], listed["EXPIRE-AFTER"]) == ("3", "2h0m0s")
    assert "OLDEST-BLOCKED" in listed and "QUOTA_EXCEEDED" in queue("push", "q", "v").error
    queue("new", "q", "--max-length", "0", "--expire-after", "0s")
    assert not {"MAX-LENGTH", "EXPIRE-AFTER"} & set(queue("list", "q").text.split())
    queue("new", "q", "--dead", "failed", "--max-attempts", "3")
    assert "--no-dead" in queue("new", "q", "--no-dead", "--dead", "other").error
    assert "failed" in queue("list", "q").text
    assert queue("new", "q", "--no-dead").status == 0 and "failed" not in queue("list", "q").text
    queue("new", "q", "--expire-after", "1s")
    until(lambda: "DISCARDED" in queue("list", "q").text, "the jobs expire")


def test_a_transaction_takes_the_fields_of_jobs(insic, queue, api):
    call = {"call": "/queue/push", "key": "q", "value": "v", "priority": 3, "unique": "n"}
    run = insic("transaction", json.dumps([call, call]))
    assert (run.status, run.text, run.error) == (0, "1\n1\n", "")
    assert column(api, "q", "priority") == [3]


def test_a_pause_creates_no_queue(queue, api):
    assert "QUEUE_NOT_FOUND" in queue("pause", "misspelt").error
    expect(api.queue_length("misspelt"), 404)


def test_a_list_keeps_the_fraction_of_a_lease(queue):
    assert queue("new", "q", "--lease", "4500ms").err == b""
    assert "4500ms" in queue("list", "q").text.split()


def test_a_list_shows_the_message_of_an_error_and_not_its_cause(queue, api):
    push(api, "v")
    queue("nack", "q", *pop(api, 1), "--error", "cannot pay\n    at a.js:3\nCaused by: timeout")
    assert queue("items", "dead").text.endswith(" cannot pay...\n")


@pytest.mark.parametrize(
    "words",
    [
        "remove q",
        "remove q j1 --dry-run",
        "retry dead --all",
        "move q --to other",
        "items q --leased",
        "items q --raw",
        "items q j1 --state leased",
        "items q --limit 0",
        "nack q 1 --eror why",
        "extend q 1 2",
    ],
)
def test_wrong_usage_sends_nothing(insic, words):
    with FakeServer() as server:
        assert insic.at(server, "queue", *words.split()).status == 2
    assert not server.asked


def test_schedules_are_listed_from_their_values(queue, api):
    values = {
        "q/schedule/night": "1798408800000",
        "q/cron/night": '{"cron":"0 3 * * *","tz":"Europe/Berlin","since":7}',
        "q/schedule/old\x1b": "0",
        "q/cron/reset": '{"cron":"* * * * *"}',
        "q/schedule/other": "data",
        "q/cron/other": "[1]",
        "q2/schedule/night": "0",
    }
    for key, value in values.items():
        expect(api.set(key, value), 200)
    assert queue("schedules", "q").text.splitlines() == [
        "NAME   CRON       ZONE           LAST",
        "night  0 3 * * *  Europe/Berlin  2026-12-27T22:00:00.000Z",
        "old?   -          -              1970-01-01T00:00:00.000Z",
        "reset  * * * * *  UTC            -",
    ]
    assert queue("schedules", "q" * 480).text.split() == ["NAME", "CRON", "ZONE", "LAST"]


def test_the_pages_of_schedules_become_one_json_list(insic):
    pages = [
        answer(data=[{"key": "q/schedule/a", "value": "1"}], next="q/schedule/a"),
        answer(data=[{"key": "q/schedule/b", "value": "2"}]),
        answer(data=[{"key": "q/cron/b", "value": '{"cron":"c","tz":"z","since":3}'}]),
    ]
    with FakeServer(*pages) as server:
        run = insic.at(server, "-o", "json", "queue", "schedules", "q")
    assert json.loads(run.text)["data"] == [
        {"name": "a", "last": 1},
        {"name": "b", "last": 2, "cron": "c", "tz": "z", "since": 3},
    ]


def test_a_move_names_the_jobs_that_stay_behind(queue, api):
    push(api, "leased", "ready")
    pop(api, 1)
    for _ in range(2):
        expect(api.push("q", "tomorrow", delay=86400), 200)
    run = queue("move", "q", "dead")
    assert (run.status, run.text) == (1, "") and "1 job moved" in run.error
    assert "2 delayed and 1 leased jobs stay in 'q'" in run.error
    assert queue("move", "dead", "q").error == ""


def test_topics_are_added_and_removed_by_name(queue, api):
    def topics(*flags):
        assert queue("new", "q", *flags).err == b""
        return sorted(api.get_path("/queue/list", prefix="q").data[0].get("topics", []))

    assert topics("--topic=a", "--topic=b") == ["a", "b"]
    assert topics("--lease=1m") == ["a", "b"]
    assert topics("--topic=c", "--remove-topic=a") == ["b", "c"]
    assert "BAD_REQUEST" in queue("new", "q", "--topic=orders.>").error
    assert topics("--no-topics") == []


def test_a_consumer_passes_its_job_on_while_the_cache_is_full(insic, make_cluster):
    cluster = make_cluster(cache={"maxBytes": "1MiB"}).start()
    root, api = ["--config", cluster.config_path, "--root"], cluster.nodes[0].root()
    expect(api.queue_new("q"), 200)
    expect(api.queue_new("next", topics=["t"]), 200)
    push(api, "x" * 600_000)
    command = [binaries.INSIC, *root, "queue", "push", "next", "-"]
    assert insic(*root, "work", "q", "--burst", "--", *command).error == ""
    assert column(api, "next", "bytes") == [600_000]

    large = json.dumps("x" * 500_000).encode()
    for line in ("queue push q -", "publish t -", "publish t - --json", "queue new third"):
        assert "STORAGE_FULL" in insic(*root, *line.split(), stdin=large).error
        assert insic(*root, *line.split(), "--follow-up", stdin=large).error == ""


def test_a_consumer_stores_its_result_in_a_full_cache(insic, make_cluster):
    root = ["--config", make_cluster(cache={"maxBytes": "1MiB"}).start().config_path, "--root"]
    large = b"x" * 600_000
    assert insic(*root, "cache", "set", "a", "-", stdin=large).status == 0
    assert "STORAGE_FULL" in insic(*root, "cache", "set", "b", "-", stdin=large).error
    assert insic(*root, "cache", "set", "b", "-", "--follow-up", stdin=large).status == 0
