"""docs/guide/locks.md: its scripts run as they are printed, and a leader may be killed meanwhile."""

import pytest

from harness.shell import Shell, scripts
from harness.wait import until

SERVE = """#!/bin/bash
while true; do echo "$PPID $INSI_FENCE" >> served; sleep 0.01; done
"""


def served(folder):
    path = folder / "served"
    return path.read_text().splitlines() if path.exists() else []


@pytest.mark.extra
def test_the_scripts_do_what_the_page_says(cluster, node, tmp_path):
    write, lead = scripts("guide/locks.md")
    token = cluster.create_key("locks")
    client = node.client(token)
    with Shell(tmp_path, node, token) as shell:
        shell.run(write)
        assert client.get("report").data == "all is well"
        fence = client.acquire("report", ttl=60).json["fence"]
        client.release("report", fence)
        command = write.splitlines()[1].replace("all is well", "too late")
        assert "LOCK_LOST" in shell.run(f"! INSI_LOCK=report INSI_FENCE={fence} {command} 2>&1")
        assert client.get("report").data == "all is well"

        (tmp_path / "serve").write_text(SERVE)
        (tmp_path / "serve").chmod(0o755)
        first = shell.start(lead)
        until(lambda: served(tmp_path), "somebody leads", 30)
        shell.start(lead)
        until(lambda: client.lock_get("leader").json["waiting"] == 1, "the other one waits", 30)
        leader = served(tmp_path)[0]
        assert shell.run("insic holders leader").splitlines()[1].split()[0] == leader.split()[1]
        shell.kill(first)
        until(lambda: served(tmp_path)[-1] != leader, "the other one leads", 60)
        leaders = list(dict.fromkeys(served(tmp_path)))
        assert leaders[0] == leader and len(leaders) == 2
        assert int(leaders[1].split()[1]) > int(leader.split()[1])
    client.close()
