"""insid --diagnose predicts what a start does, and --resolve carries out one of its choices."""

import hashlib
import os
import re
import shutil
import signal
import socket
import subprocess
from contextlib import closing, contextmanager, nullcontext
from itertools import product
from pathlib import Path

import pytest

from harness import wal
from harness.client import expect
from harness.restoring import back_up, command, restore, run_insid
from harness.wait import until

pytestmark = pytest.mark.repair

CHOICES = {
    "accept-loss",
    "keep-data",
    "allow-found",
    "allow-found-anew",
    "accept-root-prefix",
    "start-empty",
}
NOBODY = 65534


def files(folder):
    return {
        path.relative_to(folder): (
            path.stat().st_mtime_ns,
            path.is_file() and hashlib.md5(path.read_bytes()).digest(),
        )
        for path in Path(folder).rglob("*")
        if path.name != "lock"
    }


def diagnose(node):
    """Status, situation and choices."""
    run = run_insid(node, "--diagnose")
    assert run.stderr == b""
    text = run.stdout.decode()
    situation = re.search(r"^Situation: (.*)", text, re.MULTILINE)[1]
    return (
        run.returncode,
        situation,
        set(re.findall(r"^  insid .*--resolve (\S+)", text, re.MULTILINE)),
    )


def resolve(node, choice, words=""):
    """The place of the old files."""
    run = run_insid(node, "--resolve", choice)
    assert run.returncode == 0 and words in run.stdout.decode(), run
    return Path(re.search(r"The old files are in (.*)", run.stdout.decode())[1])


def kept(node):
    with closing(node.root()) as client:
        return [key for key in ("older", "newest") if client.get(key).status == 200]


def starts(node):
    position = node.log.size()
    node.start(wait=False)

    def has_decided():
        try:
            return node.is_ready() or node.log.find("cluster_replaced", position)
        except AssertionError:
            return True

    until(has_decided, "the node serves, stays out, or has ended", 30)
    if node.is_running() and not node.is_ready():
        assert node.stop() == 0
    return node.is_running()


@contextmanager
def listing_a_peer(cluster):
    path = Path(cluster.nodes[0].config_path)
    alone = path.read_text()
    cluster.add_node()
    yield
    path.write_text(alone)


@pytest.fixture
def stopped(cluster, node):
    """With a write before its snapshot, and one after it."""
    with closing(node.root()) as client:
        expect(client.set("older", "x"), 200)
        back_up(node)
        expect(client.set("newest", "x"), 200)
    assert node.stop() == 0
    with cluster.excusing(node):
        yield node


def find(node, key):
    segment = wal.segments(node)[-1]
    return segment, Path(segment.path).read_bytes().index(key)


def lose_end(node):
    segment, offset = find(node, b"newest")
    segment.zero_from(offset)


def flip(key):
    def damage(node):
        segment, offset = find(node, key)
        segment.flip_bit(offset)

    return damage


def mark(name, text=""):
    def write(node):
        Path(node.data, name).parent.mkdir(parents=True, exist_ok=True)
        Path(node.data, name).write_text(text)

    return write


def tear(node):
    segment = wal.segments(node)[-1]
    segment.write(segment.batches()[-1].end, b"torn")
    mark("log/suspect")(node)
    mark("snapshots/making/storage.mdb")(node)


def lose_snapshots(node):
    flip(b"older")(node)
    assert node.start().stop() == 0  # the log begins after its snapshot now
    for path in Path(node.data, "snapshots").glob("*/storage.mdb"):
        os.truncate(path, 1)


def raise_level(node):
    segment, offset = find(node, b"newest")
    # A command begins with the header of an array, its version and the start of its stamp.
    head = Path(segment.path).read_bytes().rindex(b"\x96\x01\xcf\x00\x00", 0, offset)
    segment.forge(head + 1, b"\x20")


def replace_cluster(node):
    own = bytes.fromhex(node.log.wait_for("cluster_founded").fields["cluster"])
    successor = own[:5] + bytes(range(7))  # procs/raft/members/recovery_id.h
    checksum = wal.crc32c(b"insi anew" + successor)[::-1]
    Path(node.data, "replaced-by").write_bytes(successor + checksum)


ALONE = "an outdated disk from when this node was the only voter: ..."
HAVE_MET_A_PEER = {"copy", "alone", "conflict", "replaced"}
FOLDERS = {
    "intact": (lambda node: None, "in order", None),
    "torn": (tear, "in order", None),
    "covered": (flip(b"older"), "in order", None),
    "discarded": (mark("begin-anew"), "a new log is ready", None),
    "damaged": (flip(b"newest"), "a damaged log", "start-empty"),
    "short": (lose_end, "a lost end of the log", "accept-loss"),
    "copy": (mark("log/copy"), "an outdated disk", "accept-loss"),
    "alone": (mark("log/lost", ALONE), "an outdated disk", "accept-loss"),
    "replaced": (replace_cluster, "its cluster was replaced", "start-empty"),
    "replaced-garbled": (mark("replaced-by", "x" * 16), "files cannot be read", "start-empty"),
    "conflict": (mark("log/halted", "a conflict: ..."), "a conflict", "keep-data"),
    "halted": (mark("log/halted", "damage"), "a second damage within a day", "keep-data"),
    "next": (mark("log/next/identity"), "an unfinished rejoin", "keep-data"),
    "sealed": (mark("log/sealed"), "--found-anew was interrupted", "start-empty"),
    "rescue": (mark("log/rescue", "garbled"), "a damaged log", "start-empty"),
    "newer": (raise_level, "data of a newer release", "start-empty"),
    "no-snapshot": (lose_snapshots, "a missing snapshot", "start-empty"),
    "no-log": (
        lambda node: shutil.rmtree(Path(node.data, "log")),
        "files of another node or cluster",
        "start-empty",
    ),
}


@pytest.mark.parametrize("name", FOLDERS)
def test_the_diagnosis_is_what_a_start_finds_and_its_choice_helps(cluster, stopped, name):
    change, situation, choice = FOLDERS[name]
    change(stopped)
    before = files(stopped.data)
    offered = {"start-empty", choice} - {None}
    if name in HAVE_MET_A_PEER:  # with these, it would serve beside its cluster
        offered -= {"start-empty", "accept-loss"}
        assert b"configuration is outdated" in run_insid(stopped, "--diagnose").stdout
    assert diagnose(stopped) == (int(choice is not None), situation, offered)
    for unfit in CHOICES - offered:
        run = run_insid(stopped, "--resolve", unfit)
        assert run.returncode == 1 and b"does not fit" in run.stderr
    assert files(stopped.data) == before
    assert starts(stopped) == (choice is None)
    if choice is None:
        return
    assert stopped.log.text().count("--diagnose") > 0
    assert diagnose(stopped) == (1, situation, offered)
    with listing_a_peer(cluster) if name in HAVE_MET_A_PEER else nullcontext():
        assert diagnose(stopped) == (1, situation, {"start-empty", choice})
        assert list(resolve(stopped, choice).iterdir())
    assert diagnose(stopped)[0] == 0
    left = {"start-empty": [], "keep-data": ["older", "newest"]}
    left["accept-loss"] = ["older"] if name == "short" else ["older", "newest"]
    assert kept(stopped.start()) == left[choice]


@pytest.mark.parametrize("choice", ["accept-loss", "start-empty"])
def test_a_kill_after_each_step_leaves_a_node_that_does_not_start(stopped, tmp_path, choice):
    lose_end(stopped)
    assert not starts(stopped)
    sums = {entry[1] for entry in files(stopped.data).values()}
    for step in range(50):
        point = "resolve_moved" if step > 0 else "resolve_begun"
        fail = {"INSI_TEST_FAIL": f"{point}:kill:{tmp_path / str(step)}"}
        run = subprocess.run(
            command(stopped, "--resolve", choice),
            env=os.environ | fail,
            capture_output=True,
            timeout=60,
            check=False,
        )
        if run.returncode == 0:
            break
        assert b"killed by signal 9" in run.stderr
        assert diagnose(stopped) == (1, "--resolve was interrupted", {choice, "start-empty"})
        start = run_insid(stopped)
        assert start.returncode == 1 and b"event=resolve_unfinished" in start.stderr
    assert 5 <= step < 49, "the beginning, three maps and a mark, at least"
    assert len(list(Path(stopped.data, "aside").iterdir())) == 1
    assert sums <= {entry[1] for entry in files(stopped.data).values()}, "no file was deleted"
    assert b"nothing left to do" in run_insid(stopped, "--resolve", choice).stdout
    assert kept(stopped.start()) == (["older"] if choice == "accept-loss" else [])


def test_the_step_by_hand_of_release_0_8_0_accepts_a_loss(stopped):
    lose_end(stopped)
    assert not starts(stopped)
    step = "rm -rf log-end log/lost log/copy log/halted log/next values volatile events"
    subprocess.run(["sh", "-ec", step], cwd=stopped.data, check=True)
    assert diagnose(stopped)[:2] == (0, "a loss was accepted")
    assert kept(stopped.start()) == ["older"]


def lose_log(node):
    for name in "log", "snapshots":
        shutil.rmtree(Path(node.data, name))


def has_value(folder, name="values/values.mdb"):
    with Path(folder, name).open("rb") as file:
        return b"newest" in file.read(16 << 20)  # it is huge, and sparse


@pytest.mark.parametrize("record", [None, "log-end", "end-of-log"])
def test_a_single_node_without_its_log_keeps_its_maps(stopped, record):
    lose_log(stopped)
    if record:
        Path(stopped.data, record).unlink()
    for _ in range(2):
        assert diagnose(stopped) == (1, "maps without a log", {"start-empty"})
        assert not starts(stopped)
    assert "the log is missing" in stopped.log.text()
    assert b"Loses: all data" in run_insid(stopped, "--diagnose").stdout
    assert has_value(resolve(stopped, "start-empty"))
    assert diagnose(stopped) == (0, "no log", set())
    assert kept(stopped.start()) == []


def maps_aside(node):
    return sorted(Path(node.data, "aside").glob("*-maps"))


@pytest.mark.gate
def test_maps_without_any_trace_of_a_log_are_set_aside(stopped):
    lose_log(stopped)
    for record in "log-end", "end-of-log":
        Path(stopped.data, record).unlink()
    assert kept(stopped.start()) == []
    folder = Path(stopped.log.wait_for("maps_set_aside").fields["folder"])
    stopped.kill()
    assert stopped.start().stop() == 0
    assert maps_aside(stopped) == [folder] and has_value(folder)


@pytest.mark.gate
@pytest.mark.parametrize("has_record", [False, True])
def test_the_maps_of_a_killed_node_leave_the_tmpfs_if_its_log_is_lost(stopped, has_record):
    assert kept(stopped.start()) == ["older", "newest"]
    stopped.kill()
    lose_log(stopped)
    if has_record:
        assert not starts(stopped)
        folder = resolve(stopped, "start-empty")
    else:
        for record in "log-end", "end-of-log":
            Path(stopped.data, record).unlink()
        folder = stopped.start().log.wait_for("maps_set_aside").fields["folder"]
    assert has_value(folder, "values.memory")
    assert Path(folder, "values.memory").stat().st_blocks * 512 < 16 << 20


@pytest.mark.gate
def test_the_maps_of_a_killed_node_leave_the_tmpfs_if_its_whole_folder_is_lost(stopped):
    assert kept(stopped.start()) == ["older", "newest"]
    stopped.kill()
    shutil.rmtree(stopped.data)
    stopped.start()
    assert [has_value(folder, "values.memory") for folder in maps_aside(stopped)] == [True]


@pytest.mark.gate
def test_maps_are_set_aside_if_only_raft_starts_without_the_log(cluster, stopped):
    cluster.allow("event=log_vanished")
    assert kept(stopped.start()) == ["older", "newest"]
    raft, _ = stopped.signal_worker("raft", signal.SIGSTOP)  # or it may write the records again
    lose_log(stopped)
    for record in "log-end", "end-of-log":
        Path(stopped.data, record).unlink()
    raft.signal(signal.SIGKILL)
    assert has_value(stopped.log.wait_for("maps_set_aside").fields["folder"])
    stopped.wait_ready()
    assert kept(stopped) == []
    # Another raft would begin a log while the workers save their maps.
    assert len(stopped.log.so_far("child_restarting", child="raft")) == 1


def test_nodes_without_their_logs_join_a_cluster_but_found_none(three):
    first, *others = three.nodes
    with closing(first.root()) as client:
        expect(client.set("newest", "x"), 200)
    three.allow("the log is missing", "event=(rebuild_ordered|child_gave_up)")
    assert first.stop() == 0
    lose_log(first)
    assert kept(first.start()) == ["newest"]
    three.wait_voters()
    three.wait_equal()

    for node in three.nodes:
        assert node.stop() == 0
        lose_log(node)
    for node in others:
        node.start(wait=False)
    for _ in range(2):
        assert not starts(first)
        assert diagnose(first) == (1, "maps without a log", {"start-empty"})
    for node in others:
        assert node.stop() == 0
    assert all(has_value(maps_aside(node)[-1]) for node in three.nodes)
    assert [len(maps_aside(node)) for node in three.nodes] == [2, 1, 1]


def test_an_empty_founder_waits_for_a_node_that_has_only_its_maps(three):
    *others, last = three.nodes
    with closing(last.root()) as client:
        expect(client.set("newest", "x"), 200)
    three.wait_equal()
    for node in three.nodes:
        assert node.stop() == 0
    lose_log(last)
    for node in others:
        resolve(node, "start-empty")
    first, position = others[0], others[0].log.size()
    for node in three.nodes:
        node.start(wait=False)
    until(lambda: first.log.find("founding_disputed", position) or last.is_ready(), "a verdict")
    assert not last.is_ready()
    assert last.stop() == 0
    resolve(last, "start-empty")
    assert kept(last.start()) == []
    assert has_value(*maps_aside(last))


@pytest.mark.root
def test_a_volume_that_became_read_only_is_named(make_cluster, disk_of):
    cluster = make_cluster(1)
    disk = disk_of(cluster, lambda made: made.tmpfs(400))
    node = cluster.start().nodes[0]
    assert node.stop() == 0
    words = [*disk.enter, *command(node, "--diagnose")]
    for mode, status, situation in ("ro", 1, b"files cannot be written"), ("rw", 0, b"in order"):
        disk.run("mount", "-o", f"remount,{mode}", disk.folder)
        run = subprocess.run(words, capture_output=True, timeout=60, check=False)
        assert run.returncode == status and b"Situation: " + situation in run.stdout


@pytest.mark.gate
def test_a_running_node_is_diagnosed_but_not_changed(node):
    assert diagnose(node)[:2] == (0, "in order")
    run = run_insid(node, "--resolve", "start-empty")
    assert run.returncode == 1 and b"stop the node first" in run.stderr
    backup = back_up(node)
    assert node.stop() == 0
    run = run_insid(node, "--resolve", "start-emtpy")
    assert run.returncode == 2 and all(choice.encode() in run.stderr for choice in CHOICES)
    resolve(node, "start-empty")
    assert b"event=cluster_restored" in restore(node, backup)


def test_a_missing_folder_stays_missing_and_a_foreign_one_is_named(make_cluster):
    cluster = make_cluster(2, logging={"format": "json"})
    first, second = cluster.nodes
    assert diagnose(first) == (0, "no log", set())
    assert run_insid(first, "--resolve", "start-empty").returncode == 0
    assert not os.path.exists(first.data)
    first.start(wait=False)
    until(Path(first.data, "log/floor").exists, "it has a log")
    assert first.stop() == 0
    for words in ["--diagnose"], ["--resolve", "start-empty"]:
        report = run_insid(second, *words).stdout.decode()
        assert f"{second.data} does not exist" in report and f"folder of {first.id}." in report
    os.rename(first.data, second.data)
    assert diagnose(second) == (1, "files of another node or cluster", {"start-empty"})


def test_a_history_that_was_moved_aside_becomes_a_rescue_node(make_cluster):
    node = make_cluster(1, history={"maxAge": "1h", "maxBytes": "1GiB"}).start().nodes[0]
    with closing(node.root()) as client:
        expect(client.set("older", "x"), 200)
        back_up(node)
        until(lambda: b"  history  " in run_insid(node, "--diagnose").stdout, "it has a history")
        index = expect(client.set("newest", "x"), 200).index
    assert node.stop() == 0
    place = resolve(node, "start-empty", "They include a history of")
    rescuer = make_cluster(1).nodes[0]
    run = run_insid(rescuer, "--rescue", place, "--before", str(index), "--exit")
    assert run.returncode == 0, run.stderr
    # Each cluster of a test has another rootPrefix.
    assert diagnose(rescuer) == (0, "a rescue node", {"accept-root-prefix", "start-empty"})
    assert f"before entry {index}".encode() in run_insid(rescuer, "--diagnose").stdout


@pytest.mark.root
def test_root_works_as_the_owner_of_the_folder(cluster, stopped, public_programs):
    lose_end(stopped)
    Path(stopped.data, "end-of-log").unlink()  # 0.8.0 wrote none
    for folder in Path(stopped.data).parents:
        if folder.is_relative_to(cluster.scratch.path):
            folder.chmod(0o755)
    stopped.insid = f"{public_programs}/insid"
    os.chown(stopped.data, NOBODY, NOBODY)
    assert diagnose(stopped)[:2] == (1, "files cannot be read")
    subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", stopped.data], check=True)
    resolve(stopped, "accept-loss")
    assert diagnose(stopped)[:2] == (0, "a loss was accepted")
    assert {path.stat().st_uid for path in Path(stopped.data).rglob("*")} == {NOBODY}


def test_a_loss_is_not_accepted_while_the_others_have_a_leader(three):
    node = three.followers(three.wait_leader())[0]
    assert node.stop() == 0
    mark("log/lost", "an outdated disk: ...")(node)
    assert b"It rejoins by itself" in run_insid(node, "--diagnose").stdout
    run = run_insid(node, "--resolve", "accept-loss")
    assert run.returncode == 1 and b"they have a leader" in run.stderr
    # As in a container that lacks the node's address.
    port = int(node.settings.values["nodes"][node.id]["raftBinding"].rpartition(":")[2])
    with socket.create_server(("127.0.0.1", port)):
        run = run_insid(node, "--resolve", "accept-loss")
    assert run.returncode == 1 and b"cannot ask the other nodes" in run.stderr
    assert Path(node.data, "log/lost").exists()


@pytest.mark.gate
def test_only_two_damages_of_its_own_files_halt_a_node(make_cluster):
    node = make_cluster(3).nodes[0].start(wait=False)
    until(Path(node.data, "log/floor").exists, "it has a log")
    assert node.stop() == 0
    own = "a lost end: the log lacks its last term or vote"
    forgotten = "the log ends at entry 1, but this node has acknowledged entry 2"
    for first, second in product([own, forgotten, "an outdated disk: ..."], repeat=2):
        mark("damaged/log/lost", first)(node)
        mark("log/lost", second)(node)
        rejoins = b"It rejoins by itself" in run_insid(node, "--diagnose").stdout
        assert rejoins == ((first, second) != (own, own)), (first, second)
