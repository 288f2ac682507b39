"""packaging/insi.init, with the exit statuses of the Linux Standard Base."""

import os
import re
import shutil
import signal
import subprocess

import pytest

from harness import binaries
from harness.wait import until

NO_RIGHTS, NOT_CONFIGURED, NOT_RUNNING = 4, 6, 7


class Script:
    """The script, with the paths of a cluster of one node."""

    def __init__(self, cluster):
        self.cluster = cluster
        node = cluster.nodes[0]
        self.pid_file = os.path.join(node.data, "run", "insid.pid")
        self.path = cluster.scratch.file("insi.init")
        self.places = {
            "CONFIG": cluster.config_path,
            "DATA": os.path.dirname(node.data),
            "LOG": node.log.path,
            "RUN_AS": "root",
            "DAEMON": binaries.INSID,
            "DEFAULTS": cluster.scratch.file("defaults"),
            "NODE_FILE": cluster.scratch.file("node.env"),
            "SETUP": os.path.join(binaries.SOURCE, "packaging/setup.sh"),
        }
        os.makedirs(self.places["DATA"])
        self.write()

    def write(self, **places):
        with open(os.path.join(binaries.SOURCE, "packaging/insi.init"), encoding="utf-8") as file:
            text = file.read()
        for name, value in {**self.places, **places}.items():
            text, count = re.subn(rf"^{name}=.*$", f"{name}={value}", text, flags=re.M)
            assert count == 1, name
        with open(self.path, "w", encoding="utf-8") as file:
            file.write(text)
        os.chmod(self.path, 0o755)

    def call(self, *words):
        return subprocess.run(
            [self.path, *words], stdin=subprocess.DEVNULL, timeout=60, check=False
        ).returncode

    def call_as_nobody(self, word):
        with open(self.path, encoding="utf-8") as file:  # in a folder that nobody may open
            command = ["sh", "-c", file.read(), "sh", word]
        nobody = ["setpriv", "--reuid=65534", "--clear-groups"]
        return subprocess.run([*nobody, *command], timeout=60, check=False).returncode

    def pid(self):
        with open(self.pid_file, encoding="ascii") as file:
            return int(file.read())


@pytest.fixture
def script(make_cluster):
    if os.geteuid() != 0 or not shutil.which("start-stop-daemon"):
        pytest.skip("needs root and start-stop-daemon")
    made = Script(make_cluster())
    yield made
    made.write()
    made.call("stop")


def damage(cluster):
    with open(cluster.config_path, "a", encoding="utf-8") as file:
        file.write("nonsense: 1\n")


@pytest.mark.gate
def test_the_statuses_say_what_happened(script):
    assert script.call("status") == 3
    assert script.call("stop") == 0
    assert script.call("try-restart") == 0
    assert script.call("reload") == NOT_RUNNING
    assert script.call("launch") == script.call() == 2
    assert script.call("start") == 0
    first = script.pid()
    assert script.call("start") == script.call("status") == script.call("force-reload") == 0
    assert script.pid() == first
    assert script.call("try-restart") == 0
    os.kill(script.pid(), signal.SIGKILL)
    until(lambda: script.call("status") == 1, "the status says that the node died", 10)
    assert script.call("start") == script.call("stop") == 0
    assert not os.path.exists(script.pid_file)
    script.write(DAEMON="/bin/true")  # a program that every user can see
    assert script.call_as_nobody("start") == NO_RIGHTS
    script.write(DAEMON="/nowhere/insid")  # the package was removed
    assert script.call("start") == script.call("stop") == script.call("restart") == 0
    script.write(CONFIG="/nowhere/cluster.yaml")
    assert script.call("start") == NOT_CONFIGURED


@pytest.mark.gate
def test_a_pid_that_another_program_has_got_is_left_alone(script):
    os.makedirs(os.path.dirname(script.pid_file))
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        with open(script.pid_file, "w", encoding="ascii") as file:
            file.write(f"{other.pid}\n")
        assert (script.call("status"), script.call("stop"), other.poll()) == (1, 0, None)


def test_the_first_node_of_three_has_started_while_it_waits_for_the_others(script, capfd):
    for _ in range(2):
        script.cluster.settings.add_node(script.cluster.ports)
    script.cluster.rewrite()
    script.write(NODE="node0")
    assert script.call("start") == 0
    assert "still starting" not in capfd.readouterr().out


@pytest.mark.gate
def test_no_node_starts_while_its_name_is_in_doubt(script, tmp_path, capfd):
    (tmp_path / "node.env").write_text("export NODE=node1\n")
    script.write(NODE_FILE=tmp_path / "node.env")
    assert script.call("start") == NOT_CONFIGURED
    assert f"{tmp_path}/node.env: write a plain line" in capfd.readouterr().err
    assert not os.path.exists(script.pid_file)


@pytest.mark.gate
def test_a_node_that_cannot_start_is_reported_at_once(script):
    script.write(NODE="node7")
    assert script.call("start") == 1


@pytest.mark.gate
def test_a_node_whose_file_has_an_error_is_left_alone(script):
    assert script.call("start") == 0
    first = script.pid()
    damage(script.cluster)
    assert script.call("restart") == NOT_CONFIGURED
    assert script.call("reload") != 0
    assert script.call("status") == 0
    assert script.pid() == first
    script.cluster.rewrite()
    assert script.call("reload") == script.call("restart") == 0
    assert script.pid() != first
    assert script.call("stop") == 0
    damage(script.cluster)
    assert script.call("start") == NOT_CONFIGURED
