"""docs/operations/production.md as printed, on machines that have nothing but Debian, with the files
of make dist (`make test-production`). They have no systemd, so a script stands for systemctl."""

import re
import shlex
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from harness import binaries
from harness.machine import Machine, make
from harness.manual import blocks
from harness.wait import until

PAGE = "operations/production.md"
NODES = ["db0", "db1", "db2"]
ADDRESSES = {name: f"10.0.0.{n}" for n, name in enumerate([*NODES, "db3", "ops", "mon", "desk"], 1)}
SYSTEMCTL = r"""#!/bin/sh
mkdir -p /run/prometheus # its init script forgets that at a restart
[ "$*" != 'enable --now insi' ] || { update-rc.d insi enable && exec /etc/init.d/insi start; }
[ "$*" = 'enable --now insi-archive' ] || exec "/etc/init.d/$2" "$1"
unit=/usr/lib/systemd/system/insi-archive.service
eval "$(sed -n 's/^Environment=//p' $unit)"
. /etc/default/insi
install -d -m 0700 -o insi -g insi /var/lib/insi-archive
exec </dev/null >/var/log/insi-archive.log 2>&1
eval "setsid -f runuser -u insi -- $(sed -n 's/^ExecStart=//p' $unit)"
"""
# Writes at each node in turn, and never tries again.
WRITER = """until [ -e end ]; do for host in db0 db1 db2; do
    n=$((n + 1))
    curl -sS --fail-with-body --cacert prod/ca.crt -H "Authorization: Bearer $INSI_API_KEY" \\
        -o answer -d "{\\"key\\":\\"n\\",\\"value\\":\\"$n\\"}" https://$host.internal:8443/db/api/v1/set ||
        cat answer >&2
    echo $n >>written; sleep 0.05
done; done 2>errors; touch ended"""

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    folder = tmp_path_factory.mktemp("dist")
    make("dist", f"DIST={folder}")
    return folder


@pytest.fixture(scope="module")
def disk(dist, tmp_path_factory):
    """With a user, and with the page's packages in apt's cache, because no machine has a mirror."""
    tree = tmp_path_factory.mktemp("disk")
    subprocess.run(["tar", "-xf", Path(binaries.BUILD, "bare-debian.tar"), "-C", tree], check=True)
    shutil.copy(*dist.glob("insi_*.deb"), tree / "insi.deb")
    prepare = """apt-get update -qq; apt-get install -qq -d ./insi.deb rclone cron prometheus
        rm insi.deb; useradd -m -p '*' admin; cd ~admin; mkdir .ssh
        echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
        ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cp .ssh/*.pub .ssh/authorized_keys
        echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts
        chown -R admin: ."""
    subprocess.run(["chroot", tree, "sh", "-ec", prepare], check=True)
    (tree / "usr/local/bin/systemctl").write_text(SYSTEMCTL)
    (tree / "usr/local/bin/systemctl").chmod(0o755)
    yield tree
    shutil.rmtree(tree)


class Site:
    """The operator's computer, `desk`, and the machines on its network."""

    def __init__(self, stack, disk, dist):
        self.machines = {name: stack.enter_context(Machine(disk)) for name in ADDRESSES}
        self.commands = 0  # that the operator has pasted, on all machines
        self.key = ""
        self._ip("desk", "link add eth0 type bridge")
        for name, machine in self.machines.items():
            if name != "desk":
                cable = f"{name} type veth peer name eth0 netns {machine.namespace.init}"
                self._ip("desk", f"link add {cable}", f"link set {name} master eth0 up")
            self._ip(name, f"addr add {ADDRESSES[name]}/24 dev eth0", "link set eth0 up")
            hosts = ADDRESSES | {name: "127.0.1.1"}  # as Debian's installer writes it
            lines = "".join(f"{address} {host}.internal\n" for host, address in hosts.items())
            machine.write("/etc/hosts", lines)
            machine.run('echo "127.0.0.1 localhost $(uname -n)" >>/etc/hosts; service ssh start')
        shutil.copytree(dist, f"{self.machines['desk'].root}/home/admin", dirs_exist_ok=True)
        self.machines["desk"].run("chown -R admin: /home/admin")

    def _ip(self, name, *commands):
        enter = ["nsenter", f"--target={self.machines[name].namespace.init}", "--net"]
        for command in commands:
            subprocess.run([*enter, "ip", *command.split()], check=True)

    def try_run(self, name, script):
        """As the operator, in their home folder."""
        script = f"export INSI_API_KEY={self.key}\n{script}"
        return self.machines[name].try_run(f"runuser -l admin -- -ec {shlex.quote(script)}")

    def run(self, name, script):
        run = self.try_run(name, script)
        assert run.returncode == 0, f"{name}: {script}: {run.stdout}{run.stderr}"
        return run.stdout + run.stderr

    def paste(self, name, lines, host="db0"):
        """host stands for the page's db0."""
        script = "\n".join(lines).replace("db0.", f"{host}.")
        self.commands += len(re.split("\n|&&", re.sub(r"'[^']*'|\|\n", "", script)))
        return self.run(name, script)

    def paste_until(self, name, lines, expected):
        """For a check that the page tells the operator to wait for."""

        def passes():
            run = self.try_run(name, "\n".join(lines))
            return run.returncode == 0 and expected(run.stdout)

        until(passes, lines[-1], 120, 0.5)
        return self.paste(name, lines)

    def install(self, name, host):
        """Gives a machine the folder of a host, and the package. Returns what those steps print."""
        (copy,), (steps,), _ = blocks("Start the nodes", PAGE)
        self.paste("desk", [copy.replace("db0.internal:", f"{ADDRESSES[name]}:")], host)
        return self.paste(name, [steps.rpartition(" && ")[0]], host)

    def start(self, name):
        self.paste(name, blocks("Start the nodes", PAGE)[1][0].split(" && ")[-1:])

    def wait_voters(self, count):
        def voters():
            return self.try_run("db0", "sudo insic --root cluster").stdout.count(" voter ")

        until(lambda: voters() == count, f"{count} voters", 60, 0.2)

    def certificate(self, host):
        show = (
            f"openssl s_client -connect {host}.internal:8443 </dev/null 2>/dev/null | openssl x509"
        )
        return self.run("desk", show)

    def wait_certificate(self, host, text):
        until(lambda: self.certificate(host) == text, f"{host} has loaded it", pause=0.2)

    @contextmanager
    def writing(self):
        desk = self.machines["desk"]

        def wait_progress():
            count = self.run("desk", "cat written").count("\n")
            until(
                lambda: self.run("desk", "cat written").count("\n") > count + 3, "writes", 60, 0.2
            )

        desk.write("/writer", WRITER)
        self.run("desk", "touch written; setsid sh /writer >/dev/null 2>&1 &")
        wait_progress()
        yield wait_progress
        wait_progress()
        self.run("desk", "touch end; until [ -e ended ]; do sleep 0.05; done")
        assert self.run("desk", "cat errors") == ""


@pytest.fixture
def site(disk, dist):
    with ExitStack() as stack:
        made = Site(stack, disk, dist)
        assert "warning" not in made.paste("desk", *blocks("Create the cluster's files", PAGE))
        yield made


def set_up_the_rest(site):
    add, ping = blocks("Create an API key", PAGE)
    site.key = re.search(r"API Key: *(\S+)", site.paste("db1", add))[1]
    assert "error" not in site.paste("desk", ping)

    # A folder stands for the bucket. with_s3.py has a real one.
    remote = "[offsite]\ntype = alias\nremote = /srv/bucket"
    site.run("desk", f"umask 077; echo '{remote}' >prod/archiver/rclone.conf")
    site.run("ops", "sudo install -d -m 777 /srv/bucket")
    copy, start, verify, push = blocks("Start the archive", PAGE)
    site.paste("desk", copy)
    assert "no node runs here" in site.paste("ops", start)
    site.paste_until("ops", verify, lambda printed: "--before" in printed)
    site.run("ops", "sudo service cron start")  # without an init system, no package starts itself
    site.paste("ops", push)
    assert "--before" in site.paste("ops", *blocks("Copy it off-site", "operations/archive.md"))

    copy, install, (*load, query) = blocks("Turn on the alerts", PAGE)
    site.paste("desk", copy)
    site.paste("mon", install + load)
    site.paste_until("mon", [query], lambda printed: printed.count("=> 1 ") == 3)
    rules = site.run("mon", "curl -s http://localhost:9090/api/v1/rules")
    assert "InsiNodeDown" in rules and "InsiUnmonitored" in rules


def renew_the_certificates(site, wait_progress):
    renew, copy, load, show, *_ = blocks("New certificates")
    site.paste("desk", renew)
    for name in NODES:
        renewed = site.run("desk", f"cat prod/{name}.internal/server.crt")
        assert site.certificate(name) != renewed
        site.paste("desk", copy, name)
        assert "valid configuration" in site.paste(name, load)
        site.wait_certificate(name, renewed)
        assert "notAfter=" in site.paste(name, show)
        wait_progress()


def add_a_node(site):
    add, copy, compare, install, start = blocks("Add a node", "operations/cluster.md")
    site.paste("desk", add)
    for name in NODES:
        site.paste("desk", copy, name)
        assert re.fullmatch(r"\S+\n>   node3:\n(>     .*\n)+", site.try_run(name, *compare).stdout)
        site.paste(name, install)
    assert "valid configuration of 4 nodes" in site.install("db3", "db3")
    site.paste("db3", start)
    site.wait_voters(4)


def test_three_machines_reach_production_and_grow(site, record_property):
    copy, start, wait = blocks("Start the nodes", PAGE)
    for name in NODES:
        site.paste("desk", copy, name)
        assert "valid configuration of 3 nodes" in site.paste(name, start, name)
    printed = site.paste("db2", wait)
    assert len(re.findall(r"(?m)^node\d +ready", printed)) == 3
    site.wait_voters(3)
    assert site.commands <= 15
    record_property("measured commands for three voters with TLS", site.commands)

    set_up_the_rest(site)
    record_property("measured commands for the whole page", site.commands)
    mark = "sudo stat -c %y /var/lib/insi-archive/first/.copied"
    first_copy = site.run("ops", mark)

    with site.writing() as wait_progress:
        renew_the_certificates(site, wait_progress)
        add_a_node(site)
    read = "sudo --preserve-env=INSI_API_KEY insic --target node3 get n"
    assert site.run("db3", read) == site.run("desk", "tail -n 1 written")
    until(lambda: site.run("ops", mark) != first_copy, "cron has copied the archive", 120, 1)
    for name in *NODES, "db3":
        assert " error " not in site.machines[name].read("/var/log/insi.log")


def test_a_wrong_folder_is_reported_and_costs_nothing(site):
    def refusal(name):
        run = site.try_run(name, "sudo systemctl start insi")
        assert run.returncode != 0 and site.run(name, "sudo ls /var/lib/insi") == ""
        return run.stderr

    def correct(name, node):
        site.paste("desk", blocks("Start the nodes", PAGE)[0], name)
        site.run(name, f"sudo rm -r /etc/insi; sudo mv {name}.internal /etc/insi")
        assert f"{node} was not started" in site.run(name, "sudo /usr/libexec/insi/setup")
        site.start(name)
        site.run(name, "ls /etc/rc2.d/S*insi")  # it starts at a boot

    # The operator pastes the commands of db0 at db1. No cluster of its own may start there.
    site.paste("desk", blocks("Start the nodes", PAGE)[0], "db1")
    with pytest.raises(AssertionError, match="cannot stat"):
        site.paste("db1", blocks("Start the nodes", PAGE)[1])
    assert site.try_run("db1", "command -v insid").returncode != 0

    # db0 gets the archiver's folder, and db2 the same one as db1. Then each gets its own.
    site.run("desk", "scp -r prod/archiver insi_*.deb db0.internal:")
    steps = "sudo mv -T archiver /etc/insi && sudo apt install ./insi_*.deb"
    assert "/etc/insi is for the archiver" in site.run("db0", steps)
    assert "server.crt" in refusal("db0")
    correct("db0", "node0")
    site.install("db1", "db1")
    site.start("db1")
    wrong = "node1 belongs on db1.internal, but this machine is db2.internal"
    assert wrong in site.install("db2", "db1") and wrong in refusal("db2")
    correct("db2", "node2")
    site.wait_voters(3)
    site.run("db0", "sudo insic --root set greeting hello")

    # A fourth machine gets the folder of a member that is down, and so could be replaced.
    site.run("db1", "sudo systemctl stop insi")
    wrong = "node1 belongs on db1.internal, but that is not this machine"
    assert wrong in site.install("db3", "db1") and wrong in refusal("db3")
    site.start("db1")

    # A running machine gets another one's folder, and then another one's certificate.
    with pytest.raises(AssertionError, match="Directory not empty"):
        site.install("db0", "db2")
    shown = site.certificate("db0")
    with pytest.raises(AssertionError, match="does not match"):
        site.paste("db0", ["cd db2.internal", *blocks("New certificates")[2]])
    assert site.certificate("db0") == shown

    site.wait_voters(3)
    assert site.run("db1", "sudo insic --root --target node1 get greeting") == "hello\n"
    assert "node_removed" not in site.machines["db1"].read("/var/log/insi.log")
