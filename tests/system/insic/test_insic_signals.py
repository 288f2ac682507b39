"""What `insic lock` and `insic watch` start gets their signals, and ends before they give up."""

import contextlib
import os
import pty
import signal
import subprocess

import pytest

from fake_server import HOLD, FakeServer, answer, stream
from harness import processes
from harness.wait import WAIT_SECONDS, until
from insic_tool import INSIC, KEY

SIGNALS = [
    signal.SIGTERM,
    signal.SIGINT,
    signal.SIGHUP,
    signal.SIGQUIT,
    signal.SIGUSR1,
    signal.SIGUSR2,
]
CHANGE = b'id: 1\ndata: {"reset":true,"changes":[{"key":"k","value":"v"}],"index":1}\n\n'
LOCK, WATCH = ["lock", "l", "--"], ["watch", "k", "--"]
both = pytest.mark.parametrize("command", [LOCK, WATCH], ids=["lock", "watch"])

# Writes its pid to the file "pid", and the signal that ends it to the file "got".
PROGRAM = """
for name in TERM INT HUP QUIT USR1 USR2; do trap "echo $name > got; exit 0" $name; done
echo $$ > pid.new; mv pid.new pid
while :; do sleep 0.05 & wait; done
"""


def default_signals():
    for number in SIGNALS:
        signal.signal(number, signal.SIG_DFL)


class Scene:
    """A server that notes whether the program still runs when the lock is released."""

    def __init__(self, insic):
        self.insic, self.folder = insic, insic.folder
        self.ran_at_release = []
        self.renewals = 0
        insic.write("program", PROGRAM)

    def respond(self, asked):
        if asked.path.endswith("/watch"):
            return stream(CHANGE, HOLD)
        if asked.path.endswith("/lock/release"):
            self.ran_at_release.append(self.runs())
        self.renewals += asked.path.endswith("/lock/renew")
        return answer(fence=7, index=7)

    def pid(self):
        until((self.folder / "pid").exists, "the program runs")
        return int((self.folder / "pid").read_text())

    def runs(self):
        return (self.folder / "pid").exists() and os.path.exists(f"/proc/{self.pid()}")

    def got(self):
        return (self.folder / "got").read_text().strip()

    def start(self, command, script):
        return self.insic.start(*command, "sh", "-c", script, preexec_fn=default_signals)

    def check_ended(self, command):
        assert not self.runs()
        assert self.ran_at_release == ([False] if command[0] == "lock" else [])

    @contextlib.contextmanager
    def terminal(self, *words):
        """The process that owns a terminal, and the keyboard."""
        keyboard, device = pty.openpty()
        process = subprocess.Popen(
            ["setsid", "--ctty", "env", "--default-signal", *words],
            cwd=self.folder,
            env={"PATH": os.environ["PATH"]} | self.insic.environment,
            stdin=device,
            stdout=device,
            stderr=device,
        )
        try:
            yield process, keyboard
        finally:
            process.kill()
            process.wait()
            os.close(device)
            os.close(keyboard)


@pytest.fixture
def scene(insic):
    scene = Scene(insic)
    with FakeServer(respond=scene.respond) as server:
        insic.environment.update(INSI_ENDPOINT=server.url, INSI_API_KEY=KEY)
        yield scene
    if scene.runs():
        os.kill(scene.pid(), signal.SIGKILL)


@pytest.mark.parametrize("number", SIGNALS, ids=lambda number: number.name)
def test_the_program_of_a_script_gets_the_signal_and_ends_before_the_release(scene, number):
    with scene.start(LOCK, "ulimit -c 0; sh program; echo done") as running:
        scene.pid()
        run = running.end(number)
    assert run.status == (-number if number == signal.SIGINT else 128 + number)
    assert scene.got() == number.name[3:] and run.out == b""
    scene.check_ended(LOCK)


@pytest.mark.parametrize("number, status", [(signal.SIGTERM, 0), (signal.SIGHUP, -signal.SIGHUP)])
def test_watch_passes_a_signal_to_a_command_that_does_not_finish(scene, number, status):
    with scene.start(WATCH, "sh program; echo done") as running:
        scene.pid()
        assert running.end(number).status == status
    assert scene.got() == number.name[3:]
    scene.check_ended(WATCH)


@both
def test_a_signal_also_ends_another_session(scene, command):
    with scene.start(command, "setsid sh program & wait") as running:
        scene.pid()
        running.end(signal.SIGTERM)
    scene.check_ended(command)


@pytest.mark.extra
@pytest.mark.slow
def test_a_program_that_ignores_the_signal_is_killed_while_the_lock_is_renewed(scene):
    command = ["lock", "l", "--ttl", "6s", "--"]
    with scene.start(command, "(trap '' TERM; sh program) & wait") as running:
        scene.pid()
        assert running.end(signal.SIGTERM, timeout=30).status == 128 + signal.SIGTERM
    assert scene.renewals > 0
    scene.check_ended(LOCK)


def test_a_command_that_handles_the_signal_may_let_its_program_finish(scene):
    script = "trap 'touch asked' TERM; sh program & wait; wait"
    with scene.start(LOCK, script) as running:
        pid = scene.pid()
        running.process.terminate()
        until((scene.folder / "asked").exists, "the command has the signal")
        os.kill(pid, signal.SIGUSR1)
        assert running.end().status == 0
    assert scene.got() == "USR1"


def test_what_a_command_leaves_running_ends_before_the_release(scene):
    with scene.start(LOCK, "sh program & until [ -e pid ]; do sleep 0.01; done; exit 4") as running:
        run = running.end()
    assert run.status == 4 and "ending what 'sh' left running" in run.error
    assert scene.got() == "TERM"
    scene.check_ended(LOCK)


@pytest.mark.parametrize("how", ["setsid", "nohup"])
def test_a_command_may_start_a_daemon(scene, how):
    script = f"{how} sh program > /dev/null 2>&1 & until [ -e pid ]; do sleep 0.01; done"
    with scene.start(LOCK, script) as running:
        run = running.end()
    assert (run.status, run.err) == (0, b"") and scene.runs()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("script", ["sh program & wait", "sh program & exit 1"])
def test_nothing_outlives_watch(scene, script, number):
    with scene.start(WATCH, script) as running:
        scene.pid()
        if script.endswith("exit 1"):
            running.wait_error("failed for key 'k'")
        assert scene.runs()
        running.end(number)
    until(lambda: not scene.runs(), "the program has ended")


@both
@pytest.mark.parametrize("script", ["sh program", "setsid -w sh program"])
def test_ctrl_c_reaches_every_process(scene, command, script):
    with scene.terminal(INSIC, *command, "sh", "-c", f"{script}; :") as (process, keyboard):
        scene.pid()
        os.write(keyboard, b"\x03")
        assert process.wait(WAIT_SECONDS) == (-signal.SIGINT if command is LOCK else 0)
    assert scene.got() == "INT"
    scene.check_ended(command)


def test_ctrl_c_counts_when_the_command_ends_before_insic_takes_it(scene):
    with scene.terminal(INSIC, *LOCK, "sh", "-c", "sh program; :") as (process, keyboard):
        scene.pid()
        guard = processes.Process(process.pid)
        (keeper,) = (processes.Process(pid) for pid, _ in processes.children(process.pid))
        guard.signal(signal.SIGSTOP)
        os.write(keyboard, b"\x03")
        assert keeper.wait_gone(WAIT_SECONDS)
        guard.signal(signal.SIGCONT)
        assert process.wait(WAIT_SECONDS) == -signal.SIGINT


def test_children_from_before_insic_are_left_alone(scene):
    script = f"sh program & until [ -e pid ]; do sleep 0.01; done; exec {INSIC} lock l -- true"
    environment = os.environ | scene.insic.environment
    subprocess.run(["sh", "-c", script], cwd=scene.folder, env=environment, check=True, timeout=60)
    assert scene.runs() and not (scene.folder / "got").exists()


def test_ctrl_c_ends_a_loop(scene):
    loop = f"while :; do {INSIC} lock l -- sh -c 'touch runs; exec sleep 60'; done"
    with scene.terminal("bash", "-c", loop) as (process, keyboard):
        until((scene.folder / "runs").exists, "the command runs")
        os.write(keyboard, b"\x03")
        assert process.wait(WAIT_SECONDS) == -signal.SIGINT
    assert len(scene.ran_at_release) == 1


def test_the_command_reads_from_the_terminal(scene):
    with scene.terminal(INSIC, *LOCK, "sh", "-c", "read status; exit $status") as (process, keys):
        os.write(keys, b"9\n")
        assert process.wait(WAIT_SECONDS) == 9


def test_the_lock_is_renewed_after_ctrl_z(scene):
    """The program does not stop, because it is in another session."""
    job = f"{INSIC} lock l --ttl 4s -- setsid -w sh program; touch stopped; read _; fg"
    with scene.terminal("bash", "-mc", job) as (process, keyboard):
        pid = scene.pid()
        os.write(keyboard, b"\x1a")
        until((scene.folder / "stopped").exists, "the shell has the terminal")
        before = scene.renewals
        until(lambda: scene.renewals > before, "a renewal")
        os.kill(pid, signal.SIGTERM)
        os.write(keyboard, b"\n")
        assert process.wait(WAIT_SECONDS) == 0
    scene.check_ended(LOCK)
