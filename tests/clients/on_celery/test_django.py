"""examples/django, with the commands of its README."""

import json
import re
import shlex
import shutil
import urllib.request
from pathlib import Path

from harness import binaries
from harness.ports import Ports
from harness.wait import until

from .conftest import PATIENCE


def test_the_site_runs_under_gunicorn(db, start, tmp_path):
    site = shutil.copytree(Path(binaries.SOURCE, "examples/django"), tmp_path / "site")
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
    result = visit("/primes", b"below=1000")["result"]
    until(lambda: visit(result) == {"state": "SUCCESS", "primes": 168}, "it counts", PATIENCE, 0.1)
    until(lambda: visit("/")["last_tick"], "the periodic task runs", PATIENCE, 0.1)
    assert visit(result)["primes"] == 168
    ports.release()
