"""insic exits with 0 only if it has done all that was asked, and loses nothing on the way."""

import json

import pytest

from fake_server import DROP, FakeServer, answer, refusal
from harness.certificates import Authority
from harness.client import expect
from insic_tool import KEY


@pytest.fixture
def run(insic, shared, token):
    insic.environment.update(INSI_ENDPOINT=f"insi://:{token}@127.0.0.1:{shared.http_port}")
    return lambda line, *more, **how: insic(*line.split(), *more, **how)


def push_all(api, count, **fields):
    for done in range(0, count, 1000):
        calls = [{"call": "/queue/push", "key": "q", "value": "v"} | fields] * min(
            count - done, 1000
        )
        expect(api.post("/transaction", {"do": calls}), 200)


# ---- lists


def test_a_list_without_a_limit_is_complete(run, api):
    expect(api.queue_new("q", keep_runs=60), 200)
    push_all(api, 1100)
    expect(api.push("q", "last", order_key="late"), 200)
    titles, *rows = map(str.split, run("queue items q").text.splitlines())
    assert len(rows) == 1101 and {len(row) for row in rows} == {len(titles)}
    assert rows[-1][titles.index("ORDER-KEY")] == "late"
    limited = run("queue items q --limit 1050")
    assert limited.text.count("\n") == 1051 and "more jobs follow" in limited.error
    assert run("queue pop q --count 150").text == "v\n" * 150
    assert run("queue runs q").text.count("completed") == 150
    items = [{"key": f"k{number}", "value": ""} for number in range(150)]
    expect(api.post("/batchset", {"items": items}), 200)
    listed = run("iterate prefix k")
    assert (listed.text.count("\n"), listed.error) == (150, "")


@pytest.mark.parametrize(
    ("command", "item"), [("batchset", '{"key":"k","value":""}'), ("batchdelete", '"k"')]
)
def test_a_batch_stops_reading_at_its_limit(insic, command, item):
    insic.write("items", f"{item}\n" * 1001 + "no JSON")
    with FakeServer() as server:
        run = insic.at(server, command, "items")
    assert (run.status, run.error) == (1, "Error: items has more than 1000 items\n")
    assert not server.asked


# ---- export and import


def test_counters_are_exported_and_imported(run, api):
    most = 2**63 - 1
    expect(api.set("n", "text"), 200)
    assert run(f"atomic new n --value {most}").status == 0
    value, counter = '{"key":"n","value":"text"}\n', f'{{"counter":"n","count":"{most}"}}\n'
    assert run("export").text == value + counter
    assert [run(f"export --of {of}").text for of in ("values", "atomics")] == [value, counter]
    assert run("export --of cache").status == 2
    assert run("atomic new n true").status == 0
    kept = run("import - --if-absent", stdin=(counter + counter.replace('"n"', '"m"')).encode())
    assert (kept.text, run("atomic get n").text) == ("OK (1 keys imported, 1 kept)\n", "0\n")
    earlier = '{"counter":"n","count":"1"}\n'
    assert run("import -", stdin=(earlier + value + counter).encode()).status == 0
    assert run("atomic batchget n m").text == f"n\t{most}\nm\t{most}\n"
    for wrong in '"count":3', '"count":"-1"', f'"count":"{most + 1}"', '"count":"1","ttl":1':
        assert run("import -", stdin=f'{{"counter":"n",{wrong}}}'.encode()).status == 2
    assert run("batchset -", stdin=counter.encode()).status == 2


def test_an_export_fails_if_it_lacks_blobs(run, api):
    expect(api.set("a/value", "1"), 200)
    expect(api.call("PUT", "/blobs/a/file", b"x"), 200)
    whole = run("export a/")
    assert whole.status == 1 and "a/value" in whole.text and "'a/file'" in whole.error
    assert run("export a/ --of values").status == run("export a/v").status == 0


# ---- pops


def test_a_pop_acks_what_it_has_printed_and_gives_back_the_rest(run, api):
    expect(api.queue_new("q"), 200)
    push_all(api, 3)
    with open("/dev/full", "wb") as full:
        assert run("queue pop q --count 2", stdout=full).status == 1
    assert [item["attempts"] for item in api.all_items("q")] == [0, 0, 0]
    popped = json.loads(run("-o json queue pop q --count 2").out)
    assert [("id" in item, item["value"]) for item in popped["items"]] == [(False, "v")] * 2
    assert run("queue pop q --wait 1s").text == "v\n"
    (queue,) = api.get_path("/queue/list").data
    assert (queue["length"], queue["leased"], queue["completed"]) == (0, 0, 3)


@pytest.mark.parametrize("ack", [answer(lost=["1-1-1"]), refusal(403, "FORBIDDEN")])
def test_a_pop_survives_a_lost_response_and_fails_without_its_ack(insic, ack):
    with FakeServer(answer(data=[]), DROP, answer(value="v", id="1-1-1"), ack) as server:
        run = insic.at(server, "queue", "pop", "q")
    assert (run.status, run.text) == (1, "v\n") and "may come again" in run.error
    assert server.asked[1].headers == server.asked[2].headers


# ---- moves


@pytest.mark.parametrize("leased", [0, 1])
def test_a_move_fails_while_a_consumer_holds_a_job_that_it_has_missed(insic, leased):
    answers = answer(length=2), answer(moved=1, more=False), answer(length=0, leased=leased)
    with FakeServer(*answers) as server:
        assert insic.at(server, "queue", "move", "old", "new").status == leased


# ---- bursts


def test_a_burst_fails_if_a_job_ends_as_failed(run, api):
    expect(api.queue_new("q", lease=60, max_attempts=1, dead="dead"), 200)
    for value in "010":
        expect(api.push("q", value), 200)
    failed = run("--exit-codes work q --burst --jobs 2 -- sh -c", "exit $(cat)")
    assert failed.status == 3 and "the last attempt of 1 job has failed" in failed.error


def test_a_burst_succeeds_if_a_later_attempt_does(run, api):
    expect(api.queue_new("q", lease=60), 200)
    for value in "flaky", "slow":
        expect(api.push("q", value), 200)
    script = """if [ $(cat) = slow ]; then until [ -e done ]; do sleep 0.02; done
        else [ $INSI_ATTEMPT = 2 ] && touch done; fi"""
    done = run("work q --burst --jobs 2 -- sh -c", script)
    assert done.status == 0 and "attempt 1 failed" in done.error


# ---- stale reads, and URLs


@pytest.mark.parametrize(
    "line", ["get k", "batchget k", "iterate prefix k", "cache get k", "cache batchget k"]
)
def test_a_stale_read(run, insic, line):
    assert run("set k v").status == run("cache set k v").status == 0
    assert run(line, "--stale").text == run(line).text != ""
    with FakeServer() as server:
        for flags in [], ["--stale"]:
            insic.at(server, *line.split(), *flags)
    assert [asked.query.get("consistency") for asked in server.asked] == [None, "stale"]


def test_a_url_has_the_ca_and_the_root_token(insic, tmp_path):
    tls = Authority(tmp_path / "ca").sign()
    insic.write("cluster.yaml", "broken: [")
    with FakeServer(answer(data=[]), certificate=(tls["cert"], tls["key"])) as server:
        url = f"insis://:{KEY}@{server.binding}?ca={tls['ca']}"
        assert insic("--endpoint", url, "api", "list").status == 0
    assert server.last.token == KEY


def test_under_insic_test_a_url_with_a_token_must_name_its_node(insic):
    with FakeServer() as server:
        words = "--endpoint", f"insi://:{KEY}@localhost:{server.port}", "ping"
        test = {"INSI_TEST_ROOT": "root", "INSI_ENDPOINT": "http://127.0.0.1:1"}
        assert "INSI_TEST_ANY_URL=1" in insic(*words, env=test).error and not server.asked
        for more in {"INSI_TEST_ANY_URL": "1"}, {"INSI_ENDPOINT": server.url}:
            assert insic(*words, env=test | more).status == 0


@pytest.mark.parametrize(
    "line",
    [
        "URL get k",
        "--endpont=URL get k",
        "get k --endpont=URL",
        "--kye=TOKEN get k",
        "--config URL get k",
        "--timeout URL get k",
        "--endpoint URL?token=TOKEN get k",
    ],
)
def test_a_misplaced_url_shows_no_token(insic, line):
    run = insic(*line.replace("URL", "insi://:TOKEN@db1").replace("TOKEN", KEY).split())
    assert run.status == 2 and KEY not in run.error + run.text
