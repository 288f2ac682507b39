#!/usr/bin/env python3
"""Runs one suite of tests, and prints one line for it. tests.mk calls this for every suite.

    suite.py FOLDER criterion NAME PROGRAM [ARGUMENT...]
    suite.py FOLDER pytest NAME [ARGUMENT...]
    suite.py FOLDER command NAME PROGRAM [ARGUMENT...]    counts as one test

FOLDER receives the output of each suite, and its result with the duration of each test. Each
failure is printed with the command that replays it, and makes the exit status 1. A suite that takes
longer than INSI_TEST_SUITE_SECONDS is killed, and fails.

With --repeat N before FOLDER, the suite runs N times, or until it fails. Each round draws a new
seed, unless INSI_TEST_SEED is set.

No test gets a second try. The tests of pytest that have the mark `timing` run after the others, one
at a time (system/harness/timing.py). INSI_TEST_TIMING chooses `only` those, or `none` of them.
"""

import contextlib
import dataclasses
import itertools
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path
from xml.etree import ElementTree

from system.harness import processes, seeds

TESTS = Path(os.path.relpath(os.environ.get("INSI_TEST_FOLDER") or Path(__file__).parent))
PYTEST = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
NO_TESTS = 5  # an exit status of pytest
VARIABLES = re.compile(r"INSI_(BUILD|RELEASES|TEST_\w+)")
SHOWN_LINES = 120  # of one failure; the log has the rest
CAUSE_CHARACTERS = 600
LIMIT = float(os.environ.get("INSI_TEST_SUITE_SECONDS", "inf"))
TIMING = os.environ.get("INSI_TEST_TIMING")
HUNG = "was killed at its time limit"

# Criterion only warns of a crash outside a test's body, and a child of a test may have a finding
# that nobody notices.
ALARM = re.compile(
    rf".*(?:during its setup or teardown|ERROR: \w+Sanitizer|runtime error:|{HUNG}).*"
)


@dataclasses.dataclass
class Failure:
    test: str
    text: str
    replay: list[str]
    log: Path

    def cause(self) -> str:
        """One line, for the end of a run whose earlier output may be cut."""
        lines = self.text.strip().splitlines()
        errors = [line[1:].strip() for line in lines if line.startswith("E ")]  # pytest's mark
        return " ".join(errors or lines[-1:])[:CAUSE_CHARACTERS]


@dataclasses.dataclass
class Result:
    passed: int = 0
    skipped: dict[str, str] = dataclasses.field(default_factory=dict)  # test: why
    failures: list[Failure] = dataclasses.field(default_factory=list)
    durations: dict[str, float] = dataclasses.field(default_factory=dict)  # test: seconds


def execute(command: list[str], log: Path) -> tuple[int, str]:
    """Returns the exit status and the output, which the log keeps."""
    with log.open("wb") as output:
        run = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            run.wait(LIMIT)
        except subprocess.TimeoutExpired:
            for pid in processes.tree(run.pid):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            output.write(f"\n{command[0]} {HUNG} of {LIMIT:g} s\n".encode())
    return run.wait(), log.read_text(errors="replace")


def run_command(command: list[str], log: Path) -> Result:
    status, output = execute(command, log)
    if status == 0:
        return Result(passed=1)
    return Result(failures=[Failure(f"exit status {status}", output, command, log)])


def run_criterion(command: list[str], log: Path) -> Result:
    report = log.with_suffix(".tap")
    report.write_text("")
    status, output = execute([*command, f"--tap={report}"], log)
    tests = re.findall(
        r"^(not )?ok - (\w+)::(\w+)(.*)\n((?:(?!ok - |not ok - |# Running ).*\n)*)",
        report.read_text(errors="replace"),
        re.MULTILINE,
    )
    result = Result()
    for has_failed, suite, name, remark, text in tests:
        test = f"{suite}/{name}"
        if took := re.search(r"\(([\d.]+)s\)", remark):
            result.durations[test] = float(took[1])
        if has_failed:
            replay = [command[0], "--filter", test]
            result.failures.append(Failure(test, f"{remark}\n{text}", replay, log))
        elif "# SKIP" not in remark:
            result.passed += 1
        elif "test was skipped" not in remark:  # by --filter
            result.skipped[test] = remark.partition("# SKIP")[2].strip()
    alarms = ALARM.findall(output)
    if alarms or (not result.failures and (status != 0 or not (result.passed or result.skipped))):
        result.failures.append(Failure(alarms[0] if alarms else command[0], output, command, log))
    return result


def run_pytest(command: list[str], log: Path) -> Result:
    """The last -m of a command counts, and so does its last -n."""
    chosen = [marks for flag, marks in itertools.pairwise(command[len(PYTEST) :]) if flag == "-m"]
    marks = f"({chosen[-1]}) and " if chosen else ""
    result = Result()
    if TIMING != "only":
        add_pytest_pass(result, [*command, "-m", f"{marks}not timing"], log)
    if TIMING != "none":
        alone = ["-m", f"{marks}timing", *["-n0"] * ("-n" in command)]
        path = log if TIMING == "only" else log.with_stem(f"{log.stem}-timing")
        add_pytest_pass(result, [*command, *alone], path)
    if not (result.passed or result.skipped or result.failures):
        result.failures.append(Failure("no test", log.read_text(errors="replace"), command, log))
    return result


def add_pytest_pass(result: Result, command: list[str], log: Path) -> None:
    report = log.with_suffix(".xml")
    report.unlink(missing_ok=True)
    options = ["junit_family=xunit1", "junit_logging=system-out", "junit_log_passing_tests=false"]
    status, output = execute(
        [*command, f"--junitxml={report}", *(f"-o{option}" for option in options)], log
    )

    # A test that fails in its teardown, too, has two elements.
    earlier_failures = len(result.failures)
    tests: dict[str, list[ElementTree.Element]] = {}
    for case in ElementTree.parse(report).iter("testcase") if report.exists() else ():
        name = re.sub(r"@\w+$", "", case.get("name", ""))  # its group in xdist
        test = f"{TESTS / case.get('file', '')}::{name}"
        tests.setdefault(test, []).extend(case)
        result.durations[test] = result.durations.get(test, 0) + float(case.get("time", 0))

    for test, parts in tests.items():
        problems = [part for part in parts if part.tag in ("failure", "error")]
        skips = [part.get("message", "") for part in parts if part.tag == "skipped"]
        if problems:
            text = "\n".join(part.text or "" for part in reversed(parts))
            replay = [*PYTEST, *(word for word in command if word.startswith("--timeout=")), test]
            result.failures.append(Failure(test, text, replay, log))
        elif skips:
            result.skipped[test] = skips[0]
        else:
            result.passed += 1
    if status not in (0, NO_TESTS) and (status != 1 or len(result.failures) == earlier_failures):
        result.failures.append(Failure(f"exit status {status}", output, command, log))


RUNNERS = {"command": run_command, "criterion": run_criterion, "pytest": run_pytest}


def describe_skipped(skipped: dict[str, str]) -> list[str]:
    """One line for each reason, with the files or suites whose tests it concerns."""
    places: dict[str, list[str]] = {}
    for test, why in skipped.items():
        place = Path(test.partition("::")[0]).name if "::" in test else test.partition("/")[0]
        places.setdefault(why, []).append(place)
    return [
        f"skipped: {len(names)} of {', '.join(sorted(set(names)))}: {why}"
        for why, names in places.items()
    ]


def describe_counts(passed: int, failed: int, skipped: int) -> str:
    return f"{passed} passed, {failed} failed, {skipped} skipped"


def cpu_seconds() -> float:
    """The processor time of this process, and of all descendants that a parent has waited for."""
    return sum(os.times()[:4])


def run_suite(folder: Path, kind: str, name: str, arguments: list[str]) -> int:
    folder.mkdir(parents=True, exist_ok=True)
    if (kind, TIMING) == ("pytest", "only"):
        name += "-timing"  # so that the result of the other tests stays
    log, begun, used = folder / f"{name}.log", time.monotonic(), cpu_seconds()
    seeds.of_run()
    result = RUNNERS[kind]([*PYTEST, *arguments] if kind == "pytest" else arguments, log)
    notes = describe_skipped(result.skipped)

    counts = [result.passed, len(result.failures), len(result.skipped)]
    failed = {failure.test: failure.cause() for failure in result.failures}
    seconds = time.monotonic() - begun
    summary = {
        "counts": counts,
        "failed": failed,
        "seconds": seconds,
        "cpu_seconds": cpu_seconds() - used,
        "durations": result.durations,
    }
    log.with_suffix(".json").write_text(json.dumps(summary))
    variables = [f"{name}={os.environ[name]}" for name in filter(VARIABLES.match, os.environ)]
    lines = []
    for failure in result.failures:
        shown = failure.text.strip().splitlines()[-SHOWN_LINES:]
        lines += [f"---- {name}: {failure.test}", *shown]
        lines += [
            f"replay: {shlex.join(['env', *variables, *failure.replay])}",
            f"log: {failure.log}",
            "",
        ]
    verdict = "FAILED" if result.failures else "ok"
    lines.append(f"{verdict:<7}{name:<22}{seconds:5.0f} s  {describe_counts(*counts)}")
    print("\n".join(lines + [f"{'':7}{note}" for note in notes]), flush=True)
    return 1 if result.failures else 0


def repeat_suite(rounds: int, folder: Path, kind: str, name: str, arguments: list[str]) -> int:
    chosen = os.environ.get(seeds.VARIABLE, "")
    for number in range(1, rounds + 1):
        os.environ[seeds.VARIABLE] = chosen
        if run_suite(folder, kind, name, arguments) != 0:
            print(f"{name} failed in round {number} of {rounds}")
            return 1
    return 0


def read_results(folders: list[Path]) -> list[tuple[str, dict]]:
    """The name and the result of each suite in these folders."""
    paths = [path for folder in folders for path in sorted(folder.glob("*.json"))]
    return [(path.stem, json.loads(path.read_text())) for path in paths]


def print_total(folders: list[Path]) -> None:
    """Names the failures, and adds up. Prints nothing if no suite has run."""
    suites = read_results(folders)
    failures = [
        f"failed in {name}: {test} ({cause})"
        for name, suite in suites
        for test, cause in suite["failed"].items()
    ]
    for line in failures:
        print(line)
    if suites:
        totals = [sum(suite["counts"][column] for _, suite in suites) for column in range(3)]
        print(f"total: {describe_counts(*totals)}")


def main(arguments: list[str]) -> int:
    match arguments:
        case ["--repeat", rounds, folder, kind, name, *rest] if kind in RUNNERS:
            if rounds.isdecimal() and int(rounds) > 0:
                return repeat_suite(int(rounds), Path(folder), kind, name, rest)
            print(f"REPEAT must be a number above 0, not {rounds}", file=sys.stderr)
            return 2
        case [folder, kind, name, *rest] if kind in RUNNERS:
            return run_suite(Path(folder), kind, name, rest)
    print(__doc__, file=sys.stderr)
    return 2


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(130)
