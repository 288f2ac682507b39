"""The examples of docs/guide/django.md and docs/guide/flask.md run as they are printed."""

import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.node import Node
from harness.shell import Shell, scripts

PYTHON = f"DJANGO_SETTINGS_MODULE=settings exec {shlex.quote(sys.executable)}"
WELCOME = """
import time
from mails import welcome

result = welcome.enqueue("ada@example.org")
while not result.is_finished:
    time.sleep(0.05)
    result.refresh()
print(result.return_value)
"""
LOGIN = """
from flask import session

app.get("/user")(lambda: session.pop("user"))
browser = app.test_client()
with browser.session_transaction() as new:
    new["user"] = "ada"
print(browser.get("/user").text)
"""


@pytest.fixture
def shell(shared: Node, token: str, tmp_path: Path) -> Iterator[Shell]:
    with Shell(tmp_path, shared, token) as made:
        yield made


def test_django(shell: Shell, tmp_path: Path) -> None:
    caches, price, options, lock, layers, tasks, mails = scripts("guide/django.md", "python")
    settings = ["INSTALLED_APPS = []", caches, options, layers, tasks]
    (tmp_path / "settings.py").write_text("\n".join(settings))
    (tmp_path / "mails.py").write_text(mails)
    (workers,) = scripts("guide/django.md")
    shell.start(workers.splitlines()[1].replace("python manage.py", f"{PYTHON} -m django"))
    printed = shell.run(f"{PYTHON} -c {shlex.quote(price + lock + WELCOME)}")
    assert printed == "20\n1\nwelcomed ada@example.org\n"


def test_flask(shell: Shell) -> None:
    site, sessions = scripts("guide/flask.md", "python")
    visit = shlex.quote(site + "print(app.test_client().get('/report').text)")
    assert shell.run(f"{PYTHON} -c {visit}") == "computing\n42 orders\n"
    assert shell.run(f"{PYTHON} -c {visit}") == "42 orders\n"
    assert shell.run(f"{PYTHON} -c {shlex.quote(site + sessions + LOGIN)}") == "ada\n"
