"""examples/django, with the commands of its README and the settings of the main README."""

import json
import re
import runpy
import shlex
import shutil
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from harness import binaries
from harness.ports import Ports
from harness.shell import scripts
from harness.wait import until

from .conftest import PATIENCE

SITE = Path(binaries.SOURCE, "examples/django")


def test_the_readme_has_the_settings_that_the_site_runs_with(monkeypatch, tmp_path):
    def insi_settings(path):
        settings = runpy.run_path(path).items()
        return {name: value for name, value in settings if name.isupper() and "insi" in str(value)}

    monkeypatch.setenv("DJANGO_SECRET_KEY", "test")
    (shown,) = scripts("../README.md", "py")
    (tmp_path / "settings.py").write_text(shown)
    assert insi_settings(tmp_path / "settings.py") == insi_settings(SITE / "mysite/settings.py")


def test_the_site_runs_under_gunicorn(db, start, tmp_path):
    site = shutil.copytree(SITE, tmp_path / "site")
    ports = Ports()
    address = f"127.0.0.1:{ports.take()}"
    readme = (site / "README.md").read_text().replace("127.0.0.1:8000", address)
    gunicorn, _ = (
        start(*shlex.split(command), cwd=site, DJANGO_SECRET_KEY="test", HOME=str(tmp_path))
        for command in re.findall(r"^((?:gunicorn|celery) .*) &$", readme, re.MULTILINE)
    )
    gunicorn.wait_for("Listening")
    browser = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor()
    )

    def visit(path, data=None):
        with browser.open(f"http://{address}{path}", data, PATIENCE) as response:
            return json.load(response)

    assert [visit("/")["visits"] for _ in range(3)] == [1, 2, 3]
    for data, status in (b"below=1000000", 400), (b"below=-1", 400), (None, 405):
        with pytest.raises(urllib.error.HTTPError, match=str(status)):
            visit("/primes", data)
    result = visit("/primes", b"below=1000")["result"]
    until(lambda: visit(result) == {"state": "SUCCESS", "primes": 168}, "it counts", PATIENCE, 0.1)
    until(lambda: visit("/")["last_tick"], "the periodic task runs", PATIENCE, 0.1)
    assert visit(result)["primes"] == 168
    ports.release()
