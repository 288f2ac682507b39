"""The examples of the README run as printed, one after the other."""

import os
import pathlib
import re
import signal
import threading

import pytest
from conftest import until

README = pathlib.Path(__file__).parent.parent / "README.md"


@pytest.fixture
def scope():
    """The examples need the root token."""


def test_the_examples_run(db, tmp_path, monkeypatch):
    def end_work():
        until(lambda: db.get("invoice:9") and signal.getsignal(signal.SIGTERM) != signal.SIG_DFL)
        os.kill(os.getpid(), signal.SIGTERM)

    monkeypatch.chdir(tmp_path)
    threading.Thread(target=end_work).start()
    names = {}
    for block in re.findall(
        r"^```python\n(.*?)^```$", README.read_text(), re.MULTILINE | re.DOTALL
    ):
        exec(block, names)  # noqa: S102
    names["db"].close()
    assert db.get("imported").value == "yes"
    assert names["CACHES"]
