"""docs/reference/insic.md: every example, run against three real nodes, prints what stands there."""

import os
import re
import subprocess
import sys
from contextlib import suppress

import pytest

from harness import binaries
from harness.shell import examples, read
from harness.wait import Timeout, until
from insic_tool import Tool

KEY = re.compile(r"insi_[A-Za-z0-9_-]{43}")
MASKS = [  # what differs from run to run
    (r"key_[0-9a-f]{24}", "<id>"),
    (r"[0-9a-f]{32}", "<scope>"),
    (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", "<time>"),
    (r"uptime: \S+", "uptime: <uptime>"),
    (r'"index":\d+', '"index":<index>'),
    (r"^index: \d+", "index: <index>"),
    (r"\(http://[^)]+\)", "(<url>)"),
    (r"127\.0\.0\.1:\d+ +", "<address> "),
    (r"RAFT +HTTP +", "RAFT HTTP "),
    (r"MATCH +LAG", "MATCH LAG"),
    (r"\d+ bytes, state after log index \d+", "<bytes>, <state>"),
    (r"(leader|follower) +\d+ +\d+ +", r"\1 <match> <lag> "),
    (r"DATA +SNAPSHOT", "DATA SNAPSHOT"),
    (r"JOB +ATTEMPTS +AGE +", "JOB ATTEMPTS AGE "),
    (r"^j[0-9a-f]+ +(\d+) +[\dhms]+ +", r"<job> \1 <age> "),
    (r"^(job|age|due): +\w+$", r"\1: <\1>"),
    (r"^(Already queued|New job): \w+$", r"\1: <job>"),
    (r"JOB +OUTCOME +ATTEMPT +ENDED +HELD +", "JOB OUTCOME ATTEMPT ENDED HELD "),
    (r"^j[0-9a-f]+ +(completed|failed) +(\d+) +\S+ +\S+ +", r"<job> \1 \2 <ended> <held> "),
    (r"run ended \w+ ago", "run ended <time> ago"),
    (r"[\dhms]+ +(orders\.\*, refunds)$", r"<age> \1"),
    (r"FENCE +TTL +OWNER", "FENCE TTL OWNER"),
    (r"^\d+ +\d+(\.\d{1,3})? +\S+, process \d+, [0-9a-f]{8}$", "<fence> <ttl> <owner>"),
    (r"\d+\.\d[KM]iB +(-|[\dhms]+)$", "<data> <snapshot>"),
]
# May be repeated: nodes hear a moment later of what changed at another one.
ASKING = re.compile(r" (cluster|ping|ready|get \w+)$")


def masked(text, key):
    text = text.replace(key, "<key>") if key else text
    for pattern, name in MASKS:
        text = re.sub(pattern, name, text, flags=re.M)
    return text


@pytest.mark.quick
def test_the_page_of_commands_is_the_help_of_insic():
    script = os.path.join(binaries.SOURCE, "tests/docs/insic_commands.py")
    insic = os.path.join(binaries.BUILD, "insic")
    page = subprocess.check_output([sys.executable, script, insic], text=True)
    assert read("reference/insic-commands.md") == page, "run `make insic-docs`"


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.timeout(400)
def test_the_examples_print_what_stands_there(make_cluster, tmp_path):
    # A long election timeout keeps node0 the leader until the transfer. It is only 2 s, because a
    # removed node needs six of them to notice.
    cluster = make_cluster(3, raft={"electionTimeout": "2s"}).start()
    cluster.allow("event=node_removed", "event=rebuild_ordered")
    cluster.wait_voters()
    insic = Tool(tmp_path)
    with open(cluster.config_path, encoding="utf-8") as file:
        insic.write("cluster.yaml", file.read())
    environment = {"PATH": f"{binaries.BUILD}:{os.environ['PATH']}"}
    shown = made = None
    run_commands = set()

    def output(line):
        return subprocess.run(
            ["bash", "-c", line],
            cwd=tmp_path,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=60,
            check=False,
        ).stdout

    for command, expected in examples("reference/insic.md"):
        line = command.replace(shown, made) if shown else command
        outputs = []

        def is_final():
            outputs.append(output(line))
            is_right = masked(outputs[-1], made) == masked(expected, shown)
            return is_right or not ASKING.search(command)

        with suppress(Timeout):  # the comparison below reports it
            until(is_final, command)
        printed = outputs[-1]
        if "api add" in command:
            shown, made = KEY.search(expected)[0], KEY.search(printed)[0]
            cluster.secrets.append(made)
        assert masked(printed, made) == masked(expected, shown), command
        run_commands.add(re.sub(r".*insic( --?\w+( json)?)* ", "", command).split()[0])
    assert run_commands >= {"get", "set", "delete", "setnx", "cas", "bump", "iterate", "batchset"}
    assert run_commands >= {"cache", "atomic", "queue", "publish", "subscribe", "transaction"}
    assert run_commands >= {"batchdelete", "ping", "api", "cluster", "transfer", "remove", "join"}
