"""suite.py and stages.py hide no failure, and repeat no test. `make san` runs this with the
faults that are planted in tests/fake/."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness import binaries
from stages import NARROWING

TESTS = Path(__file__).parent
STAGES = ["one", "two SIZE=2", "three"]
FAULTS = [
    ("criterion", "leak"),
    ("criterion", "crash_in_teardown"),
    ("criterion", "wrong_once"),
    ("criterion", "slow_once"),
    ("criterion", "bound_without_the_mark"),
    ("pytest", "wrong_once"),
    ("pytest", "slow_once"),
    ("pytest", "wrong_in_teardown_once"),
    ("pytest", "bound_without_the_mark"),
    ("pytest", "short_timer_without_a_mark"),
    ("pytest", "short_flag_without_a_mark"),
    ("pytest", "that_does_not_exist"),
    ("criterion", "that_does_not_exist"),
]


def script(folder, name, *arguments):
    environment = {**os.environ, "PYTHONPATH": str(TESTS / "system"), "PYTEST_PLUGINS": "conftest"}
    return subprocess.run(
        [sys.executable, TESTS / name, *arguments],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )


def suite(folder, *arguments):
    return script(folder, "suite.py", "results", *arguments)


def report(folder):
    return script(folder, "stages.py", "report", "results").stdout


def run_planted(folder, kind, name):
    if kind == "pytest":
        return suite(folder, kind, "planted", f"{TESTS}/fake/planted.py::test_{name}")
    program = f"{binaries.BUILD}/tests/planted"
    return suite(folder, kind, "planted", program, "--filter", f"planted/{name}")


@pytest.mark.parametrize(("kind", "name"), FAULTS)
def test_a_fault_fails_the_run_and_names_its_replay(tmp_path, monkeypatch, kind, name):
    monkeypatch.setenv("INSI_TEST_TIMING", "only" if name == "slow_once" else "none")
    run = run_planted(tmp_path, kind, name)
    assert run.returncode == 1, run.stdout + run.stderr
    assert any(line.startswith("replay: ") and name in line for line in run.stdout.splitlines())
    total = report(tmp_path)
    assert re.search(r"^failed in planted(-timing)?: .* \(.+\)$", total, re.MULTILINE)


@pytest.mark.parametrize("kind", ["criterion", "command"])
def test_a_program_that_hangs_fails_with_its_name(tmp_path, monkeypatch, kind):
    monkeypatch.setenv("INSI_TEST_SUITE_SECONDS", "1")
    run = run_planted(tmp_path, kind, "hang")
    assert run.returncode == 1 and "planted was killed at its time limit of 1 s" in run.stdout


@pytest.mark.parametrize("kind", ["criterion", "pytest"])
def test_a_passing_suite_prints_one_line(tmp_path, kind):
    run = run_planted(tmp_path, kind, "nothing")
    assert (run.returncode, len(run.stdout.splitlines())) == (0, 1), run.stdout + run.stderr
    table = report(tmp_path)
    assert re.search(r"processor  suite\nok +\d:\d\d +\d:\d\d  planted\n", table)
    assert re.search(r"in seconds:\n +\d+\.\d  planted: \S+nothing\n\n", table)
    assert table.endswith("total: 1 passed, 0 failed, 0 skipped\n")


@pytest.mark.parametrize(
    ("choice", "ran"),
    [
        ("", 2 * ["together True"] + 2 * ["alone False"]),
        ("none", 2 * ["together True"]),
        ("only", 2 * ["alone False"]),
    ],
    ids=["both", "none", "only"],
)
def test_timing_tests_run_last_and_alone(tmp_path, monkeypatch, choice, ran):
    monkeypatch.setenv("INSI_TEST_TIMING", choice)
    chosen = ["-n", "2", "-m", "not long or extra", "-k", "order_of"]
    run = suite(tmp_path, "pytest", "planted", f"{TESTS}/fake/planted.py", *chosen)
    assert run.returncode == 0, run.stdout + run.stderr
    assert (tmp_path / "order").read_text().splitlines() == ran


@pytest.mark.parametrize(
    ("choice", "ran"), [("only", "slow_once"), ("none", "wrong_once")], ids=["only", "none"]
)
def test_the_timing_tests_in_c_are_chosen_by_their_mark(tmp_path, monkeypatch, choice, ran):
    monkeypatch.setenv("INSI_TEST_TIMING", choice)
    run_planted(tmp_path, "criterion", "*_once")
    result = json.loads((tmp_path / "results/planted.json").read_text())
    assert (result["counts"], list(result["failed"])) == ([0, 1, 0], [f"planted/{ran}"])


def test_a_suite_that_selects_no_test_fails(tmp_path):
    run = suite(tmp_path, "pytest", "planted", f"{TESTS}/fake/planted.py", "-k", "misspelled")
    assert run.returncode == 1 and "no test" in run.stdout


@pytest.mark.parametrize(("seed", "distinct"), [("", 3), ("7", 1)])
def test_each_round_draws_a_seed_and_the_first_failure_ends_them(
    tmp_path, monkeypatch, seed, distinct
):
    monkeypatch.setenv("INSI_TEST_SEED", seed)
    third_fails = ["sh", "-c", "echo $INSI_TEST_SEED >>seeds; [ $(wc -l <seeds) != 3 ]"]
    run = script(tmp_path, "suite.py", "--repeat", "5", "results", "command", "it", *third_fails)
    drawn = (tmp_path / "seeds").read_text().split()
    assert (run.returncode, len(drawn), len(set(drawn))) == (1, 3, distinct)
    assert "round 3 of 5" in run.stdout and f"INSI_TEST_SEED={drawn[-1]} " in run.stdout


@pytest.mark.parametrize("rounds", ["0", "-1", "ten"])
def test_a_wrong_number_of_rounds_is_refused(tmp_path, rounds):
    run = script(tmp_path, "suite.py", "--repeat", rounds, "results", "command", "it", "true")
    assert run.returncode == 2 and "REPEAT must be" in run.stderr


MAKEFILE = """
one two three:
\t@echo $@$(SIZE) >>ran; [ ! -e fails-$@ ]
\t@[ ! -e edits-$@ ] || echo >>Makefile
"""


@pytest.fixture
def git(tmp_path):
    def run(*arguments):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.org"]
        subprocess.run(["git", *identity, *arguments], cwd=tmp_path, check=True)

    return run


@pytest.fixture
def stages(tmp_path, git, monkeypatch):
    """Runs three stages in a checkout. Returns the status, the stages that ran, and the table."""
    for name in ("MAKEFLAGS", *NARROWING):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "Makefile").write_text(MAKEFILE)
    (tmp_path / ".gitignore").write_text("results\nran\nfails-*\nedits-*\n")
    git("init", "-q")
    git("add", ".")
    git("commit", "-q", "--no-gpg-sign", "-m", "first")

    def run(*options, names=STAGES):
        (tmp_path / "ran").write_text("")
        ended = script(tmp_path, "stages.py", "run", "results", *options, *names)
        table = re.findall(r"^(\w+|to do)(?: +\d+:\d\d){2}  (.*)$", ended.stdout, re.MULTILINE)
        expected = [name for name in names if not name.endswith(":")]
        assert [name for _, name in table] == expected, ended.stdout + ended.stderr
        verdicts = [verdict for verdict, _ in table]
        return ended.returncode, (tmp_path / "ran").read_text().split(), verdicts

    return run


def test_a_resumed_run_repeats_only_the_stages_that_have_not_passed(stages, tmp_path):
    (tmp_path / "fails-two").touch()
    assert stages() == (1, ["one", "two2", "three"], ["ok", "FAILED", "ok"])
    assert stages("--resume") == (1, ["two2"], ["ok", "FAILED", "ok"])
    (tmp_path / "fails-two").unlink()
    assert stages("--resume") == (0, ["two2"], ["ok"] * 3)
    assert stages() == (0, ["one", "two2", "three"], ["ok"] * 3)


def test_a_run_keeps_what_another_one_records_meanwhile(stages, tmp_path):
    inner = f"MAKEFLAGS= {TESTS}/stages.py run results --only one one outer >/dev/null"
    (tmp_path / "Makefile").write_text(f"{MAKEFILE}outer:\n\t@{inner}\n")
    assert stages("--only", "outer", names=["one", "outer"]) == (0, ["one"], ["ok", "ok"])


def changes(folder):
    """For each stage that has run with other sources, the places that differ."""
    return dict(re.findall(r":\d\d  (\w+).*\n +at \w+; changed since: (.*)", report(folder)))


@pytest.mark.parametrize("commits", [False, True])
def test_results_stay_and_name_what_has_changed_since(stages, git, tmp_path, commits):
    stages()
    assert changes(tmp_path) == {}
    (tmp_path / "Makefile").write_text(f"{MAKEFILE}\n")
    (tmp_path / "procs/raft/wal").mkdir(parents=True)
    (tmp_path / "procs/raft/wal/new.c").touch()
    if commits:
        git("add", ".")
        git("commit", "-q", "--no-gpg-sign", "-m", "second")
    assert stages("--resume") == (0, [], ["ok"] * 3)
    assert stages("--only", "two") == (0, ["two2"], ["ok"] * 3)
    assert changes(tmp_path) == dict.fromkeys(["one", "three"], "Makefile procs/raft")


def test_only_the_named_stages_run(stages, tmp_path):
    assert stages("--only", "three") == (0, ["three"], ["to do", "to do", "ok"])
    assert stages("--resume") == (0, ["one", "two2"], ["ok"] * 3)
    wrong = script(tmp_path, "stages.py", "run", "results", "--only", "four", *STAGES)
    assert wrong.returncode == 2 and "unknown stage four" in wrong.stderr


def test_a_stage_does_not_count_for_sources_that_have_changed_under_it(stages, git, tmp_path):
    (tmp_path / "edits-two").touch()
    stages()
    assert changes(tmp_path) == {"one": "Makefile", "two": "Makefile"}
    git("checkout", "-q", "Makefile")
    assert changes(tmp_path) == {"two": "Makefile", "three": "Makefile"}


def test_a_part_runs_all_its_stages_and_has_a_sum(stages, tmp_path):
    names = ["first:", "one", "second:", "two", "three"]
    assert stages("--only", "second", names=names) == (0, ["two", "three"], ["to do", "ok", "ok"])
    assert re.findall(r":\d\d  = (\w+)", report(tmp_path)) == ["first", "second"]


@pytest.mark.parametrize("flags", ["n", " -- MINUTES=1"])
def test_a_dry_or_narrowed_run_does_not_count(stages, tmp_path, monkeypatch, flags):
    monkeypatch.setenv("MAKEFLAGS", flags)
    assert script(tmp_path, "stages.py", "run", "results", *STAGES).returncode == 0
    monkeypatch.setenv("MAKEFLAGS", " -- RESUME=1")
    assert stages("--resume")[1] == ["one", "two2", "three"]
    monkeypatch.delenv("MAKEFLAGS")
    assert stages("--resume")[1] == []
