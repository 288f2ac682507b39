"""insid --rescue opens a past state of one node, or its backup, and refuses everything else."""

import datetime
import os
import shutil
import signal
import socket
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from harness import rescue, restoring, timing
from harness.client import expect
from harness.cluster import Cluster
from harness.wait import until


def now():
    return datetime.datetime.now(datetime.UTC)


@pytest.fixture(scope="module")
def past():
    """A stopped node. Its history has three segments, and a mistake in the last one."""
    cluster = Cluster(1, **rescue.HISTORY).start()
    node = cluster.nodes[0]
    rescue.wait_history(cluster)
    token = cluster.create_key("shop")
    with closing(node.client(token)) as shop:
        for number in range(6):
            expect(shop.set("large", str(number) * 3_000_000), 200)
        expect(shop.delete("large"), 200)
        event = expect(shop.publish("news", "first"), 200).index
        expect(shop.queue_new("mail"), 200)
        expect(shop.set("cart:ada", "good"), 200)
        backup = Path(cluster.scratch.file("backup"))
        backup.write_bytes(restoring.back_up(node))
        moment = now() + datetime.timedelta(milliseconds=50)
        until(lambda: now() > moment + datetime.timedelta(milliseconds=50), "the moment passes")
        calls = [{"call": "/cache/set", "key": "session", "value": "s", "ttl": 0.05}]
        calls += [{"call": "/set", "key": "cart:bob", "value": "good"}]
        with timing.expiring():
            last_good = expect(shop.post("/transaction", {"do": calls}), 200).index
        mistake = expect(shop.post("/delete/prefix", {"prefix": "cart:"}), 200).index
    cluster_id = cluster.status(node)["cluster_id"]
    assert node.stop() == 0
    yield SimpleNamespace(
        cluster=cluster,
        cluster_id=cluster_id,
        folder=Path(node.data),
        token=token,
        backup=backup,
        event=event,
        moment=moment,
        last_good=last_good,
        mistake=mistake,
    )
    assert cluster.finish() == []


@pytest.fixture
def target(past):
    with rescue.empty_node(past.cluster) as cluster:
        yield cluster


@pytest.fixture
def copy(past, target):
    """The files that an operator takes to another machine."""
    folder = Path(target.scratch.file("copy"))
    shutil.copytree(past.folder / "log/history", folder / "log/history")
    for name in "log-end", "log/clock":
        shutil.copy(past.folder / name, folder / name)
    return folder


def carts(node, token):
    with closing(node.client(token)) as shop:
        return [key for key in ("cart:ada", "cart:bob") if shop.get(key).status == 200]


def files(folder):
    found = {path: path.stat() for path in folder.rglob("*")}
    return {path: (info.st_size, info.st_mtime_ns, info.st_nlink) for path, info in found.items()}


@pytest.mark.extra
def test_an_index_opens_the_state_before_it_on_another_cluster(past):
    untouched = files(past.folder)
    with rescue.rescue_node(past.cluster, past.folder, past.mistake) as opened:
        node = opened.nodes[0]
        assert carts(node, past.token) == ["cart:ada", "cart:bob"]
        status = opened.status(node)
        assert status["rescue"]["before"] == past.mistake
        assert past.moment < datetime.datetime.fromisoformat(status["rescue"]["date"]) < now()
        assert status["cluster_id"] != past.cluster_id
        with closing(node.client(past.token)) as shop:
            assert expect(shop.get("cart:bob"), 200).index == past.last_good
            assert expect(shop.set("new", "1"), 200).index > past.mistake
        assert "rootPrefix differs" not in node.log.text()
    assert files(past.folder) == untouched


@pytest.mark.extra
@pytest.mark.expiry
def test_time_stands_still_also_after_restarts(past):
    with rescue.rescue_node(past.cluster, past.folder, past.last_good + 1) as opened:
        node = opened.nodes[0]
        shown = opened.status(node)["rescue"]
        for restart in (
            lambda: node.restart_worker("raft", signal.SIGKILL),
            lambda: (node.stop(), node.start()),
        ):
            with closing(node.client(past.token)) as shop:
                expect(shop.cache_set("brief", "b", ttl=0.001), 200)
                assert shop.pop("mail", wait=0.2, lease=0).status == 404
                restart()
            with closing(node.client(past.token)) as shop:
                expect(shop.set("a", "write"), 200)
                expect(shop.cache_get("session"), 200)
                expect(shop.cache_get("brief"), 200)
            assert opened.status(node)["rescue"] == shown
        opened.allow("child_")


@pytest.mark.extra
@pytest.mark.expiry
def test_jobs_that_were_overdue_at_the_point_stay(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(**rescue.HISTORY).start()
    rescue.wait_history(cluster)
    with closing(cluster.nodes[0].root()) as root:
        expect(root.queue_new("mail"), 200)
        pushes = [{"call": "/queue/push", "key": "mail", "value": "job"}] * 600
        expect(root.post("/transaction", {"do": pushes}), 200)
        until(lambda: root.get_path("/queue/list").json["data"][0]["oldest"] > 1, "they are old")
        overdue = expect(root.queue_new("mail", expire_after=1), 200).index
    with (
        rescue.rescue_node(cluster, cluster.nodes[0].data, overdue + 1) as opened,
        closing(opened.nodes[0].root()) as root,
    ):
        expect(root.queue_new("later"), 200)  # a sweep would come before this write
        assert len(root.all_items("mail")) == len(pushes)


@pytest.mark.extra
def test_a_time_opens_the_state_before_it_from_a_copy(past, target, copy):
    zone = datetime.timezone(datetime.timedelta(hours=-9, minutes=-30))
    assert rescue.prepare(target.nodes[0], copy, past.moment.astimezone(zone).isoformat()) is None
    assert carts(target.start().nodes[0], past.token) == ["cart:ada"]


def test_a_backup_opens_without_exit_and_keeps_its_indexes(past, target):
    node = target.nodes[0].start(options=["--rescue", str(past.backup)])
    assert carts(node, past.token) == ["cart:ada"]
    status = target.status(node)
    assert past.event < status["rescue"]["before"] <= past.last_good
    assert status["node"]["commit_index"] < past.mistake + 100
    assert status["cluster_id"] != past.cluster_id


def test_a_rescue_node_stays_alone_at_every_start(past, target):
    node, values = target.nodes[0], target.settings.values["nodes"]["node0"]
    assert rescue.prepare(node, past.backup) is None
    target.start()
    with closing(node.root()) as root:
        expect(root.join("node1", f"127.0.0.1:{target.ports.take()}"), 409)
    host, port = values["raftBinding"].split(":")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((host, int(port)))
    assert node.stop() == 0

    def is_refused(*options):
        target.rewrite()
        run = restoring.run_insid(node, *options)
        return run.returncode == 1 and b"rescue_refused reason=not_alone" in run.stderr

    assert is_refused("--found-anew")
    for key, host in ("httpBinding", "0.0.0.0"), ("adminBinding", "[::]"):
        values[key] = f"{host}:{node.http_port}"
        assert is_refused()
        values[key] = f"localhost:{target.ports.take()}"
    target.add_node()
    assert is_refused()


def flip(path, offset):
    with path.open("r+b") as file:
        file.seek(offset)
        byte = file.read(1)
        file.seek(offset)
        file.write(bytes([byte[0] ^ 1]))


def segments(folder):
    return sorted(folder.glob("log/history/*.log"))


def oldest(folder, name):
    return min(folder.glob(f"log/history/*.{name}"), key=lambda path: int(path.name.split(".")[0]))


def forget_backup(folder):
    """Leaves the oldest snapshot alone, so that the rescue needs all segments."""
    kept = oldest(folder, "manifest").stem
    for path in folder.glob("log/history/*"):
        if path.suffix != ".log" and path.name.split(".")[0] != kept:
            path.unlink()


@pytest.mark.varied
@pytest.mark.parametrize(
    "harm, reason",
    [
        (lambda folder: shutil.rmtree(folder / "log"), "no_history"),
        (shutil.rmtree, "no_history"),
        (lambda folder: oldest(folder, "events.mdb").unlink(), "no_history"),
        (lambda folder: segments(folder)[1].unlink(), "gap"),
        (lambda folder: segments(folder)[-1].unlink(), "gap"),
        (lambda folder: flip(segments(folder)[1], 100_000), "damaged"),
        (lambda folder: flip(segments(folder)[-1], 100_000), "damaged"),
        (lambda folder: flip(oldest(folder, "cacheq.mdb"), 5000), "damaged"),
        (lambda folder: flip(oldest(folder, "manifest"), 20), "damaged"),
        (lambda folder: (folder / "log-end").unlink(), "not_committed"),
    ],
)
def test_a_history_that_lacks_something_is_refused(past, target, copy, harm, reason):
    forget_backup(copy)
    harm(copy)
    assert rescue.prepare(target.nodes[0], copy, past.mistake) == reason
    assert not os.path.exists(target.nodes[0].data)


def test_a_point_outside_the_history_is_refused(past, target, copy):
    node = target.nodes[0]
    for point in 1, "2001-01-01T00:00:00Z":
        assert rescue.prepare(node, copy, point) == "too_old"
    for point in past.mistake + 100, 2**64 - 1, "2999-01-01T00:00:00Z":
        assert rescue.prepare(node, copy, point) == "not_committed"
    (copy / "log/clock").unlink()
    assert rescue.prepare(node, copy, past.moment.isoformat()) == "no_clock"
    (copy / "half").write_bytes(past.backup.read_bytes()[:-100])
    assert rescue.prepare(node, copy / "half") == "damaged"
    assert not os.path.exists(node.data)
    assert rescue.prepare(node, copy, past.mistake) is None


def test_wrong_arguments_change_nothing(past, target):
    node, folder = target.nodes[0], str(past.folder)

    def refusal(status, *options, node=node):
        run = restoring.run_insid(node, *options, "--exit")
        assert run.returncode == status, run.stderr
        return run.stderr.decode()

    for point in "2026-01-31T09:30:00", "0", "", "-1", "yesterday":
        assert "a time with its zone" in refusal(2, "--rescue", folder, "--before", point)
    assert "not an archive" in refusal(1, "--restore", folder, "--before", "5")
    assert "cannot be combined" in refusal(2, "--rescue", folder, "--restore", folder)
    assert "requires --before" in refusal(1, "--rescue", folder)
    assert "not a folder" in refusal(1, "--rescue", str(past.backup), "--before", "5")
    assert "another dataDir" in refusal(1, "--rescue", target.scratch.path, "--before", "5")
    assert not os.path.exists(node.data)

    untouched, source = files(past.folder), past.cluster.nodes[0]
    assert "another dataDir" in refusal(1, "--rescue", folder, "--before", "5", node=source)
    assert "is not empty" in refusal(1, "--rescue", str(past.backup), node=source)
    assert files(past.folder) == untouched
