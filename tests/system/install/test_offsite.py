"""insi-offsite with a local folder as its remote. with_s3.py has the tests that need a server."""

import functools
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from harness import binaries
from harness.offsite import SCRIPT, files, make_up_day

BUSYBOX = Path(binaries.BUILD, "busybox/bin/busybox")
REMOTE = "offsite:insi-archive"
pytestmark = pytest.mark.skipif(not shutil.which("rclone"), reason="needs rclone")


@pytest.fixture(params=["GNU", pytest.param("BusyBox", marks=pytest.mark.extra)])
def tools(request, tmp_path, monkeypatch):
    """The script finds insid, and this system's or BusyBox's date, awk, find and so on."""
    folder = tmp_path / "tools"
    folder.mkdir()
    if request.param == "BusyBox":
        if not BUSYBOX.exists():
            pytest.skip("needs the BusyBox that `make system` fetches")
        subprocess.run([BUSYBOX, "--install", "-s", folder], check=True)
    monkeypatch.setenv("PATH", f"{folder}:{binaries.BUILD}:{os.environ['PATH']}")


def offsite(*words, status=0, script=SCRIPT, **options):
    """Returns its warnings and errors."""
    env = {"RCLONE_CONFIG": os.devnull, **os.environ}
    command = ["sh", script, *words]
    run = subprocess.run(
        command, env=env, capture_output=True, text=True, timeout=120, check=False, **options
    )
    assert run.returncode == status, run.stderr
    return run.stderr


# ---- push ----


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("pattern", ["*.backup", "*/*.log", "cluster"])
def test_a_cut_upload_is_completed_and_another_file_is_kept(tmp_path, pattern):
    home, remote = tmp_path / "home", tmp_path / "remote"
    make_up_day(home / "first", 1, 1)
    path = next((home / "first").glob(pattern))
    cut, push = remote / path.relative_to(home), [SCRIPT, "push", home, remote]
    cut.parent.mkdir(parents=True)
    cut.write_text("other")
    assert [subprocess.call(push) for _ in range(2)] == [1, 1] and cut.read_text() == "other"
    cut.write_text("" if pattern == "cluster" else path.read_text()[:-1])
    assert [subprocess.call(push) for _ in range(2)] == [1, 0]
    assert files(remote) == files(home) and cut.read_text() == path.read_text()


def test_a_push_warns_of_an_abandoned_directory_and_of_a_missing_colon(tools, tmp_path):
    home, remote = tmp_path / "home", tmp_path / "remote"
    make_up_day(home / "2020", 1, 1)
    assert "has no colon" in offsite("push", home, "offsite/insi-archive", cwd=tmp_path)
    assert not (home / "2020/.copied").exists()
    assert offsite("push", home, "./remote", cwd=tmp_path) == ""
    now = (home / "2020/.copied").stat().st_mtime
    for hours in 47, 49:
        os.utime(home / "2020/2020-01-01", (now - hours * 3600,) * 2)
        assert ("has grown for two days" in offsite("push", home, remote)) == (hours > 48)
    make_up_day(home / "second", 1, 1)
    assert offsite("push", home, remote) == ""


@pytest.fixture
def unprivileged(monkeypatch):
    """A folder with an archive in `home`, and a push to `remote` by the user who owns them."""
    if os.getuid() != 0:
        pytest.skip("needs root")
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        top = Path(name)
        make_up_day(top / "home/first", 1, 1)
        shutil.copy(shutil.which("rclone"), top)
        monkeypatch.setenv("PATH", f"{top}:{os.defpath}")
        monkeypatch.setenv("HOME", name)
        options = {"script": shutil.copy(SCRIPT, top), "cwd": top, "user": "nobody"}
        give_away(top)
        yield top, functools.partial(offsite, "push", top / "home", top / "remote", **options)


def give_away(folder):
    for path in folder, *folder.rglob("[!.]*"):
        shutil.chown(path, "nobody")


@pytest.mark.root
def test_a_push_as_root_does_not_stop_those_of_cron(unprivileged):
    top, push = unprivileged
    push(user="root")
    (sent,) = top.glob("home/first/.sent-*")
    assert sent.owner() == "nobody"
    for day in 2, 3:
        make_up_day(top / "home/first", day, 1, backup=False)
        give_away(top)
        assert push() == ""
        assert files(top / "remote") == files(top / "home")
        shutil.chown(sent, "root")  # as release 1.0.0 left it


@pytest.mark.gate
@pytest.mark.root
def test_a_push_fails_for_each_archive_that_it_skips(unprivileged):
    top, push = unprivileged
    home = top / "home"
    (home / "lost+found").mkdir(0o700)
    (home / "empty").mkdir()
    (home / "notes").touch(0o600)
    assert push(cwd=home / "lost+found") == ""  # sudo stays in a directory such as /root
    (home / "deleted").symlink_to(top / "deleted")
    assert "deleted is a broken link" in push()
    for name in "closed", "anonymous":
        make_up_day(home / name, 1, 1)
    make_up_day(home / "closed/inner", 1, 1)
    (home / "closed").chmod(0o700)
    (home / "anonymous/cluster").unlink()
    (home / "away").symlink_to(home / "closed/inner")
    (home / "first/.copied").unlink()
    assert re.findall(r"(\w+) was not copied", push(status=1)) == ["anonymous", "away", "closed"]
    assert (home / "first/.copied").exists()
    make_up_day(home, 1, 1)
    assert "itself is an archive" in push(status=1)


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("backup", [False, True])
@pytest.mark.parametrize("kind", ["crypt", "alias"])
def test_other_writes_with_the_same_name_and_size_are_noticed(tmp_path, monkeypatch, kind, backup):
    password = subprocess.check_output(["rclone", "obscure", "test"], text=True).strip()
    for name, value in ("TYPE", kind), ("REMOTE", f"{tmp_path}/remote"), ("PASSWORD", password):
        monkeypatch.setenv(f"RCLONE_CONFIG_OFFSITE_{name}", value)
    home, same, other = (tmp_path / name for name in ("home", "same", "other"))
    make_up_day(home / "first", 1, 1)
    offsite("push", home, REMOTE)
    for snapshot in same, other:
        shutil.copytree(home, snapshot, ignore=shutil.ignore_patterns(".copied"))
    for folder in home, same:
        make_up_day(folder / "first", 2, 2, backup=False)
        offsite("push", folder, REMOTE)

    make_up_day(other / "first", 2, 3, backup)
    log = sorted(other.glob("first/2020-01-02/*"))[1]
    log.write_text(log.name[::-1])
    for _ in range(2):
        assert log.name in offsite("push", other, REMOTE, status=1)
    assert not (other / "first/.copied").exists()
    subprocess.run(["rclone", "copy", REMOTE, tmp_path / "whole"], check=True)
    assert files(tmp_path / "whole") == files(other)
    assert (tmp_path / "whole" / log.relative_to(other)).read_text() == log.name


# ---- fetch ----


def make_up_backups(folder, date_ms):
    """Returns the names of three. The second is the last one before the date."""
    backups = [f"{index:020}-{date_ms + index - 3}.backup" for index in (1, 2, 3)]
    folder.mkdir()
    for name in "cluster", *backups:
        (folder / name).write_text(name)
    return backups


@pytest.mark.gate
@pytest.mark.parametrize(
    ("flags", "needed", "needless"),
    [
        ([], "30-3.backup 1-9.log 5-6.log 10-30.log", "1-1.backup"),
        ([], "30-3.backup 5-6.log 30-31.log", "1-4.log"),
        (["--before", 3], "1-1.backup 1-2.log 7-8.log 20-2.backup", "3-4.log 5-6.log"),
        (["--before", "1970-01-01T00:00:00.007Z"], "1-1.backup 1-9.log", "3-8.backup 5-6.backup"),
        (["--before", "0100"], "88-2.backup 88-98.log 99-101.log 109-118.log", "102-108.log"),
    ],
    ids=["overlap", "gap", "the end is a backup", "a clock was set back", "not octal"],
)
def test_a_fetch_hides_no_irregularity_from_insid(tools, tmp_path, flags, needed, needless):
    def name(short):
        first, second, kind = re.split("[-.]", short)
        if kind == "backup":
            return f"{first:0>20}-{second}.backup"
        return f"2020-01-01/{first:0>20}-{second:0>20}.log"

    source, folder = tmp_path / "source", tmp_path / "fetched"
    (source / "2020-01-01").mkdir(parents=True)
    for path in "cluster", *map(name, f"{needed} {needless}".split()):
        (source / path).write_text(path)
    offsite("fetch", source, folder, *map(str, flags))
    assert files(folder) == {"cluster", *map(name, needed.split())}


@pytest.mark.parametrize(
    "time",
    [
        "2020-01-31 09:30 UTC",
        "Fri Jan 31 10:30:00 2020 +0100",
        "Fri Jan 31 04:30:00 2020 -0500",
        "Fri 2020-01-31 17:30:00 HKT",
        "2020-01-31 17:30:00 awst",
        "Fri Jan 31 19:30:00 AEST 2020",
        "Fri 2020-01-31 20:30:00 AEDT",
        "2020-01-31T06:00:00.0009-03:30",
        "Fri Jan 31 06:30:00 PM JST 2020",
        "@1580463000",
    ],
)
def test_a_fetch_reads_a_time_as_insid_does(tools, tmp_path, time):
    source, folder = tmp_path / "source", tmp_path / "fetched"
    backups = make_up_backups(source, 1580463000_000)
    subprocess.run([SCRIPT, "fetch", source, folder, "--before", time], check=True, timeout=120)
    assert files(folder) == {"cluster", *backups[1:]}


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize(
    "time",
    ["2020-02-01 17:30:00.25 HKT 1 day ago", "1/31/20 6:00:00.25", "2020-01-31 03:30:00.25 CST"],
)
def test_a_time_that_only_gnu_date_knows_is_shown_as_a_guess(tmp_path, monkeypatch, time):
    monkeypatch.setenv("PATH", f"{binaries.BUILD}:{os.environ['PATH']}")
    monkeypatch.setenv("TZ", "NST3:30")
    source, folder = tmp_path / "source", tmp_path / "fetched"
    backups = make_up_backups(source, 1580463000_250)
    warnings = offsite("fetch", source, folder, "--before", time)
    assert "2020-01-31T09:30:00.250Z" in warnings and "wrong zone" in warnings
    assert files(folder) == {"cluster", *backups[1:]}
