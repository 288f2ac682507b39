"""A rescue, a restore and an undo to each index of a merged pipeline have exactly the writes below
it."""

import hashlib
import shutil
from contextlib import closing
from types import SimpleNamespace

import pytest

from harness import archives, merged, rescue, restoring
from harness.archives import Archive
from harness.client import expect
from harness.cluster import Cluster
from harness.wait import until

KEYS = ["k/0", "k/1", "k/2", "k/3"]
PLACES = range(len(KEYS) + 1)


@pytest.fixture(scope="module")
def past():
    """One pipeline has set KEYS. points[n] is the point before the call at the place n."""
    cluster = Cluster(1, **rescue.HISTORY).start()
    rescue.wait_history(cluster)
    archive = Archive(cluster, cluster.scratch.file("archive"))
    archive.catch_up()
    with closing(cluster.nodes[0].root()) as root:  # the use of an API key would be a write, too
        moment = rescue.moment()
        points = merged.indexes(merged.merge(root, merged.sets(KEYS)))
        archive.catch_up()
        expect(root.set("later", "write"), 200)
        archive.catch_up()
    yield SimpleNamespace(
        cluster=cluster,
        archive=archive,
        points=[*points, points[-1] + 1],
        moment=moment,
    )
    assert cluster.finish(name="past") == []


def check(past, target, place):
    """The calls keep their indexes, and the slots know only those that the state has."""
    with closing(target.nodes[0].root()) as root:
        assert root.iterate_all() == KEYS[:place]
        assert [root.get(key).index for key in KEYS[:place]] == past.points[:place]
        again = [bool(answer.headers) for answer in merged.merge(root, merged.sets(KEYS))]
        assert again == [True] * place + [False] * (len(KEYS) - place)  # replayed


def cases(*in_gate):
    return [pytest.param(one, marks=() if one in in_gate else pytest.mark.long) for one in PLACES]


@pytest.mark.parametrize("place", cases(2))
def test_a_rescue_from_the_history(past, place):
    with rescue.rescue_node(past.cluster, past.cluster.nodes[0].data, past.points[place]) as target:
        check(past, target, place)


def split_after(path, index):
    """Makes two log files of one."""
    head, entries = archives.decode(path.read_bytes()[:-32])
    path.unlink()
    for part in (
        [one for one in entries if one.at <= index],
        [one for one in entries if one.at > index],
    ):
        excerpt = archives.encode(head, part)
        name = f"{part[0].at:020}-{part[-1].at:020}.log"
        path.with_name(name).write_bytes(excerpt + hashlib.sha256(excerpt).digest())


@pytest.mark.parametrize("place", cases(2))
def test_a_rescue_from_an_archive_that_has_the_entry_in_its_next_file(past, tmp_path, place):
    copy = Archive(past.cluster, shutil.copytree(past.archive.folder, tmp_path / "copy"))
    split_after(copy.log_of(past.points[1]), past.points[1])
    with rescue.rescue_node(past.cluster, copy.folder, past.points[place]) as target:
        check(past, target, place)


@pytest.mark.parametrize("place", cases())
def test_a_restore_of_an_archive(past, place):
    with rescue.empty_node(past.cluster) as target:
        point = "--before", str(past.points[place])
        run = restoring.run_insid(
            target.nodes[0], "--restore", past.archive.folder, *point, "--exit"
        )
        assert run.returncode == 0, run.stderr
        check(past, target.start(), place)


@pytest.mark.parametrize("source", ["history", "archive"])
def test_the_point_of_a_time_is_the_first_call(past, source):
    folder = past.archive.folder if source == "archive" else past.cluster.nodes[0].data
    with rescue.empty_node(past.cluster) as target:

        def prepared():
            flags = "--rescue", str(folder), "--before", past.moment, "--exit"
            logged = restoring.run_insid(target.nodes[0], *flags).stderr.decode()
            return "reason=not_committed" not in logged and logged

        assert f"rescue_point_found before={past.points[0]}\n" in until(prepared, "it is proven")


@pytest.mark.long
def test_an_undo(make_cluster, insic):
    cluster = make_cluster(**rescue.HISTORY).start()
    rescue.wait_history(cluster)
    deletes = [merged.call("/delete", key=key) for key in KEYS]
    with closing(cluster.nodes[0].root()) as root:
        for place in range(len(KEYS)):
            expect(root.batchset([(key, "old") for key in KEYS]), 200)
            point = merged.indexes(merged.merge(root, deletes, place + 1))[place]
            words = "undo", "keys", "k/", "--before", str(point), "--yes"
            run = insic("--root", "--config", cluster.config_path, *words)
            assert run.status == 0, run
            assert root.iterate_all() == KEYS[place:]


def test_an_excerpt_does_not_end_among_fillers(past):
    """Without care, it would end with the filler that brings it to 1 MiB."""
    with (
        closing(past.cluster.tenant("large")) as large,
        closing(past.cluster.nodes[0].root()) as root,
    ):
        first = expect(large.set("a", "x" * 500_000), 200).index
        expect(large.set("b", "x" * ((1 << 20) - 503_000)), 200)
        last = merged.indexes(merged.merge(large, merged.sets(map(str, range(256)))))[-1]
        expect(large.set("c", ""), 200)
        excerpt = expect(root.get_path("/admin/log", **{"from": first}), 200).body
    _, entries = archives.decode(excerpt)
    assert entries[-1].at == last
