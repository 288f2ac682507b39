"""The runbook's steps as printed, with the package, for new machines with new addresses."""

import re
import shutil
import subprocess
from contextlib import ExitStack

import pytest

from harness import binaries
from harness.machine import Machine, make
from harness.manual import blocks
from harness.namespace import Unavailable
from harness.wait import until

OLD = {f"db{n}.internal": f"10.0.0.{n + 1}" for n in range(3)}
NEW = {"db3.internal": "10.0.0.4"}
# The machines have neither systemd nor a mirror.
SHELL = """cd /root
sudo() { if [ "$1" = -u ]; then shift 2; runuser -u insi -- "$@"; else "$@"; fi; }
systemctl() { service insi "$1"; }
apt() { [ "$2" = rclone ] || dpkg -i "$2"; }
"""

pytestmark = pytest.mark.timeout(600)


def paste(machine, lines, **names):
    script = " && ".join(lines)
    for shown, real in names.items():
        script = script.replace(shown, real)
    return machine.run(SHELL + script)


def copy(source, path, target):
    """To the home folder of the target."""
    files = [f"{source.root}/root/{path}", f"{target.root}/root"]
    subprocess.run(["cp", "-r", *files], check=True)


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    if binaries.sanitized() or not (shutil.which("dpkg") and shutil.which("rclone")):
        pytest.skip("needs Debian, rclone, and programs without sanitizers")
    folder = tmp_path_factory.mktemp("package")
    make("deb", f"DEB={folder}", "DPKG_DEB_COMPRESSOR_TYPE=none")
    return next(folder.glob("insi_*.deb"))


@pytest.fixture
def desk(package):
    """The operator's computer. It has `prod`, and is the switch of the network."""
    with ExitStack() as stack:
        try:
            made = stack.enter_context(Machine())
        except Unavailable as reason:
            pytest.skip(f"needs a root of its own (root, overlayfs): {reason}")
        made.ip("link add switch up type bridge")
        shutil.copy(package, f"{made.root}/root")
        release = "insi-$(unpacked/usr/bin/insid --version | cut -d ' ' -f 2)"
        paste(made, ["dpkg -x insi_*.deb unpacked", f"mv unpacked/usr {release}"])
        ((_, create),) = blocks("Create the cluster's files", "operations/production.md")
        paste(made, [create])
        yield made


def install(stack, desk, hosts):
    """A machine for each host, with its folder and the package. Returns what they print, too."""
    steps = blocks("Start the nodes", "operations/production.md")[1][0].split(" && ")[:-1]
    records = "".join(f"{address} {host}\n" for host, address in (OLD | NEW | hosts).items())
    machines, printed = [], ""
    for host, address in hosts.items():
        machine = stack.enter_context(Machine())
        desk.plug(machine, address)
        machine.write("/etc/hosts", "127.0.0.1 localhost\n" + records)
        copy(desk, f"prod/{host}", machine)
        copy(desk, paste(desk, ["ls insi_*.deb"]).strip(), machine)
        printed += paste(machine, steps, **{"db0.internal": host})
        machines.append(machine)
    return machines, printed


def run_the_old_cluster(desk):
    """Leaves a backup and a bucket on the desk. A folder stands for the bucket."""
    desk.write("/root/prod/archiver/rclone.conf", "[offsite]\ntype = alias\nremote = /srv/bucket\n")
    with ExitStack() as stack:
        machines, _ = install(stack, desk, OLD)
        for machine in machines:
            machine.run("service insi start")
        first = machines[0]
        paste(first, ["insic ready --wait 1m", "insic --root set greeting hello"])
        paste(first, ["insic --root backup backup", "mkdir -p archives/first"])
        first.run("insic --root archive /root/archives/first --follow >/dev/null 2>&1 &")
        verify = "insic archive --verify /root/archives/first"
        until(lambda: first.try_run(verify).returncode == 0, "the archive has begun", 60, 0.2)
        paste(first, ["insi-offsite push archives /root/bucket/insi-archive"])
        copy(first, "backup", desk)
        copy(first, "bucket", desk)


def restore_the_backup(desk, first, *others):
    restore, wait, join, *_ = blocks("All lost, with a backup")
    copy(desk, "backup", first)
    paste(first, restore + wait, **{"/backup/insi-2026-11-24": "backup"})
    for number, machine in enumerate(others, 1):
        paste(machine, join, node1=f"node{number}")


def restore_the_archive(desk, first, *others):
    copy(desk, "bucket", first)
    first.run("mv /root/bucket /srv && chmod -R a+rX /srv/bucket")
    copy(desk, "prod/archiver/rclone.conf", first)
    paste(first, blocks("All lost, with a backup")[-1])
    restore, start, wait = blocks("Restore the cluster", "operations/archive.md")
    paste(first, restore)
    for machine in others:
        paste(machine, start)
    paste(first, wait)


@pytest.mark.parametrize(
    ("restore", "name"), [(restore_the_backup, "db"), (restore_the_archive, "new")]
)
def test_a_cluster_is_restored_on_new_machines(desk, restore, name):
    run_the_old_cluster(desk)
    hosts = {f"{name}{n}.internal": f"10.0.1.{n + 1}" for n in range(3)}
    if name == "db":
        with ExitStack() as stack:
            _, printed = install(stack, desk, {"db0.internal": "10.0.1.1"})
            assert "node0 cannot listen here: its adminBinding has 10.0.0.1" in printed

    addresses, names, certificates, _ = blocks("All lost, with a backup")[-4:]
    for n in range(3):
        paste(desk, addresses, **{r".1\b/10.0.1.1": rf".{n + 1}\b/10.0.1.{n + 1}"})
        if name == "new":
            paste(desk, names, db0=f"db{n}", new0=f"new{n}")
    if name == "new":
        assert "warning" not in paste(desk, certificates)
    assert "10.0.0." not in desk.read("/root/prod/prometheus.yml")

    with ExitStack() as stack:
        machines, printed = install(stack, desk, hosts)
        assert printed.count("valid configuration of 3 nodes") == 3 and "warning" not in printed
        restore(desk, *machines)
        for number, machine in enumerate(machines):
            ready = machine.run("insic ready --wait 1m")
            assert len(re.findall(r"(?m)^node\d +ready", ready)) == 3
            assert machine.run(f"insic --root --target node{number} get greeting") == "hello\n"
            machine.run(f"curl -fs http://10.0.1.{number + 1}:8450/metrics")


def test_a_lost_node_is_replaced_under_a_new_name(desk):
    """The lost one was the defaultLeader."""
    with ExitStack() as stack:
        (lost, *others), _ = install(stack, desk, OLD)
        for machine in lost, *others:
            machine.run("service insi start")
        paste(lost, ["insic ready --wait 1m", "insic --root set greeting hello"])
        lost.ip("link set eth0 down")

        renames = "/^defaultLeader/s/node0/node1/; s/node0:/node3:/; s/db0/db3/; s/0.0.1:/0.0.4:/"
        paste(desk, [f"sed -i '{renames}' prod/*/cluster.yaml"])
        paste(desk, ["insi-*/bin/insid --renew-certs prod --hosts db3.internal"])
        (new,), printed = install(stack, desk, NEW)
        assert "node3 was not started" in printed and "warning" not in printed
        paste(new, ["systemctl start insi", "insic --target node3 ready --wait 1m"])
        paste(new, *blocks("Replacing it under a new name"), node2="node0")

        put_in_place = blocks("Add a node", "operations/cluster.md")[3]
        for number, machine in enumerate(others, 1):
            copy(desk, f"prod/db{number}.internal/cluster.yaml", machine)
            paste(machine, [*put_in_place, "insid ctl reload", "systemctl restart insi"])
            ready = machine.run("insic ready --wait 1m")
            assert sorted(re.findall(r"(?m)^node(\d) +ready$", ready)) == ["1", "2", "3"]
        assert new.run("insic --root --target node3 get greeting") == "hello\n"
        assert "node0" not in new.run("insic --root cluster")
