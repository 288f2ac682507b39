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
