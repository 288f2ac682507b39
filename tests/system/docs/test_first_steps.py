"""What a newcomer does: the installed programs, the development node, the commands of the README
and of the tour, and the examples of the HTTP reference."""

import os
import re
import stat
import subprocess
from contextlib import closing

import pytest

from harness import binaries
from harness.client import expect
from harness.namespace import Namespace, Unavailable
from harness.node import Node
from harness.terminal import Terminal
from harness.wait import until

PORT = 8443  # of a development node and of the README


@pytest.fixture
def namespace():
    try:
        with Namespace() as made:
            yield made
    except Unavailable as reason:
        pytest.skip(f"needs namespaces of its own (root): {reason}")


def clean_environment(**more):
    """As in a fresh terminal: `make test` must not reach into the make of the test."""
    keep = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("MAKE", "MFLAGS", "INSI_"))
    }
    return {**keep, **more}


# ---- installed


@pytest.fixture
def installed(make_cluster):
    """(cluster, folder of the installed programs); built before, so nothing is compiled here."""
    cluster = make_cluster()
    destination = cluster.scratch.file("root")
    run = subprocess.run(
        [
            "make",
            "--no-print-directory",
            f"BUILD={binaries.BUILD}",
            f"SAN={'1' if binaries.sanitized() else ''}",
            "install",
            f"DESTDIR={destination}",
            "PREFIX=/usr/local",
        ],
        cwd=binaries.SOURCE,
        env=clean_environment(),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert run.returncode == 0, run.stdout + run.stderr
    return cluster, os.path.join(destination, "usr/local")


@pytest.mark.extra
def test_the_installed_programs_work_from_where_they_are_and_have_their_documents(installed):
    cluster, prefix = installed
    insid, insic = os.path.join(prefix, "bin/insid"), os.path.join(prefix, "bin/insic")
    for name in binaries.WORKERS:
        assert os.access(os.path.join(prefix, "libexec/insi", f"insi-{name}"), os.X_OK)
    node = Node("node0", cluster.config_path, cluster.settings, cluster.scratch.path, insid=insid)
    cluster.nodes = [node]
    node.start()
    running = os.readlink(f"/proc/{node.worker('raft').pid}/exe")
    assert running == os.path.join(prefix, "libexec/insi/insi-raft")
    client = cluster.tenant("tenant")
    expect(client.set("k", "v"), 200)
    client.close()
    run = subprocess.run(
        [insic, "--config", cluster.config_path, "--root", "set", "greeting", "hello"],
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert (run.returncode, run.stdout) == (0, "OK\n"), run.stderr
    assert node.stop() == 0
    check_documents(prefix)


def check_documents(prefix):
    names = os.listdir(os.path.join(prefix, "share/doc/insi"))
    files = {"README.md", "CHANGELOG.md", "CONTRIBUTING.md", "RELEASES", "cluster.yaml.example"}
    assert set(names) == files | {"docs", "monitoring", "clients", "examples"}
    assert ".gitignore" not in os.listdir(os.path.join(prefix, "share/doc/insi/examples/django"))
    for folder in ("docs", "monitoring"):
        files = os.listdir(os.path.join(binaries.SOURCE, folder))
        assert set(os.listdir(os.path.join(prefix, "share/doc/insi", folder))) == set(files)


# ---- the development node


@pytest.fixture
def development(namespace, make_cluster):
    """A terminal with `insid --host` in an empty folder, and the folder."""
    folder = make_cluster().scratch.file("empty")
    os.mkdir(folder)
    path = f"{binaries.BUILD}:{os.environ['PATH']}"
    terminal = Terminal(namespace, folder, clean_environment(PATH=path))
    terminal.type('insid --host; echo "exit status $?"')
    until(lambda: namespace.is_ready(PORT), "the development node is ready", 30, 0.05)
    yield terminal, folder
    terminal.close()


def test_the_commands_that_a_development_node_prints_work(development, namespace):
    terminal, folder = development
    assert "In another terminal" in terminal.transcript, terminal.transcript
    commands = re.findall(r"^  (\S.*)$", terminal.transcript, re.M)
    commands = [command for command in commands if command.startswith(("insic", "curl", "KEY="))]
    assert len(commands) >= 3, terminal.transcript
    other = Terminal(
        namespace, folder, clean_environment(PATH=f"{binaries.BUILD}:{os.environ['PATH']}")
    )
    output = "".join(other.run(command) for command in commands)
    other.close()
    assert "OK" in output and "hello" in output and '"status":"ok"' in output.replace(" ", "")


def test_a_development_node_keeps_its_data_and_secrets_private(development, namespace):
    terminal, folder = development
    config = os.path.join(folder, "insi-data", "cluster.yaml")
    assert stat.S_IMODE(os.stat(config).st_mode) == 0o600
    assert stat.S_IMODE(os.stat(os.path.dirname(config)).st_mode) == 0o700
    with open(config, encoding="utf-8") as file:
        before = file.read()
    insic = [binaries.INSIC, "--config", config, "--root"]
    assert namespace.run(*insic, "set", "k", "v").stdout == "OK\n"
    terminal.interrupt()
    until(lambda: "exit status" in terminal.transcript, "it stops", 15)
    assert "exit status 0" in terminal.transcript
    assert namespace.run("sh", "-c", "ls /dev/shm").stdout == ""
    again = Terminal(
        namespace, folder, clean_environment(PATH=f"{binaries.BUILD}:{os.environ['PATH']}")
    )
    again.type("insid --host")
    until(lambda: namespace.is_ready(PORT), "it starts again", 30, 0.05)
    with open(config, encoding="utf-8") as file:
        assert file.read() == before, "secrets are made once"
    assert namespace.run(*insic, "get", "k").stdout == "v\n"
    again.close()


def test_a_development_node_starts_quietly_deep_in_a_repository(namespace, tmp_path):
    folder = str(tmp_path / ("service" * 20))
    subprocess.run(["git", "init", "--quiet", folder], check=True)
    environment = clean_environment(PATH=f"{binaries.BUILD}:{os.environ['PATH']}")
    terminal, other = (Terminal(namespace, folder, environment) for _ in range(2))
    with closing(terminal), closing(other):
        terminal.type('insid --host; echo "exit status $?"')
        until(lambda: namespace.is_ready(PORT), "the node is ready", 30, 0.05)
        other.run("insid ctl restart storage")
        assert "OK" in other.run("insic --root set k v")
        assert subprocess.check_output(["git", "status", "--porcelain"], cwd=folder) == b""
        other.run("kill $(cat insi-data/node0/run/insid.pid)")
        until(lambda: "exit status 0" in terminal.transcript, "it stops", 15)
    assert "config_note" not in terminal.transcript
    assert namespace.run("ls", "/dev/shm").stdout == ""


# ---- the HTTP reference

DATA_PAGES = ("values.md", "locks.md", "queues.md", "transactions.md", "blobs.md")
HTTP_PAGES = ("http.md", *DATA_PAGES, "streams.md", "admin.md")  # their examples run in this order
EXAMPLE = re.compile(r"^```sh\n(.*?)^```$(?:\n```(?:json)?\n(.*?)^```$)?", re.M | re.S)
VARIES = re.compile(r',?[\w-]*…|"\d+"|\b[0-9a-f]{16}\b|\d[\d.]*|\s+')
FOR_LATER = re.compile(r'"fence":\d+|"id":"[\d-]+"')  # in a response, and in the next requests


def commands_of(block):
    return re.findall(r"^\S.*(?:\n(?: .*|done))*", block, re.M)


def pattern_of(shown):
    """What the page leaves out (…), numbers, dates and hashes differ each time."""
    text, pattern, end = re.sub(r"\n +", "", shown), "", 0
    for part in VARIES.finditer(text):
        pattern += re.escape(text[end : part.start()])
        end = part.end()
        if "…" in part[0]:
            pattern += ".*"
        elif part[0].isspace():
            pattern += r"\s*"
        elif part[0].startswith('"'):
            pattern += part[0]
        else:
            pattern += r"([0-9a-f.]+|null)"
    return pattern + re.escape(text[end:])


def run_example(terminal, block, shown, later):
    """later: what stands for the fences and ids of the page."""
    commands, responses = commands_of(block), re.findall(r"^\S.*(?:\n .*)*", shown, re.M)
    for command in commands:
        for on_page, real in later.items():
            command = command.replace(on_page, real)
        printed = terminal.run(command)
        if not responses:
            continue
        expected = "\n".join(responses) if len(commands) == 1 else responses.pop(0)
        assert re.search(pattern_of(expected), printed), f"{command}\nprinted:\n{printed}"
        later.update(zip(FOR_LATER.findall(expected), FOR_LATER.findall(printed)))


@pytest.mark.extra
def test_the_examples_of_the_http_pages_print_what_they_show(development, namespace):
    _, folder = development
    with open(os.path.join(folder, ".curlrc"), "w", encoding="utf-8") as file:
        file.write("silent\nshow-error\n")
    examples = []
    for page in HTTP_PAGES:
        with open(os.path.join(binaries.SOURCE, "docs/reference", page), encoding="utf-8") as file:
            examples += EXAMPLE.findall(file.read())
    terminal, later = Terminal(namespace, folder, clean_environment(HOME=folder)), {}
    for block, shown in examples:
        if "/events/stream" not in block:
            run_example(terminal, block, shown, later)
            continue
        for command, comes in zip(commands_of(block), ["retry: ", 'data: {"topic":"orders.new",']):
            start = len(terminal.transcript)  # an earlier stream has begun in the same way
            terminal.run(command)

            def has_come(start=start, comes=comes):
                return f"\n{comes}" in "\n" + terminal.transcript[start:]

            until(has_come, f"{comes} comes", 60)
    terminal.close()
    assert len(examples) > 25 and len(later) == 2


# ---- the README, and the tour of docs/guide/start.md

SERVER = re.compile(r"^(make run|\./build/insid (--host|--as)\b[^&;|]*)$")
RUNS_ELSEWHERE = "pip install|make test"  # in tests/clients/test_guide.py, and in .ci/run
USE_THE_KEY = """for url in ${INSI_ENDPOINT//,/ }; do
    ./build/insic --endpoint $url atomic add nodes 1
done
"""
EXPECTED = {  # a command of the two pages, and what it must print
    USE_THE_KEY: r"^1\n2\n3$",
    "insic --root get greeting": r"^hello, world$",
    "insic --root iterate prefix gre": r"^greeting$",
    "api add shop\n": r"insi_[A-Za-z0-9_-]{43}",
    "$URL/get?key=cart:7": r'"data": ?"3 apples"',
    "insic --root cache get session:9": r"^ada$",
    "insic --root atomic add hits 5": r"^5$",
    "insic --root queue pop jobs": r'^{"resize":"7.png"}$',
    "insic --root lock report": r"^nobody else does this now$",
    "insic --root transaction": r"^OK\n0\nOK$",
    "insic --root get before": r"^the crash$",
    "insid --check-config": r"valid configuration",
    "--target node2 get count": r"^300$",
    "insic --root cluster\n": r"voter  leader ",
}


def blocks_of(page, language="sh"):
    """The blocks of code of a Markdown file."""
    with open(os.path.join(binaries.SOURCE, page), encoding="utf-8") as file:
        return re.findall(rf"^```{language}\n(.*?)^```$", file.read(), re.M | re.S)


def source_tree(folder):
    """A folder that looks like a fresh clone that has been built."""
    os.mkdir(folder)
    for name in os.listdir(binaries.SOURCE):
        if not name.startswith((".git", "build", "insi-data")) and name != "cluster.yaml":
            os.symlink(os.path.join(binaries.SOURCE, name), os.path.join(folder, name))
    os.symlink(binaries.BUILD, os.path.join(folder, "build"))
    return folder


class Newcomer:
    """Pastes blocks: what serves in the foreground gets a terminal of its own, as the README says,
    and ends (Ctrl-C) when the next one is started."""

    def __init__(self, namespace, folder):
        self.namespace = namespace
        self.folder = folder
        self.environment = clean_environment(TMPDIR=folder)
        if binaries.sanitized():  # or `make run` would build them again, without sanitizers
            self.environment |= {"SAN": "1", "BUILD": "build"}
        self.terminal = self._open()
        self.server = None

    def _open(self):
        return Terminal(self.namespace, self.folder, self.environment)

    def paste(self, block):
        output = ""
        for command in split_servers(block):
            if SERVER.match(command):
                self.serve(command)
            else:
                output += self.terminal.run(command, 120)
                if "insid --host &" in command:  # it ignores SIGINT until it has started
                    until(lambda: self.namespace.is_ready(PORT), "the node serves", 60, 0.05)
        return output

    def serve(self, command):
        self.stop()
        self.server = self._open()
        self.server.type(command)
        until(
            lambda: self.namespace.is_ready(PORT),
            f"{command} serves:\n{self.server.transcript}",
            60,
            0.05,
        )
        config = "cluster.yaml.example" if command == "make run" else "cluster.yaml"
        config = os.path.join(self.folder, config)
        if os.path.exists(config):
            until(lambda: self._is_complete(config), "all three nodes are ready and vote", 60, 0.05)

    def _is_complete(self, config):
        """The first node serves before the others have joined, sooner than anybody can paste."""
        insic = [binaries.INSIC, "--config", config, "--root"]
        voters = self.namespace.run(*insic, "cluster").stdout.count(" voter ")
        return voters == 3 and self.namespace.run(*insic, "ready").returncode == 0

    def stop(self):
        if self.server:
            self.server.interrupt()
            self.namespace.signal(
                "INT", "insid"
            )  # started in the background, from the other terminal
            until(lambda: not self.namespace.pids("insid"), "insid has stopped", 15, 0.05)
            self.server.close()
            self.server = None

    def close(self):
        self.stop()
        self.terminal.close()


def split_servers(block):
    """The block cut at commands that serve in the foreground."""
    parts = [""]
    for line in block.splitlines():
        if SERVER.match(line.split("#")[0].strip()):
            parts += [line.split("#")[0].strip(), ""]
        else:
            parts[-1] += line + "\n"
    return [part for part in parts if part.strip()]


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_readmes_commands_work_as_printed(namespace, make_cluster):
    cluster = make_cluster()
    newcomer = Newcomer(namespace, source_tree(cluster.scratch.file("insi")))
    blocks = blocks_of("README.md") + [USE_THE_KEY] + blocks_of("docs/guide/start.md")
    blocks = [re.sub(rf"(?m)^.*({RUNS_ELSEWHERE}).*\n", "", block) for block in blocks]
    assert len(blocks) >= 5
    missing = dict(EXPECTED)
    try:
        for block in blocks:
            output = newcomer.paste(block)
            for command, pattern in EXPECTED.items():
                if command in block:
                    assert re.search(pattern, output, re.M), f"{block}\nprinted:\n{output}"
                    assert not re.search(r"^write \d+ failed", output, re.M), output
                    missing.pop(command, None)
    finally:
        newcomer.close()
    assert not missing, f"no longer on the pages: {list(missing)}"
