"""The names of files mean to insic what they mean to cp, and files of items have several forms."""

import json
import os
import socket
import stat
import subprocess

import pytest

from fake_server import Answer, FakeServer, answer
from insic_tool import INSIC, KEY

CONTENT = b"the new content\n"
ITEMS = [{"key": "a", "value": "1"}, {"key": "é", "value": "]}\n"}]


@pytest.fixture
def server():
    with FakeServer(Answer(body=CONTENT, headers={"Content-Type": "a/b"})) as server:
        yield server


@pytest.fixture
def get(insic, server):
    return lambda file, **how: insic.at(server, "blob", "get", "k", file, **how)


@pytest.mark.parametrize("name", ["/dev/fd/1", "/proc/self/fd/1", "link"])
def test_a_name_of_stdout_gets_only_the_content(get, tmp_path, name):
    (tmp_path / "link").symlink_to("/proc/self/fd/1")
    assert get(name).out == CONTENT
    (tmp_path / "log").write_bytes(b"before\n")
    with open(tmp_path / "log", "ab") as log:
        assert get(name, stdout=log).status == 0
    assert (tmp_path / "log").read_bytes() == b"before\n" + CONTENT
    ours, theirs = socket.socketpair()
    with ours, theirs:
        assert get(name, stdout=theirs).status == 0
        assert ours.recv(100) == CONTENT
    assert (tmp_path / "link").is_symlink()


def test_a_backup_to_a_name_of_stdout_is_complete(insic, cluster):
    run = insic("--config", cluster.config_path, "--root", "backup", "/dev/fd/1")
    assert run.status == 0 and "complete" in run.error
    assert insic("backup", "--verify", "/dev/fd/0", stdin=run.out).status == 0


def test_another_descriptor_keeps_its_file(get, tmp_path):
    with open(tmp_path / "out", "w+b") as file:
        file.write(b"old" * 100)
        file.flush()
        assert get(f"/dev/fd/{file.fileno()}", pass_fds=[file.fileno()]).text == "OK\n"
        assert os.pread(file.fileno(), 1000, 0) == CONTENT


@pytest.mark.parametrize("exists", [True, False])
def test_links_are_followed(get, insic, tmp_path, exists):
    (tmp_path / "a").mkdir()
    (tmp_path / "link").symlink_to("a/second")
    (tmp_path / "a/second").symlink_to("file")
    if exists:
        insic.write("a/file", "old")
    assert get("link").text == "OK\n"
    assert (tmp_path / "link").is_symlink() and (tmp_path / "a/second").is_symlink()
    assert (tmp_path / "a/file").read_bytes() == CONTENT
    assert sorted(os.listdir(tmp_path / "a")) == ["file", "second"]


@pytest.mark.parametrize("mode", [0o600, 0o755])
@pytest.mark.parametrize("names", [["out"], ["other", "out"]])
def test_a_file_keeps_its_mode_owner_and_other_names(get, insic, tmp_path, mode, names):
    path = insic.write("out", "old" * 100)
    os.chmod(path, mode)
    if os.geteuid() == 0:
        os.chown(path, 1, 1)
    if "other" in names:
        os.link(path, tmp_path / "other")
    before = os.stat(path)
    assert get("out").status == 0
    after = os.stat(path)
    assert (after.st_mode, after.st_uid, after.st_gid) == (
        before.st_mode,
        before.st_uid,
        before.st_gid,
    )
    assert sorted(os.listdir(tmp_path)) == names
    assert all((tmp_path / name).read_bytes() == CONTENT for name in names)


def test_a_part_that_was_left_does_not_decide_the_mode(get, insic, tmp_path):
    os.chmod(insic.write("out.part", "left"), 0o666)
    assert get("out", umask=0o077).status == 0
    assert stat.S_IMODE(os.stat(tmp_path / "out").st_mode) == 0o600


def test_the_longest_name(get, tmp_path):
    assert get("n" * 255).status == 0 and os.listdir(tmp_path) == ["n" * 255]


def test_the_rights_of_the_file_count_and_not_those_of_its_folder(insic, server, tmp_path):
    def get(file):
        """Without capabilities, root is an owner like any other."""
        plain = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []
        words = [INSIC, "--endpoint", server.url, "--key", KEY, "blob", "get", "k", file]
        return subprocess.run(plain + words, cwd=tmp_path, capture_output=True, check=False)

    os.chmod(insic.write("protected", "old"), 0o444)
    assert get("protected").stderr == b"Error: cannot write protected: Permission denied\n"
    assert (tmp_path / "protected").read_text() == "old"
    insic.write("folder/out", "old")
    os.chmod(tmp_path / "folder", 0o555)
    run = get("folder/out")
    os.chmod(tmp_path / "folder", 0o755)
    assert run.returncode == 0 and (tmp_path / "folder/out").read_bytes() == CONTENT


@pytest.mark.parametrize(
    "name, cause",
    [(".", "Is a directory"), ("", "No such file"), ("no/f", "No such file"), ("loop", "levels")],
)
def test_a_name_that_cannot_be_written(get, tmp_path, name, cause):
    (tmp_path / "loop").symlink_to("loop")
    run = get(name)
    assert run.status == 1 and cause in run.error and os.listdir(tmp_path) == ["loop"]


@pytest.mark.parametrize("words", [["import"], ["batchset"], ["transaction"], ["blob", "put", "k"]])
def test_a_name_of_stdin_may_be_a_socket(words):
    ours, theirs = socket.socketpair()
    with ours, theirs, FakeServer(answer(index=1, results=[])) as server:
        ours.sendall(b'[{"key":"a","value":"1"}]')
        ours.shutdown(socket.SHUT_WR)
        command = [INSIC, "--endpoint", server.url, "--key", KEY, *words, "/dev/fd/0"]
        subprocess.run(command, stdin=theirs, check=True, timeout=60)
    assert b'[{"key":"a","value":"1"}]' in server.last.body


FORMS = {
    "array": json.dumps,
    "indented array": lambda items: json.dumps(items, indent=2, ensure_ascii=False),
    "lines": lambda items: "".join(json.dumps(item) + "\n" for item in items),
    "indented": lambda items: "\n".join(json.dumps(item, indent="\t") for item in items),
    "windows": lambda items: "\ufeff" + json.dumps(items, indent=1).replace("\n", "\r\n"),
}


@pytest.mark.parametrize("form", FORMS)
def test_every_form_of_a_file_of_items(insic, form):
    with FakeServer(answer(index=1)) as server:
        for command, items in ("import", ITEMS), ("batchset", ITEMS), ("batchdelete", ["a", "é"]):
            assert insic.at(server, command, "-", stdin=FORMS[form](items).encode()).status == 0
            assert list(server.last.json.values()) == [items]


def test_an_array_is_imported_in_batches(insic):
    items = [{"key": str(number), "value": ""} for number in range(2000)]
    with FakeServer(answer(index=1)) as server:
        run = insic.at(server, "import", "-", stdin=json.dumps(items).encode())
    assert run.text == "OK (2000 keys imported)\n"
    assert [asked.json["items"] for asked in server.asked] == [items[:1000], items[1000:]]


@pytest.mark.parametrize(
    "command, content, message",
    [
        ("import", '{"a":"1"}', 'f must hold an array: [{"key":"a","value":"1"}, ...], or one'),
        ("import", "key,value\na,1\n", "The file must hold an array: "),
        ("import", '[{"key":"a","value":"1"}', "f:1:24: not valid JSON: ']' expected"),
        ("import", '[{"key":"a","value":"1"},]', "f:1:26: not valid JSON: "),
        ("import", '[{"key":"a","value":"MQ==","flags":0}]', 'f: item 1: unknown member "flags"'),
        ("batchset", '{"key":"a","value":""}\n{\n"key":"b"\n}', 'f:2: "value" is missing'),
        ("transaction", '{"call":"/get"}\n{"call":"/get"}', "'jq -s .' makes an array"),
    ],
)
def test_another_form_is_refused_with_the_right_one(insic, command, content, message):
    insic.write("f", content)
    with FakeServer() as server:
        run = insic.at(server, command, "f")
    assert run.status == 2 and message in run.error and not server.asked
