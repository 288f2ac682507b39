#!/usr/bin/env python3
"""Runs targets of make one after the other, also after a failure, and reports what they took.

    stages.py run FOLDER [--resume] [--only NAME]... [--make COMMAND] [PART:] STAGE...
    stages.py report FOLDER...

A stage is a target with its variables, such as 'sim SEEDS=2000'. Its suites (suite.py) keep their
results in FOLDER. A word such as `cluster:` names the *part* that the following stages form. `run`
ends with a table of the stages, and fails if one has failed.

FOLDER also keeps the commit and the sources with which each stage last ran. --resume leaves out the
stages that have passed with the same variables, and --only runs just the named parts or targets.
The table names the folders that have changed since, so that a person can decide which stages to run
again. Runs of different stages may share FOLDER at the same time.

`report` prints the table for earlier runs, their suites, and their slowest tests.
"""

import argparse
import collections
import dataclasses
import fcntl
import hashlib
import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

import suite

RECORD = "stages"  # a file in FOLDER
SLOWEST_TESTS = 20
NARROWING = ("SHORT", "DRIVERS", "PYTEST_ARGS", "LAYER", "FILTER")  # also from the environment
CHOOSING = ("RESUME", "ONLY", "CI_PARTS")  # these change no stage
VERDICTS = {True: "ok", False: "FAILED", None: "to do"}


@dataclasses.dataclass
class Stage:
    name: str
    part: str = ""
    has_passed: bool | None = None  # None: it has not run
    seconds: float = 0
    cpu_seconds: float = 0
    commit: str = ""
    sources: dict[str, str] = dataclasses.field(default_factory=dict)  # of digest_sources
    variables: list[str] = dataclasses.field(default_factory=list)  # of narrowing_variables


def git(*arguments: str) -> str:
    """The output, which is empty outside of a git checkout."""
    try:
        return os.fsdecode(subprocess.check_output(["git", *arguments], stderr=subprocess.DEVNULL))
    except OSError, subprocess.CalledProcessError:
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


def record_stages(folder: Path, parts: dict[str, str], *ended: Stage) -> None:
    """Keeps what other runs have recorded meanwhile. parts: the part of each stage."""
    with open(folder / f"{RECORD}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        known = {stage.name: stage for stage in [*read_stages(folder), *ended]}
        stages = [
            dataclasses.asdict(known.get(name, Stage(name))) | {"part": part}
            for name, part in parts.items()
        ]
        written = folder / f"{RECORD}.new"
        written.write_text(json.dumps(stages))
        written.replace(folder / RECORD)


def print_row(verdict: str, seconds: float, cpu_seconds: float, name: str) -> None:
    times = ("{}:{:02}".format(*divmod(round(one), 60)) for one in (seconds, cpu_seconds))
    print("{:<7}{:>7}{:>10}  {}".format(verdict, *times, name))


def print_sum(stages: list[Stage], name: str) -> None:
    print_row("", sum(one.seconds for one in stages), sum(one.cpu_seconds for one in stages), name)


def print_stages(stages: list[Stage]) -> None:
    sources = digest_sources()
    print("\n       minutes processor  stage")
    for part, group in itertools.groupby(stages, lambda stage: stage.part):
        members = list(group)
        for stage in members:
            name = " ".join([stage.name, *stage.variables])
            print_row(VERDICTS[stage.has_passed], stage.seconds, stage.cpu_seconds, name)
            if stage.commit and (changed := changed_places(stage.sources, sources)):
                print(f"{'':28}at {stage.commit}; changed since: {' '.join(changed)}")
        if part:
            print_sum(members, f"= {part}")
    print_sum(stages, "all")


def print_suites(folders: list[Path]) -> None:
    print("\n       minutes processor  suite")
    for name, result in sorted(suite.read_results(folders), key=lambda one: -one[1]["cpu_seconds"]):
        print_row(VERDICTS[not result["failed"]], result["seconds"], result["cpu_seconds"], name)


def print_slowest(folders: list[Path]) -> None:
    tests = [
        (seconds, name, test)
        for name, result in suite.read_results(folders)
        for test, seconds in result["durations"].items()
    ]
    print("\nslowest tests, in seconds:")
    for seconds, name, test in sorted(tests, reverse=True)[:SLOWEST_TESTS]:
        print(f"{seconds:6.1f}  {name}: {test}")


def parse_parts(words: list[str]) -> dict[str, str]:
    """The part of each stage, in the order of the stages."""
    parts, part = {}, ""
    for word in words:
        if word.endswith(":"):
            part = word.removesuffix(":")
        else:
            parts[word] = part
    return parts


def target_of(name: str) -> str:
    return shlex.split(name)[0]


def run_stage(name: str, command: list[str]) -> Stage:
    stage = Stage(name, commit=git("rev-parse", "--short", "HEAD").strip())
    sources, begun, used = digest_sources(), time.monotonic(), suite.cpu_seconds()
    stage.has_passed = subprocess.call(command, close_fds=False) == 0  # make's job server is a pipe
    stage.seconds, stage.cpu_seconds = time.monotonic() - begun, suite.cpu_seconds() - used
    # A stage proves nothing about sources that have changed under it.
    stage.sources = sources | dict.fromkeys(changed_places(sources, digest_sources()), "unknown")
    stage.variables = narrowing_variables()
    return stage


def run(
    folder: Path, parts: dict[str, str], make: list[str], resumes: bool, only: list[str]
) -> int:
    variables = narrowing_variables()
    passed = [
        one.name for one in read_stages(folder) if one.has_passed and one.variables == variables
    ]
    commands = {
        name: [*make, f"RESULTS={folder}", *shlex.split(name)]
        for name, part in parts.items()
        if (not only or part in only or target_of(name) in only)
        and not (resumes and name in passed)
    }
    if re.match(r"\w*n", os.environ.get("MAKEFLAGS", "")):  # make -n proves nothing
        return max((subprocess.call(one, close_fds=False) for one in commands.values()), default=0)
    if len(commands) == len(parts):
        shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    record_stages(folder, parts)

    ended = []
    for name, command in commands.items():
        ended.append(run_stage(name, command))
        record_stages(folder, parts, ended[-1])

    print_stages(read_stages(folder))
    suite.print_total([folder])
    return 0 if all(stage.has_passed for stage in ended) else 1


def report(folders: list[Path]) -> int:
    print_suites(folders)
    print_slowest(folders)
    print_stages([stage for folder in folders for stage in read_stages(folder)])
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
    if asked.action == "report":
        return report(asked.folders)
    parts = parse_parts(asked.stages)
    names = dict.fromkeys([*filter(None, parts.values()), *map(target_of, parts)])
    if unknown := [one for one in asked.only if one not in names]:
        print(f"unknown stage {unknown[0]}; choose among: {' '.join(names)}", file=sys.stderr)
        return 2
    return run(asked.folder, parts, asked.make, asked.resume, asked.only)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
