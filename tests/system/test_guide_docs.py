"""docs/guide/: its short shell scripts run as they are printed.

tests/clients/test_guide.py runs the examples in Python.
"""

import json
import re
import shutil

import pytest

from harness.shell import Shell, scripts


@pytest.fixture
def shell(shared, token, tmp_path):
    with Shell(tmp_path, shared, token) as made:
        yield made


def test_the_first_script_creates_a_key(shared, shared_cluster, tmp_path):
    shutil.copy(shared_cluster.config_path, tmp_path / "cluster.yaml")
    (prepare,) = scripts("guide/clients.md")
    prepare = prepare.replace(":8443", f":{shared.http_port}")
    assert Shell(tmp_path, shared, "").run(prepare + "insic set greeting hello") == "OK\n"


def test_a_repeated_write_counts_once(shell):
    (retry,) = scripts("guide/values.md")
    first, second = re.findall(r"\{.*?\}", shell.run(retry))
    assert first == second and json.loads(first)["new_value"] == 1


def test_a_job_is_acknowledged(shell, api):
    (by_hand,) = scripts("guide/jobs.md")
    assert "mails" in shell.run(by_hand)
    queue = api.queue_length("mails").json
    assert (queue["length"], queue["leased"], queue["delayed"]) == (0, 0, 0)


def test_nobody_transfers_more_than_they_have(shell, api):
    (transfer,) = scripts("guide/transactions.md")
    shell.run("insic atomic add ada 100")
    transfers = [shell.start(transfer) for _ in range(5)]
    assert sorted(process.wait(60) for process in transfers) == [0, 0, 0, 1, 1]
    assert [api.atomic_get(key).json["value"] for key in ("ada", "bob")] == [10, 90]


def test_a_blob_comes_back_whole_and_in_part(shell, tmp_path):
    cat = bytes(range(256))
    (tmp_path / "cat.png").write_bytes(cat)
    shell.run("".join(scripts("guide/blobs.md")))
    assert "image/png" in shell.run("insic blob list img/")
    assert (tmp_path / "copy.png").read_bytes() == cat
    assert (tmp_path / "rest").read_bytes() == cat[100:]
    assert (tmp_path / "shown.png").read_bytes() == cat
    assert "max-age=3600" in shell.run("insic blob stat public/cat.png")


def test_a_subscriber_gets_retained_events(shell):
    printed = shell.run(scripts("guide/events.md")[0])
    assert re.findall(r"'orders/(\w+)': \{\"id\":7\}", printed) == ["new", "paid"]


def test_curl_shows_why_a_websocket_is_refused(shell):
    printed = shell.run("INSI_API_KEY=wrong\n" + scripts("guide/events.md")[1])
    assert re.match(r"HTTP/1.1 40[13] ", printed) and "error_type" in printed
