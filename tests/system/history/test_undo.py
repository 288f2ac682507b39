"""insic undo and its temporary node. test_insic_copy.py has the rules of the copy."""

import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
from contextlib import closing, contextmanager
from datetime import datetime
from pathlib import Path

import pytest

from harness import rescue
from harness.client import expect
from harness.load import SteadyWrites
from harness.restoring import back_up
from harness.terminal import on_a_terminal
from harness.wait import until
from harness.waiting_jobs import begin, item, pause, send, step
from insic_tool import INSIC

NOBODY = 65534


class Mistake:
    """Root's key "k" was deleted at the index `before`."""

    def __init__(self, cluster, insic):
        rescue.wait_history(cluster.start())
        self.cluster, self.node, self.insic = cluster, cluster.nodes[0], insic
        self.folder = Path(cluster.settings.values["dataDir"], "+undo")
        self.words = "--root", "--config", cluster.config_path, "undo"
        self.root = self.node.root()
        index_of(self.root.set("k", "old"))
        self.before = index_of(self.root.delete("k"))
        self.keys = "keys", "k", "--before", self.before

    def undo(self, *words):
        return self.insic(*self.words, *words)

    @contextmanager
    def asking(self, prefix=()):
        """An undo that waits for its answer: (process, the terminal's other end)."""
        ours, theirs = os.openpty()
        # A shell's background job, such as this test run, may ignore SIGINT.
        command = ["env", "--default-signal=INT", *prefix, self.insic.program]
        command += [*self.words, *self.keys]
        with subprocess.Popen(
            command, stdin=theirs, stderr=subprocess.PIPE, start_new_session=True
        ) as process:
            try:
                said = b""
                while b"[y/N]" not in said:
                    said += (part := process.stderr.read1())
                    assert part, said
                self.plan = said
                yield process, ours
            finally:
                process.kill()
                os.close(ours)
                os.close(theirs)

    def close(self):
        self.root.close()


def index_of(answer):
    return str(expect(answer, 200).json["index"])


def children(pid):
    """{name: pid}"""
    listed = subprocess.check_output(["ps", "-o", "comm=,pid=", "--ppid", str(pid)], text=True)
    return {name: int(child) for name, child in map(str.split, listed.splitlines())}


def has_ended(pid):
    try:
        return ") Z " in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return True


@pytest.fixture
def mistake(make_cluster, insic):
    with closing(Mistake(make_cluster(**rescue.HISTORY), insic)) as made:
        yield made


def test_bad_input_changes_nothing(mistake, tmp_path):
    before, file = ("--before", mistake.before), ("--source", mistake.cluster.config_path)
    for flags, status, text in [
        ([], 2, "give --before"),
        (["--before", "2020-01-31T09:30:00"], 2, "with its zone"),
        (["--before", "2999-01-31T09:30:00Z"], 2, "in the future"),
        ([*before, "--until", "2999-01-31T09:30:00Z"], 2, "in the future"),
        ([*before, "--scope", "shop"], 2, "32 hex digits"),
        ([*before, *file], 2, "takes no --before"),
        ([*file, "--until", "2020-01-31T09:30:00Z"], 2, "no time for --until"),
        (file, 1, "backup"),
        ([*before, "--source", "missing"], 1, "cannot read missing"),
        ([*before, "--source", str(tmp_path)], 1, "no_history"),
        (["--before", "2020-01-31T09:30:00Z"], 1, "the earliest point is"),
        (["--before", "999999"], 1, "after the cluster's last write"),
        ([*before, "--until", mistake.before], 1, "nothing was written between"),
        ([*before, "--scope", "f" * 32], 1, "has no scope"),
    ]:
        run = mistake.undo("keys", "k", "--yes", "--exit-codes", *flags)
        assert (run.status, run.out) == (status, b"") and text in run.error, (flags, run)
        assert not mistake.folder.exists()
    run = mistake.undo(*mistake.keys)
    assert run.status == 2 and "without a terminal" in run.error
    mistake.cluster.rewrite(dataDir=str(tmp_path))
    run = mistake.undo(*mistake.keys, "--yes")
    mistake.cluster.rewrite(dataDir=str(mistake.folder.parent))
    assert run.status == 1 and "has a history" in run.error
    assert mistake.root.iterate_all() == []


@pytest.mark.extra
def test_no_end_leaves_a_process_or_data_behind(mistake):
    sockets = mistake.folder.parent / "run"
    mistake.cluster.rewrite(runDir=str(sockets))
    for end in None, signal.SIGINT, signal.SIGKILL:
        with mistake.asking() as (process, terminal):
            own = children(process.pid)
            workers = children(own["insid"])
            assert Path(f"/proc/{workers['insi-raft']}/oom_score_adj").read_text() == "1000\n"
            assert mistake.folder.stat().st_mode & 0o777 == 0o700
            assert os.listdir(sockets) == ["+"]
            if end:
                os.killpg(process.pid, end)
            else:
                os.write(terminal, b"n\n")
            assert process.wait(30) == (-end if end else 1)
        pids = (own | workers).values()
        until(lambda pids=pids: all(map(has_ended, pids)), "all its processes have ended")
        assert not mistake.folder.exists() and os.listdir(sockets) == []
    assert mistake.root.iterate_all() == []


@pytest.mark.extra
def test_only_an_abandoned_folder_is_removed_by_others(mistake):
    with mistake.asking() as (process, _):
        run = mistake.undo(*mistake.keys, "--yes")
        assert run.status == 1 and "another undo" in run.error
        assert mistake.node.stop() == 0
        mistake.node.start()
        os.kill(children(process.pid)["insic"], signal.SIGKILL)
    assert (mistake.folder / "data/u/log").exists()
    assert mistake.node.stop() == 0
    mistake.node.start()
    assert not mistake.folder.exists()
    (mistake.folder / "data/u/log").mkdir(parents=True)
    shown = on_a_terminal(mistake.insic.folder, *mistake.words, *mistake.keys, "--yes")
    assert b"s: replaying the log" in shown and b"\r1 values" in shown
    assert not mistake.folder.exists()


@pytest.mark.extra
def test_a_second_try_needs_until_now(mistake):
    index_of(mistake.root.set("k", "wrong"))
    late = index_of(mistake.root.set("k", "wrong again"))
    flags = "--yes", "--exit-codes", "--until"
    end = rescue.moment()
    assert mistake.undo("keys", "k", "--before", late, *flags, end).status == 0
    run = mistake.undo(*mistake.keys, *flags, end)
    assert run.status == 3 and "needs --until now" in run.error and "OK" not in run.text
    run = mistake.undo(*mistake.keys, *flags, "now", "-o", "json")
    assert run.status == 0 and "also reverts" in run.error
    [key] = json.loads(run.out)["keys"]
    assert (key["outcome"], key["present"]) == ("overwritten", {"value": "wrong"})
    assert mistake.root.get("k").data == "old"


@pytest.mark.extra
def test_a_source_that_has_stopped_cannot_place_a_later_time(mistake, tmp_path):
    assert mistake.node.stop() == 0
    source = shutil.copytree(mistake.node.data, str(tmp_path / "stopped"))
    mistake.node.start()
    with closing(mistake.node.root()) as root:
        index_of(root.set("k", "wrong"))
    run = mistake.undo(*mistake.keys, "--yes", "--source", source, "--until", rescue.moment())
    assert run.status == 1 and "but the cluster has reached" in run.error


@pytest.mark.extra
def test_again_brings_jobs_of_a_second_loss_once(mistake):
    root = mistake.root
    index_of(root.queue_new("q"))
    for job in "first", "second":
        index_of(root.push("q", job))
        words = "queue", "q", "--yes", "--before", index_of(root.queue_purge("q"))
        run = mistake.undo(*words)
    assert run.status == 1 and "--again" in run.error
    for _ in range(2):
        assert mistake.undo(*words, "--again").status == 0
        assert [job["value"] for job in root.all_items("q")] == ["first", "second"]


def test_a_queue_that_was_created_again_with_other_settings_is_not_ok(mistake):
    index_of(mistake.root.queue_new("q", max_leased=3))
    before = index_of(mistake.root.post("/queue/delete", {"key": "q"}))
    index_of(mistake.root.queue_new("q"))
    run = mistake.undo("queue", "q", "--yes", "--exit-codes", "--before", before)
    assert run.status == 3 and run.error.endswith("but 1 queue has other settings\n")
    assert '"max_leased":3' in run.error


@pytest.mark.extra
def test_purged_jobs_return_with_their_steps_and_take_signals(mistake):
    root, steps = mistake.root, [step("charge", "r" * 1000), pause("#wait 1 packed")]
    index_of(root.queue_new("q"))
    begin(root, "q", "order", *steps)
    run = mistake.undo("queue", "q", "--yes", "--before", index_of(root.queue_purge("q")))
    assert run.status == 0 and "signals to the old ids" in run.error, run
    [job], packed = root.all_items("q"), {"signal": "packed", "value": "true"}
    index_of(send(root, "q", job["job"], packed))
    assert item(root, "q", job["job"])["journal"] == [*steps, packed]


@pytest.mark.extra
def test_a_point_after_the_mistake_gets_a_hint(mistake):
    index_of(mistake.root.set("k", "wrong"))
    run = mistake.undo("keys", "k", "--yes", "--before", index_of(mistake.root.set("other", "")))
    assert run.status == 0 and "the mistake began earlier" in run.error
    assert run.text.endswith("1 kept\nNothing was brought back\n")
    index_of(mistake.root.delete("k"))
    run = mistake.undo("keys", "k", "--yes", "--before", index_of(mistake.root.set("other", "")))
    assert run.status == 1 and "take an earlier point" in run.error


def test_only_the_plan_looks_for_deletions_before_the_point(mistake):
    for key in "k", "k2":
        index_of(mistake.root.set(key, "old"))
    index_of(mistake.root.delete("k2"))
    mistake.keys = "keys", "k", "--before", index_of(mistake.root.delete("k"))
    with mistake.asking() as (process, terminal):
        assert b"just before the point" in mistake.plan
        os.write(terminal, b"y\n")
        assert b"just before the point" not in process.stderr.read() and process.wait(30) == 0


@pytest.mark.extra
def test_the_time_of_an_audit_line_gets_a_warning_with_the_index_that_works(mistake):
    root = mistake.root
    for key in "cart:back", "cart:a1", "cart:b1", "cart:c1":
        index_of(root.set(key, "v"))
    index_of(root.delete("cart:back"))
    index_of(root.set("cart:back", "v"))
    first = index_of(root.post("/delete/prefix", {"prefix": "cart:a"}))
    second = index_of(root.post("/delete/prefix", {"prefix": "cart:b"}))
    late = datetime.fromisoformat(rescue.moment()).strftime("%a %F %T.%f UTC")
    index_of(root.post("/delete/prefix", {"prefix": "cart:c"}))
    run = mistake.undo("keys", "cart:", "--yes", "--exit-codes", "--before", late)
    assert run.status == 0 and f"the point, from index {first} to {second}," in run.error
    assert f"give --before {first}\n" in run.error
    run = mistake.undo("keys", "cart:", "--yes", "--before", first)
    assert run.status == 0 and "Warning" not in run.error and root.get("cart:a1").data == "v"


def test_deleted_counters_of_a_tenant_get_that_warning_after_a_snapshot(mistake):
    with closing(mistake.cluster.tenant("shop")) as shop:
        scope = expect(shop.get_path("/limits"), 200).json["scope"]
        index_of(shop.post("/atomic/new", {"key": "n", "value": 1}))
        back_up(mistake.node)
        deleted = index_of(shop.post("/atomic/delete", {"key": "n"}))
        late = index_of(shop.set("other", ""))
    run = mistake.undo("keys", "n", "--scope", scope, "--dry-run", "--before", late)
    assert run.status == 1 and "Warning: counters with this prefix were deleted" in run.error
    assert f"at index {deleted}," in run.error


def test_a_reverted_schedule_gets_a_warning(mistake):
    def write(number):
        values = {"q/schedule/s": str(number), "q/cron/s": f'{{"cron":"0 {number} * * *"}}'}
        values["trains/schedule/monday"] = f"at {number}"
        return [index_of(mistake.root.set(*item)) for item in values.items()]

    write(1)
    before = write(2)[0]
    run = mistake.undo("keys", "", "--yes", "--exit-codes", "--before", before, "--until", "now")
    assert run.status == 0 and run.error.count("the record of a schedule") == 2
    assert re.search("Warning: .*'q/schedule/s'.* set it to '2'", run.error)
    assert mistake.root.get("q/schedule/s").data == "1"


@pytest.mark.extra
@pytest.mark.root
def test_root_works_as_the_owner_of_the_data_directory(mistake, tmp_path, public_programs):
    mistake.insic.program = f"{public_programs}/insic"
    os.chown(mistake.folder.parent, NOBODY, NOBODY)  # but the node in it is root's
    assert mistake.undo(*mistake.keys, "--yes").status == 0
    backup = tmp_path / "backup"
    backup.touch(0o600)
    backup.write_bytes(back_up(mistake.node))
    index_of(mistake.root.delete("k"))
    with tempfile.TemporaryDirectory(dir="/tmp") as data:  # which every user can reach
        os.chown(data, NOBODY, NOBODY)
        Path(data, "+undo").symlink_to(tmp_path)
        mistake.cluster.rewrite(dataDir=data, runDir=f"{data}/run")
        run = mistake.undo(*mistake.keys, "--yes", "--source", mistake.node.data)
        assert run.status == 1 and "let that user read" in run.error
        mistake.keys = "keys", "k", "--source", backup
        with mistake.asking() as (process, terminal):
            assert {path.lstat().st_uid for path in Path(data).rglob("*")} == {NOBODY}
            os.write(terminal, b"y\n")
            assert process.wait(30) == 0
        assert os.listdir(data) == ["run"] and backup.exists()
    mistake.cluster.rewrite(dataDir=str(mistake.folder.parent))
    assert mistake.root.get("k").data == "old"


@pytest.mark.extra
@pytest.mark.root
def test_a_disk_without_a_node_refuses_only_what_cannot_fit(mistake, make_cluster, disk_of):
    for _ in range(20):
        index_of(mistake.root.set("k", "v" * (1 << 20)))
    before = index_of(mistake.root.delete("k"))
    spare = make_cluster()
    disk = disk_of(spare, lambda made: made.tmpfs(180))
    disk.fill(leave_mib=100)
    with rescue.empty_node(mistake.cluster) as target:
        target.rewrite(dataDir=disk.path("rescue"))
        assert rescue.prepare_committed(target.nodes[0], mistake.node.data, before) == "no_space"
        disk.empty()
        assert rescue.prepare(target.nodes[0], mistake.node.data, before) is None


@pytest.mark.extra
@pytest.mark.root
def test_the_temporary_node_never_takes_the_space_of_production(make_cluster, disk_of, insic):
    cluster = make_cluster(**rescue.HISTORY)
    disk = disk_of(cluster, lambda made: made.tmpfs(500))
    with closing(Mistake(cluster, insic)) as mistake, SteadyWrites([mistake.node.root()]):
        with mistake.asking(disk.enter) as (process, terminal):
            disk.fill(leave_mib=170)
            until(lambda: not os.path.exists(disk.path("+undo")), "the node is removed")
            os.write(terminal, b"y\n")
            assert b"short of disk space" in process.stderr.read() and process.wait() == 1
        disk.empty()
        for number in range(20):
            index_of(mistake.root.set(f"k{number}", "v" * (1 << 20)))
        backup = Path(cluster.scratch.file("backup"))
        backup.write_bytes(back_up(mistake.node))
        before = index_of(mistake.root.post("/delete/prefix", {"prefix": "k"}))
        disk.fill(leave_mib=290)
        for flags in ["--source", backup], ["--before", before]:
            command = [*disk.enter, INSIC, *mistake.words, "keys", "k", "--yes", *flags]
            run = subprocess.run(command, capture_output=True, check=False)
            assert run.returncode == 1 and b"(no_space)" in run.stderr, run
    assert mistake.node.log.lacks("history_dropped")
