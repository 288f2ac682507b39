"""docs/guide/locks.md: its scripts run as they are printed, and a leader may be killed meanwhile."""

from harness.shell import Shell, scripts
from harness.wait import until

SERVE = """#!/bin/bash
while true; do echo "$PPID $INSI_FENCE" >> served; sleep 0.01; done
"""


def served(folder):
    path = folder / "served"
    return path.read_text().splitlines() if path.exists() else []


def test_the_scripts_do_what_the_page_says(cluster, node, tmp_path):
    prepare, write, lead, show, limit = scripts("guide/locks.md")
    token = cluster.create_key("locks")
    client = node.client(token)
    with Shell(tmp_path, node, token) as shell:
        shell.run(prepare)
        shell.run(write)
        report = tmp_path / "report"
        fence, text = report.read_text().split(" ", 1)
        assert text == "all is well\n"
        report.write_text(f"{int(fence) + 1000} of a later holder\n")
        assert shell.start(write).wait(60) == 1
        assert report.read_text().endswith("of a later holder\n")

        assert shell.run(limit).splitlines() == [
            "1: served",
            "2: served",
            "3: served",
            "4: too many requests",
        ]

        (tmp_path / "serve").write_text(SERVE)
        (tmp_path / "serve").chmod(0o755)
        first = shell.start(lead)
        until(lambda: served(tmp_path), "somebody leads", 30)
        shell.start(lead)
        until(lambda: client.lock_get("leader").json["waiting"] == 1, "the other one waits", 30)
        leader = served(tmp_path)[0]
        assert shell.run(show).splitlines()[1].split()[0] == leader.split()[1]
        shell.kill(first)
        count = len(served(tmp_path))
        until(lambda: len(served(tmp_path)) > count, "the other one leads", 60)
        leaders = list(dict.fromkeys(served(tmp_path)))
        assert leaders[0] == leader and len(leaders) == 2
        assert int(leaders[1].split()[1]) > int(leader.split()[1])
    client.close()
