"""insic lock: a command that runs only while its lock is held."""

import json
import os
import signal
import time

import pytest

from harness import processes, timing
from harness.client import expect
from harness.wait import until

TICK = "while true; do date +%s.%N >> ticks; sleep 0.01; done"


@pytest.fixture
def locker(insic, shared, token):
    insic.environment.update(INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token)
    return insic


def holders(api, key):
    return expect(api.lock_get(key), 200).json["holders"]


def ticks(insic):
    path = insic.folder / "ticks"
    return [float(line) for line in path.read_text().split()] if path.exists() else []


def wait_ticks(insic):
    until(lambda: ticks(insic), "the command runs")


def test_the_command_runs_with_its_lock(locker, api):
    run = locker("lock", "l", "--", "sh", "-c", 'echo "$INSI_LOCK $INSI_FENCE $*"; exit 7', "x", "--wait", "-o")
    fence = int(run.text.split()[1])
    assert run.text == f"l {fence} --wait -o\n" and (run.status, run.err) == (7, b"")
    assert holders(api, "l") == []
    assert expect(api.acquire("l"), 200).json["fence"] > fence


def test_the_command_inherits_the_files_of_the_caller_alone(locker):
    with open("/dev/null", encoding="ascii") as file:
        run = locker("lock", "l", "--", "readlink", *(f"/proc/self/fd/{i}" for i in range(3, 100)), pass_fds=[file.fileno()])
    assert run.text == "/dev/null\n"


def test_a_lock_of_somebody_else(locker, api):
    fence = expect(api.acquire("l", owner="ada", ttl=60), 200).json["fence"]
    run = locker("lock", "l", "--", "touch", "ran")
    assert run.status == 1 and run.error.startswith("Conflict: lock 'l' is held by ada, for up to ")
    assert locker("--exit-codes", "lock", "l", "--wait", "100ms", "--", "touch", "ran").status == 3
    with locker.start("lock", "l", "--wait", "60s", "--", "echo", "held") as running:
        until(lambda: expect(api.lock_get("l"), 200).json["waiting"], "it waits")
        expect(api.release("l", fence), 200)
        assert running.end().out == b"held\n"
    assert not (locker.folder / "ran").exists()


def test_holders_and_unlock(locker, api):
    assert locker("holders", "l").text == "FENCE  TTL  OWNER\n"
    fence = expect(api.acquire("l", owner="ada", ttl=60), 200).json["fence"]
    title, holder = locker("holders", "l").text.splitlines()
    assert title.split() == ["FENCE", "TTL", "OWNER"]
    assert holder.split()[0] == str(fence) and holder.split()[2] == "ada"
    assert json.loads(locker("-o", "json", "holders", "l").out)["holders"][0]["fence"] == fence
    assert locker("unlock", "l", str(fence)).out == b"OK\n"
    run = locker("unlock", "l", str(fence))
    assert run.status == 1 and "(LOCK_LOST)" in run.error
    assert holders(api, "l") == []


@pytest.mark.extra
@pytest.mark.slow
def test_it_renews_the_lock(locker, api):
    with locker.start("lock", "l", "--ttl", "8s", "--", "sh", "-c", TICK) as running:
        wait_ticks(locker)
        (holder,) = holders(api, "l")
        begun = time.monotonic()
        while time.monotonic() < begun + 10:  # one renewal would not be enough
            (now,) = holders(api, "l")
            assert now["fence"] == holder["fence"]
            time.sleep(0.05)
        run = running.end(signal.SIGTERM)
    assert run.status == 128 + signal.SIGTERM and run.err == b""
    assert holders(api, "l") == []


def test_a_lost_lock_ends_the_command_and_what_it_started(locker, api):
    script = f"({TICK}) & wait"
    with locker.start("lock", "l", "--ttl", "8s", "--", "sh", "-c", script) as running:
        wait_ticks(locker)
        (holder,) = holders(api, "l")
        expect(api.release("l", holder["fence"]), 200)
        run = running.end()
    assert run.status == 1 and run.error == "Error: lock 'l' was lost, so the command was ended\n"
    count = len(ticks(locker))
    time.sleep(0.1)
    assert len(ticks(locker)) == count


def children(pid):
    with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as file:
        return [int(child) for child in file.read().split()]


@pytest.mark.parametrize("which", ["insic", "its child"])
def test_nothing_is_left_if_insic_is_killed(locker, api, which):
    with locker.start("lock", "l", "--ttl", "60s", "--", "sh", "-c", f"({TICK}) & wait") as running:
        wait_ticks(locker)
        pid = running.process.pid
        os.kill(pid if which == "insic" else children(pid)[0], signal.SIGKILL)
        run = running.end()
    if which == "insic":
        until(lambda: holders(api, "l") == [], "the lock is released")
    else:
        assert run.status == 1 and run.error == "Error: insic was killed, so the command was ended\n"
    count = len(ticks(locker))
    time.sleep(0.1)
    assert len(ticks(locker)) == count


def test_nothing_is_left_if_the_command_ends_with_insic(locker, api):
    """What the command has started must end before the lock does, even if the command is quicker."""
    with locker.start("lock", "l", "--ttl", "60s", "--", "sh", "-c", f"({TICK}) & wait") as running:
        wait_ticks(locker)
        pid = running.process.pid
        [holder] = children(pid)
        [command] = children(holder)
        os.kill(holder, signal.SIGSTOP)
        os.kill(pid, signal.SIGKILL)
        until(lambda: not processes.children(pid), "insic has ended")
        os.kill(command, signal.SIGKILL)
        os.kill(holder, signal.SIGCONT)
        running.end()
    until(lambda: holders(api, "l") == [], "the lock is released")
    count = len(ticks(locker))
    time.sleep(0.1)
    assert len(ticks(locker)) == count


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGTERM, signal.SIGUSR1])
def test_signals_reach_the_command(locker, api, number):
    script = f"trap 'echo got; exit 5' {number.name[3:]}; {TICK}"
    reset = lambda: signal.signal(number, signal.SIG_DFL)  # a shell traps nothing that is ignored
    with locker.start("lock", "l", "--", "sh", "-c", script, preexec_fn=reset) as running:
        wait_ticks(locker)
        run = running.end(number)
    assert (run.status, run.out, run.err) == (5, b"got\n", b"")
    assert holders(api, "l") == []


@pytest.mark.timing
@pytest.mark.parametrize("script", [TICK, f"trap '' TERM; {TICK}"])
def test_without_the_cluster_it_ends_before_anybody_else_can_hold_the_lock(insic, cluster, node, script):
    token = cluster.create_key("lock")
    insic.environment.update(INSI_ENDPOINT=f"http://127.0.0.1:{node.http_port}", INSI_API_KEY=token)
    with insic.start("lock", "l", "--ttl", "5s", "--", "sh", "-c", script) as running:
        wait_ticks(insic)
        node.kill()
        killed = time.time()
        run = running.end(timeout=60)
    assert run.status == 1 and "was lost" in run.error
    timing.expect_below(max(ticks(insic)) - killed, 5, "the last tick")
    node.start()
    client = node.client(token)
    expect(client.acquire("l", wait=30), 200)
    client.close()


@pytest.mark.expiry
def test_wrong_usage(locker):
    for arguments in (["l"], ["l", "--"], ["l", "true"], ["l", "--ttl", "10ms", "--", "true"], ["l", "--wait", "x", "--", "true"]):
        run = locker("lock", *arguments)
        assert run.status == 2 and "Usage: insic lock <key>" in run.error
    run = locker("lock", "l", "--", "/no/such/program")
    assert run.status == 127 and "cannot run '/no/such/program'" in run.error
