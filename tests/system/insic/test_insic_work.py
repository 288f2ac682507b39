"""`insic work` runs a command for each job, and loses none when something fails or stops."""

import contextlib
import os
import pty
import signal
import socket
import subprocess
import time
from pathlib import Path

import pytest

from fake_server import DROP, HANG, NO_LEADER, Answer, ClosedPort, FakeServer, answer, refusal
from harness.client import expect
from harness.wait import until
from insic_tool import INSIC, KEY

# Writes its pid to a file named after its value, and runs until the file "go" exists.
HOLD = "name=$(cat); echo $$ > $name.new; mv $name.new $name; until [ -e go ]; do sleep 0.02; done"
STOPPING = "Another signal ends them."
LEFT = "jobs stay: {} ready, {} leased, {} delayed, {} blocked"
OK = answer(index=7)
REVOKED = refusal(401, "AUTHENTICATION_FAILED")


@pytest.fixture
def work(insic, shared, token):
    """Starts a worker of the queue q, at the shared node."""
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token
    )
    return lambda script, *flags: insic.start("work", "q", *flags, "--", "sh", "-c", script)


def fill(api, *values, **settings):
    expect(api.queue_new("q", **settings), 200)
    return [api.push("q", value).json["job"] for value in values]


def attempts(api, state="ready"):
    return [(item["value"], item["attempts"]) for item in api.all_items("q", state=state)]


def await_empty(api):
    def count():
        queue = api.queue_length("q").json
        return queue["length"] + queue["leased"] + queue["delayed"]

    until(lambda: count() == 0, "the queue is empty", 30)


def pid_of(insic, name):
    until((insic.folder / name).exists, f"the job {name} runs", 30)
    return int((insic.folder / name).read_text())


def runs(pid):
    return os.path.exists(f"/proc/{pid}")


def kill_with_descendants(root):
    """As when a container runs out of memory: none of them sees another one end."""
    pids = [root]
    for pid in pids:
        with contextlib.suppress(OSError):
            os.kill(pid, signal.SIGSTOP)
            pids += map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())
    for pid in reversed(pids):
        with contextlib.suppress(OSError):
            os.kill(pid, signal.SIGKILL)


class Script(FakeServer):
    """Gives each path its answers in turn. After them pops wait, and other calls succeed. No
    call of a pipeline succeeds, so each ack comes alone."""

    def __init__(self, insic, settings=(), **answers):
        super().__init__(respond=self._respond)
        self.left = {"list": [answer(data=[{"key": "q", **dict(settings)}])] * 100} | answers
        insic.environment.update(INSI_ENDPOINT=self.url, INSI_API_KEY=KEY)

    @staticmethod
    def _name(asked):
        name = asked.path.rpartition("/")[2]
        return "probe" if name == "pop" and not asked.json else name

    def _respond(self, asked):
        name = self._name(asked)
        if name == "pipeline":
            return answer(results=[{"status": 403}] * 2)
        left = self.left.get(name)
        response = left.pop(0) if left else HANG if name == "pop" else OK
        return response() if callable(response) else response

    def calls(self, name):
        return [asked for asked in self.asked if self._name(asked) == name]

    def await_calls(self, name, count):
        until(lambda: len(self.calls(name)) >= count, f"{count} calls of {name}", 30)
        return self.calls(name)


def popped(value="v", attempt=1):
    return answer(value=value, id="1-1-1", job="j1", attempt=attempt, lease=30)


# ---- jobs


def test_it_waits_for_a_queue_and_its_pause_and_hands_over_any_bytes(work, api, insic):
    value = bytes(range(256)) * 2048
    script = 'echo "$INSI_QUEUE $INSI_JOB $INSI_ATTEMPT"; ls /proc/$$/fd; cat > value'
    with work(script) as running:
        running.wait_error("queue 'q': it does not exist", 30)
        expect(api.queue_new("q", paused=True), 200)
        job = insic("queue", "push", "q", "-", "--print-job", stdin=value).text.strip()
        assert running.out == b""
        expect(api.queue_new("q", paused=False), 200)
        await_empty(api)
        run = running.end(signal.SIGTERM)
    assert (run.status, run.text) == (0, f"q {job} 1\n0\n1\n2\n")
    assert run.error.count("QUEUE_NOT_FOUND") == 1
    assert (insic.folder / "value").read_bytes() == value


def test_a_failed_job_keeps_the_end_of_stderr(work, api):
    scripts = {
        r"yes é | head -n 50000 >&2; printf 'the \377 end\n' >&2; exit 1": "é\n" * 338
        + "the ? end",
        "exit 3": "exit status 3",
        "echo working >&2; kill -KILL $$": "working\nended by signal 9 (Killed)",
        "kill 0": "ended by signal 15 (Terminated)",
    }
    fill(api, *scripts, max_attempts=1, dead="dead")
    with work('eval "$(cat)"') as running:
        await_empty(api)
        run = running.end(signal.SIGTERM)
    assert {item["value"]: item["error"] for item in api.all_items("dead")} == scripts
    assert run.status == 0 and run.err.startswith("é\n".encode() * 50000 + b"the \xff end\n")


def test_with_a_newline_the_shell_reads_each_line(work, api):
    fill(api, "ada", "bob\neve\n")
    with work('while read -r to; do echo "to $to"; done', "--newline") as running:
        await_empty(api)
        assert running.end(signal.SIGTERM).text == "to ada\nto bob\nto eve\n"


@pytest.mark.slow
def test_a_job_that_takes_too_long_fails_and_the_next_one_runs(work, api):
    scripts = {
        "echo waiting >&2; sleep 600": "waiting\ntimed out after 4s (--job-timeout)",
        "trap 'exit 0' TERM; sleep 600 & wait": "timed out after 4s (--job-timeout)",
    }
    fill(api, *scripts, "echo done", max_attempts=1, dead="dead")
    with work('eval "$(cat)"', "--job-timeout", "4s", "--jobs", "2", "--burst") as running:
        run = running.end(timeout=30)
    assert (run.status, run.text) == (1, "done\n")
    errors = {item["value"]: item["error"] for item in api.all_items("dead")}
    assert {value: error.replace("Terminated\n", "") for value, error in errors.items()} == scripts


@pytest.mark.expiry
@pytest.mark.slow
def test_a_command_that_ignores_its_time_limit_is_killed(work, api):
    fill(api, "v", max_attempts=1, dead="dead", lease=600)
    with work("trap '' TERM; sleep 600", "--job-timeout", "500ms", "--burst") as running:
        assert running.end(timeout=30).status == 1
    assert "timed out after 500ms" in api.all_items("dead")[0]["error"]


def test_a_burst_runs_what_its_jobs_push_in_all_slots(work, api, insic):
    fill(api, "of another consumer", "seed")
    expect(api.pop("q", lease=600), 200)
    expect(api.push("q", "later", delay=600), 200)
    script = f"""name=$(cat); touch $name
        [ $name != seed ] || for name in a b c; do {INSIC} queue push q $name; done
        until [ -e a -a -e b ]; do sleep 0.02; done"""
    with work(script, "--jobs", "3", "--burst") as running:
        run = running.end(timeout=30)
    assert (run.status, run.error) == (0, f"Note: queue 'q': {LEFT.format(0, 1, 1, 0)}\n")
    assert (insic.folder / "c").exists()
    assert [len(attempts(api, state)) for state in ("ready", "leased", "delayed")] == [0, 1, 1]


def test_a_burst_reports_a_missing_or_paused_queue(work, api, insic):
    run = insic("work", "q", "--burst", "--jobs", "2", "--", "true")
    assert run.status == 1 and run.error.count("QUEUE_NOT_FOUND") == 1
    fill(api, "v", paused=True)
    run = insic("work", "q", "--burst", "--jobs", "2", "--", "true")
    assert run.status == 0 and "the queue is paused" in run.error and attempts(api) == [("v", 0)]


def test_a_burst_names_the_limit_and_the_blocked_jobs(work, api, insic):
    fill(api, "plain", max_leased=1)
    for _ in range(3):
        expect(api.push("q", "v", order_key="k"), 200)
    held = expect(api.pop("q", lease=600), 200).json
    run = insic("work", "q", "--burst", "--", "true")
    assert run.status == 0 and LEFT.format(1, 1, 0, 2) in run.error and "--max-leased" in run.error
    expect(api.ack("q", held["id"]), 200)
    assert insic("work", "q", "--burst", "--", "true").error == ""


def test_a_burst_takes_a_turn_that_comes_just_after_its_wait(insic):
    """The node looks for the reason after the wait, when the limit may hold nothing back."""
    limited = answer(404, error_type="QUEUE_EMPTY", message="no", reason="rate_limit")
    empty = refusal(404, "QUEUE_EMPTY")
    with Script(insic, pop=[limited, empty, popped(), empty]) as server:
        run = insic("work", "q", "--burst", "--", "cat")
    assert (run.status, run.text) == (0, "v")
    assert [pop.json["wait"] for pop in server.calls("pop")] == [0, 1, 0, 0]


def test_each_line_names_the_queue_and_the_job(insic):
    script = "sleep 60 & exit 1"
    with (
        Script(insic, pop=[NO_LEADER, popped(), NO_LEADER], nack=[NO_LEADER]) as server,
        insic.start("work", "q", "--", "sh", "-c", script) as running,
    ):
        server.await_calls("pop", 4)
        lines = running.end(signal.SIGTERM).error.splitlines()
    of_job = [line for line in lines if "queue 'q', job j1: " in line]
    assert [line.split(":")[0] for line in of_job] == ["Note", "Error", "Warning"]
    assert all("queue 'q': " in line for line in lines if line not in of_job)


@pytest.mark.long
def test_a_new_lease_of_the_queue_applies_to_a_running_worker(insic):
    empty = refusal(404, "QUEUE_EMPTY")
    with (
        Script(insic, {"lease": 5}, pop=[empty] * 1000) as server,
        insic.start("work", "q", "--", "true"),
    ):
        server.await_calls("pop", 1)
        server.left["list"] = [answer(data=[{"key": "q", "lease": 9}])] * 100
        until(lambda: server.calls("pop")[-1].json["lease"] == 9, "the new lease", 30)


def test_a_command_that_cannot_start_costs_no_attempt(work, api, insic):
    fill(api, *"abcdef", max_attempts=1, dead="dead")
    os.chmod(insic.write("script", "#!/missing\n"), 0o755)
    run = insic("work", "q", "--", "./script")
    assert run.status == 127 and "cannot run './script'" in run.error
    assert attempts(api) == [(value, 0) for value in "abcdef"]


@pytest.mark.parametrize("program, status", [("./missing", 127), ("missing", 127), ("text", 126)])
def test_a_wrong_command_is_reported_before_the_first_job(insic, program, status):
    insic.write("text", "")
    with FakeServer() as server:
        run = insic.at(server, "work", "q", "--", program, env={"PATH": "/missing:"})
    assert run.status == status and f"cannot run '{program}'" in run.error and not server.asked


def test_a_stdout_that_nobody_reads_costs_no_attempt(work, api, insic):
    fill(api, "a", "b", max_attempts=1, dead="dead")
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as stdout:
        run = insic("work", "q", "--", "cat", stdout=stdout)
    assert run.status == 1 and "nobody reads stdout" in run.error
    assert attempts(api) == [("a", 0), ("b", 0)]


def test_a_daemon_holds_up_no_job_and_keeps_its_stderr(work, api, insic):
    fill(api, "a")
    daemon = "touch began; until [ -e go ]; do sleep 0.02; done; echo still here >&2"
    script = f"setsid timeout 60 sh -c '{daemon}' & until [ -e began ]; do sleep 0.02; done"
    with work(script) as running:
        await_empty(api)
        (insic.folder / "go").touch()
        running.wait_error("still here", 30)


@pytest.mark.parametrize("size", [1 << 20, pytest.param(60 << 20, marks=pytest.mark.long)])
def test_a_command_need_not_read_its_value(insic, size):
    with Script(insic, pop=[popped("x" * size)] * 2) as server:
        script = "if [ -e second ]; then wc -c; else touch second; fi"
        with insic.start("work", "q", "--", "sh", "-c", script) as running:
            server.await_calls("ack", 2)
            assert running.wait_lines(1) == [str(size)]


def test_the_delay_doubles_up_to_five_minutes(insic):
    longest = {1: 1, 4: 8, 10: 300, 1000000: 300}
    with (
        Script(insic, pop=[popped(attempt=attempt) for attempt in longest]) as server,
        insic.start("work", "q", "--", "false"),
    ):
        nacks = server.await_calls("nack", len(longest))
    for nack, seconds in zip(nacks, longest.values(), strict=True):
        assert seconds / 2 <= nack.json["delay"] <= seconds
    assert server.calls("pop")[0].json["lease"] == 30


# ---- leases


def test_a_lost_lease_ends_only_its_command(work, api, insic):
    (job,) = fill(api, "removed", lease=6)
    with work(HOLD) as running:
        pid = pid_of(insic, "removed")
        expect(api.queue_remove("q", [job]), 200)
        running.wait_error(f"queue 'q', job {job}: the lease was lost", 30)
        until(lambda: not runs(pid), "the command has ended", 30)
        api.push("q", "next")
        pid_of(insic, "next")


def test_a_lease_is_extended_and_the_command_ends_if_that_fails(insic):
    script = "trap 'exit 0' TERM; echo began; while :; do sleep 0.02; done"
    with (
        Script(insic, {"lease": 1}, pop=[popped()] * 100) as server,
        insic.start("work", "q", "--", "sh", "-c", script) as running,
    ):
        running.wait_lines(1, 30)
        assert server.await_calls("extend", 2)[1].json == {"key": "q", "id": "1-1-1", "lease": 1}
        server.left["extend"] = [HANG] * 100
        running.wait_error("was lost, so the command was ended", 30)
        server.await_calls("pop", 2)
    assert not server.calls("ack")


@pytest.mark.long
def test_a_job_may_take_longer_than_its_lease(work, api):
    fill(api, "a", lease=6, max_attempts=1, dead="dead")
    with work("sleep 13; echo done", "--jobs", "2") as running:
        await_empty(api)
        assert running.end(signal.SIGTERM).text == "done\n"
    assert api.all_items("dead") == []


# ---- outages


def test_a_key_that_is_revoked_during_a_wait_stops_the_worker(insic):
    def late():
        time.sleep(0.6)  # more than half of the lease, so it is extended before the command starts
        return popped()

    with Script(insic, {"lease": 1}, pop=[late], extend=[REVOKED] * 1000):
        run = insic("work", "q", "--", "echo", "began")
    assert (run.status, run.out) == (1, b"") and "AUTHENTICATION_FAILED" in run.error


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize("status", [403, 406, 413])
def test_an_ack_that_a_firewall_refuses_keeps_its_lease_and_then_fails_alone(insic, status):
    def refuse():
        times.append(time.monotonic())
        return Answer(status, b"a page")

    times = []
    insic.environment["INSI_TEST_REFUSAL_PATIENCE"] = "7"
    answers = {"ack": [refuse] * 1000, "probe": [refusal(400, "BAD_REQUEST")]}
    with Script(insic, {"lease": 6}, pop=[popped(), REVOKED], **answers) as server:
        run = insic("work", "q", "--", "cat")
    assert "a proxy refuses /queue/ack" in run.error and len(server.calls("pop")) == 2
    paths = [asked.path.rpartition("/")[2] for asked in server.asked]
    assert times[-1] - times[0] >= 7 and "extend" in paths[paths.index("ack") :]


def test_an_ack_outlasts_a_route_that_is_lost_for_any_time(insic):
    no_route = Answer(404, b"-")

    def ack():
        return no_route if server.left["probe"] else OK

    insic.environment["INSI_TEST_REFUSAL_PATIENCE"] = "1"
    answers = {"ack": [ack] * 1000, "probe": [no_route] * 2}
    with Script(insic, {"lease": 1}, pop=[popped(), REVOKED], **answers) as server:
        run = insic("work", "q", "--", "cat")
    assert "a proxy refuses" not in run.error and len(server.calls("pop")) == 2


@pytest.mark.parametrize("refused", [REVOKED, Answer(403, b"a page"), Answer(409, b"a page")])
def test_only_a_401_from_all_endpoints_stops_a_worker_that_was_served(insic, refused):
    answers = {"pop": [refused, popped(), REVOKED], "ack": [refused]}
    with Script(insic, **answers) as server, FakeServer() as other:
        other.respond = lambda _: REVOKED if not server.left["pop"] else Answer(404, b"a page")
        run = insic("--endpoint", f"{server.url},{other.url}", "work", "q", "--", "cat")
    assert (run.status, run.out, len(server.calls("ack"))) == (1, b"v", 2)
    assert run.error.endswith("(AUTHENTICATION_FAILED)\n")


@pytest.mark.expiry
@pytest.mark.parametrize("crashes", [1, 2, 3])
def test_jobs_that_have_died_together_repeatedly_run_apart(work, api, insic, crashes):
    fill(api, *"abc", lease=600, max_attempts=4, dead="dead")
    for _ in range(crashes):
        expect(api.pop("q", count=3, lease=0.1), 200)
        until(lambda: len(attempts(api)) == 3, "the leases end")
    with work(f"echo $INSI_ATTEMPT; {HOLD}", "--jobs", "4") as running:
        at_once = 1 if crashes == 3 else 3
        running.wait_lines(at_once)
        until(lambda: len(attempts(api, "leased")) == at_once, "the others are back")
        assert len(running.lines) == at_once
        (insic.folder / "go").touch()
        assert running.wait_lines(3) == [str(crashes + 1)] * 3
        await_empty(api)


@pytest.mark.extra
@pytest.mark.slow
def test_only_the_job_that_kills_all_slots_fails(work, api, insic):
    """Each command prints its value, and runs until a file of that name exists."""

    def held():
        return {value for value, _ in attempts(api, "leased")}

    def is_over():
        return {value for value, _ in attempts(api)} | held() <= {"X"}

    def runs_poison_or_is_over():
        values = held()  # once, or X could arrive in between, and finish
        if "X" not in values:
            for value in values:  # the others take longer than it does
                (insic.folder / f"{value}.go").touch()
        # A job that no slot has popped yet would miss this attempt, and need further rounds.
        has_all = all(item.get("suspect") for item in api.all_items("q", state="ready"))
        return ("X" in running.lines and has_all) or is_over()

    fill(api, *"Xab", lease=5, max_attempts=3, dead="dead")
    script = "name=$(cat); echo $name; until [ -e $name.go ]; do sleep 0.02; done"
    for _ in range(5):
        with work(script, "--jobs", "3") as running:
            until(runs_poison_or_is_over, "the poison job runs", 30)
            kill_with_descendants(running.process.pid)
        until(lambda: not held(), "the leases end", 30)
        if is_over():
            break
    assert is_over()
    assert {item["value"] for item in api.all_items("dead")} <= {"X"}


@pytest.mark.parametrize("flags", [[], ["--consumer", "é" * 59]])
def test_all_slots_share_one_name(work, api, insic, flags):
    fill(api, "a", "b")
    with work(HOLD, "--jobs", "2", *flags) as running:
        pid_of(insic, "a"), pid_of(insic, "b")
        (name,) = {item["consumer"] for item in api.all_items("q", state="leased")}
        label = flags[1] if flags else f"{socket.gethostname()}:{running.process.pid}"
        assert name[:-9] == label and name in insic("queue", "items", "q", "--state", "leased").text
        (insic.folder / "go").touch()
    for wrong in "", "é" * 60:
        assert "1 to 119 bytes" in insic("work", "q", "--consumer", wrong, "--", "true").error


def test_an_idle_wait_ends_at_a_whole_second(insic):
    with Script(insic) as server:
        before = time.time()
        with insic.start("work", "q", "--", "true"):
            wait = server.await_calls("pop", 1)[0].json["wait"]
            assert 4 < wait <= 5 and int(time.time() + wait) >= before + wait - 0.001


def test_a_pop_and_an_ack_outlast_an_outage(insic):
    answers = {"pop": [NO_LEADER, DROP, popped()], "ack": [NO_LEADER, NO_LEADER]}
    with Script(insic, **answers) as server, ClosedPort() as closed:
        endpoints = f"{closed.url},{server.url}"
        with insic.start("--endpoint", endpoints, "work", "q", "--", "cat") as running:
            server.await_calls("ack", 3)
            run = running.end(signal.SIGTERM)
    keys = [pop.headers["idempotency-key"] for pop in server.calls("pop")]
    assert keys[1] == keys[2]
    assert (run.status, run.text) == (0, "v")
    assert run.error.count("(NO_LEADER); trying again") == 2


@pytest.mark.slow
def test_a_worker_that_stops_gives_up_an_ack_after_the_timeout(insic):
    with (
        Script(insic, pop=[popped()], ack=[NO_LEADER] * 1000) as server,
        insic.start("--timeout", "4s", "work", "q", "--", "true") as running,
    ):
        server.await_calls("ack", 1)
        run = running.end(signal.SIGTERM, 30)
    assert run.status == 1 and "job j1: the job may run again" in run.error


def test_a_wrong_token_stops_all_slots_with_one_error(work, insic):
    run = insic("--key", KEY, "work", "q", "--jobs", "5", "--", "true")
    assert run.status == 1 and run.error.count("\n") == 1 and "AUTHENTICATION_FAILED" in run.error


# ---- signals


def test_ctrl_c_lets_running_jobs_finish_and_begins_no_other(work, api, insic):
    fill(api, *"abcd")
    keyboard, device = pty.openpty()
    words = [INSIC, "work", "q", "--jobs", "3", "--", "sh", "-c", HOLD]
    process = subprocess.Popen(
        ["setsid", "--ctty", "env", "--default-signal", *words],
        cwd=insic.folder,
        env={"PATH": os.environ["PATH"]} | insic.environment,
        stdin=device,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        for name in "abc":
            pid_of(insic, name)
        os.write(keyboard, b"\x03")
        assert STOPPING in process.stderr.readline()
        (insic.folder / "go").touch()
        assert process.wait(30) == 0
    finally:
        process.kill()
        process.communicate()
        os.close(device)
        os.close(keyboard)
    assert attempts(api) == [("d", 0)] and attempts(api, "leased") == attempts(api, "delayed") == []


@pytest.mark.parametrize("last", [signal.SIGTERM, signal.SIGKILL], ids=lambda number: number.name)
def test_a_second_signal_ends_the_commands_and_gives_their_attempts_back(work, api, insic, last):
    fill(api, "a", "b", max_attempts=1, dead="dead")
    with work(f"trap 'exit 0' TERM; sh -c '{HOLD}'", "--jobs", "2") as running:
        pids = [pid_of(insic, name) for name in "ab"]
        running.process.terminate()
        running.wait_error(STOPPING, 30)
        assert all(map(runs, pids))
        assert running.end(last, 30).status == (0 if last == signal.SIGTERM else -last)
    until(lambda: attempts(api) == [("a", 0), ("b", 0)], "the jobs are back", 30)
    assert not any(map(runs, pids))


def test_a_killed_slot_ends_only_its_own_command(work, api, insic):
    fill(api, "a", "b", lease=600)
    with work(f"sh -c '{HOLD}'; true", "--jobs", "2") as running:
        lost, other = (pid_of(insic, name) for name in "ab")
        os.kill(os.getsid(lost), signal.SIGKILL)  # each slot leads a session
        running.wait_error("was ended by signal 9", 30)
        until(lambda: not runs(lost), "its command has ended", 30)
        assert runs(other)
        (insic.folder / "go").touch()
        assert running.end(timeout=30).status == 1
    assert attempts(api, "leased") == [("a", 1)] and attempts(api) == []


def test_sigterm_for_every_process_costs_no_attempt(work, api, insic):
    fill(api, "a", max_attempts=1, dead="dead")
    with work(f"echo $PPID > slot; {HOLD}") as running:
        command = pid_of(insic, "a")
        for pid in (running.process.pid, pid_of(insic, "slot"), command):
            os.kill(pid, signal.SIGTERM)
        assert running.end(timeout=30).status == 0
    assert attempts(api) == [("a", 0)]


@pytest.mark.parametrize(
    "words",
    ["q", "q true", "q --jobs 0 -- true", "q --job 2 -- true"]
    + [f"q --job-timeout {limit} -- true" for limit in ("0s", "soon")],
)
def test_wrong_usage_pops_nothing(insic, words):
    with FakeServer() as server:
        assert insic.at(server, "work", *words.split()).status == 2
    assert not server.asked


@pytest.mark.parametrize("header", ["insi-part", "insi-parts"])
def test_a_job_of_a_fan_out_becomes_a_dead_letter_without_running(work, api, insic, header):
    fill(api)
    expect(api.push("q", "part", headers={header: "1"}), 200)
    with work("touch ran", "--burst") as running:
        assert "replace them by batches" in running.end().error
    (letter,) = api.all_items("q~dead")
    assert "let all fan-outs end" in letter["error"] and not (insic.folder / "ran").exists()
