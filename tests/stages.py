#!/usr/bin/python3
"""Runs targets of make one after the other, also after a failure, and reports what they took.

    stages.py run FOLDER [--resume] [--only TARGET]... [--make COMMAND] STAGE...
    stages.py report FOLDER...

A stage is a target with its variables, such as 'sim SEEDS=2000'. Its suites (suite.py) keep their
results in FOLDER. `run` ends with a table of the stages, and fails if one has failed.

FOLDER also keeps the commit and the sources with which each stage last ran. --resume leaves out the
stages that have passed with the same variables, and --only runs just the named ones. The table
names the folders that have changed since, so that a person can decide which stages to run again.
Runs of different stages may share FOLDER at the same time.

A stage that begins with `+` or `&` runs ahead of its turn, in a lane of its own: those with the
same sign run in their order, from the start. The lane `+` competes with the other stages. The lane
`&` gets only the processor time that they leave while they wait. At its turn, the run waits for
such a stage. The table shows that wait, and then the stage's own time.

`report` prints the table for earlier runs, and their slowest tests.
"""

import argparse
import collections
import contextlib
import dataclasses
import fcntl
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

RECORD = "record"  # a file in FOLDER
SLOWEST_TESTS = 20
LANES = {"+": False, "&": True}  # the sign of each lane, and whether it is idle
NARROWING = ("SHORT", "DRIVERS", "PYTEST_ARGS", "LAYER", "FILTER")  # also from the environment
CHOOSING = ("RESUME", "ONLY", "CI_PARTS", "AHEAD")  # these change no stage
VERDICTS = {True: "ok", False: "FAILED", None: "to do"}


@dataclasses.dataclass
class Stage:
    name: str
    has_passed: bool | None = None  # None: it has not run
    seconds: float = 0
    commit: str = ""
    sources: dict[str, str] = dataclasses.field(default_factory=dict)  # of digest_sources
    variables: list[str] = dataclasses.field(default_factory=list)  # of narrowing_variables
    lane_seconds: float | None = None  # its own time, if it ran ahead


def git(*arguments: str) -> str:
    """The output, which is empty outside of a git checkout."""
    try:
        return os.fsdecode(subprocess.check_output(["git", *arguments], stderr=subprocess.DEVNULL))
    except (OSError, subprocess.CalledProcessError):
        return ""


def digest_sources() -> dict[str, str]:
    """A digest for each folder, two levels deep, and for each file at the top. Unlike a commit,
    they cover uncommitted changes, and survive a rebase."""
    digests = collections.defaultdict(hashlib.sha256)
    names = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    for path in filter(Path.is_file, map(Path, sorted(names))):
        place = "/".join(path.parent.parts[:2]) or path.name
        digests[place].update(bytes(path) + hashlib.sha256(path.read_bytes()).digest())
    return {place: digest.hexdigest() for place, digest in digests.items()}


def changed_places(old: dict[str, str], new: dict[str, str]) -> list[str]:
    return sorted({place for place, _ in old.items() ^ new.items()})


def narrowing_variables() -> list[str]:
    """The variables of this run that could make a stage prove less."""
    given = re.findall(r"(?:\\.|\S)+", os.environ.get("MAKEFLAGS", "").partition(" -- ")[2])
    variables = dict(one.partition("=")[::2] for one in given)
    variables |= {name: os.environ[name] for name in NARROWING if os.environ.get(name)}
    return sorted(f"{name}={value}" for name, value in variables.items() if name not in CHOOSING)


def read_stages(folder: Path) -> list[Stage]:
    record = folder / RECORD
    return [Stage(**one) for one in json.loads(record.read_text())] if record.exists() else []


def record_stages(folder: Path, names: list[str], *ended: Stage) -> None:
    """Keeps what other runs have recorded meanwhile."""
    with open(folder / f"{RECORD}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        known = {stage.name: stage for stage in [*read_stages(folder), *ended]}
        stages = [dataclasses.asdict(known.get(name, Stage(name))) for name in names]
        written = folder / f"{RECORD}.new"
        written.write_text(json.dumps(stages))
        written.replace(folder / RECORD)


def print_stages(stages: list[Stage]) -> None:
    def minutes(seconds: float) -> str:
        return "{}:{:02}".format(*divmod(round(seconds), 60))

    def row(verdict: str, seconds: float, name: str) -> None:
        print(f"{verdict:<7}{minutes(seconds):>7}  {name}")

    sources = digest_sources()
    print("\nstages, in minutes:")
    for stage in stages:
        own = [] if stage.lane_seconds is None else [f"({minutes(stage.lane_seconds)} in its lane)"]
        name = " ".join([stage.name, *stage.variables, *own])
        row(VERDICTS[stage.has_passed], stage.seconds, name)
        if stage.commit and (changed := changed_places(stage.sources, sources)):
            print(f"{'':18}at {stage.commit}; changed since: {' '.join(changed)}")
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
def run_lane(commands: list[list[str]], is_idle: bool) -> Iterator[Iterator[list[int]]]:
    """Runs the commands in order. Yields the status and the seconds of each, when it has ended."""
    reader, writer = os.pipe()
    # Linux shares time among sessions first, so an idle lane's session must yield, too.
    script = ["echo 19 2>/dev/null >/proc/self/autogroup"] if is_idle else []
    for one in commands:
        script.append(f"SECONDS=0; {shlex.join(one)} {writer}>&-; echo $? $SECONDS >&{writer}")
    # With a job server of its own, the lane's make holds no token that the others need.
    flags = re.sub(r"--jobserver-auth=\S+", "", os.environ.get("MAKEFLAGS", ""))
    lane = subprocess.Popen(
        [*(["chrt", "--idle", "0"] if is_idle else []), "bash", "-c", "\n".join(script)],
        env=os.environ | {"MAKEFLAGS": flags},
        pass_fds=[writer],
        start_new_session=True,
    )
    os.close(writer)
    try:
        with open(reader, encoding="ascii") as lines:
            yield ([*map(int, line.split())] for line in lines)
    finally:
        os.killpg(lane.pid, signal.SIGTERM)  # the group exists until the wait
        lane.wait()


def arguments_of(name: str) -> list[str]:
    return shlex.split(name.lstrip("".join(LANES)))


def target_of(name: str) -> str:
    return arguments_of(name)[0]


def run(folder: Path, names: list[str], make: list[str], resumes: bool, only: list[str]) -> int:
    earlier = {stage.name: stage for stage in read_stages(folder)}
    stages = {name: earlier.get(name, Stage(name)) for name in names}
    variables = narrowing_variables()
    commands = {
        name: [*make, f"RESULTS={folder}", *arguments_of(name)]
        for name, stage in stages.items()
        if (not only or target_of(name) in only)
        and not (resumes and stage.has_passed and stage.variables == variables)
    }
    if re.match(r"\w*n", os.environ.get("MAKEFLAGS", "")):  # make -n proves nothing
        return max((subprocess.call(one, close_fds=False) for one in commands.values()), default=0)
    if len(commands) == len(stages):
        shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    record_stages(folder, names)

    at_first = digest_sources()
    with contextlib.ExitStack() as running:
        lanes = {
            sign: running.enter_context(
                run_lane([commands[name] for name in commands if name[0] == sign], is_idle)
            )
            for sign, is_idle in LANES.items()
        }
        for name, command in commands.items():
            begun, commit = time.monotonic(), git("rev-parse", "--short", "HEAD").strip()
            if name[0] in lanes:
                sources, (status, own) = at_first, next(lanes[name[0]], (1, None))
            else:
                sources, own = digest_sources(), None
                status = subprocess.call(command, close_fds=False)  # make's job server is a pipe
            seconds = time.monotonic() - begun
            # A stage proves nothing about sources that have changed under it.
            proven = sources | dict.fromkeys(changed_places(sources, digest_sources()), "unknown")
            stages[name] = Stage(name, status == 0, seconds, commit, proven, variables, own)
            record_stages(folder, names, stages[name])

    print_stages(read_stages(folder))
    suite.print_total([folder])
    return 0 if all(stages[name].has_passed for name in commands) else 1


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
    running.add_argument("--only", action="append", default=[])
    running.add_argument("--make", type=shlex.split, default="make --no-print-directory")
    running.add_argument("stages", nargs="+")
    actions.add_parser("report").add_argument("folders", type=Path, nargs="+")
    asked = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    for number in (signal.SIGTERM, signal.SIGHUP):  # so that the stages that run ahead end, too
        signal.signal(number, signal.default_int_handler)
    if asked.action == "report":
        return report(asked.folders)
    targets = [target_of(name) for name in asked.stages]
    if unknown := [one for one in asked.only if one not in targets]:
        print(f"unknown stage {unknown[0]}; the stages are: {' '.join(targets)}", file=sys.stderr)
        return 2
    return run(asked.folder, asked.stages, asked.make, asked.resume, asked.only)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
