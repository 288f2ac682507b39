"""make tarball: an ordinary user unpacks and runs it in a root that has only BusyBox."""

import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from harness import binaries
from harness.certificates import Authority
from harness.log import Log
from harness.machine import make
from harness.namespace import Namespace
from harness.wait import until

BUSYBOX = Path(binaries.BUILD, "busybox/bin/busybox")
USER = 4321  # has no name
HOSTS = [f"{name}.insi.test" for name in "abc"]
CONFIG = {
    "instanceSecret": "the instance secret of this test",
    "rootPrefix": "the root prefix of this test",
    "defaultLeader": "node0",
    "dataDir": "/home/data",
    "gateway": {"processes": 1},
    "tls": {"cert": "node.crt", "key": "node.key", "ca": "ca.crt"},
    "nodes": {
        f"node{number}": {"raftBinding": f"{host}:2222", "httpBinding": f"{host}:8443"}
        for number, host in enumerate(HOSTS)
    },
}
Shell = Callable[[str], str]


@pytest.fixture
def root(tmp_path: Path) -> Path:
    if not BUSYBOX.exists() or binaries.sanitized():
        pytest.skip("needs the BusyBox that `make system` fetches, and no sanitizers")
    for folder in "bin", "dev", "etc", "home", "proc":
        (tmp_path / folder).mkdir()
    tmp_path.chmod(0o755)
    subprocess.run([shutil.copy(BUSYBOX, tmp_path), "--install", tmp_path / "bin"], check=True)
    lines = (f"127.0.0.{number} {host}\n" for number, host in enumerate(HOSTS, 2))
    (tmp_path / "etc/hosts").write_text("".join(lines))
    home = tmp_path / "home"
    Authority(home).sign(names=[f"DNS:{host}" for host in HOSTS])
    (home / "cluster.yaml").write_text(yaml.safe_dump(CONFIG))
    make("tarball", f"TARBALL={home}")
    subprocess.run(["chown", "-R", str(USER), home], check=True)
    return tmp_path


@pytest.fixture
def shell(root: Path) -> Iterator[Shell]:
    def run(script: str) -> str:
        enter = ["chroot", f"--userspec={USER}:{USER}", root, "/bin/env", "-i", "PATH=/bin:/home"]
        done = inside.run(*enter, "sh", "-ec", f"cd /home; {script}", timeout=120)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    with Namespace() as inside:
        for folder in "dev", "proc":
            inside.run("mount", "--rbind", f"/{folder}", root / folder).check_returncode()
        yield run


def processes(shell: Shell) -> Counter[str]:
    return Counter(name for name in shell("ps -o comm").split() if name.startswith("insi"))


@pytest.mark.root
@pytest.mark.slow
def test_three_nodes_serve_with_nothing_but_busybox(root: Path, shell: Shell) -> None:
    assert int(shell("wc -c <$(ls insi-*.tar.gz)")) < 16_000_000
    shell("tar -xzf insi-*.tar.gz; mv insi-*/ 'any: where'; ln -s any*/bin/* .")
    licences = set(shell("cd any*/share/licenses; ls . common-licenses").split())
    assert {"libc6", "libgcc-s1", "liblmdb0", "libnng1", "LGPL-2.1", "sources"} <= licences

    host = shell("insid --host >log 2>&1 & echo $!")
    shell("insic ready --wait 1m || { cat log; false; }")
    log = Log(root / "home/log")
    until(lambda: len(log.find("node_ready")) == 3, "all workers have started")
    assert processes(shell) == {"insid": 4} | {f"insi-{name}": 3 for name in binaries.WORKERS}

    shell("insic --root set greeting hello; insid ctl restart storage --as node2")
    assert shell("insic --root --target node2 get greeting") == "hello"
    assert "LD_" not in shell("insic --root lock name -- env")

    # Without a configuration, insic trusts the system's CAs. This is their place on RHEL.
    system_cas = root / "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
    system_cas.parent.mkdir(parents=True)
    shutil.copy(root / "home/ca.crt", system_cas)
    key = shell("insic --root api add demo | sed -n 's/^API Key: *//p'")
    shell(f"cd /; INSI_API_KEY={key} insic --endpoint https://{HOSTS[1]}:8443 ping")

    shell(f"kill {host}")
    until(lambda: not processes(shell), "all processes end", 30, 0.1)
    assert " error " not in log.text() and shell("ls /dev/shm") == ""
