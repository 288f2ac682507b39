"""insid opens any point of an archive, and refuses a bad one with the last good point."""

import datetime
import os
import re
import shutil
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from harness import archives, rescue, restoring
from harness.archives import Archive, numbers
from harness.client import expect
from harness.cluster import Cluster
from harness.manual import Manual

BLOB = bytes(range(256)) * 5000


@pytest.fixture(scope="module")
def past():
    """After the backup, a log file each has the data, a mistake, and a later write."""
    cluster = Cluster(1).start()
    archive = Archive(cluster, cluster.scratch.file("archive"))
    archive.catch_up()
    with closing(cluster.tenant("shop")) as shop:
        expect(shop.set("order", "book"), 200)
        expect(shop.cache_set("session", "alice", 3600), 200)
        expect(shop.queue_new("mails"), 200)
        expect(shop.push("mails", "invoice"), 200)
        assert shop.blob("PUT", "photo", BLOB).status < 300
        archive.catch_up()
        mistake = expect(shop.delete("order"), 200).index
        archive.catch_up()
        expect(shop.set("later", "write"), 200)
        archive.catch_up()
    backup = restoring.back_up(cluster.nodes[0])
    cluster.nodes[0].stop()
    yield SimpleNamespace(
        cluster=cluster, folder=archive.folder, token=shop.token, mistake=mistake, backup=backup
    )
    assert cluster.finish(name="past") == []


@pytest.fixture
def copy(past, tmp_path):
    return Archive(past.cluster, shutil.copytree(past.folder, tmp_path / "copy"))


@pytest.fixture
def target(past):
    with rescue.empty_node(past.cluster) as cluster:
        yield cluster


def run(target, way, source, *flags, status=0):
    node = target.nodes[0]
    ended = restoring.run_insid(node, way, source, "--exit", *map(str, flags))
    assert ended.returncode == status, ended.stderr
    assert not Path(node.data).with_name("+undo").exists()
    return ended.stderr.decode()


def keys(past, target):
    with closing(target.start().nodes[0].client(past.token)) as shop:
        assert shop.cache_get("session").data == "alice"
        assert shop.pop("mails").json["value"] == "invoice"
        assert shop.blob("GET", "photo").body == BLOB
        return shop.iterate_all()


@pytest.mark.extra
def test_the_end_is_restored_once_and_needs_a_new_archive(past, copy, target):
    logged = run(target, "--restore", copy.folder)
    assert f"archive_replayed index={copy.end()} date=2" in logged
    assert "new directory" in logged
    again = run(target, "--restore", copy.folder)
    assert "restore_skipped" in again
    assert "archive_replaying" not in again
    refused = run(target, "--restore", copy.folder, "--before", past.mistake, status=1)
    assert "holds a restored cluster already" in refused
    assert keys(past, target) == ["later"]
    assert "new directory" in Archive(target, copy.folder).catch_up(status=1)


@pytest.mark.parametrize("way", ["--restore", "--rescue"])
def test_a_time_counts_by_the_offset_of_its_own_file(past, copy, target, way):
    _, entries = archives.decode(copy.log_of(past.mistake).read_bytes()[:-32])
    archives.forge(copy.log_of(past.mistake), shift_ms=3_600_000)
    time = datetime.datetime.fromtimestamp(entries[0].stamp_ms / 1000 + 1800, datetime.UTC)
    run(target, way, copy.folder, "--before", time.isoformat())
    assert keys(past, target) == ["order"]


def of_a_later_level(entry):
    return entry._replace(payload=entry.payload[:1] + b"\x7f" + entry.payload[2:])


HARMS = {
    "missing": (Path.unlink, "is missing"),
    "flipped": (archives.flip, "is damaged"),
    "cut": (lambda path: os.truncate(path, path.stat().st_size - 1), "is damaged"),
    "huge": (lambda path: os.truncate(path, 1 << 40), "is damaged"),
    "empty": (lambda path: os.truncate(path, 0), "is damaged"),
    "without entries": (lambda path: archives.forge(path, lambda _: None), "is damaged"),
    "foreign": (lambda path: archives.forge(path, cluster=bytes(16)), "another cluster"),
    "newer": (lambda path: archives.forge(path, version=2), "newer release"),
    "later level": (lambda path: archives.forge(path, of_a_later_level), "newer release"),
}


@pytest.mark.varied
@pytest.mark.parametrize("kind", HARMS)
def test_a_bad_file_is_named_with_the_last_good_point(past, copy, target, kind):
    (harm, fault), path = HARMS[kind], copy.log_of(past.mistake)
    harm(path)
    good, contents = numbers(path)[0], copy.contents()
    reports = [run(target, way, copy.folder, status=1) for way in ("--restore", "--rescue")]
    assert all(fault in report for report in reports)
    if kind != "later level":  # entries are opaque to insic
        reports.append(copy.verify(1)[1])
    for report in reports:
        assert f"{good:020}-" in report
        assert f"--before {good}" in report
    assert not Path(target.nodes[0].data).exists()
    assert copy.contents() == contents
    assert f"before={good} " in run(target, "--rescue", copy.folder, "--before", good)


def test_an_older_backup_replaces_a_damaged_one(past, copy, target):
    newer = copy.folder / f"{copy.end():020}-1.backup"
    newer.write_bytes(past.backup[:-1])
    assert f"{newer} is damaged" in copy.verify(1)[1]
    assert "archive_file_skipped" in run(target, "--rescue", copy.folder)
    assert keys(past, target) == ["later"]


def test_the_manual_makes_a_lost_id_again(past, cluster, node):
    folder = Path(f"{cluster.settings.values['dataDir']}-archive/first")  # as Manual replaces it
    shutil.copytree(past.folder, folder, ignore=shutil.ignore_patterns("cluster"))
    Manual(cluster, "A lost id", document="reference/archive.md").run(0, on=node)
    Archive(cluster, folder).verify()


def test_other_sources_and_points_are_refused(past, copy, target, cluster, node):
    def refusal(*flags, source=copy.folder):
        return run(target, "--restore", source, *flags, status=1)

    [backup] = copy.backups()
    for point in 1, "2020-01-01T00:00:00Z":
        assert f"earliest point is index {numbers(backup)[0] + 1}" in refusal("--before", point)
    for point in copy.end() + 2, "2200-01-01T00:00:00Z":
        assert f"last index is {copy.end()}" in refusal("--before", point)
        logged = run(target, "--rescue", copy.folder, "--before", point, status=1)
        assert f"reason=not_committed last_index={copy.end()} " in logged
    assert "requires an archive" in refusal("--before", 5, source=backup)
    assert "not an archive" in refusal(source=past.cluster.nodes[0].data)
    backup.write_bytes(restoring.back_up(node))
    assert f"{backup} belongs to another cluster" in refusal()
    backup.unlink()
    assert "no file *.backup" in refusal()
    assert "no intact backup" in copy.verify(1)[1]
    (copy.folder / "cluster").unlink()
    assert re.search("cluster is missing .*repeat the fetch", refusal())
    assert "cluster is missing" in Archive(cluster, copy.folder).catch_up(status=1)
