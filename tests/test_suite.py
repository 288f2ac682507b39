"""suite.py hides no failure, and repeats only durations. `make san` runs this with the faults that
are planted in tests/fake/."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from harness import binaries

TESTS = Path(__file__).parent
FAULTS = [
    ("criterion", "leak"),
    ("criterion", "crash_in_teardown"),
    ("criterion", "wrong_once"),
    ("criterion", "slow_always"),
    ("criterion", "slow_and_wrong_once"),
    ("criterion", "slow_and_crash_once"),
    ("pytest", "wrong_once"),
    ("pytest", "slow_always"),
    ("pytest", "slow_once_without_the_mark"),
    ("pytest", "slow_and_wrong_once"),
    ("pytest", "slow_and_wrong_in_teardown_once"),
    ("pytest", "that_does_not_exist"),
    ("criterion", "that_does_not_exist"),
]


def suite(folder, *arguments):
    environment = {**os.environ, "PYTHONPATH": str(TESTS / "system"), "PYTEST_PLUGINS": "conftest"}
    return subprocess.run(
        [TESTS / "suite.py", "results", *arguments],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )


def run_planted(folder, kind, name):
    if kind == "pytest":
        return suite(folder, kind, "planted", f"{TESTS}/fake/planted.py::test_{name}")
    program = f"{binaries.BUILD}/tests/planted"
    return suite(folder, kind, "planted", program, "--filter", f"planted/{name}")


@pytest.mark.parametrize(("kind", "name"), FAULTS)
def test_a_fault_fails_the_run_and_names_its_replay(tmp_path, kind, name):
    run = run_planted(tmp_path, kind, name)
    assert run.returncode == 1, run.stdout + run.stderr
    assert any(line.startswith("replay: ") and name in line for line in run.stdout.splitlines())
    total = suite(tmp_path, "total")
    assert total.returncode == 1 and re.search("^failed in planted: ", total.stdout, re.MULTILINE)
    assert ("repeated in planted: " in total.stdout) == (name == "slow_always")


@pytest.mark.parametrize("kind", ["criterion", "command"])
def test_a_program_that_hangs_fails_with_its_name(tmp_path, monkeypatch, kind):
    monkeypatch.setenv("INSI_TEST_SUITE_SECONDS", "1")
    run = run_planted(tmp_path, kind, "hang")
    assert run.returncode == 1 and "planted was killed at its time limit of 1 s" in run.stdout


@pytest.mark.parametrize("kind", ["criterion", "pytest"])
def test_a_passing_suite_prints_one_line(tmp_path, kind):
    run = run_planted(tmp_path, kind, "nothing")
    assert (run.returncode, len(run.stdout.splitlines())) == (0, 1), run.stdout + run.stderr
    total = suite(tmp_path, "total")
    assert total.returncode == 0
    assert total.stdout == "total: 1 passed, 0 failed, 0 skipped, 0 repeated\n"


@pytest.mark.parametrize("kind", ["criterion", "pytest"])
def test_a_missed_duration_is_repeated_and_named(tmp_path, kind):
    run = run_planted(tmp_path, kind, "slow_once")
    assert run.returncode == 0 and "repeated: " in run.stdout, run.stdout + run.stderr
    result = json.loads((tmp_path / "results/planted.json").read_text())
    [(test, missed)] = result["repeated"].items()
    assert test.endswith("slow_once") and re.fullmatch("too slow: .* 2,? .*not below 1", missed)
    total = suite(tmp_path, "total")
    assert total.returncode == 0
    assert total.stdout.splitlines() == [
        f"repeated in planted: {test} ({missed})",
        "total: 1 passed, 0 failed, 0 skipped, 1 repeated",
    ]
    if kind == "pytest":
        first, second = (tmp_path / "tried").read_text().split()
        assert first == second
