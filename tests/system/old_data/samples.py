"""A sample is what a real release has left: `samples/NAME.tar.xz`. It has the nodes' folders in
`data/`, perhaps a `backup` and an `archive/`, and in `notes.json` what a test must know of them."""

import json
import subprocess
import time
from pathlib import Path

from harness.nemesis import wipe
from harness.restoring import run_insid

FOLDER = Path(__file__).with_name("samples")
SECRETS = {"instanceSecret": "the secret of all samples", "rootPrefix": "the prefix of all samples"}
FIRST_BACKUP, FIRST_ARCHIVE = 1, 9  # the levels from which releases have these


def pack(folder, name, notes):
    """Zeros become holes: the log reserves its space, and an old map seems to have 1 TiB."""
    Path(folder, "notes.json").write_text(json.dumps(notes | {"made_at": time.time()}, indent=1))
    for path in Path(folder, "data").rglob("*"):
        if path.is_file() and not path.is_symlink():
            subprocess.run(["fallocate", "--dig-holes", path], check=True)
    names = [
        one for one in ("notes.json", "data", "backup", "archive") if Path(folder, one).exists()
    ]
    flags = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--exclude=run", "-Ixz -9e"]
    subprocess.run(
        ["tar", "-cf", FOLDER / f"{name}.tar.xz", *flags, *names], cwd=folder, check=True
    )


class Sample:
    """Unpacks a sample into a cluster that has not started. Its nodes have other ports. Their wall
    clocks continue where the sample ended, so that no lease or TTL has run out."""

    def __init__(self, name, cluster, monkeypatch):
        self.cluster, self.folder = cluster, Path(cluster.scratch.path)
        command = ["tar", "-xf", FOLDER / f"{name}.tar.xz", "--no-same-owner"]
        subprocess.run(command, cwd=self.folder, check=True)
        self.notes = json.loads((self.folder / "notes.json").read_text())
        offset = self.notes["made_at"] - time.time()
        monkeypatch.setenv("INSI_TEST_WALL_OFFSET_MS", str(int(offset * 1000)))
        cluster.rewrite(**SECRETS)

    def restore(self, source, flag="--restore"):
        """Starts the first node from "backup" or "archive" instead of its folder, and returns it."""
        node = self.cluster.nodes[0]
        wipe(node)
        if flag == "--rescue":
            self.cluster.rewrite(instanceSecret="that of a rescue node")
        run = run_insid(node, flag, str(self.folder / source), "--exit")
        assert run.returncode == 0, run.stderr
        self.cluster.start()
        return node
