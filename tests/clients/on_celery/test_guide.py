"""The examples of docs/guide/celery.md run as they are printed."""

import shlex
import sys
from pathlib import Path

from harness.node import Node
from harness.shell import Shell, scripts


def test_a_task_and_a_chord_in_a_bounded_queue(shared: Node, token: str, tmp_path: Path) -> None:
    app, call, later, callback, chord = scripts("guide/celery.md", "python")
    (tmp_path / "tasks.py").write_text(app + callback)
    with Shell(tmp_path, shared, token) as shell:
        shell.run(*scripts("guide/celery.md"))
        shell.start(f"exec {shlex.quote(sys.executable)} -m celery -A tasks worker --pool solo")
        assert shell.run(shlex.join([sys.executable, "-c", call + later + chord])) == "5\n12\n"
