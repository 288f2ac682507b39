"""The Go library: its own tests, its README, and its installation from outside the checkout."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from harness import binaries
from harness.certificates import Authority

LIBRARY = Path(binaries.SOURCE, "clients/go")
README = (LIBRARY / "README.md").read_text(encoding="utf-8")
PROGRAM, *SNIPPETS = re.findall(r"^```go\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)
BY_PATH, BY_URL = re.findall(r"^```sh\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)

pytestmark = pytest.mark.timeout(600)  # a test compiles, or runs a whole suite

# What the snippets of the README take for granted.
SURROUNDINGS = """package main

import ("bytes"; "context"; "errors"; "fmt"; "io"; "os"; "os/signal"; "syscall"; "time")
import ("github.com/netresearch/go-cron"; "insi.internal/insi"; "insi.internal/insi/insitest")

var (
    ctx context.Context; db *insi.Client; err error; body []byte; cursor string; file *os.File
    price func(*insi.Job) []byte; report func(context.Context) error
    handle func(context.Context, *insi.Job) error
)
"""


def run(script, folder, **variables):
    done = subprocess.run(
        ["sh", "-ec", script],
        cwd=folder,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def make_program(folder):
    folder.mkdir()
    (folder / "main.go").write_text(PROGRAM, encoding="utf-8")
    run("go mod init example/program", folder)
    return folder


def test_go_tests_pass_with_the_race_detector(make_cluster, tmp_path):
    tls = Authority(tmp_path).sign()
    cluster = make_cluster(tls=tls).start()
    run(
        "go test -race -count=1 -parallel=8 -timeout=400s .",
        LIBRARY,
        INSI_TEST_ENDPOINT=f"https://127.0.0.1:{cluster.nodes[0].http_port}",
        INSI_TEST_CA=tls["ca"],
        INSI_TEST_ROOT=cluster.settings.root_token(),
    )


def test_schedules_have_the_times_of_the_shared_cases():
    run("go test -race -count=1 -vet=off .", Path(binaries.SOURCE, "tests/clients/drivers/go"))


def test_the_readme_compiles_with_the_library_at_a_path(tmp_path):
    program = make_program(tmp_path / "program")
    functions = [f"func _() error {{\n{snippet}return err\n}}\n" for snippet in SNIPPETS]
    (program / "snippets.go").write_text(SURROUNDINGS + "".join(functions), encoding="utf-8")
    shop = Path(binaries.SOURCE, "examples/shop/go")  # it pins the cron library
    pinned = re.search(r"\S+/go-cron \S+", (shop / "go.mod").read_text())[0].replace(" ", "@")
    shutil.copy(shop / "go.sum", program)
    run(f"go mod edit -require {pinned}", program)
    run(BY_PATH.replace("/path/to/insi", binaries.SOURCE) + "go build", program)


def test_a_program_fetches_the_library_from_a_git_url_and_runs(shared, token, tmp_path):
    shutil.copytree(LIBRARY, tmp_path / "insi.git/clients/go")
    (tmp_path / "gitconfig").write_text(
        f'[url "file://{tmp_path}/"]\ninsteadOf = https://git.example.org/team/\n'
        '[protocol]\nallow = never\n[protocol "file"]\nallow = always\n'
        "[user]\nname = test\nemail = test@example.org\n"
    )
    variables = {
        "GIT_CONFIG_GLOBAL": str(tmp_path / "gitconfig"),
        "GOMODCACHE": str(tmp_path / "modules"),
        "GOFLAGS": "-modcacherw",
        "GOPROXY": "off",
        "INSI_ENDPOINT": f"http://127.0.0.1:{shared.http_port}",
        "INSI_API_KEY": token,
    }
    run("git init -b main && git add . && git commit -m go", tmp_path / "insi.git", **variables)
    program = make_program(tmp_path / "program")
    run(BY_URL, program, **variables)
    assert "git.example.org/team/insi.git/clients/go" in (program / "go.sum").read_text()
    assert run("go run .", program, **variables) == "hello\n"
