"""insic export and import: keys and values as lines of JSON."""

import json

import pytest

from fake_server import FakeServer, answer, refusal
from harness.terminal import on_a_terminal
from insic_tool import KEY

DONE = answer(index=7)


def lines(items):
    return "".join(json.dumps(item) + "\n" for item in items)


def sent(server):
    """The items of each batch."""
    return [asked.json["items"] for asked in server.asked]


def test_what_was_exported_can_be_imported(shared, shared_cluster, token, insic):
    """The second API key has a key space of its own."""
    server = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key"]
    other = shared_cluster.create_key("copy")
    items = [{"key": f"k{number:04}", "value": f"{number}\n\t\0€"} for number in range(2500)]
    path = insic.write("items.jsonl", lines(items))
    assert insic(*server, token, "import", path).out == b"OK (2500 keys imported)\n"
    exported = insic(*server, token, "export")
    assert (exported.status, exported.err) == (0, b"")
    assert [json.loads(line) for line in exported.text.splitlines()] == items
    assert insic(*server, other, "import", "-", stdin=exported.out).status == 0
    assert insic(*server, other, "-o", "json", "export").out == exported.out
    assert insic(*server, other, "export", "k249").out == b"".join(
        exported.out.splitlines(keepends=True)[2490:]
    )


def test_an_error_has_its_place_after_items_that_span_many_reads(insic):
    """The escapes have an odd length, so reads end at each place within them."""
    item = {"key": "k", "value": '\\"}é\\' * 100_000}
    line = json.dumps(item, ensure_ascii=False)
    with FakeServer(DONE) as server:
        assert insic.at(server, "import", "-", stdin=f"{line}{line}".encode()).status == 0
        assert [one for batch in sent(server) for one in batch] == [item, item]
        run = insic.at(server, "import", "-", stdin=f'{line}\n{line}{{"key":x}}'.encode())
    assert run.status == 2 and f"stdin:2:{len(line) + 8}: not valid JSON" in run.err.decode()


def test_if_absent_keeps_what_exists(shared, token, insic):
    server = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", token]
    items = [{"key": f"k{number:04}", "value": "old"} for number in range(2500)]
    items[1] |= {"value": "/w==", "encoding": "base64"}
    newer = [item | {"value": ""} for item in items[::5]]
    assert insic(*server, "import", "-", stdin=lines(newer).encode()).status == 0
    for counts in b"2000 keys imported, 500 kept", b"0 keys imported, 2500 kept":
        run = insic(*server, "import", "--if-absent", "-", stdin=lines(items).encode())
        assert (run.status, run.out, run.err) == (0, b"OK (%s)\n" % counts, b"")
    items[::5] = newer
    assert [json.loads(line) for line in insic(*server, "export").text.splitlines()] == items


def results(*statuses):
    types = {409: "CONFLICT", 413: "TOO_LARGE", 429: "RATE_LIMITED", 503: "NO_LEADER"}
    bodies = {status: {"error_type": name, "message": name} for status, name in types.items()}
    return answer(results=[{"status": each, "body": bodies.get(each, {})} for each in statuses])


def import_if_absent(insic, server, *flags):
    text = lines({"key": key, "value": "1"} for key in "abcd")
    return insic.at(server, *flags, "import", "--if-absent", "-", stdin=text.encode())


def test_if_absent_repeats_only_the_calls_that_may_pass_later(insic):
    with FakeServer(results(200, 429, 409, 503), results(200, 200)) as server:
        assert import_if_absent(insic, server).out == b"OK (3 keys imported, 1 kept)\n"
    assert [call["body"]["key"] for call in server.asked[-1].json["do"]] == ["b", "d"]


@pytest.mark.parametrize(
    "reply, message, count",
    [
        (results(429, 200, 413, 429), "key 'c': TOO_LARGE", 1),
        pytest.param(  # until --timeout
            results(429, 429, 429, 429), "key 'a': RATE_LIMITED", 0, marks=pytest.mark.slow
        ),
        (results(200), "Error: ", 0),
    ],
)
def test_if_absent_stops_at_a_refusal(insic, reply, message, count):
    with FakeServer(reply) as server:
        run = import_if_absent(insic, server, "--timeout", "4s")
    assert (run.status, run.out) == (1, b"")
    assert message in run.error and f"Imported {count} keys before" in run.error


def test_batches_are_bounded_by_count_and_size(insic):
    items = [{"key": f"k{number}", "value": "v"} for number in range(2001)]
    with FakeServer(DONE) as server:
        assert insic.at(server, "import", "-", stdin=lines(items).encode()).status == 0
        assert [len(batch) for batch in sent(server)] == [1000, 1000, 1]
    large = [{"key": f"k{number}", "value": "v" * 200_000} for number in range(5)]
    with FakeServer(DONE) as server:
        assert insic.at(server, "import", "-", stdin=lines(large).encode()).status == 0
        assert [len(batch) for batch in sent(server)] == [2, 2, 1]
        assert sum(sent(server), []) == large


def test_base64_of_text_is_imported_as_text(insic):
    items = [{"key": "a", "value": "aGkK", "encoding": "base64"}, {"key": "b", "value": ""}]
    text = "\ufeff" + lines(items).replace("\n", "\r\n\r\n")
    with FakeServer(DONE) as server:
        run = insic.at(server, "import", "-", stdin=text.encode())
    assert (run.status, run.out, run.err) == (0, b"OK (2 keys imported)\n", b"")
    assert sent(server) == [[{"key": "a", "value": "hi\n"}, {"key": "b", "value": ""}]]


@pytest.mark.parametrize(
    "line, message",
    [
        ('{"key":"a","value":"/w== ","encoding":"base64"}', "f:2: the value of key 'a' is not valid base64"),
        ('{"key":"a","value":"x","encoding":"hex"}', 'f:2: "encoding" must be "base64"'),
        ('{"key":"a"}', 'f:2: "value" is missing or not a string'),
        ('["a"]', 'f:2 must be {"key":"...","value":"..."}'),
        ('{"key":x}', "f:2:8: not valid JSON: "),
    ],
)  # fmt: skip
def test_a_bad_line_is_named(insic, line, message):
    insic.write("f", lines([{"key": "k", "value": "v"}]) + line + "\n")
    with FakeServer(DONE) as server:
        run = insic.at(server, "import", "f")
    assert (run.status, run.out) == (2, b"") and not server.asked
    error, note = run.error.splitlines()
    assert error.startswith(f"Error: {message}") and note == "Imported 0 keys before the error."


def test_an_import_that_is_refused_says_how_far_it_came(insic):
    items = [{"key": f"k{number}", "value": "v"} for number in range(3000)]
    with FakeServer(DONE, refusal(507, "STORAGE_FULL", "the disk is full")) as server:
        run = insic.at(server, "import", "-", stdin=lines(items).encode())
        assert len(server.asked) == 2
    assert (run.status, run.out) == (1, b"")
    assert run.error == (
        "Error: the disk is full (STORAGE_FULL)\nImported 1000 keys before the error.\n"
    )


@pytest.mark.parametrize("name, problem", [("nowhere", "No such file or directory"), (".", "Is a directory")])
def test_a_file_that_cannot_be_read(insic, name, problem):
    with FakeServer(DONE) as server:
        run = insic.at(server, "import", name)
    assert run.status == 1 and not server.asked
    assert run.error.splitlines()[0] == f"Error: cannot read {name}: {problem}"


def test_a_terminal_shows_the_progress(insic, tmp_path):
    items = [{"key": f"k{number}", "value": "v"} for number in range(1500)]
    path = insic.write("items.jsonl", lines(items))
    with FakeServer(DONE) as server:
        shown = on_a_terminal(tmp_path, "--endpoint", server.url, "--key", KEY, "import", path)
    assert shown == b"\r1000 keys\r1500 keys\r\x1b[K"
