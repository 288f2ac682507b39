"""make deb, make service: a machine gets a node, keeps its data, and is clean afterwards."""

import json
import re
import shutil
import subprocess
from itertools import count, pairwise
from pathlib import Path

import pytest

from harness import binaries
from harness.machine import Machine, make
from harness.manual import blocks
from harness.namespace import Unavailable
from harness.rescue import undo_keys_script
from insic_tool import Tool, listed_commands

CONFIG = "/etc/insi/cluster.yaml"
SERVES = "insic --target node0 ready --wait 20s >/dev/null"
CONFINED = "in force: system calls"
OURS = """find /etc /usr/bin /usr/lib/systemd /usr/libexec /usr/local /usr/share/man /var/lib \
    /var/log -name insi -o -name 'insi[cd.]*' -o -name 'insi-offsite*'"""

# Writes numbers, and keeps the last one that was acknowledged.
WRITER = """(until [ -e end ]; do
    n=$((n + 1)); insic --root set n $n && echo $n >last
done) >/dev/null 2>&1"""


@pytest.fixture
def machine():
    if not shutil.which("dpkg"):
        pytest.skip("needs Debian")
    try:
        with Machine() as made:
            yield made
    except Unavailable as reason:
        pytest.skip(f"needs a root of its own (root, overlayfs): {reason}")


def raise_version(package, result):
    """The same package as a newer one, fast."""
    unpacked = package.parent / "unpacked"
    subprocess.run(["dpkg-deb", "-R", package, unpacked], check=True)
    control = unpacked / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", "Version: 99", control.read_text("utf-8")))
    subprocess.run(["dpkg-deb", "-Znone", "-b", unpacked, result], check=True, capture_output=True)


@pytest.mark.gate
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.skipif(binaries.sanitized(), reason="a confined worker cannot check for leaks")
def test_a_package_is_installed_upgraded_removed_and_purged(machine, tmp_path):
    make("deb", f"DEB={tmp_path}", "DPKG_DEB_COMPRESSOR_TYPE=none")
    (package,) = tmp_path.glob("insi_*.deb")
    shutil.copy(package, f"{machine.root}/old.deb")
    raise_version(package, f"{machine.root}/new.deb")

    machine.run("dpkg -i old.deb")
    machine.run(f"{SERVES} && insic --root set greeting hello")
    assert machine.run(f"stat -c '%U %a' {CONFIG} /var/lib/insi") == "insi 600\ninsi 700\n"
    assert CONFINED in machine.run("insid ctl status")
    assert machine.run("runuser -u nobody -- insic test -- insic setnx greeting hi") == "OK\n"
    assert ".symtab" not in machine.run("readelf -S /usr/bin/insi[cd] /usr/libexec/insi/insi-*")
    if shutil.which("zsh"):
        found = machine.run("zsh -fc 'autoload compinit; compinit -D; echo $_comps[insid]'")
        assert found == "_insic\n"

    # An upgrade keeps the administrator's configuration and every acknowledged write.
    assert "\n  # maxMemory: 1GiB " in machine.read(CONFIG)
    changed = machine.read(CONFIG).replace("requestTimeout: 5s", "requestTimeout: 7s")
    machine.write(CONFIG, changed)
    pid = machine.run("pgrep -x insid")
    begun = "until [ -e last ]; do sleep 0.05; done"
    machine.run(f"{WRITER} & {begun}; dpkg -i new.deb; touch end; wait")
    assert machine.run("pgrep -x insid") != pid
    machine.run(f'{SERVES} && [ "$(insic --root get n)" -ge "$(cat last)" ]')
    assert machine.read(CONFIG) == changed

    # A node whose file has an error continues to serve.
    pid = machine.run("pgrep -x insid")
    machine.write(CONFIG, changed + "nonsense: 1\n")
    assert "the node was not restarted" in machine.run("dpkg -i new.deb")
    assert machine.run("pgrep -x insid") == pid
    machine.write(CONFIG, changed)

    # What was removed can return, with its data.
    machine.run("dpkg -r insi")
    assert machine.try_run("pgrep insi || command -v insid").stdout == ""
    machine.run("/etc/init.d/insi start && /etc/init.d/insi stop")  # as every boot will
    machine.run("dpkg -i new.deb")
    assert machine.run(f"{SERVES} && insic --root get greeting") == "hello\n"

    machine.run("dpkg -P insi")
    assert machine.try_run("pgrep insi").stdout == ""
    assert machine.run(OURS) == ""

    # The data have a disk of their own, and the administrator has deleted the configuration.
    machine.run("mkdir /var/lib/insi && mount -t tmpfs tmpfs /var/lib/insi && dpkg -i new.deb")
    machine.run(f"{SERVES} && rm -r /etc/insi && dpkg -P insi")
    assert machine.try_run("pgrep insi").stdout == ""
    assert machine.run(f"{OURS}; ls -A /var/lib/insi") == "/var/lib/insi\n"


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_mistake_is_undone_beside_the_node_of_a_package(machine, tmp_path):
    def log_with(text):
        machine.run(f"until grep -q {text} /var/log/insi.log; do sleep 0.05; done")
        return machine.read("/var/log/insi.log")

    make("deb", f"DEB={tmp_path}")
    shutil.copy(*tmp_path.glob("insi_*.deb"), f"{machine.root}/insi.deb")
    machine.run("dpkg -i insi.deb")
    machine.run(f"sed -i 's/# maxAge: 0/maxAge: 1h/; s/# maxBytes: 0/maxBytes: 1GiB/' {CONFIG}")
    machine.run(f"service insi restart && {SERVES}")
    log_with("history_kept")
    machine.run("insic --root set cart:1 old && insic --root delete --prefix cart:")
    machine.write("/undo.sh", undo_keys_script(log_with("call=/delete/prefix")))
    machine.run("cd /root && runuser -u insi -- sh -e </undo.sh")
    machine.run("insic --root backup /root/backup && insic --root delete cart:1")
    machine.run("cd /root && insic --root undo keys cart: --source backup --yes")
    assert machine.run("insic --root get cart:1 && service insi stop >/dev/null") == "old\n"


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """The package, the same as a newer one, and the tarball."""
    if binaries.sanitized():
        pytest.skip("the static launcher of the tarball cannot have sanitizers")
    folder = tmp_path_factory.mktemp("built")
    make("deb", f"DEB={folder}")
    make("tarball", f"TARBALL={folder}")
    raise_version(*folder.glob("insi_*.deb"), folder / "new.deb")
    return [*folder.glob("*.deb"), *folder.glob("*.tar.gz")]


@pytest.fixture
def prepared(machine, built):
    """The machine db1, with the files of its cluster in /prod, and the programs in /."""
    for file in built:
        shutil.copy(file, machine.root)
    machine.write("/etc/hosts", "127.0.0.1 localhost\n127.0.1.1 db1\n10.0.0.1 db0\n10.0.0.3 db2\n")
    machine.run("tar -xzf insi-*.tar.gz -C /opt && ln -s /opt/insi-* /opt/insi")
    machine.run("/opt/insi/bin/insid --new-cluster prod --hosts db0,db1,db2")
    return machine


def starts_at_boot(machine):
    links = "find /etc/rc2.d /etc/systemd/system -name 'S*insi' -o -name insi.service"
    return len(machine.run(links).split())


@pytest.mark.timeout(600)
def test_a_new_machine_is_prepared_for_its_node_without_a_folder(prepared):
    prepared.run(f"mkdir /etc/insi && /opt/insi/bin/insid --new-cfg {CONFIG}")
    prepared.write(CONFIG, prepared.read(CONFIG).replace("./insi-data", "/var/lib/insi"))
    (steps,) = blocks("A new machine", "operations/cluster.md")
    script = " && ".join(steps).replace("sudo ", "").replace("apt install", "dpkg -i")
    printed = prepared.run(script)
    assert "valid configuration" in printed and "node2 was not started" in printed
    assert prepared.try_run("pgrep insi").stdout == ""
    assert "node2" in prepared.run("service insi start && insid ctl status")


@pytest.mark.timeout(600)
def test_the_package_runs_the_node_of_its_folder_unless_the_defaults_name_another(prepared):
    assert "node1 was not started" in prepared.run("mv prod/db1 /etc/insi && dpkg -i insi_*.deb")
    assert prepared.run("find /etc/insi ! -user insi") == "" and starts_at_boot(prepared) == 2
    prepared.run("echo 'touch /ran' >>/etc/insi/node.env && service insi start")
    assert prepared.run("ls /var/lib/insi; [ ! -e /ran ]") == "node1\n"

    # An upgrade restarts that node, and leaves the administrator's files alone.
    pid = prepared.run("pgrep -x insid")
    prepared.run("touch /etc/insi/private && dpkg -i new.deb")
    assert prepared.run("pgrep -x insid") != pid
    assert prepared.run("find /etc/insi ! -user insi") == "/etc/insi/private\n"

    prepared.run("service insi stop && echo NODE=node2 >/etc/default/insi")
    assert "node2 belongs on db2" in prepared.try_run("service insi start").stderr
    prepared.run(f"dpkg -P insi && dpkg -i new.deb && {SERVES}")  # no node.env is left


@pytest.mark.timeout(600)
def test_the_archiver_s_folder_never_starts_a_node(prepared):
    printed = prepared.run("mv prod/archiver /etc/insi && dpkg -i insi_*.deb")
    assert "no node runs here" in printed and "insid:" not in printed
    assert prepared.run("find /etc/insi ! -user insi") == "" and starts_at_boot(prepared) == 0
    assert "insi:" not in prepared.run("dpkg -i new.deb")
    assert prepared.try_run("pgrep insi").stdout == "" and starts_at_boot(prepared) == 0


@pytest.mark.timeout(600)
def test_a_node_whose_key_is_elsewhere_is_not_taken_for_the_archiver(prepared):
    prepared.run("mv prod/archiver /etc/insi && mv prod/db1 /srv/tls")
    prepared.run("adduser --system --group insi && chown -R insi /srv/tls")
    prepared.write(CONFIG, prepared.read(CONFIG).replace("/etc/insi/", "/srv/tls/"))
    printed = prepared.run("echo NODE=node1 >/etc/default/insi && dpkg -i insi_*.deb")
    assert "node1 was not started" in printed and starts_at_boot(prepared) == 2


@pytest.mark.timeout(600)
def test_a_file_that_cannot_change_its_owner_does_not_fail_the_installation(prepared):
    prepared.run("mv prod/db1 /etc/insi && mount --bind -o ro prod/ca.crt /etc/insi/ca.crt")
    assert "node1 was not started" in prepared.run("dpkg -i insi_*.deb")


@pytest.mark.timeout(600)
def test_the_tarball_takes_a_folder_and_refuses_that_of_another_host(prepared):
    setup = "/opt/insi/libexec/insi/setup"
    refused = prepared.try_run(f"cp -r prod/db0 /etc/insi && {setup}")
    assert refused.returncode == 3
    assert "node0 belongs on db0, but this machine is db1" in refused.stderr
    prepared.run("rm -r /etc/insi && mv prod/db1 /etc/insi")
    assert "node1 was not started" in prepared.run(setup)
    prepared.run("/opt/insi/share/insi/insi.init start")
    assert prepared.run(f"{setup} && ls /var/lib/insi") == "node1\n"


def open_to_others(machine):
    find = "runuser -u nobody -- find -L /etc/insi/ -type f -readable -printf '%P\\n'"
    return set(machine.try_run(find).stdout.splitlines())


# A folder from Git, with what operators leave in it.
LITTER = """cd prod/db1 && cp ../ca.key . && cp cluster.yaml cluster.yaml~ && mkdir tls .git &&
    cp server.key 'tls/peer key' && cat server.crt server.key >tls/both.pem && cp ca.crt tls/ca &&
    echo token | tee rclone.conf root-token .git/packed >/dev/null && echo KEY=secret >>node.env &&
    ln -s tls/both.pem link.crt && chmod -R a+rwX . && cd /"""
PUBLIC = {"ca.crt", "server.crt", "tls/ca"}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("install", ["dpkg -i insi_*.deb", "/opt/insi/libexec/insi/setup"])
def test_other_users_lose_their_rights_to_the_secrets(prepared, install):
    printed = prepared.run(f"{LITTER} && mv prod/db1 /etc/insi && {install}")
    assert "node1 was not started" in printed and "/etc/insi/ca.key was open" in printed
    assert open_to_others(prepared) == PUBLIC
    assert prepared.run("find /etc/insi ! -user insi -o ! -type l -perm -o=w") == ""
    assert "open to all" not in prepared.run(install)


@pytest.mark.timeout(600)
def test_the_archiver_s_secrets_are_closed_too(prepared):
    prepared.run("mv prod/archiver /etc/insi && cd /etc/insi && echo >rclone.conf && chmod a+r *")
    assert "no node runs here" in prepared.run("/opt/insi/libexec/insi/setup")
    assert open_to_others(prepared) == {"ca.crt"}


@pytest.mark.timeout(600)
def test_an_upgrade_closes_the_files_of_insi_and_waits_for_those_of_others(prepared):
    prepared.run("mv prod/db1 /etc/insi && dpkg -i insi_*.deb && chmod a+r /etc/insi/*")
    prepared.run("install -m 644 /etc/insi/server.key /srv && ln -sf /srv/server.key /etc/insi")
    printed = prepared.run("dpkg -i new.deb")
    assert "/etc/insi/server.key has a secret" in printed and "was not restarted" in printed
    assert open_to_others(prepared) == {"ca.crt", "server.crt", "server.key"}
    assert prepared.run("stat -c '%U %a' /srv/server.key") == "root 644\n"


@pytest.mark.timeout(600)
def test_an_upgrade_deletes_the_lease_only_where_insi_has_written_it(prepared):
    prepared.run("mv prod/db1 /etc/insi && dpkg -i insi_*.deb")
    prepared.run(f"sed -i 's/^  # reads:.*/  reads: lease/' {CONFIG}")
    printed = prepared.run("dpkg -i new.deb")
    assert "delete this line" in printed and "was not restarted" in printed
    line = "  reads: lease              # lease | readindex (the leader asks a majority"
    prepared.run(f"sed -i 's/^  reads:.*/{line} before each read)/' {CONFIG}")
    assert "deleted the outdated line" in prepared.run("dpkg -i new.deb && pgrep -x insid")
    assert prepared.run(f"stat -c '%U %a' {CONFIG}") == "insi 600\n"


@pytest.mark.timeout(600)
def test_an_upgrade_closes_a_secret_that_root_has_copied_and_takes_no_other_file(prepared):
    prepared.run("cp -r prod/db1 /etc/insi && dpkg -i insi_*.deb")
    prepared.run(f"install -m 644 prod/db1/cluster.yaml {CONFIG}")
    prepared.run("install -m 640 -g nogroup /etc/hosts /etc/insi/token")
    assert "was not started" not in prepared.run("dpkg -i new.deb && pgrep -x insid")
    assert open_to_others(prepared) == {"ca.crt", "server.crt", "token"}


@pytest.mark.timeout(600)
def test_a_line_that_systemd_would_misread_stops_the_installation_and_the_start(prepared):
    prepared.run("mv prod/db1 /etc/insi && echo 'NODE=node1 # db1' >/etc/insi/node.env")
    for command in "dpkg -i insi_*.deb", "/usr/libexec/insi/setup":
        refused = prepared.try_run(command)
        assert refused.returncode != 0 and "/etc/insi/node.env: write a plain" in refused.stderr
    prepared.write("/etc/insi/node.env", ' NODE = "node1"\r\n')
    assert "node1 was not started" in prepared.run("dpkg --configure insi")
    assert prepared.run("service insi start 2>/dev/null && ls /var/lib/insi") == "node1\n"

    # The init script runs the other file.
    prepared.write("/etc/default/insi", "export NODE=node2 # db2\n")
    for command in "service insi start", "/usr/libexec/insi/setup --prepared":
        assert "node2 belongs on db2" in prepared.try_run(command).stderr


def test_a_service_is_made_from_the_sources_and_uninstalled(machine):
    make("install", f"DESTDIR={machine.root}")
    assert not re.search("^/etc", machine.run(OURS), re.M)  # `make service` continues:
    shutil.copytree(f"{binaries.SOURCE}/packaging", f"{machine.root}/packaging")
    machine.run("packaging/service.sh start /usr/local")
    assert machine.run(f"{SERVES} && insic --root set greeting hello") == "OK\n"
    assert CONFINED in machine.run("insid ctl status")

    machine.run("packaging/service.sh remove /usr/local")
    make("uninstall", f"DESTDIR={machine.root}")
    assert machine.try_run("pgrep insi").stdout == ""
    left = {"/etc/insi", "/var/lib/insi", "/var/log/insi.log"}
    assert set(machine.run(OURS).split()) == left


@pytest.mark.long
def test_the_tarball_sets_up_a_machine_that_is_not_debian(machine, tmp_path):
    make("tarball", f"TARBALL={tmp_path}")
    shutil.copy(*tmp_path.glob("*.tar.gz"), f"{machine.root}/insi.tar.gz")
    machine.run("rm /etc/debian_version /usr/sbin/adduser && tar -xzf insi.tar.gz -C /opt")
    machine.run("ln -s /opt/insi-* /opt/insi && /opt/insi/libexec/insi/setup")
    start = re.search("ExecStart=(.*)", machine.run("cat /opt/insi/lib/systemd/system/insi.*"))[1]
    machine.run(f"NODE=node0; runuser -u insi -- {start} >log 2>&1 &")
    machine.run(f"/opt/insi/bin/{SERVES}")
    assert CONFINED in machine.run("/opt/insi/bin/insid ctl status")


def complete(folder, *words):
    """What bash offers for the last word."""
    script = f"""
        source {folder}/share/bash-completion/completions/insic
        COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
        _insi {binaries.BUILD}/$1 "${{!#}}"; echo "${{COMPREPLY[@]}}" """
    run = subprocess.run(
        ["bash", "-c", script, "bash", *words], capture_output=True, text=True, check=True
    )
    return run.stdout.split()


@pytest.mark.gate
def test_the_shell_completes_what_the_help_lists(tmp_path):
    make("install", f"DESTDIR={tmp_path}", "PREFIX=")
    assert {"get", "queue", "help"} <= set(complete(tmp_path, "insic", ""))
    assert complete(tmp_path, "insic", "--root", "--target", "node0", "queue", "p") == [
        *("pause", "peek", "pop", "purge", "push")
    ]
    assert complete(tmp_path, "insic", "queue", "batch", "s") == ["seal"]
    assert complete(tmp_path, "insic", "queue", "batch", "new", "b", "--se") == ["--seal-after"]
    assert complete(tmp_path, "insic", "queue", "pop", "--le") == ["--lease"]
    assert complete(tmp_path, "insic", "queue", "new", "--top") == ["--topic"]
    assert complete(tmp_path, "insic", "cache", "set", "--if") == ["--if-absent", "--if-value"]
    assert complete(tmp_path, "insic", "queue", "new", "mails", "--max-a") == ["--max-attempts"]
    assert complete(tmp_path, "insic", "work", "list", "--jobs", "2", "--bu") == ["--burst"]
    assert complete(tmp_path, "insic", "work", "mails", "--", "curl", "--") == []
    assert complete(tmp_path, "insic", "queue", "new", "mails", "") == []
    assert complete(tmp_path, "insid", "ctl", "restart", "raft", "--") == ["--as"]
    assert complete(tmp_path, "insic", "get", "--ro") == ["--root"]
    commands = ["reload", "restart", "scrub", "status", "stop"]
    assert complete(tmp_path, "insid", "ctl", "") == commands
    assert complete(tmp_path, "insid", "--as", "node0", "--found") == ["--found", "--found-anew"]
    assert complete(tmp_path, "insid", "--as", "node0", "--d") == ["--diagnose"]
    assert complete(tmp_path, "insid", "ctl", "status", "--") == ["--as"]
    manual = (tmp_path / "share/man/man1/insic.1").read_text("utf-8")
    sections = dict(part.split("\n", 1) for part in manual.replace("\\-", "-").split("\n.SS ")[1:])
    commands = listed_commands(Tool(tmp_path)("help", "--all").text)
    assert sections.keys() == commands.keys() >= {"queue pop", "queue batch seal"}
    assert {"--lease", "--follow-up"} <= commands["queue new"] and "--fence" in commands["set"]
    for command, flags in commands.items():
        assert flags <= set(re.findall(r"--[a-z-]+", sections[command])), command
        if flags:
            assert flags <= set(complete(tmp_path, "insic", *command.split(), "--")), command
    manual = (tmp_path / "share/man/man8/insi-offsite.8").read_text("utf-8")
    assert ".SH NAME\ninsi-offsite \\- copy" in manual and "fetch REMOTE DIR" in manual


# ---- versions: all parts name the same release, and only its commit gives it to the package

SOURCE = Path(binaries.SOURCE)
SECONDS = count(1_800_000_000)


@pytest.mark.gate
def test_the_libraries_have_the_version_of_the_server():
    version = re.search(r'INSI_VERSION "(.*)"', (SOURCE / "base/version.h").read_text())[1]
    assert (
        f'__version__ = "{version}"' in (SOURCE / "clients/python/src/insi/__init__.py").read_text()
    )
    assert f'const Version = "{version}"' in (SOURCE / "clients/go/doc.go").read_text()
    for name in "package.json", "package-lock.json":
        assert json.loads((SOURCE / "clients/js" / name).read_text())["version"] == version


def in_shell(folder, script):
    date = f"{next(SECONDS)} +0000"
    variables = {"PATH": "/usr/local/bin:/usr/bin:/bin", "GIT_COMMITTER_DATE": date}
    return subprocess.check_output(["sh", "-ec", script], cwd=folder, env=variables, text=True)


def version_after(folder, script=":"):
    return in_shell(folder, f"{script}; {SOURCE}/packaging/deb/version.sh").strip()


COMMIT = "git add .; git commit -q --allow-empty -m change"
RELEASE = "sed -i s/unreleased/2027-01-15/ CHANGELOG.md"
BUILD = r"git\d{8}\.\d{6}\.[0-9a-f]+"


@pytest.fixture
def sources(tmp_path):
    """A repository in which 1.0.0 is under development."""
    if not (shutil.which("git") and shutil.which("dpkg")):
        pytest.skip("needs git and dpkg")
    (tmp_path / "base").mkdir()
    (tmp_path / "base/version.h").write_text('#define INSI_VERSION "1.0.0"\n')
    (tmp_path / "CHANGELOG.md").write_text("## 1.0.0 (unreleased)\n\n## 0.10.0\n")
    in_shell(tmp_path, "git init -q -b main; git config user.name test")
    in_shell(tmp_path, f"git config user.email test@example.org; {COMMIT}")
    return tmp_path


@pytest.mark.gate
def test_apt_orders_the_builds_as_they_were_made(sources):
    steps = [
        (":", rf"1\.0\.0~{BUILD}"),
        (COMMIT, rf"1\.0\.0~{BUILD}"),
        (RELEASE, rf"1\.0\.0~{BUILD}\.modified"),
        (COMMIT, r"1\.0\.0"),
        ("echo >>base/version.h", rf"1\.0\.0\+{BUILD}\.modified"),
        (COMMIT, rf"1\.0\.0\+{BUILD}"),
        (f"sed -i s/15/16/ CHANGELOG.md; {COMMIT}", rf"1\.0\.0\+{BUILD}"),
        (f"sed -i s/1.0.0/1.0.1/ base/version.h; {COMMIT}", rf"1\.0\.1~{BUILD}"),
    ]
    versions = ["0.10.0+git20270101.122947.b2c0ee41"]  # as that release named its package
    for script, expected in steps:
        versions.append(version_after(sources, script))
        assert re.fullmatch(expected, versions[-1]), script
    for older, newer in pairwise(versions):
        in_shell(sources, f"dpkg --compare-versions {older} lt {newer}")


@pytest.mark.gate
def test_only_a_new_file_that_the_build_can_use_modifies_the_release(sources):
    in_shell(sources, f"{RELEASE}; {COMMIT}")
    assert version_after(sources, "mkdir 'my files'; touch sale.py 'my files/a'") == "1.0.0"
    assert version_after(sources, "touch base/new.c").endswith(".modified")


@pytest.mark.gate
def test_a_merge_or_a_shallow_clone_does_not_pass_as_the_release(sources):
    in_shell(sources, f"git checkout -qb release; {RELEASE}; {COMMIT}")
    in_shell(sources, f"git checkout -q main; {COMMIT}")
    assert version_after(sources, "git merge -q --no-edit release").startswith("1.0.0+git")
    clone = 'git clone -q --depth 1 "file://$PWD" clone; cd clone'
    assert version_after(sources, clone).startswith("1.0.0+git")


@pytest.mark.gate
def test_an_archive_goes_by_its_changelog_even_inside_a_repository(sources):
    unpack = "git archive --prefix=archive/ HEAD | tar -x; cd archive"
    assert re.fullmatch(r"1\.0\.0~git20270115\.\d{6}", version_after(sources, unpack))
    assert version_after(sources, f"rm -r archive; {RELEASE}; {COMMIT}; {unpack}") == "1.0.0"


@pytest.mark.gate
@pytest.mark.parametrize(
    "fault",
    [
        "mkdir bin; for tool in awk date sed; do ln -s /usr/bin/$tool bin; done; PATH=$PWD/bin",
        "export GIT_TEST_ASSUME_DIFFERENT_OWNER=1",
    ],
    ids=["git is missing", "another user owns the clone"],
)
@pytest.mark.parametrize(("heading", "sign"), [(":", "~"), (RELEASE, "+")])
def test_a_clone_that_git_cannot_read_gets_a_version(sources, fault, heading, sign):
    version = version_after(sources, f"{heading}; {COMMIT}; {fault}")
    assert re.fullmatch(rf"1\.0\.0[{sign}]git\d{{8}}\.\d{{6}}", version)
