"""make tarball: it is unpacked and run in a root that has only BusyBox."""

import shutil
import subprocess
import tarfile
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
    "confine": True,
    "gateway": {"processes": 1},
    "tls": {"cert": "node.crt", "key": "node.key", "ca": "ca.crt"},
    "nodes": {
        f"node{number}": {"raftBinding": f"{host}:2222", "httpBinding": f"{host}:8443"}
        for number, host in enumerate(HOSTS)
    },
}
SYSTEM_CAS = ["pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "ssl/ca-bundle.pem", "ssl/cert.pem"]
Shell = Callable[..., str]


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if not BUSYBOX.exists() or binaries.sanitized():
        pytest.skip("needs the BusyBox that `make system` fetches, and no sanitizers")
    folder = tmp_path_factory.mktemp("tarball")
    make("tarball", f"TARBALL={folder}")
    return next(folder.glob("*.tar.gz"))


@pytest.fixture
def root(tmp_path: Path, archive: Path) -> Path:
    for folder in "bin", "dev", "etc", "home", "proc":
        (tmp_path / folder).mkdir()
    tmp_path.chmod(0o755)
    subprocess.run([shutil.copy(BUSYBOX, tmp_path), "--install", tmp_path / "bin"], check=True)
    lines = (f"127.0.0.{number} {host}\n" for number, host in enumerate(HOSTS, 2))
    (tmp_path / "etc/hosts").write_text("".join(lines))
    home = tmp_path / "home"
    Authority(home).sign(names=[f"DNS:{host}" for host in HOSTS])
    (home / "cluster.yaml").write_text(yaml.safe_dump(CONFIG), "utf-16")  # needs no gconv
    shutil.copy(archive, home)
    subprocess.run(["chown", "-R", str(USER), home], check=True)
    return tmp_path


@pytest.fixture
def shell(root: Path) -> Iterator[Shell]:
    def run(script: str, user: int = USER) -> str:
        enter = ["chroot", f"--userspec={user}:{user}", root, "/bin/env", "-i", "PATH=/bin:/home"]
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
@pytest.mark.timeout(600)  # it builds the tarball
def test_three_nodes_serve_with_nothing_but_busybox(root: Path, shell: Shell) -> None:
    assert int(shell("wc -c <$(ls insi-*.tar.gz)")) < 16_000_000
    shell("tar -xzf insi-*.tar.gz; mv insi-*/ 'any: where'; ln -s any*/bin/* .")
    licences = set(shell("cd any*/share/licenses; ls . common-licenses").split())
    assert {"libc6", "libgcc-s1", "liblmdb0", "libnng1", "LGPL-2.1", "sources"} <= licences

    host = shell("insid --host >log 2>&1 & echo $!")
    shell("insic ready --wait 1m || { cat log; false; }")
    log = Log(root / "home/log", is_growing=lambda: True)
    until(lambda: len(log.find("node_ready")) == 3, "all workers have started")
    assert processes(shell) == {"insid": 4} | {f"insi-{name}": 3 for name in binaries.WORKERS}

    shell("insic --root set greeting hello; insid ctl restart storage --as node2")
    assert shell("insic --root --target node2 get greeting") == "hello"
    given = ["server.port=1", "log-level=2", "BASH_FUNC_f%%=:", "PATH=/bin"]
    seen = shell(f"env -i {' '.join(given)} ./insic --root lock name -- env").splitlines()
    assert [line for line in seen if not line.startswith("INSI_")] == given

    assert shell("insic test -- sh -c 'insic setnx greeting hi && insic get greeting'") == "OK\nhi"

    # Without a configuration, insic trusts the system's CAs, wherever the system keeps them.
    key = shell("insic --root api add demo | sed -n 's/^API Key: *//p'")
    ping = f"cd /; INSI_API_KEY={key} insic --timeout 5s --endpoint https://{HOSTS[1]}:8443 ping"
    ca = root / "home/ca.crt"
    hashed = subprocess.check_output(["openssl", "x509", "-hash", "-noout", "-in", ca], text=True)
    for place in *SYSTEM_CAS, f"ssl/certs/{hashed.strip()}.0":
        system_cas = root / "etc" / place
        system_cas.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ca, system_cas)
        shell(ping)
        system_cas.unlink()
    assert "certificate" in shell(f"({ping}) 2>&1 && exit 1; true")

    shell(f"kill {host}")
    until(lambda: not processes(shell), "all processes end", 30, 0.1)
    assert " error " not in log.text() and shell("ls /dev/shm") == ""


@pytest.mark.root
@pytest.mark.slow
def test_the_init_script_replaces_the_node_of_another_release(root: Path, shell: Shell) -> None:
    def as_root(script: str) -> str:
        return shell(script, user=0)

    (root / "etc/passwd").write_text(f"root:x:0:0::/:/bin/sh\ninsi:x:{USER}:{USER}::/:/bin/false\n")
    (root / "etc/group").write_text(f"insi:x:{USER}:\n")
    one_node = CONFIG | {"nodes": {"node0": CONFIG["nodes"]["node0"]}}
    del one_node["tls"]
    (root / "home/cluster.yaml").write_text(yaml.safe_dump(one_node))
    shell("mkdir data")
    as_root("""mkdir -p /opt /etc/default /var/log; cd /opt
        echo CONFIG=/home/cluster.yaml DATA=/home/data >/etc/default/insi
        for release in old new; do tar -xzf /home/insi-*.tar.gz; mv insi-* $release; done
        ln -s old insi; cp insi/share/insi/insi.init /home/service; ln -s /opt/insi/bin/* /bin""")
    program = "cat /proc/$(cat data/node0/run/insid.pid)/cmdline"

    as_root("service start; service status; insic --root set greeting hello")
    assert "/opt/old/" in as_root(program)
    as_root("ln -sfn new /opt/insi; service status; service restart")
    assert "/opt/new/" in as_root(program)
    assert as_root("insic --root get greeting") == "hello"
    assert as_root("service stop; service status || echo $?") == "3"
    until(lambda: not processes(shell), "all processes end", 30, 0.1)


def test_no_library_is_where_ldconfig_looks(archive: Path) -> None:
    """In /usr/local, it would replace the system's."""
    with tarfile.open(archive) as packed:
        places = {Path(name).parts[1:-1] for name in packed.getnames() if ".so" in Path(name).name}
    assert places == {("lib", "insi")}
