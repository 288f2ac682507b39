"""The commands of docs/operations/ with the users that they name: an operator who is not root, root
through sudo, and the user insi. Tests of the same steps with three nodes run as one user."""

import re
import shutil

import pytest

from harness import binaries
from harness.machine import Machine, make
from harness.manual import blocks
from harness.namespace import Unavailable

pytestmark = pytest.mark.slow

# Stands for sudo and systemd. Commands without sudo run as nobody, in root's home folder.
SHELL = """
set -e -o pipefail
as() { user=$1; shift; setpriv --reuid $user --regid $(id -g $user) --clear-groups "$@"; }
sudo() { if [ "$1" = -u ]; then shift; as "$@"; else command "$@"; fi; }
for program in insic insid systemctl cat cp mv; do
    eval "$program() { as nobody $program \\"\\$@\\"; }"
done
cd /root
"""
PROGRAMS = {
    "systemctl": "exec /etc/init.d/insi $1",
    "journalctl": "exec cat /var/log/insi.log",
}
SERVES = "insic --target node0 ready --wait 20s >/dev/null"


@pytest.fixture(scope="module")
def machine():
    """With a node that runs as a service."""
    if not shutil.which("dpkg"):
        pytest.skip("needs Debian")
    try:
        with Machine() as made:
            make("install", f"DESTDIR={made.root}")
            shutil.copytree(f"{binaries.SOURCE}/packaging", f"{made.root}/packaging")
            made.run(f"packaging/service.sh start /usr/local && {SERVES}")
            for name, text in PROGRAMS.items():
                made.write(f"/usr/local/bin/{name}", f"#!/bin/sh\n{text}\n")
                made.run(f"chmod 755 /usr/local/bin/{name}")
            made.run("mkdir -p /backup && insic --root set greeting hello")
            yield made
    except Unavailable as reason:
        pytest.skip(f"needs a root of its own (root, overlayfs): {reason}")


def paste(machine, lines):
    """The only node stands for whichever one the page names."""
    text = "\n".join(lines).replace("node1", "node0").replace("node2", "node0")
    machine.write("/pasted", SHELL + text.replace("2026-11-24", "$(date +%F)"))
    return machine.run("bash /pasted")


def page(name, heading):
    return blocks(heading, f"operations/{name}.md")


def test_a_backup_of_root_is_restored_by_insi(machine):
    paste(machine, page("backup", "Take a backup")[0])
    assert machine.run("stat -c '%U %a' /backup/insi-*") == "root 600\n"
    machine.run("insic --root set greeting later && insic --root api add shop")
    restore, start, _, keys = page("runbook", "All lost, with a backup")[:4]
    assert "event=cluster_restored" in paste(machine, restore)
    paste(machine, start)
    assert machine.run("insic --root get greeting") == "hello\n"
    assert "shop" not in paste(machine, keys)


def test_insi_is_told_how_to_read_a_backup_of_root(machine):
    machine.run("touch /backup/private && chmod 600 /backup/private")
    command = "sudo -u insi insid --as node0 --restore /backup/private --exit || true"
    assert "Permission denied; pipe it" in paste(machine, [command])


def test_a_node_is_founded_anew_by_insi(machine):
    """A single node always has a leader, so it takes the command that replaces its cluster."""
    copy, (found,), start, _ = page("runbook", "Going back to the old data")
    paste(machine, copy)
    interrupt = (
        "for _ in {1..600}; do grep -q event=cluster_founded_anew /found && break; sleep 0.1; done",
        "sudo insid ctl stop",
    )
    paste(machine, [f"{found} >/found 2>&1 &", *interrupt, "wait $!", *start])
    assert "event=cluster_founded_anew" in machine.read("/found")
    assert machine.run("insic --root get greeting") == "hello\n"


@pytest.mark.gate
def test_the_installed_alerts_link_to_the_installed_runbook(machine):
    alerts = machine.run("cd /usr/local/share/doc/insi/monitoring; cat alerts.yml unmonitored.yml")
    (runbook,) = set(re.findall(r"runbook_url: file://(.*)#", alerts))
    assert machine.read(runbook).startswith("# Runbook")


@pytest.mark.gate
def test_the_daily_commands_work(machine):
    *looks, log = page("runbook", "Runbook")[0]
    no_warning = '[ "${PIPESTATUS[*]}" = "0 1 0" ]'  # grep found nothing, and nothing failed
    assert "voter" in paste(machine, [*looks, f"{log} || {no_warning}"])
    paste(machine, page("cluster", "Change the cluster")[0][:1])
    paste(machine, page("install", "Restarting one process")[0])
    for block in page("install", "systemd"):
        paste(machine, block)
    paste(machine, page("upgrade", "Upgrade")[0][1:])
    paste(machine, page("runbook", "A full disk")[0][1:])
    paste(machine, page("install", "Starting and stopping")[1])
    for block in page("backup", "Copying the directory of a node"):
        paste(machine, block)
    paste(machine, page("runbook", "One node lost")[1])
    assert "Situation: in order" in paste(machine, page("runbook", "Diagnosing a node")[0])
    assert machine.run("find /var/lib/insi/node0 ! -user insi") == ""
