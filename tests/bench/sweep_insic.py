"""The actions of sweep.py, as commands of insic."""

import json
import os
import subprocess
from pathlib import Path

from sweep_http import Task, encode

from harness.binaries import INSIC

STARTS = (
    3  # the cheapest of this many is the cost of a start, which changes with the machine's load
)


def run(command: list[str], stdin: str = os.devnull, lines: int | None = None) -> float:
    """Returns the processor seconds of a program and its children. It is ended after `lines`."""
    pipe = subprocess.PIPE
    with (
        open(stdin, "rb") as file,
        subprocess.Popen(command, stdin=file, stdout=pipe, stderr=pipe) as program,
    ):
        while lines != 0 and (piece := program.stdout.read1(1 << 20)):
            lines = lines and max(0, lines - piece.count(b"\n"))
        if lines == 0:
            program.terminate()
        messages = program.stderr.read()
        _, program.returncode, used = os.wait4(program.pid, 0)
    assert program.returncode == 0 or b"no job or past run" in messages, (command, messages)
    return used.ru_utime + used.ru_stime


def start_of(*command: str) -> float:
    return min(run(list(command)) for _ in range(STARTS))


def input_of(task: Task) -> str:
    """The file for insic's stdin."""
    match task.action:
        case "set-many" | "import":
            content = b"\n".join(map(encode, task.items()))
        case "transaction":
            content = json.dumps(task.adds_and_pushes()).encode()
        case "signal":
            content = json.dumps(task.value()["value"]).encode()
        case _:
            return task.file
    Path(task.file + ".json").write_bytes(content)
    return task.file + ".json"


def insic(task: Task) -> float | None:
    action, count, key, _, _, argument = task
    each = {
        "set": f"set {key} -",
        "get": f"get {key}",
        "get-stale": f"get {key} --stale",
        "cache-set": f"cache set {key} - 10m",
        "cache-get": f"cache get {key}",
        "counter": f"atomic add {key} 1",
        "lock": f"lock {key} -- true",
        "publish": f"publish {key} -",
        "blob-put": f"blob put {key} -",
        "blob-get": f"blob get {key} -",
        "push": f"queue push {key} -",
        "push-fair": f"queue push {key} - --fair-key {key}",
        "pop": f"queue pop {key}",
        "signal": f"queue signal {key} {argument} go -",
        "item": f"queue items {key} {argument}",
    }
    whole = {
        "get-many": f"batchget {' '.join(task.keys())}",
        "set-many": "batchset -",
        "range": f"iterate prefix {key} --values",
        "transaction": "transaction -",
        "watch": f"watch {key}",
        "subscribe": f"subscribe {key} --after {argument}",
        "work": f"work {key} --burst -- true",
        "work-16": f"work {key} --burst --jobs 16 -- true",
        "items": f"queue items {key}",
        "find": f"find nowhere --prefix {key}",
        "export": f"export {key}",
        "import": "import -",
        "backup": "backup -",
    }
    if not (command := (each | whole).get(action)):
        return None
    stdin, lines = input_of(task), count if action in ("watch", "subscribe") else None
    runs = count if action in each else 1
    seconds = sum(run([INSIC, *command.split()], stdin, lines) for _ in range(runs))
    commands = count if command.endswith("-- true") else 0
    return max(0, seconds - runs * start_of(INSIC, "ping") - commands * start_of("true"))
