#!/usr/bin/python3
"""Runs targets of make one after the other, also after a failure, and reports what they took.

    stages.py run FOLDER [--resume] [--make COMMAND] STAGE...
    stages.py report FOLDER...

A stage is a target with its variables, such as 'sim SEEDS=2000'. Its suites (suite.py) keep their
results in FOLDER. `run` ends with a table of the stages, and fails if one has failed. With
--resume it leaves out those that have passed in FOLDER with the same sources and variables.

A stage that begins with `&` runs ahead of its turn, with only the processor time that the others
leave while they wait. Such stages also run in their order. At its turn, the run waits for it, and
the table shows only that wait.

`report` prints the table for earlier runs, and their slowest tests.
"""

import argparse
import contextlib
import dataclasses
import hashlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import suite

RECORD = "stages"  # a file in FOLDER
SLOWEST_TESTS = 20


@dataclasses.dataclass
class Stage:
    name: str
    has_passed: bool
    seconds: float
    sources: str | None


def identify_sources() -> str | None:
    """The commit, and a digest of the changes since and of the variables that could narrow a stage.
    None outside of a git checkout."""

    def git(*arguments: str, given: bytes = b"") -> bytes:
        run = subprocess.run(["git", *arguments], input=given, capture_output=True, check=True)
        return run.stdout

    variables = os.environ.get("MAKEFLAGS", "").partition(" -- ")[2].split()
    variables = [one for one in variables if not one.startswith("RESUME=")]
    variables += [os.environ.get(name, "") for name in ("SHORT", "DRIVERS", "PYTEST_ARGS")]
    try:
        untracked = git("ls-files", "--others", "--exclude-standard")
        changes = repr(sorted(variables)).encode() + git("diff", "--binary", "HEAD") + untracked
        changes += git("hash-object", "--stdin-paths", given=untracked)
        return f"{git('rev-parse', 'HEAD').decode().strip()} {hashlib.sha256(changes).hexdigest()}"
    except (OSError, subprocess.CalledProcessError):
        return None


def read_stages(folder: Path) -> list[Stage]:
    record = folder / RECORD
    return [Stage(**one) for one in json.loads(record.read_text())] if record.exists() else []


def write_stages(folder: Path, stages: list[Stage]) -> None:
    written = folder / f"{RECORD}.new"
    written.write_text(json.dumps([dataclasses.asdict(stage) for stage in stages]))
    written.replace(folder / RECORD)


def print_stages(stages: list[Stage]) -> None:
    def row(verdict: str, seconds: float, name: str) -> None:
        minutes, rest = divmod(round(seconds), 60)
        print(f"{verdict:<7}{minutes:4}:{rest:02}  {name}")

    print("\nstages, in minutes:")
    for stage in stages:
        row("ok" if stage.has_passed else "FAILED", stage.seconds, stage.name)
    row("", sum(stage.seconds for stage in stages), "all")


def print_slowest(folders: list[Path]) -> None:
    tests = [
        (seconds, name, test)
        for name, result in suite.read_results(folders)
        for test, seconds in result["durations"].items()
    ]
    print("\nslowest tests, in seconds:")
    for seconds, name, test in sorted(tests, reverse=True)[:SLOWEST_TESTS]:
        print(f"{seconds:6.1f}  {name}: {test}")


@contextlib.contextmanager
def run_ahead(commands: list[list[str]]) -> Iterator[Iterator[int]]:
    """Runs the commands in order, at idle priority. Yields their statuses, each when it has one."""
    reader, writer = os.pipe()
    # Linux shares time among sessions first, so their session must yield, too.
    script = ["echo 19 2>/dev/null >/proc/self/autogroup"]
    script += [f"{shlex.join(one)} {writer}>&-; echo $? >&{writer}" for one in commands]
    # With a job server of its own, an idle make holds no token that the others need.
    flags = re.sub(r"--jobserver-auth=\S+", "", os.environ.get("MAKEFLAGS", ""))
    lane = subprocess.Popen(
        ["chrt", "--idle", "0", "bash", "-c", "\n".join(script)],
        env=os.environ | {"MAKEFLAGS": flags},
        pass_fds=[writer],
        start_new_session=True,
    )
    os.close(writer)
    try:
        with open(reader, encoding="ascii") as statuses:
            yield map(int, statuses)
    finally:
        os.killpg(lane.pid, signal.SIGTERM)  # the group exists until the wait
        lane.wait()


def run(folder: Path, names: list[str], make: list[str], resumes: bool) -> int:
    commands = {
        name: [*make, f"RESULTS={folder}", *shlex.split(name.removeprefix("&"))] for name in names
    }
    if re.match(r"\w*n", os.environ.get("MAKEFLAGS", "")):  # make -n proves nothing
        return max(subprocess.call(command, close_fds=False) for command in commands.values())
    sources = identify_sources()
    earlier = read_stages(folder) if resumes and sources else []
    done = {one.name: one for one in earlier if one.has_passed and one.sources == sources}
    if resumes:
        print(f"passed before with these sources: {', '.join(done) or 'nothing'}")
    if not done:
        shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    commands = {name: command for name, command in commands.items() if name not in done}
    with run_ahead([commands[name] for name in commands if name.startswith("&")]) as statuses:
        for name, command in commands.items():
            begun = time.monotonic()
            if name.startswith("&"):
                status = next(statuses, 1)
            else:
                status = subprocess.call(command, close_fds=False)  # make's job server is a pipe
            # A stage proves nothing about sources that have changed under it.
            proven = sources if identify_sources() == sources else None
            done[name] = Stage(name, status == 0, time.monotonic() - begun, proven)
            write_stages(folder, list(done.values()))

    stages = [done[name] for name in names]
    print_stages(stages)
    suite.print_total([folder])
    return 0 if all(stage.has_passed for stage in stages) else 1


def report(folders: list[Path]) -> int:
    print_stages([stage for folder in folders for stage in read_stages(folder)])
    print_slowest(folders)
    print()
    suite.print_total(folders)
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(usage=__doc__)
    actions = parser.add_subparsers(dest="action", required=True)
    running = actions.add_parser("run")
    running.add_argument("folder", type=Path)
    running.add_argument("--resume", action="store_true")
    running.add_argument("--make", type=shlex.split, default="make --no-print-directory")
    running.add_argument("stages", nargs="+")
    actions.add_parser("report").add_argument("folders", type=Path, nargs="+")
    asked = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    for number in (signal.SIGTERM, signal.SIGHUP):  # so that the stages that run ahead end, too
        signal.signal(number, signal.default_int_handler)
    if asked.action == "report":
        return report(asked.folders)
    return run(asked.folder, asked.stages, asked.make, asked.resume)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
