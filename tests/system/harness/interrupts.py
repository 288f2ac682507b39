"""Interrupts a command before a drawn system call (tests/fake/pause_at.c)."""

import contextlib
import os
import random
import shutil
import signal
import struct
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

import pytest

from . import disk, processes, seeds
from .wait import until

PID = struct.Struct("i")
FUNCTIONS = "write", "send", "fsync", "rename", "unlink", "unlinkat"
SECONDS = 120


class Ended(NamedTuple):
    status: int
    text: str


class Call(NamedTuple):
    function: str
    number: int


class Interrupter:
    """A kind of command makes about the same calls each time, which `measure` counts."""

    def __init__(self, folder):
        try:
            self.preload = disk.preload("pause_at")
        except disk.Unavailable as reason:
            pytest.skip(str(reason))
        self.chance = random.Random(seeds.draw())
        self.folder = Path(folder, "calls")
        self.counts = {}

    def run(self, command):
        """Without an interruption."""
        return self._run(command, None)[0]

    def measure(self, kind, command):
        ended, self.counts[kind] = self._run(command, None)
        assert ended.status == 0, ended.text

    def draw(self, kind):
        """Draws the function first, because the few renames matter as much as the many writes."""
        counts = self.counts[kind]
        function = self.chance.choice([name for name in FUNCTIONS if counts[name] > 0])
        return Call(function, 1 + int(self.chance.random() * counts[function]))

    def interrupt(self, kind, command):
        """The command may end before the drawn call, or survive the loss of a child."""
        return self._run(command, self.draw(kind))[0]

    @contextlib.contextmanager
    def pausing(self, call):
        """Yields the environment for a command that waits at this call until the block ends."""
        self.folder.mkdir()
        for name in FUNCTIONS:
            (self.folder / name).touch()
        at = {"INSI_TEST_PAUSE_AT": f"{call.function}:{call.number}"} if call else {}
        try:
            yield self.preload | {"INSI_TEST_CALLS": str(self.folder)} | at
        finally:
            shutil.rmtree(self.folder)

    def count(self):
        return {name: (self.folder / name).stat().st_size // PID.size for name in FUNCTIONS}

    def caller(self, call):
        """The pid that waits at this call, or None."""
        if not call or self.count()[call.function] < call.number:
            return None
        pids = (self.folder / call.function).read_bytes()
        return PID.unpack_from(pids, (call.number - 1) * PID.size)[0]

    def _run(self, command, call):
        chance = random.Random(self.chance.random())  # its draws depend on timing
        with tempfile.TemporaryFile() as output, contextlib.ExitStack() as stack:
            with self.pausing(call) as environment:
                process = subprocess.Popen(
                    list(map(str, command)),
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    env=os.environ | environment,
                    start_new_session=True,
                )
                stack.callback(process.wait)
                stack.callback(process.kill)
                until(
                    lambda: process.poll() is not None or self.caller(call),
                    "the command ends, or reaches the call",
                    SECONDS,
                )
                counts = self.count()
                if process.poll() is None:
                    print(call, end=": ")
                    _strike(chance, process.pid, self.caller(call))
            status = process.wait(SECONDS)
            output.seek(0)
            text = output.read().decode()
        print(f"{' '.join(map(str, command[4:]))}: status {status}\n{text}")
        return Ended(status, text), counts


def _strike(chance, command, caller):
    """As a reboot, the killer of a full memory, a service manager or Ctrl-C would."""
    tree = processes.tree(command)
    number, victims = chance.choice(
        [
            (signal.SIGKILL, tree),
            (signal.SIGKILL, [command]),
            (signal.SIGKILL, [caller]),
            (signal.SIGKILL, [tree[int(chance.random() * len(tree))]]),
            (signal.SIGTERM, [command]),
            (signal.SIGINT, [-command]),
        ]
    )
    print(number.name, "for", [processes.name(abs(pid)) for pid in victims])
    for pid in victims:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
