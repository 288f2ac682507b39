"""Runs the steps of a manual page as an operator would paste them."""

import os
import re
import shlex
import signal
import subprocess
from pathlib import Path

from . import binaries

DOCS = Path(binaries.SOURCE, "docs")
RUNBOOK = "operations/runbook.md"

# What the commands of a page find on a machine with the node $NODE: one configuration in /etc/insi,
# one running node, and the log of that node in the journal. A busy node is not ready for a moment
# whenever a read takes half a second, so `insic ready` waits.
MACHINE = """
sudo() { if [ "$1" = -u ]; then shift 2; fi; "$@"; }
insic() { if [ "$*" = ready ]; then set -- ready --wait 30s; fi; command insic --config "$CONFIG" "$@"; }
insid() {
    if [ "$1" = ctl ]; then set -- "$@" --as "$NODE" --config "$CONFIG"; fi
    command insid "$@" || [ "$3 $?" = "--diagnose 1" ]  # it has found something
}
journalctl() { cat "$LOG"; }
"""


def chapters() -> dict[str, str]:
    """The text of each chapter of the runbook, by the name of its file."""
    return {path.name: path.read_text() for path in sorted(DOCS.glob("operations/runbook/*.md"))}


def text_of(document: str) -> str:
    """The runbook includes its chapters, with their headings one level lower."""
    text = (DOCS / document).read_text()
    if document == RUNBOOK:
        text += re.sub(r"(?m)^(?=#+ )", "#", "".join(chapters().values()))
    return text


def blocks(heading, document=RUNBOOK):
    """The commands of each step below this heading, which may end with a remark in parentheses.
    Headings of the fourth level belong to the section."""
    rest = re.split(rf"# {re.escape(heading)}(?: \(.*\))?\n", text_of(document))[1]
    section = re.split(r"^#{1,3} ", rest, flags=re.MULTILINE)[0]
    found = re.findall(r"^ *```sh\n(.*?)^ *```$", section, re.MULTILINE | re.DOTALL)
    return [re.sub(r"\\\n *", "", block).splitlines() for block in found]


class Manual:
    """A page of docs/operations/runbook.md, or of another document. names: which node of the cluster stands for the one on the page, where that is another one.
    paths: what stands for a path on the page, besides those of the node. shell: functions that stand
    for programs which would change this machine. folder: where the commands run."""

    def __init__(
        self, cluster, heading, names=None, paths=(), shell="", folder=None, document=RUNBOOK
    ):
        self.cluster, self.names = cluster, names or {}
        self.blocks = blocks(heading, document)
        self.paths = {
            "/etc/insi/cluster.yaml": cluster.config_path,
            "/var/lib/insi": cluster.settings.values["dataDir"],
            **dict(paths),
        }
        self.shell = MACHINE + shell
        self.folder = folder or cluster.scratch.path
        self.node = None

    def run(self, *numbers, on=None, **names):
        """These steps, counted from 0, on the machine of a node: on, else the one that the step
        names, else that of the last step. names: other nodes than before. Returns what the commands
        printed."""
        names = self.names | names
        printed = ""
        for number in numbers:
            named = re.search(r"\bnode\d\b", "\n".join(self.blocks[number]))
            if on or named:
                self.node = on or self._named(names, named[0])
            printed += self._run_block(self.blocks[number], names)
        return printed

    def _named(self, names, name):
        return names.get(name) or self.cluster.node(name)

    def _run_block(self, lines, names):
        printed, script = "", []
        address = {"127.0.0.1:8443": f"{self.node.http_host}:{self.node.http_port}"}
        for line in " && ".join(lines).split(" && "):  # each must succeed
            for shown, real in (self.paths | address).items():
                line = line.replace(shown, real)
            line = re.sub(
                r"\bnode\d\b", lambda match: self._named(names, match[0]).id, line.strip()
            )
            words = shlex.split(re.sub(r"^sudo (-u insi )?", "", line), comments=True)
            serves = words[:2] == ["insid", "--as"] and not {"--diagnose", "--resolve"} & set(words)
            if words[0] != "systemctl" and not serves:
                script.append(line)
                continue
            printed += self._run_script(script)
            script = []
            self._run_service(words)
        return printed + self._run_script(script)

    def _run_service(self, words):
        if words[0] == "insid":
            self.node.start(arguments=words[1:])
            self.node.process.send_signal(signal.SIGINT)  # Ctrl-C
            assert self.node.wait_exit() == 0
        elif words[1:] == ["start", "insi"]:
            self.node.start(wait=False)
        elif words[1:] == ["restart", "insi"]:
            assert self.node.stop() == 0
            self.node.start(wait=False)
        else:
            assert words[1:] in (["stop", "insi"], ["disable", "--now", "insi"]), words
            assert not self.node.is_running() or self.node.stop() == 0

    def _run_script(self, lines):
        environment = {
            **os.environ,
            "PATH": f"{binaries.BUILD}:{os.environ['PATH']}",
            "CONFIG": self.node.config_path,
            "NODE": self.node.id,
            "LOG": self.node.log.path,
        }
        run = subprocess.run(
            [*self.node.prefix, "sh", "-ec", "\n".join([self.shell, *lines])],
            cwd=self.folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert run.returncode == 0, f"{lines}: {run.stdout}{run.stderr}"
        return run.stdout
