"""GET /admin/log, and what `insic archive` makes of it, on one node."""

import datetime
import os
import shutil
import signal
import subprocess
import time
from contextlib import closing
from pathlib import Path

import pytest

from fake_server import NO_LEADER, Answer, FakeServer
from harness import archives, binaries, damage, disk, rescue, restoring, wal
from harness.archives import Archive, numbers
from harness.client import expect
from harness.clocks import Clock
from harness.nemesis import wipe
from harness.wait import until

DAY_MS = 86_400_000


@pytest.fixture
def archive(cluster, node, tmp_path):
    return Archive(cluster, tmp_path / "archive")


def put(node, value="value", count=1):
    with closing(node.root()) as root:
        return [expect(root.set("key", value), 200).index for _ in range(count)][-1]


def excerpt(root, index):
    return archives.decode(expect(root.get_path("/admin/log", **{"from": index}), 200).body)


def first_index(node):
    with closing(node.root()) as root:
        return excerpt(root, 0)[0].first


def outdate_log(node):
    """Fills a segment, and makes the two snapshots after which the node no longer needs it."""
    for count in 10, 1:
        put(node, "x" * 900_000, count)
        restoring.back_up(node)


def age(backup, days):
    index, date_ms = numbers(backup)
    return backup.rename(backup.with_stem(f"{index:020}-{date_ms - days * DAY_MS}"))


def rescued(archive, *flags, status=0):
    with rescue.empty_node(archive.cluster) as target:
        run = restoring.run_insid(target.nodes[0], "--rescue", archive.folder, "--exit", *flags)
    assert run.returncode == status, run.stderr
    return run.stderr.decode()


def test_the_call_sends_committed_entries_to_root(cluster, node):
    first, last = put(node, "needle"), put(node, "x" * 600_000, 4)
    with closing(node.root()) as root, closing(cluster.tenant("shop")) as shop:
        head, entries = excerpt(root, first)
        assert head.cluster.hex() == cluster.status(node)["cluster_id"]
        assert head.first <= first < entries[-1].at < last <= head.commit
        assert [entry.at for entry in entries] == list(range(first, entries[-1].at + 1))
        assert b"needle" in entries[0].payload
        assert abs(entries[0].stamp_ms + head.shift_ms - time.time() * 1000) < 60_000
        assert excerpt(root, 0)[1] == excerpt(root, last + 1000)[1] == []
        expect(root.get_path("/admin/log", **{"from": "-1"}), 400)
        expect(shop.get_path("/admin/log"), 403)
    first_index(node)
    node.stop()
    assert len(node.log.find("audit", call="/admin/log")) == 2, "one for each connection"


def test_a_read_error_fails_only_that_request(cluster, node):
    cluster.allow("event=log_not_readable")
    index = put(node, "needle")
    restoring.back_up(node)
    node.stop()
    put(node.start())
    segment = Path(wal.segments(node)[0].path)
    at = segment.read_bytes().index(b"needle")
    with closing(node.root()) as root, segment.open("r+b", buffering=0) as file:
        for byte, status in (b"N", 500), (b"n", 200):
            file.seek(at)
            file.write(byte)
            expect(root.get_path("/admin/log", **{"from": index}), status)
            put(node)


@pytest.mark.extra
def test_an_idle_archive_stays_current_and_the_node_remembers_that(cluster, node, archive):
    def reported():
        return damage.counted(node, "archive_timestamp_seconds")

    assert cluster.status(node)["members"][0]["archive_age_seconds"] is None
    archive.catch_up()
    first = reported()
    assert abs(first - time.time()) < 60
    with archive.following():
        archive.wait(lambda: reported() > first + 1, "the date advances")
        assert "another archiver" in archive.catch_up(status=1)
    last = reported()
    node.stop()
    node.start()
    assert reported() == last
    assert cluster.status(node)["members"][0]["archive_age_seconds"] < 60
    assert not [path for path in archive.folder.rglob("*") if path.stat().st_mode & 0o77]


def test_with_copied_no_date_after_the_last_push_is_reported(node, archive):
    def reported(*flags):
        archive.catch_up(*flags)
        return damage.counted(node, "archive_timestamp_seconds")

    def after_push(date):
        (archive.folder / ".copied").touch()
        os.utime(archive.folder / ".copied", (date, date))
        return reported("--copied")

    now = int(time.time())
    assert reported("--copied") == 1, "a copy that never began"
    assert after_push(now - 3600) == now - 3600
    assert reported() >= now - 1
    assert after_push(now + 3600) == 1, "a clock that was wrong must not hide a stopped copy"
    assert now - 1 <= after_push(time.time() + 50) <= time.time() + 1


def test_insid_parses_a_time_for_scripts():
    def parse(*words):
        command = [binaries.INSID, "--parse-time", *words]
        run = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        return run.returncode, run.stdout

    assert parse("2020-01-31 06:00:00.25 -03:30") == (0, "1580463000250\n")
    assert parse("2020-01-31 06:00") == parse("4711") == (2, "")
    assert parse("2020-01-31T06:00Z", "--host") == (2, "")


@pytest.mark.extra
def test_a_node_keeps_entries_until_the_archiver_has_them(node, archive):
    archive.catch_up()
    end = archive.end()
    outdate_log(node)
    assert first_index(node) <= end
    assert archive.catch_up() == ""
    until(lambda: first_index(node) > end, "the log is cut without another snapshot")
    assert len(archive.verify()[0]) == 1


@pytest.mark.long
def test_a_node_keeps_them_only_for_a_minute(node, archive):
    archive.catch_up()
    outdate_log(node)
    assert first_index(node) <= archive.end()
    until(lambda: first_index(node) > archive.end(), "the log is cut", 70, 1)


@pytest.mark.extra
def test_a_frozen_archiver_costs_no_write_and_holds_a_bounded_log(make_cluster, tmp_path):
    cluster = make_cluster(raft={"snapshotLogSize": "4MiB"}).start()
    archive, node = Archive(cluster, tmp_path), cluster.nodes[0]
    with archive.following():
        early = put(node)
        archive.wait_index(early)
        archive.process.send_signal(signal.SIGSTOP)
        outdate_log(node)
        outdate_log(node)
        assert first_index(node) > early + 10
        archive.process.send_signal(signal.SIGCONT)
        archive.wait_text("has a gap")
        archive.wait(lambda: len(archive.backups()) == 2, "a backup ends the gap")
    before, after = archive.verify()[0]
    assert early < before[1] < after[0]


@pytest.mark.extra
def test_entries_arrive_while_a_backup_hangs(node, archive):
    archive.catch_up()
    age(archive.backups()[0], 2)
    put(node)
    events = node.worker("events")
    events.signal(signal.SIGSTOP)
    with archive.following():
        for _ in range(2):
            archive.wait_index(put(node))
        assert len(archive.backups()) == 1
        events.signal(signal.SIGCONT)
        archive.wait(lambda: len(archive.backups()) == 2, "the backup arrives")


@pytest.mark.extra
def test_no_date_is_reported_during_a_gap(node, archive):
    for _ in range(3):
        put(node)
        archive.catch_up()
    archive.logs()[-2].unlink()
    mark, events = Path(node.data, "archived"), node.worker("events")
    mark.unlink()
    events.signal(signal.SIGSTOP)
    with archive.following():
        for _ in range(2):
            archive.wait_index(put(node))
        was_reported = mark.exists()
        events.signal(signal.SIGCONT)
        assert not was_reported
        archive.wait(mark.exists, "a backup ends the gap")


def test_wrong_entries_and_a_brief_failure_make_no_gap(node, archive, insic):
    """One server has cut its log, and the other one fails twice."""
    archive.catch_up()
    last = put(node, count=3)
    with closing(node.root()) as root:
        head, entries = excerpt(root, archive.end())
    cut = Answer(body=archives.encode(head._replace(first=last), []))
    skipping = Answer(body=archives.encode(head, entries[:1] + entries[2:]))
    right, idle = (Answer(body=archives.encode(head, some)) for some in (entries, entries[-1:]))
    with FakeServer(cut) as one, FakeServer(NO_LEADER, skipping, right, idle) as other:
        run = insic("--endpoint", f"{one.url},{other.url}", "--key", "k", "archive", archive.folder)
    assert run.status == 0
    assert archives.decode(archive.logs()[-1].read_bytes()[:-32])[1] == entries[1:]


def test_the_archiver_does_not_continue_without_its_backup(archive):
    archive.start()
    try:
        archive.wait_text("Saved")
        archive.backups()[0].unlink()
        assert archive.process.wait(30) == 1
    finally:
        archive.kill()
    archive.catch_up()
    archive.verify()


def test_a_running_archiver_bridges_a_removed_log_file(node, archive):
    archive.catch_up()
    lost = put(node)
    archive.catch_up()
    last = put(node)
    with archive.following():
        archive.wait_index(last)
        archive.log_of(lost).unlink()
        until(lambda: len(archive.backups()) == 2, "a backup ends the gap", 30, 0.05)
    ranges, warnings = archive.verify()
    assert ranges[-1][1] > last
    assert "has a gap" in warnings


@pytest.mark.extra
def test_undo_needs_no_history_with_an_archive(cluster, node, archive, insic):
    archive.catch_up()
    put(node, "precious")
    with closing(node.root()) as root:
        mistake = expect(root.delete("key"), 200).index
        archive.catch_up()
        flags = "--before", str(mistake), "--source", archive.folder, "--yes"
        run = insic("--config", cluster.config_path, "--root", "undo", "keys", "k", *flags)
        assert run.status == 0
        assert expect(root.get("key"), 200).data == "precious"


@pytest.mark.parametrize("harm", [archives.flip, None], ids=["damaged end", "hole"])
def test_a_new_backup_bridges_a_bad_file(node, archive, harm):
    for _ in range(3):
        put(node)
        archive.catch_up()
    harm(archive.logs()[-1]) if harm else archive.logs()[-2].unlink()
    last = put(node)
    assert "Warning" in archive.catch_up()
    assert archive.verify(1 if harm else 0)[0][-1][1] > last


@pytest.mark.parametrize("writes", [0, 20])
def test_a_cluster_that_has_gone_back_is_refused(cluster, node, archive, tmp_path, writes):
    """Both lives have the same id and the same term."""
    node.stop()
    shutil.copytree(node.data, tmp_path / "old")
    put(node.start(), "first life", 10)
    archive.catch_up()
    contents = archive.contents()
    node.stop()
    wipe(node)
    shutil.copytree(tmp_path / "old", node.data, dirs_exist_ok=True)
    put(node.start(), "other life", writes + 1)
    assert "has lost writes" in archive.catch_up("--follow", status=1)
    assert archive.contents() == contents


@pytest.mark.extra
@pytest.mark.parametrize("beyond", [0, pytest.param(5, marks=pytest.mark.long)])
def test_a_cluster_that_has_gone_back_and_cut_its_log_gets_a_new_backup(
    cluster, node, archive, tmp_path, beyond
):
    """No entry is left to compare, even if the log begins right after the archive's end."""
    archive.catch_up()
    node.stop()
    shutil.copytree(node.data, tmp_path / "old")
    put(node.start(), "first life", 40)
    archive.catch_up()
    end = archive.end()
    node.stop()
    wipe(node)
    shutil.copytree(tmp_path / "old", node.data, dirs_exist_ok=True)
    put(node.start(), "x" * 900_000, 10)
    until(lambda: put(node, "other life") >= end + beyond, "it has as many entries")
    with closing(node.root()) as root:
        for _ in range(2):
            restoring.back_up(node)
            expect(root.set("later", "x"), 200)
    until(lambda: first_index(node) > end, "the log is cut")
    archive.catch_up()
    for before, value in (None, "other life"), (end + 1, "first life"):
        with (
            rescue.rescue_node(cluster, archive.folder, before) as opened,
            closing(opened.nodes[0].root()) as root,
        ):
            assert expect(root.get("key"), 200).data == value


@pytest.mark.extra
def test_a_copy_does_not_mix_two_lives_of_a_cluster(cluster, node, archive, tmp_path):
    """All disks go back, also the archiver's. Only the off-site copy has seen both lives."""
    archive.catch_up()
    node.stop()
    shutil.copytree(node.data, tmp_path / "old")
    twin, reverted = (Archive(cluster, tmp_path / name) for name in ("twin", "reverted"))
    for other in twin, reverted:
        shutil.copytree(archive.folder, other.folder)
    common = archive.end()
    node.start()
    for one in archive, twin:
        put(node, "first life", 3)
        one.catch_up()
    shutil.copytree(twin.folder, archive.folder, dirs_exist_ok=True)
    archive.verify()  # overlaps that agree do no harm
    rescued(archive)

    node.stop()
    wipe(node)
    shutil.copytree(tmp_path / "old", node.data, dirs_exist_ok=True)
    put(node.start(), "other life", 20)
    reverted.catch_up()
    shutil.copytree(reverted.folder, archive.folder, dirs_exist_ok=True)
    for report in archive.verify(1)[1], rescued(archive, status=1):
        assert "contradicts" in report
        assert reverted.logs()[-1].name in report
    rescued(archive, "--before", str(common + 1))

    age(reverted.backups()[0], 2)
    reverted.catch_up()
    shutil.copy(reverted.backups()[-1], archive.folder)
    rescued(archive)


def test_a_backup_of_abandoned_writes_does_not_hide_newer_ones(node, archive, tmp_path):
    """All disks go back. The off-site copy keeps a backup whose index the cluster has not reached
    again."""
    archive.catch_up()
    node.stop()
    shutil.copytree(node.data, tmp_path / "old")
    reverted = Archive(archive.cluster, shutil.copytree(archive.folder, tmp_path / "reverted"))
    common = set(archive.logs())
    put(node.start(), "abandoned", 30)
    age(archive.backups()[0], 2)
    archive.catch_up()
    abandoned, first_life = archive.backups()[-1], set(archive.logs()) - common
    node.stop()
    wipe(node)
    shutil.copytree(tmp_path / "old", node.data, dirs_exist_ok=True)
    last = put(node.start(), "newer")
    reverted.catch_up()
    shutil.copytree(reverted.folder, archive.folder, dirs_exist_ok=True)

    def check_refused(*flags):
        report = rescued(archive, *flags, status=1)
        assert f"{reverted.logs()[-1].name} contradicts {abandoned}" in report

    check_refused()
    check_refused("--before", str(numbers(abandoned)[0] + 1))
    newer = archive.folder / reverted.logs()[-1].relative_to(reverted.folder)
    stamp_ms = archives.decode(min(first_life).read_bytes()[:-32])[1][-1].stamp_ms
    original = newer.read_bytes()
    # A VM that returns with its memory continues at its old cluster time.
    archives.forge(newer, lambda entry: entry._replace(stamp_ms=stamp_ms), shift_ms=3_600_000)
    check_refused()
    newer.write_bytes(original)
    for path in first_life:  # a partial copy has no files that overlap
        path.unlink()
    check_refused()
    assert f"{abandoned} is older than writes with lower indexes" in archive.verify()[1]
    abandoned.unlink()
    assert reverted.end() >= last
    assert f"before={reverted.end() + 1} " in rescued(archive)


def test_the_archiver_reports_that_it_waits_for_its_first_backup(node, archive):
    node.worker("events").signal(signal.SIGSTOP)  # so its snapshot does not end
    archive.start()
    try:
        archive.wait_text("Waiting for a backup")
        assert not archive.backups()
    finally:
        archive.kill()
        node.worker("events").signal(signal.SIGCONT)


@pytest.mark.parametrize("days", [-365, 365])
def test_a_clock_that_was_wrong_for_a_while_costs_no_point(make_cluster, tmp_path, days):
    cluster = make_cluster()
    archive, node = Archive(cluster, tmp_path), cluster.nodes[0]
    clock = Clock(cluster, node)
    cluster.start()

    def make_mistake():
        date = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=0.2)
        until(lambda: time.time() > date.timestamp() + 0.2, "that time is over")
        index = put(node)
        archive.catch_up()
        return date, index

    def jump(shift_ms):
        clock.set(shift_ms / 1000)
        with closing(node.root()) as root:
            until(lambda: abs(excerpt(root, 0)[0].shift_ms - shift_ms) < 100, "it jumps", 30, 0.1)
        put(node)
        archive.catch_up()

    archive.catch_up()
    earlier = make_mistake()
    jump(days * DAY_MS)
    jump(0)
    assert len(archive.backups()) == 3
    for date, index in earlier, make_mistake():
        assert f"before={index} " in rescued(archive, "--before", date.isoformat())


def test_retention_keeps_an_intact_backup_that_is_old_enough(node, archive, make_cluster):
    backups = []
    for days in 30, 20, 10, 2:
        put(node)
        archive.catch_up("--keep", "1000h")
        backups.append(age(archive.backups()[-1], days))
    archives.flip(backups[2])
    (archive.folder / "notes.log").write_text("not ours")
    contents = archive.contents()
    assert "another cluster" in Archive(make_cluster().start(), archive.folder).catch_up(status=1)
    assert archive.contents() == contents

    assert f"{backups[2]} is damaged" in archive.catch_up()
    assert archive.backups()[:-1] == backups[1:]
    assert archive.verify(1)[0] == [(numbers(backups[1])[0] + 1, archive.end() + 1)]
    assert numbers(archive.logs()[0])[1] >= numbers(backups[1])[0]
    assert (archive.folder / "notes.log").exists()


def test_minutes_that_may_mean_months_delete_no_long_past(node, archive):
    warning = "--keep 3m means minutes, not months; write 3min or 90d"
    output = archive.catch_up("--keep", "3m")
    assert warning in output and "nothing is deleted" not in output
    oldest = age(archive.backups()[0], 4)
    put(node)
    assert "nothing is deleted" in archive.catch_up("--keep", "3m")
    second = age(archive.backups()[-1], 2)
    put(node)
    for keep, warns in ("36 m", True), ("2w", False), ("1 week 2 days", False):
        assert ("Warning" in archive.catch_up("--keep", keep)) == warns
        assert archive.backups()[:2] == [oldest, second] and len(archive.backups()) == 3
    assert "Warning" not in archive.catch_up("--keep", "3min")
    assert archive.backups()[0] == second


@pytest.mark.parametrize(("keep", "backups"), [("30m", [1, 2, 2, 2]), ("3m", [1, 2, 3, 4])])
def test_a_weekly_run_deletes_unless_months_are_likely(make_cluster, tmp_path, keep, backups):
    cluster = make_cluster()
    archive, node = Archive(cluster, tmp_path), cluster.nodes[0]
    clock = Clock(cluster, node)
    cluster.start()

    def run_after(ahead_ms):
        clock.set(ahead_ms / 1000)
        with closing(node.root()) as root:
            until(lambda: excerpt(root, 0)[0].shift_ms > ahead_ms - DAY_MS, "a new date", pause=0.1)
        put(node)
        env = {"PATH": "/usr/bin:/bin", "INSI_TEST_WALL_OFFSET_MS": str(ahead_ms)}
        archive.catch_up("--keep", keep, env=env)
        return len(archive.backups())

    assert [run_after(week * 7 * DAY_MS) for week in range(4)] == backups


def test_no_clock_makes_retention_delete_the_newest_point(make_cluster, tmp_path):
    cluster = make_cluster()
    archive, node = Archive(cluster, tmp_path), cluster.nodes[0]
    clock, year = Clock(cluster, node), 365 * DAY_MS
    cluster.start()
    archive.catch_up()
    oldest = age(archive.backups()[0], 2)
    ahead = {"PATH": "/usr/bin:/bin", "INSI_TEST_WALL_OFFSET_MS": str(year)}
    archive.catch_up(env=ahead)
    assert oldest.exists(), "one wrong clock deletes nothing"
    clock.set(year / 1000)
    with closing(node.root()) as root:
        until(lambda: excerpt(root, 0)[0].shift_ms > year / 2, "the date has jumped", pause=0.1)
    last = put(node)
    archive.catch_up(env=ahead)
    assert not oldest.exists()
    assert archive.verify()[0][-1][1] > last


@pytest.mark.extra
@pytest.mark.root
def test_a_full_disk_delays_the_archive_and_loses_nothing(cluster, node, tmp_path):
    try:
        small = disk.Disk(str(tmp_path)).tmpfs(8)
    except disk.Unavailable as reason:
        pytest.skip(f"needs a file system of its own (root): {reason}")
    archive = Archive(cluster, small.path("archive"))
    with closing(small), archive.following():
        small.fill(0)
        last = put(node, "x" * 100_000, 3)
        archive.wait_text("No space left")
        small.empty()
        archive.wait_index(last)
        archive.wait_text("Archiving continues")
        [(first, end)] = archive.verify()[0]
        assert first < last < end


def test_wrong_usage_and_a_wrong_token_are_reported(insic, shared, api):
    at = "--config", shared.config_path
    assert insic(*at, "--root", "archive", "a", "--keep", "0s").status == 2
    assert insic(*at, "--root", "archive", "-").status == 2
    assert insic("archive", "--verify", "a", "--follow").status == 2
    assert insic("archive", "--verify", "a", "--copied").status == 2
    assert "a/cluster is missing" in insic("archive", "--verify", "a").error
    run = insic(*at, "--key", api.token, "archive", "a", "--follow")
    assert (run.status, "403" in run.error) == (1, True)
