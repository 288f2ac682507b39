"""Values that insic reads from stdin and from files, and prints without a newline; exit statuses."""

import pytest

from fake_server import Answer, FakeServer, answer, refusal
from harness.wait import until

TAKES_A_VALUE = [
    (["set", "k", "-"], "value"),
    (["setnx", "k", "-"], "value"),
    (["append", "k", "-"], "value"),
    (["cas", "k", "-", "new"], "old_value"),
    (["cas", "k", "old", "-"], "new_value"),
    (["cache", "set", "k", "-", "5s"], "value"),
    (["cache", "setnx", "k", "-"], "value"),
    (["cache", "cas", "k", "old", "-"], "new_value"),
    (["queue", "push", "k", "-"], "value"),
    (["publish", "t", "-"], "data"),
]
DONE = answer(index=7, length=1, new_length=1)


@pytest.mark.parametrize("arguments, field", TAKES_A_VALUE, ids=lambda part: " ".join(part))
@pytest.mark.parametrize("value", ["line 1\nline 2\n", "", "\ufeff\0\r\n"], ids=["lines", "empty", "odd"])
def test_a_dash_is_stdin_byte_for_byte(insic, arguments, field, value):
    with FakeServer(DONE) as server:
        run = insic.at(server, *arguments, stdin=value.encode())
    assert (run.status, run.err) == (0, b"")
    assert server.last.json[field] == value


@pytest.mark.parametrize("arguments, field", TAKES_A_VALUE, ids=lambda part: " ".join(part))
def test_after_two_dashes_a_dash_is_a_dash(insic, arguments, field):
    with FakeServer(DONE) as server:
        assert insic.at(server, "--", *arguments, stdin=b"no").status == 0
    assert server.last.json[field] == "-"


def test_only_values_come_from_stdin(insic):
    with FakeServer(answer(data="v", index=7)) as server:
        assert insic.at(server, "set", "-", "v", stdin=b"no").status == 0
        assert server.last.json == {"key": "-", "value": "v"}
        assert insic.at(server, "get", "-", stdin=b"no").status == 0
        assert server.last.query["key"] == "-"


@pytest.mark.parametrize("value", [b"", b"\xff\0", b'{"data":"other"}'], ids=["empty", "bytes", "json"])
@pytest.mark.parametrize("space", [[], ["cache"]], ids=["values", "cache"])
def test_get_prints_a_raw_value(shared, token, insic, space, value):
    server = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", token, *space]
    assert insic(*server, "set", "k", "-", stdin=value).status == 0
    run = insic(*server, "get", "k", "--stale")
    assert (run.status, run.out, run.err) == (0, value + b"\n", b"")


def test_get_asks_for_json_if_raw_bytes_lack_the_headers_of_a_node(insic):
    unsure = Answer(body=b'{"data":"other"}', headers={"Content-Type": "application/octet-stream"})
    with FakeServer(unsure, answer(data="v", index=7)) as server:
        run = insic.at(server, "get", "k")
    assert (run.status, run.out, run.err) == (0, b"v\n", b"")
    assert [asked.query.get("raw") for asked in server.asked] == ["true", None]
    with FakeServer(Answer(body=b"hello", headers=unsure.headers)) as server:
        run = insic.at(server, "get", "k")
    assert (run.status, run.out) == (1, b"") and "INSI server" in run.error


def test_a_large_value_comes_from_stdin(insic):
    with FakeServer(DONE) as server:
        assert insic.at(server, "set", "k", "-", stdin=b"x" * 5_000_000).status == 0
    assert server.last.json["value"] == "x" * 5_000_000


@pytest.mark.parametrize(
    "arguments, stdin, status, message",
    [
        (["cas", "k", "-", "-"], b"v", 2, "only one argument can be '-'"),
        (["set", "k", "-"], b"x" * (65 << 20), 1, "stdin is larger than 64 MiB"),
    ],
    ids=["twice", "large"],
)
def test_what_cannot_be_taken_from_stdin_is_not_sent(insic, arguments, stdin, status, message):
    with FakeServer() as server:
        run = insic.at(server, *arguments, stdin=stdin)
    assert run.status == status and not server.asked
    assert run.error.splitlines()[0] == f"Error: {message}"


@pytest.mark.parametrize(
    "arguments",
    ["get k --raw", "get --raw k", "cache get k --raw", "queue peek k --raw", "queue pop k --raw",
     "queue pop --raw k --wait 1s"],
)  # fmt: skip
def test_raw_adds_no_newline(insic, arguments):
    with FakeServer(answer(data="a\n", value="a\n", index=7)) as server:
        run = insic.at(server, *arguments.split())
    assert (run.status, run.out, run.err) == (0, b"a\n", b"")


def test_a_key_may_look_like_a_flag_of_the_command(insic):
    with FakeServer(answer(data="a", index=7)) as server:
        assert insic.at(server, "get", "--", "--raw").out == b"a\n"
        assert server.last.query["key"] == "--raw"
        assert insic.at(server, "get", "--", "--raw", "--raw").out == b"a"


def test_a_value_comes_back_as_it_went_in(shared, token, insic):
    who = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", token]
    value = "line 1\nline 2\n\0\ufeff".encode() + b"x" * 150_000 + b"\n"
    assert insic(*who, "set", "cert", "-", stdin=value).out == b"OK\n"
    assert insic(*who, "get", "cert", "--raw").out == value
    assert insic(*who, "get", "cert").out == value + b"\n"


# ---- byte order marks


MARK = b"\xef\xbb\xbf"


def test_a_batch_may_begin_with_a_byte_order_mark(insic):
    path = insic.write("items.json", MARK + b'[{"key":"a","value":"1"}]\r\n')
    with FakeServer(answer(index=9)) as server:
        assert insic.at(server, "batchset", path).out == b"OK\n"
        assert server.last.json == {"items": [{"key": "a", "value": "1"}]}
        assert insic.at(server, "batchdelete", "-", stdin=MARK + b'["a"]').status == 0


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be"])
def test_a_batch_in_utf16_is_named(insic, encoding):
    insic.write("f", '[{"key":"a","value":"1"}]'.encode(encoding))
    with FakeServer() as server:
        run = insic.at(server, "batchset", "f")
    assert run.status == 2 and not server.asked
    assert run.error == "Error: f is UTF-16 text; convert it to UTF-8\n"


@pytest.mark.parametrize("from_stdin", [True, False])
def test_json_to_publish_may_begin_with_a_byte_order_mark(insic, from_stdin):
    data = MARK + b'{"a": 1.10}\r\n'
    with FakeServer(answer(index=9)) as server:
        run = insic.at(server, "publish", "--json", "t", "-" if from_stdin else data, stdin=data)
    assert (run.status, run.out, run.err) == (0, b"OK\n", b"")
    assert server.last.body == b'{"topic":"t","data":{"a":1.10}}'


# ---- numbers, exit statuses


@pytest.mark.parametrize("text, number", [("05", 5), ("-007", -7), ("-0", 0)])
def test_bump_and_atomic_add_read_numbers_in_the_same_way(insic, text, number):
    with FakeServer(answer(value="5", new_value=5, index=7)) as server:
        assert insic.at(server, "bump", "n", text).out == b"5\n"
        assert server.last.json == {"key": "n", "value": number}
        assert insic.at(server, "atomic", "add", "n", text).out == b"5\n"
        assert server.last.json == {"key": "n", "delta": number}


@pytest.mark.parametrize(
    "reply, status",
    [
        (refusal(404, "NOT_FOUND", "key 'k' does not exist"), 3),
        (refusal(404, "QUEUE_EMPTY"), 3),
        (refusal(409, "CONFLICT"), 3),
        (refusal(401, "AUTHENTICATION_FAILED"), 1),
        (refusal(503, "OUTCOME_UNKNOWN"), 1),
        (answer(data="v", index=1), 0),
    ],
)
def test_exit_codes_tell_not_found_and_conflicts_apart_on_request(insic, reply, status):
    with FakeServer(reply) as server:
        assert insic.at(server, "--exit-codes", "get", "k").status == status
        assert insic.at(server, "get", "k", "--exit-codes").status == status
        assert insic.at(server, "get", "k").status == min(status, 1)


# ---- listing with values


@pytest.mark.parametrize(
    "command, path",
    [(["iterate", "prefix"], "/iterate/prefix"), (["cache", "iterate"], "/cache/iterate/prefix")],
    ids=["values", "cache"],
)
def test_iterate_prints_values_on_request(insic, command, path):
    items = [{"key": "a", "value": "1"}, {"key": "b", "value": "2\n"}]
    with FakeServer(answer(data=items, next="b"), answer(data=[]), answer(data=["a"])) as server:
        run = insic.at(server, *command, "p", "--values")
        assert (run.status, run.text, run.err) == (0, "a\t1\nb\t2\n\n", b"")
        assert [asked.path for asked in server.asked] == ["/db/api/v1" + path] * 2
        assert server.asked[0].query == {"prefix": "p", "offset": "0", "limit": "1000", "values": "true"}
        assert server.last.query == {"prefix": "p", "after": "b", "limit": "1000", "values": "true"}
        assert insic.at(server, *command, "p").out == b"a\n"


def test_the_cache_of_a_node(shared, token, insic):
    who = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", token]
    assert insic(*who, "cache", "setnx", "s:1", "a").out == b"OK\n"
    assert insic(*who, "cache", "setnx", "s:1", "b", "5s").error == "Conflict: key 's:1' already exists\n"
    assert insic(*who, "cache", "cas", "s:1", "a", "c", "250ms").out == b"OK\n"
    assert insic(*who, "cache", "set", "s:2", "d").out == b"OK\n"
    until(lambda: insic(*who, "cache", "iterate", "s:", "--values").out == b"s:2\td\n", "the expiry")
