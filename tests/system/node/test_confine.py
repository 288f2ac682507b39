"""The setting `confine`: who is confined, what they know, and what insid reports.
tests/unit/base/test_confine.c tries the policy itself, and most other tests run confined."""

import ctypes
import functools
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from harness import binaries
from harness.certificates import Authority
from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import back_up, restore

CONFINED = (*binaries.STATE_WORKERS, "gateway")
NAMES = "storage cacheq events gateway0"
LANDLOCK = ["landlock_create_ruleset", "landlock_add_rule", "landlock_restrict_self"]
ABI = ctypes.CDLL(None).syscall(444, None, ctypes.c_size_t(0), 1)  # landlock_create_ruleset

pytestmark = pytest.mark.skipif(ABI < 2, reason="needs Landlock's ABI 2")

# Runs a command as systemd does with SystemCallFilter: any other call kills the process.
ALLOWING = """
import ctypes, os, sys
KILL, ALLOW = ctypes.c_uint32(0x80000000), ctypes.c_uint32(0x7FFF0000)
library = ctypes.CDLL("libseccomp.so.2")
library.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(library.seccomp_init(KILL))
for name in sys.argv[1].split():
    library.seccomp_rule_add(rules, ALLOW, library.seccomp_syscall_resolve_name(name.encode()), 0)
assert library.seccomp_load(rules) == 0
os.execv(sys.argv[2], sys.argv[2:])
"""


@pytest.fixture
def make_cluster(make_cluster):
    """Confines instrumented programs, too."""
    return functools.partial(make_cluster, confine=True)


def ctl(node, *words):
    command = [binaries.INSID, "ctl", *words, "--config", node.config_path]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout


def filters(pid):
    return int(re.search(r"Seccomp_filters:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1])


def confined(node):
    """The workers that have a seccomp filter of their own."""
    inherited = filters(node.process.pid)
    return tuple(name for name in binaries.WORKERS if filters(node.worker(name).pid) > inherited)


def expect_service(node):
    with closing(node.root()) as root:
        expect(root.set("key", "value"), 200)
        expect(root.cache_set("key", "value"), 200)
        expect(root.publish("topic", 1), 200)
        assert expect(root.get("key"), 200).data == "value"


def test_all_workers_but_raft_are_confined_and_insid_reports_it_once(node):
    node.restart_worker("storage", signal.SIGKILL)
    assert confined(node) == CONFINED
    (line,) = node.log.wait_all("workers_confined")
    assert line.fields["in_force"].startswith("system calls, files")
    assert ctl(node, "status").endswith(
        f"\n\nconfinement of {NAMES}\n  in force: {line.fields['in_force']}\n"
        f"  left out: {line.fields['left_out']}\n"
    )


def test_it_is_off_by_default_and_a_reload_changes_it_for_the_next_start(make_cluster):
    cluster = make_cluster(1, confine=None).start()
    (node,) = cluster.nodes
    assert confined(node) == ()
    assert "confine" not in ctl(node, "status") and "event=workers_confined" not in node.log.text()

    cluster.rewrite(confine=True)
    ctl(node, "reload")
    ctl(node, "restart", "cacheq")
    assert confined(node) == ("cacheq",)
    status = ctl(node, "status")
    assert "confinement of cacheq\n" in status
    assert "not confined until their next start: storage events gateway0\n" in status

    cluster.rewrite(confine=False)
    ctl(node, "reload")
    assert "confinement of cacheq\n" in ctl(node, "status")
    ctl(node, "restart", "cacheq")
    assert confined(node) == () and "confine" not in ctl(node, "status")
    expect_service(node)


def test_a_file_that_insid_writes_has_it_on():
    text = subprocess.check_output([binaries.INSID, "--new-cfg", "-"], stderr=subprocess.DEVNULL)
    assert yaml.safe_load(text)["confine"] is True


def private_memory(pid):
    """Its heap, stack and environment, without the huge reservations."""
    parts = []
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            begin, end = (int(address, 16) for address in line.split()[0].split("-"))
            if line.split()[1] == "rw-p" and end - begin < 32 << 20:
                parts.append(os.pread(memory.fileno(), end - begin, begin))
    return b"".join(parts)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can read the memory of a worker")
def test_state_workers_never_get_a_secret(make_cluster, tmp_path):
    tls = Authority(str(tmp_path / "ca")).sign()
    cluster = make_cluster(1, tls=tls)
    (node,) = cluster.nodes
    secret = cluster.settings.values["instanceSecret"]
    key = Path(tls["key"]).read_text().splitlines()[2]
    file = Path(cluster.config_path)
    file.write_text(file.read_text().replace(secret, "${SECRET}"))
    node.environment = {"SECRET": secret, "OPENSSL_SECRET": secret, "KEY": key}
    cluster.start()

    def known_to(name):
        memory = private_memory(node.worker(name).pid)
        return [text for text in (secret, key) if text.encode() in memory]

    assert known_to("gateway") == [secret, key]
    assert not any(map(known_to, binaries.STATE_WORKERS))

    file.write_text(file.read_text().replace("confine: true", "confine: false"))
    position = node.log.size()
    node.process.send_signal(signal.SIGHUP)
    for name in binaries.STATE_WORKERS:
        node.log.wait_for("config_reloaded", position, process=name)
        assert not known_to(name)
    expect_service(node)


@pytest.mark.parametrize("setting", ["tls.key", "instanceSecretFile"])
def test_a_secret_in_the_folder_of_the_node_is_reported(make_cluster, tmp_path, setting):
    cluster = make_cluster(1)
    (node,) = cluster.nodes
    os.makedirs(node.data)
    inside, link = Path(node.data, "secret"), tmp_path / "link"
    link.symlink_to(inside)
    if setting == "tls.key":
        tls = Authority(str(tmp_path / "ca")).sign()
        shutil.copy(tls["key"], inside)
        cluster.rewrite(tls=tls | {"key": str(link)})
    else:
        secret = cluster.settings.values["instanceSecret"]
        inside.write_text(secret)
        file = Path(cluster.config_path)
        file.write_text(file.read_text().replace(f"Secret: {secret}", f"SecretFile: {link}"))
    cluster.start()
    assert node.log.wait_for("confinement_incomplete").fields["exposed"] == str(link)
    assert f"  exposed: {link}; move it" in ctl(node, "status")


@pytest.mark.parametrize(
    ("abi", "in_force", "left_out"),
    [
        (1, "system calls, files of the gateway", "files of the state workers, TCP, Unix sockets"),
        (2, "system calls, files", "TCP, Unix sockets"),
    ],
)
def test_an_older_kernel_serves_and_restores_with_what_it_has(
    make_cluster, abi, in_force, left_out
):
    cluster = make_cluster(1)
    (node,) = cluster.nodes
    node.environment = {"INSI_TEST_LANDLOCK_ABI": str(abi)}
    cluster.start()
    assert f"  in force: {in_force}\n  left out: {left_out}\n" in ctl(node, "status")
    expect_service(node)
    backup = back_up(node)
    assert node.stop() == 0
    wipe(node)
    restore(node, backup)
    node.start()  # the state workers load a snapshot, which moves files between folders
    with closing(node.root()) as root:
        assert expect(root.get("key"), 200).data == "value"


def test_folders_may_be_elsewhere_and_behind_links(make_cluster, tmp_path):
    cluster = make_cluster(1, storage={"maxMemory": 0})
    (node,) = cluster.nodes
    for name in ("disk/node0", "other-disk"):
        (tmp_path / name).mkdir(parents=True)
    os.symlink(tmp_path / "disk", cluster.settings.values["dataDir"])
    os.symlink(tmp_path / "other-disk", f"{node.data}/values")
    cluster.rewrite(runDir=cluster.scratch.file("run"))
    cluster.start()
    node.log.wait_for("workers_confined")
    expect_service(node)


def test_the_gateway_obeys_the_configuration_of_openssl(make_cluster, tmp_path):
    file = tmp_path / "openssl.cnf"
    file.write_text(
        "openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n"
        "[c]\nCiphersuites = TLS_CHACHA20_POLY1305_SHA256\n"
    )
    tls = Authority(str(tmp_path / "ca")).sign()
    (node,) = make_cluster(1, tls=tls).start(environment={"OPENSSL_CONF": str(file)}).nodes
    context = ssl.create_default_context(cafile=tls["ca"])
    plain = socket.create_connection((node.http_host, node.http_port), 30)
    with context.wrap_socket(plain, server_hostname="localhost") as secure:
        assert secure.cipher()[0] == "TLS_CHACHA20_POLY1305_SHA256"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can read the environment of a worker")
def test_workers_inherit_only_the_variables_of_libraries(make_cluster):
    kept = dict.fromkeys(["TZ", "TZDIR", "SSL_CERT_DIR", "MALLOC_CONF", "MIMALLOC_VERBOSE"], "0")
    hidden = {"SSL_KEY_PASSWORD": "0", "PASSWORD": "MALLOC_"}
    (node,) = make_cluster(1).start(environment=kept | hidden).nodes
    text = Path(f"/proc/{node.worker('gateway').pid}/environ").read_text()
    names = {variable.partition("=")[0] for variable in text.split("\0")}
    assert names >= set(kept) and not names & set(hidden)


def calls_of(names):
    """The system calls that systemd means by these names and groups."""
    for name in names:
        if name.startswith("@"):
            text = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
            yield from calls_of(re.findall(r"(?m)^ +([@\w-]+)$", text))
        else:
            yield name


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd's list of calls")
@pytest.mark.parametrize("forbidden", [[], LANDLOCK, LANDLOCK[2:]], ids=["none", "all", "last"])
def test_the_filter_of_the_unit_allows_it_and_a_narrower_one_kills_no_worker(
    make_cluster, forbidden
):
    unit = Path(binaries.SOURCE, "packaging/insi.service").read_text()
    names = " ".join(re.findall(r"(?m)^SystemCallFilter=(.*)", unit)).split()
    names += ["ptrace"] if binaries.sanitized() else []  # for the leak check at an exit
    cluster = make_cluster(1)
    (node,) = cluster.nodes
    node.prefix = [sys.executable, "-c", ALLOWING, " ".join(set(calls_of(names)) - {*forbidden})]
    cluster.start()
    expect_service(node)
    assert confined(node) == CONFINED
    assert "event=child_exited" not in node.log.text()
    line = node.log.wait_for("confinement_incomplete" if forbidden else "workers_confined")
    assert line.fields["landlock_abi"] == str(0 if forbidden else ABI)
    assert ("files" in line.fields["left_out"]) == bool(forbidden)
