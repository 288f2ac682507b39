"""--restore and --found-anew: they spare a cluster that works, and nothing repeats after them."""

import bz2
import gzip
import lzma
import os
import signal
import subprocess
import threading
from contextlib import closing
from pathlib import Path

import pytest

from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import back_up, command, restore, run_insid
from harness.steered_jobs import SteeredJobs
from harness.subscriber import Subscriber
from harness.wait import until

FAST = {"electionTimeout": "300ms", "heartbeat": "50ms"}
REPLACEMENT = ("event=cluster_replaced", "event=cluster_differs", "event=rebuild_ordered")


def files(node):
    """Everything in the node's folder, with the time of its last change."""
    return {path: path.stat().st_mtime_ns for path in Path(node.data).rglob("*")}


def write(node, value):
    with closing(node.root()) as root:
        return expect(root.set("key", value), 200).index


def read(node):
    with closing(node.root()) as root:
        return expect(root.get("key"), 200).data


@pytest.mark.gate
def test_a_cluster_with_a_leader_is_not_replaced(three):
    """The lost node led, so the others are still electing when they are asked."""
    lost = three.wait_leader()
    rest = three.followers(lost)
    write(lost, "old")
    backup = back_up(lost)
    write(lost, "new")
    lost.kill()

    before = files(lost)
    run = run_insid(lost, "--found-anew")
    assert run.returncode == 1 and b"the cluster has a leader" in run.stderr
    assert files(lost) == before

    wipe(lost)
    for options in (["--restore", "-"], ["--restore", "-", "--exit"], ["--found-anew"]):
        run = run_insid(lost, *options, stdin=backup)
        assert run.returncode == 1 and b"Start this node without --restore" in run.stderr
        assert not files(lost)
    assert [read(node) for node in rest] == ["new", "new"]

    three.allow("event=rebuild_ordered")
    lost.start()
    assert read(lost) == "new"


def test_a_node_that_cannot_ask_changes_nothing(three):
    node = three.wait_leader()
    run = run_insid(node, "--found-anew", "--replace-cluster")
    assert run.returncode == 1 and b"already uses" in run.stderr
    run = run_insid(node, "--found-anew")
    assert run.returncode == 1 and b"cannot ask the other nodes" in run.stderr
    write(node, "it still serves")


@pytest.mark.slow
def test_a_cluster_is_replaced_on_request_and_that_can_be_undone(three):
    three.allow(*REPLACEMENT)
    good = three.wait_leader()
    restored, other = three.followers(good)
    write(good, "old")
    backup = back_up(good)
    write(good, "new")
    restored.kill()
    wipe(restored)
    restore(restored, backup, "--replace-cluster")
    restored.start()
    assert read(restored) == "old"
    for node in (good, other):
        node.log.wait_for("cluster_replaced")
        with closing(node.root()) as root:
            assert "away" not in expect(root.get("key"), 503).json["message"]

    assert good.stop() == 0
    good.start(options=["--found-anew", "--replace-cluster"])
    assert read(good) == "new"
    restored.log.wait_for("cluster_replaced")
    assert not [node for node in three.nodes if "away" in node.log.text()]


@pytest.mark.long
def test_an_init_container_needs_if_new_to_run_at_every_start(make_three):
    three = make_three(raft=FAST)
    three.allow(*REPLACEMENT)
    first, second, third = three.nodes
    write(first, "old")
    backup = back_up(first)
    for node in three.nodes:
        node.kill()
        wipe(node)
    assert restore(first, backup).count(b"event=peer_not_asked") >= 2
    for node in three.nodes:
        node.start()
    three.wait_voters()
    write(first, "new")

    for node in (first, second):  # the one that restored the cluster, and one that joined it
        assert node.stop() == 0
        before = files(node)
        run = run_insid(node, "--restore", "-", "--exit", stdin=backup)
        assert run.returncode == 1 and b"in an init container, add --if-new" in run.stderr
        assert b"event=restore_skipped" in restore(node, backup, "--if-new")
        assert files(node) == before
        node.start()
    first.kill()
    wipe(first)
    assert b"event=restore_skipped" in restore(first, backup, "--if-new")
    assert not files(first)

    third.kill()
    until(lambda: not second.is_ready(), "the cluster has lost its leader")
    run = run_insid(first, "--restore", "-", "--exit", stdin=backup)
    assert run.returncode == 1 and b"has no leader now" in run.stderr
    third.start()
    first.start()
    assert read(first) == "new"


def test_a_second_restore_fails_until_the_first_is_stopped(make_three):
    three = make_three(raft=FAST)
    three.allow(*REPLACEMENT)
    first, *rest = three.nodes
    write(first, "early")
    early = back_up(first)
    write(first, "late")
    late = back_up(first)
    for node in three.nodes:
        node.kill()
        wipe(node)
    for node in rest:
        node.start(wait=False)
    restore(first, late)

    def refusal(backup, *options):
        before = files(first)
        run = run_insid(first, "--restore", "-", "--exit", *options, stdin=backup)
        assert run.returncode == 1 and b"restore_skipped" not in run.stderr, run.stderr
        assert files(first) == before
        return run.stderr

    assert b"event=restore_skipped" in restore(first, late)
    assert b"--resolve start-empty, and repeat" in refusal(early)
    first.start()
    three.wait_voters()
    assert first.stop() == 0
    assert b"--resolve start-empty, and repeat" in refusal(late)
    wipe(first)
    three.wait_leader(rest)
    for options in [], ["--replace-cluster"]:
        assert b"stop all nodes, and repeat" in refusal(early, *options)
    for node in rest:
        node.kill()
    restore(first, early)
    assert read(first.start()) == "early"


@pytest.mark.slow
def test_nodes_that_come_back_during_a_restore_are_noticed(three):
    lost, *rest = three.nodes
    write(lost, "x")  # after this, another node has stored that all three are voters
    backup = back_up(lost)
    for node in three.nodes:
        node.kill()
    wipe(lost)
    arguments = command(lost, "--restore", "-", "--exit")
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        process.stdin.write(backup[:-1])
        process.stdin.flush()
        until(lambda: os.path.exists(f"{lost.data}/anew"), "the restore has begun")
        for node in rest:
            node.start(wait=False)
        three.wait_leader(rest)
        errors = process.communicate(backup[-1:], 60)[1]
    assert process.returncode == 1 and b"the cluster has a leader" in errors
    assert not files(lost)


# ---- a single node


@pytest.fixture
def saved(cluster):
    """A stopped node with an empty folder, and its backup."""
    node = cluster.nodes[0]
    cluster.allow("event=rebuild_ordered")
    write(node, "saved")
    backup = back_up(node)
    assert node.stop() == 0
    wipe(node)
    return node, backup


def test_a_backup_comes_through_any_kind_of_file(saved, tmp_path):
    node, backup = saved
    fifo, link, file = (tmp_path / name for name in ("fifo", "link", "file"))
    os.mkfifo(fifo)
    file.write_bytes(backup)
    link.symlink_to(file)
    threading.Thread(target=fifo.write_bytes, args=[backup], daemon=True).start()
    for name in ("-", "/dev/stdin", fifo, link):
        run = run_insid(node, "--restore", name, "--exit", stdin=backup)
        assert run.returncode == 0 and b"event=cluster_restored" in run.stderr, run.stderr
        node.start()
        assert read(node) == "saved"
        assert node.stop() == 0
        wipe(node)


def test_a_bad_backup_is_named_and_leaves_nothing(saved, tmp_path):
    node, backup = saved
    middle = len(backup) // 2
    changed = "is not a backup, or its bytes have changed"
    for content, fault in (
        (gzip.compress(backup), "is compressed with gzip"),
        (lzma.compress(backup), "is compressed with xz"),
        (bz2.compress(backup), "is compressed with bzip2"),
        (b"\x28\xb5\x2f\xfd", "is compressed with zstd"),
        (b"", "is incomplete: it is empty"),
        (backup[:middle], "is incomplete"),
        (backup[:-1], "is incomplete"),
        (backup + b"\n", changed),
        (backup[:-1] + bytes([backup[-1] ^ 1]), changed),
        (backup[:middle] + bytes([backup[middle] ^ 1]) + backup[middle + 1 :], changed),
    ):
        run = run_insid(node, "--restore", "-", stdin=content)
        assert run.returncode == 1 and f"standard input {fault}" in run.stderr.decode(), run.stderr
        assert not files(node)
    os.rmdir(node.data)
    for name, fault in ((tmp_path, b"not an archive"), (tmp_path / "no", b"No such file")):
        run = run_insid(node, "--restore", name)
        assert run.returncode == 1 and fault in run.stderr
        assert not os.path.exists(node.data)


def assert_unfinished(node):
    start = run_insid(node)
    assert start.returncode == 1 and b"event=restore_unfinished" in start.stderr
    diagnosis = run_insid(node, "--diagnose")
    assert diagnosis.returncode == 1 and b"--resolve start-empty" in diagnosis.stdout
    assert b"--restore or --rescue was interrupted" in diagnosis.stdout


def kill_at(failpoint, node, *options, stdin):
    """Only raft is killed, as for lack of memory."""
    fired = Path(node.folder, failpoint)
    environment = {**os.environ, "INSI_TEST_FAIL": f"{failpoint}:kill:{fired}"}
    words = command(node, *options, "-", "--exit")
    run = subprocess.run(words, input=stdin, env=environment, timeout=60, check=False)
    assert run.returncode == 1
    fired.unlink()


@pytest.mark.parametrize("way", ["--restore", "--rescue"])
def test_start_empty_ends_an_unfinished_restore(saved, way):
    node, backup = saved
    kill_at("anew_unmarked", node, way, stdin=backup)
    assert run_insid(node, way, "-", "--exit", stdin=b"no backup").returncode == 1
    assert_unfinished(node)
    assert run_insid(node, "--resolve", "start-empty").returncode == 0
    assert run_insid(node, "--diagnose").returncode == 0
    with closing(node.start().root()) as root:
        expect(root.get("key"), 404)


def test_a_whole_state_starts_unless_another_restore_has_begun(saved):
    node, backup = saved
    kill_at("anew_marked", node, "--restore", stdin=backup)
    assert run_insid(node, "--restore", "-", "--exit", stdin=backup[:-1]).returncode == 1
    assert_unfinished(node)
    kill_at("anew_marked", node, "--restore", stdin=backup)
    assert run_insid(node, "--diagnose").returncode == 0
    assert read(node.start()) == "saved"


def test_an_init_container_that_skips_lets_its_node_join(make_three):
    """The other nodes come back with their data, after a restore has begun without them."""
    three = make_three(raft=FAST)
    three.allow("event=rebuild_ordered")
    first, second, third = three.nodes
    write(first, "old")
    backup = back_up(first)
    write(first, "new")
    three.wait_equal()
    for node in three.nodes:
        node.kill()
    wipe(first)
    waiting = command(first, "--restore", "-", "--if-new", "--exit")
    with subprocess.Popen(waiting, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        process.stdin.write(backup[:4096])
        process.stdin.flush()
        assert any(b"event=restore_waits" in line for line in process.stderr)
        process.kill()
    assert run_insid(first, "--diagnose").returncode == 0, "waiting is not restoring"

    kill_at("anew_marked", first, "--restore", stdin=backup)
    for node in second, third:
        node.start(wait=False)
    assert b"event=restore_skipped" in restore(first, backup, "--if-new")
    assert not files(first)
    assert read(first.start()) == "new"

    three.wait_voters()
    second.kill()
    wipe(second)
    Path(second.data, "restoring").touch()  # as 0.10.0 leaves it, with another defaultLeader
    assert_unfinished(second)
    assert b"only defaultLeader restores" in restore(second, backup, "--if-new")
    assert read(second.start()) == "new"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_an_interrupted_restore_fails_and_can_be_repeated(saved, number):
    node, backup = saved
    arguments = command(node, "--restore", "-", "--exit")
    with subprocess.Popen(arguments, stdin=subprocess.PIPE) as process:
        process.stdin.write(backup[:-1])
        process.stdin.flush()
        until(lambda: os.path.exists(f"{node.data}/anew"), "the restore has begun")
        process.send_signal(number)
        assert process.wait(10) != 0
    assert_unfinished(node)
    assert run_insid(node, "--restore", "-", "--exit", stdin=backup[:-1]).returncode == 1
    assert_unfinished(node)
    restore(node, backup)
    node.start()
    assert read(node) == "saved"


def test_exit_does_not_take_other_data_for_the_backup(node):
    write(node, "first")
    first = back_up(node)
    write(node, "second")
    second = back_up(node)
    assert node.stop() == 0
    for restores in (False, True):  # the cluster of the backup; one from another backup of it
        if restores:
            wipe(node)
            restore(node, first)
        before = files(node)
        run = run_insid(node, "--restore", "-", "--exit", stdin=second)
        assert run.returncode == 1
        assert (b"holds a restored cluster" if restores else b"is not empty") in run.stderr
        assert files(node) == before


class Life:
    """What clients get from one cluster. It holds a job from the backup, and hands out one that had
    come back, one that was waiting, and a new one."""

    def __init__(self, node, token):
        with closing(node.client(token)) as client:
            pushed = expect(client.push("jobs", "new"), 200)
            self.first, self.job = pushed.index, pushed.json["job"]
            self.ids = []
            for _ in range(3):
                jobs = [expect(client.pop("jobs"), 200).json["id"] for _ in range(3)]
                self.ids += jobs
                for job in jobs:
                    expect(client.nack("jobs", job), 200)
            self.fence = expect(client.acquire(f"lock {self.first}"), 200).json["fence"]
            self.position = expect(client.publish("topic", "new"), 200).index
        with Subscriber(node, token, "topic", after=0) as subscriber:
            subscriber.wait_index(self.position)
            self.positions = subscriber.indexes


@pytest.mark.gate
def test_nothing_repeats_however_often_a_backup_is_restored(cluster):
    node, token = cluster.nodes[0], cluster.create_key("jobs")
    cluster.allow("event=rebuild_ordered")
    with closing(node.client(token)) as client:
        expect(client.publish("topic", "saved"), 200)
        expect(client.queue_new("jobs", lease=3600), 200)
        for job in ("done", "held", "returned", "waiting"):
            expect(client.push("jobs", job), 200)
        done, held, returned = (expect(client.pop("jobs"), 200).json["id"] for _ in range(3))
        acked = expect(client.ack("jobs", done), 200).index
        expect(client.nack("jobs", returned), 200)
    steered = SteeredJobs(cluster, node)
    backup = back_up(node)
    lives = [Life(node, token)]

    def replace(backup):
        assert node.stop() == 0
        wipe(node)
        restore(node, backup)
        node.start()
        steered.check(node)

    for _ in range(2):
        replace(backup)
        life = Life(node, token)
        assert lives[-1].position < life.positions[0] < life.first < life.fence < 2**53
        with closing(node.client(token)) as client:
            lost = [earlier.job for earlier in lives]
            assert life.job not in lost
            assert expect(client.queue_remove("jobs", lost), 200).json["removed"] == 0
            mine = [expect(client.pop("jobs"), 200).json["id"] for _ in range(3)]
            repeated = expect(client.ack("jobs", mine[0]), 200).index
            for old in [job for earlier in lives for job in earlier.ids]:
                assert old not in life.ids + mine
                expect(client.ack("jobs", old), 409, "LEASE_LOST")
            expect(client.extend("jobs", held, 3600), 200)
        with Subscriber(node, token, "topic", after=lives[-1].position) as subscriber:
            subscriber.wait_index(life.position)
            assert subscriber.gaps and subscriber.indexes == life.positions
        lives.append(life)

    replace(back_up(node))  # these data have leases and acks of two earlier clusters
    with closing(node.client(token)) as client:
        assert expect(client.ack("jobs", done), 200).index == acked
        assert expect(client.ack("jobs", mine[0]), 200).index == repeated
        for job in (held, mine[1]):
            index = expect(client.ack("jobs", job), 200).index
            assert expect(client.ack("jobs", job), 200).index == index > repeated
        assert expect(client.queue_length("jobs"), 200).json["leased"] == 1


def test_large_indexes_are_printed_and_parsed_whole(saved, cluster, insic):
    node, backup = saved
    restore(node, backup)
    node.start()
    index = write(node, "value")
    assert 10**15 < index < 2**53

    def run(*arguments):
        done = insic("--config", cluster.config_path, "--root", *arguments)
        assert done.status == 0, done.error
        assert "e+" not in done.text
        return done.text

    assert str(index) in run("-o", "json", "get", "key")
    for arguments in (["cluster"], ["metrics"], ["-o", "json", "metrics"]):
        assert str(index)[:12] in run(*arguments)
    with closing(node.root()) as root:
        for checked, status in ((index + 1, 409), (index - 1, 409), (index, 200)):
            calls = [{"call": "/check", "key": "key", "index": checked}]
            expect(root.post("/transaction", {"do": calls}), status)
        tag = expect(root.blob("PUT", "blob", b"1"), 200).index
        assert root.blob("GET", "blob").headers["ETag"] == f'"{tag}"'


def test_if_new_restores_only_at_the_founder_of_a_cluster_without_data(three, tmp_path):
    first, second, third = three.nodes
    backup = tmp_path / "backup"
    write(first, "old")
    backup.write_bytes(back_up(first))
    options = ["--restore", str(backup), "--if-new", "--exit"]

    def check_skipped(node):
        before = files(node)
        run = run_insid(node, *options)
        assert run.returncode == 0 and b"event=restore_skipped" in run.stderr, run.stderr
        assert files(node) == before

    def restore_until_it_waits():
        process = subprocess.Popen(command(first, *options), stderr=subprocess.PIPE)
        assert any(b"event=restore_waits" in line for line in process.stderr)
        return process

    for node in three.nodes:
        node.stop()
        wipe(node)
    check_skipped(second)
    second.start(wait=False)
    with restore_until_it_waits() as process:
        third.start(wait=False)
        assert b"event=cluster_restored" in process.stderr.read()
    first.start()
    three.wait_voters()
    assert read(third) == "old"
    write(first, "new")

    # The founder loses its disk while the others are down.
    for node in three.nodes:
        node.stop()
    wipe(first)
    with restore_until_it_waits() as process:
        second.start(wait=False)
        assert b"event=restore_skipped" in process.stderr.read()
    assert process.returncode == 0
    third.start()
    first.start()
    assert read(first) == "new"

    first.stop()
    backup.unlink()
    check_skipped(first)
