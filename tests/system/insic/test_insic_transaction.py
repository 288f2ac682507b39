"""insic transaction: what it sends to a scripted server, and what it prints for a real node."""

import json
import re

import pytest

from fake_server import DROP, FakeServer, answer

CALLS = '\n [{"call": "/events", "topic": "a b",\n "data": [1.10, 1e400, 12345678901234567890]}]\n'
BODY = b'{"do":[{"call":"/events","topic":"a b","data":[1.10,1e400,12345678901234567890]}]}'
DONE = answer(index=7, results=[{}])


def call(path, key, **fields):
    return {"call": path, "key": key, **fields}


@pytest.fixture
def real(shared, token, insic):
    """insic, with a real node and an API key of its own."""
    endpoint = f"http://127.0.0.1:{shared.http_port}"
    insic.environment = {"INSI_ENDPOINT": endpoint, "INSI_API_KEY": token}
    return insic


@pytest.mark.parametrize("text", [CALLS, f' {{"do": {CALLS}}}'], ids=["array", "body"])
def test_calls_come_from_an_argument_a_file_or_stdin(insic, text):
    insic.write("calls.json", "\ufeff" + text)
    with FakeServer(DONE) as server:
        for argument, stdin in ((text, None), ("calls.json", None), ("-", text.encode())):
            run = insic.at(server, "transaction", argument, stdin=stdin)
            assert (run.status, run.text, run.error) == (0, "OK\n", "")
            assert (server.last.path, server.last.body) == ("/db/api/v1/transaction", BODY)


@pytest.mark.parametrize(
    "argument, stdin, status, message",
    [
        ('[{"call":\n/set}]', None, 2, "<calls>:2:1: not valid JSON"),
        ('[], "more": 1', None, 2, "<calls>:1:3: not valid JSON"),
        ('{"call":"/get","key":"a"}', None, 2, "<calls> must hold an array"),
        ('{"do":{}}', None, 2, "<calls> must hold an array"),
        ("-", b"7", 2, "- must hold an array"),
        ("-", b"", 2, "-:1:0: not valid JSON"),
        ("-", b'["\xff"]', 2, "-:1:2: not valid JSON"),
        ("-", "[]".encode("utf-16"), 2, "- is UTF-16 text"),
        ("missing.json", None, 1, "cannot read missing.json"),
    ],
)
def test_bad_input_is_not_sent(insic, argument, stdin, status, message):
    with FakeServer(DONE) as server:
        run = insic.at(server, "transaction", argument, stdin=stdin)
    assert (run.status, run.text, server.asked) == (status, "", [])
    assert run.error.startswith(f"Error: {message}")


def test_a_lost_response_repeats_the_request_with_its_key(insic):
    with FakeServer(DROP, DROP, DONE) as server:
        assert insic.at(server, "transaction", CALLS).text == "OK\n"
    assert [asked.body for asked in server.asked] == [BODY] * 3
    assert len({asked.headers["idempotency-key"] for asked in server.asked}) == 1


def test_a_response_without_results_is_an_error(insic):
    with FakeServer(answer(index=7)) as server:
        run = insic.at(server, "transaction", CALLS)
    assert (run.status, run.error) == (1, "Error: incomplete response from the server\n")


@pytest.mark.parametrize("place", [0, 1, 2, 3, 4, -1])
def test_a_refused_call_without_a_path_is_named_by_its_place(insic, place):
    calls = json.dumps([7, {}, {"call": 7}, {"call": "/" * 200}])
    with FakeServer(answer(400, error_type="BAD_REQUEST", message="no", call=place)) as server:
        run = insic.at(server, "transaction", calls)
    assert (run.status, run.error) == (1, f"Error: call {place}: no (BAD_REQUEST)\n")


def test_each_call_has_a_line(real):
    lines = [
        (call("/get", "a"), ""),
        (call("/set", "a", value="4"), "OK"),
        (call("/check", "a", value="4"), "OK"),
        (call("/bump", "a", value=1), "5"),
        (call("/append", "a", value="\0€"), "5"),
        (call("/get", "a"), "5\0€"),
        (call("/cache/bump", "c", value=6), "6"),
        (call("/cache/get", "c"), "6"),
        (call("/atomic/add", "n", delta=2**63 - 1), str(2**63 - 1)),
        (call("/atomic/get", "n"), str(2**63 - 1)),
        (call("/lock/acquire", "l", ttl=5), r"\d+"),
        (call("/queue/new", "q"), "OK"),
        *((call("/queue/push", "q", value=f"item {n}"), str(n)) for n in range(1, 5)),
        (call("/queue/peek", "q"), "item 1"),
        (call("/queue/pop", "q"), "item 1"),
        (call("/queue/pop", "q", lease=5), r"\S+\titem 2"),
        (call("/queue/pop", "q", count=2), "item 3\nitem 4"),
        (call("/queue/length", "q"), "0"),
        ({"call": "/events", "topic": "t", "data": 1}, "OK"),
    ]
    run = real("transaction", json.dumps([one for one, _ in lines]))
    assert (run.status, run.error) == (0, "")
    assert re.fullmatch("".join(line + "\n" for _, line in lines), run.text)


def test_json_is_the_response_alone(real, api):
    run = real("-o", "json", "transaction", json.dumps([call("/bump", "a", value=1)] * 1000))
    results = [{"value": str(number + 1)} for number in range(1000)]
    assert json.loads(run.text) == {"index": api.get("a").index, "results": results}


@pytest.mark.parametrize(
    "refused, alone, status",
    [
        (call("/cas", "b", old_value="1", new_value="2"), ["cas", "b", "1", "2"], 3),
        (call("/queue/push", "q", value="1"), ["queue", "push", "q", "1"], 3),
        (call("/lock/release", "l", fence=1), ["unlock", "l", "1"], 3),
        (call("/set", "k" * 500, value="1"), ["set", "k" * 500, "1"], 1),
    ],
)
def test_a_refusal_names_the_call_and_has_its_status(real, api, refused, alone, status):
    calls = json.dumps([call("/set", "a", value="1"), refused])
    run = real("transaction", calls)
    assert (run.status, run.text) == (1, "")
    assert re.match(rf"(Error|Conflict): call 1 \({refused['call']}\): \S", run.error)
    run = real("--exit-codes", "-o", "json", "transaction", calls)
    assert run.status == real("--exit-codes", *alone).status == status
    assert json.loads(run.text)["call"] == 1
    assert api.get("a").status == 404
