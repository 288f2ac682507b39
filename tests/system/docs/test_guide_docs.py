"""docs/guide/: its short shell scripts run as they are printed.

tests/clients/test_guide.py runs the examples in Python.
"""

import json
import re
import shutil

import pytest

from harness.shell import Shell, examples, scripts
from harness.wait import until

SEND_MAIL = """#!/bin/sh
address=$(cat)
case $address in *@*) ;; *) echo 'not an address' >&2; exit 65;; esac
if [ -e down ]; then echo 'mail server: connection refused' >&2; exit 75; fi
echo "$address" >> sent
"""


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


def rows(table):
    """Without times, and without the order in which jobs happen to die."""
    return sorted(row.split() for row in re.sub(r" \d[\dhm]*s ", " <time> ", table).splitlines())


def test_a_night_with_dead_letters(shell, api, tmp_path):
    (work,) = scripts("guide/jobs.md")
    (tmp_path / "send-mail").write_text(SEND_MAIL)
    (tmp_path / "send-mail").chmod(0o755)
    (tmp_path / "down").touch()
    shell.start(work)
    until(lambda: api.queue_length("mails.dead").status == 200, "the queues exist", 30)
    for address in ("bob", "eve@example.org"):
        api.push("mails", address)
    until(lambda: api.queue_length("mails.dead").json["length"] == 3, "three jobs die", 60, 0.05)
    night = examples("guide/retries.md")
    dead = {item["value"]: item["job"] for item in api.all_items("mails.dead")}
    jobs = {row.split()[0]: dead[row.split()[4]] for row in night[0][1].splitlines()[1:]}
    for shown in night:
        command, expected = (re.sub(r"\bj\w{12}\b", lambda job: jobs[job[0]], s) for s in shown)
        if "resume" in command:
            (tmp_path / "down").unlink()
        assert rows(shell.run(command)) == rows(expected), command
        if "pause" in command:
            api.push("mails", "new@example.org")
            until(lambda: api.queue_length("mails").json["waiting"] == 4, "the workers wait")

    def is_done(key):
        queue = api.queue_length(key).json
        return queue["length"] + queue["leased"] + queue["delayed"] == 0

    until(lambda: is_done("mails"), "the mails are sent", 30, 0.05)
    assert is_done("mails.dead")
    sent = sorted((tmp_path / "sent").read_text().split())
    assert sent == ["ada@example.org", "eve@example.org", "new@example.org"]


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


def test_an_event_becomes_a_job_of_a_group(shell):
    assert '{"topic":"orders/new","data":{"id":7}}' in shell.run(scripts("guide/events.md")[1])


def test_curl_shows_why_a_websocket_is_refused(shell):
    printed = shell.run("INSI_API_KEY=wrong\n" + scripts("guide/events.md")[2])
    assert re.match(r"HTTP/1.1 40[13] ", printed) and "error_type" in printed
