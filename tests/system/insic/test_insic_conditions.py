"""insic never drops the condition of a write."""

import json

import pytest

from fake_server import FakeServer, answer
from harness.client import expect

DONE = answer(index=9, results=[{}, {}])


@pytest.fixture
def run(insic, shared, token):
    url = f"http://127.0.0.1:{shared.http_port}"
    insic.environment.update(INSI_ENDPOINT=url, INSI_API_KEY=token)
    return lambda line, **how: insic("--exit-codes", *line.split(), **how)


def check_conflict(run, message):
    assert (run.status, run.out, run.error) == (3, b"", f"Conflict: {message}\n")


@pytest.mark.parametrize("space", ["", "cache"])
def test_conditions_on_a_value(run, space):
    check_conflict(run(f"{space} set k 1 --if-value 0"), "key 'k' does not exist")
    assert run(f"{space} set k 1 --if-absent").text == "OK\n"
    check_conflict(run(f"{space} set k 2 --if-absent"), "key 'k' already exists")
    check_conflict(run(f"{space} delete k --if-value 2"), "key 'k' has another value")
    assert run(f"{space} bump k 2 --if-value 1").text == "3\n"
    assert run(f"{space} delete k --if-value 3").text == "OK\n"
    assert run(f"{space} get k").status == 3


def test_an_index_and_the_response_of_the_plain_call(run):
    index = json.loads(run("-o json set k a").out)["index"]
    response = json.loads(run(f"-o json append k b --if-index {index}").out)
    assert response == {"index": response["index"], "length": 2} and response["index"] > index
    refused = run(f"-o json set k c --if-index {index}")
    assert refused.error == "Conflict: key 'k' was last written at another index\n"
    assert "call" not in json.loads(refused.out) and run("get k").text == "ab\n"


def test_values_that_are_not_text(run):
    assert run("set k - --if-absent", stdin=b"\xff").status == 0
    assert run("set k text --if-value -", stdin=b"\xfe").status == 3
    assert run("set k text --if-value -", stdin=b"\xff").status == 0
    assert run("set k - --if-value text", stdin=b"\xfd").status == 0
    assert run("get k --raw").out == b"\xfd"
    assert run("set -- k -").status == run("delete k --if-value=-").status == 0


def test_counters(run):
    assert run("atomic new c --value 5").text == "OK\n"
    check_conflict(run("atomic new c --value 6"), "counter 'c' already exists")
    check_conflict(run("atomic add c 1 --if-value 6"), "counter 'c' has another value")
    check_conflict(run("atomic add c -6 --exact --if-value 5"), "counter 'c' would fall below 0")
    assert run("atomic add c 1 --if-value 5").text == "6\n"
    assert run("atomic new c true --value 2").status == 0
    assert run("atomic delete c --if-value 2").status == 0


def test_a_fence(run, api):
    assert run("queue new q").status == 0
    fence = expect(api.acquire("l"), 200).json["fence"]
    writes = [
        "set k v",
        "cache set k v 1m",
        "queue push q v",
        "publish t v",
        "publish t 1.0 --json",
    ]
    for write in writes:
        assert run(f"{write} --lock l --fence {fence}").status == 0
        lost = run(f"{write} --lock l --fence {fence + 1}")
        assert lost.status == 3 and lost.error.endswith("(LOCK_LOST)\n")
    assert run("queue length q").text == "1\n"


def test_exact_bumps_reasons_and_blobs(run):
    for bump in "bump", "cache bump":
        assert run(f"{bump} n 1 --exact").text == "1\n"
        check_conflict(run(f"{bump} n -2 --exact"), "key 'n' would fall below 0")
    check_conflict(run("cas n 2 3"), "key 'n' has another value")
    check_conflict(run("cas none 2 3"), "key 'none' does not exist")
    index = json.loads(run("-o json blob put b - --if-absent", stdin=b"1").out)["index"]
    other = "the blob does not exist, or was last written at another index"
    for write, reason in (
        ("put b - --if-absent", "the blob already exists"),
        ("put b - --if-index 1", other),
        ("delete b --if-index 1", other),
    ):
        check_conflict(run(f"blob {write}", stdin=b"2"), f"{reason} (PRECONDITION_FAILED)")
    assert run("blob get b").out == b"1"
    assert run(f"blob delete b --if-index {index}").text == "OK\n"
    assert run("blob get b").status == 3


@pytest.mark.parametrize(
    "line, message",
    [
        ("set k v --lock l", "--lock and --fence must be given together"),
        ("publish t v --fence 4", "--lock and --fence must be given together"),
        ("set k v --if-absent --if-index 4", "--if-absent contradicts"),
        ("set k v --if-index=", "--if-index must be a whole number, not ''"),
        ("atomic add c 1 --if-value x", "--if-value must be a whole number, not 'x'"),
        ("set k - --if-value -", "only one argument can be '-'"),
        ("cache set k v --if-index 4", "'cache set' has no flag '--if-index'"),
        ("setnx k v --lock l --fence 4", "'setnx' has no flag '--lock'"),
    ],
)
def test_wrong_usage(insic, line, message):
    with FakeServer(DONE) as server:
        run = insic.at(server, *line.split())
    assert run.status == 2 and message in run.error and not server.asked


@pytest.mark.parametrize(
    "line",
    [
        "set k v --if-absent",
        "cache set k v --evict",
        "queue push q v --header a=b --follow-up",
        "publish t {} --json",
        "transaction []",
        "get k",
        "subscribe a b",
        "blob get k",
        "blob delete k",
    ],
)
def test_a_command_is_one_strict_request(insic, line):
    with FakeServer(answer(400, error_type="BAD_REQUEST", message="unknown field 'x'")) as server:
        server.health = None  # a probe would get no response
        run = insic.at(server, *line.split())
    assert (run.status, run.error) == (1, "Error: unknown field 'x' (BAD_REQUEST)\n")
    assert [asked.headers["prefer"] for asked in server.asked] == ["handling=strict"]


def test_a_missing_path_is_not_a_missing_key(insic):
    with FakeServer(answer(404, error_type="NOT_FOUND", reason="path", message="no")) as server:
        run = insic.at(server, "--exit-codes", "get", "k")
    assert run.status == 1 and "has no path" in run.error
