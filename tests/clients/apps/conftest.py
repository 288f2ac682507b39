"""An application on three nodes, with the settings that the guide gives for it.

Its system checks stay on, and its telemetry is off.
"""

import os
import re
from pathlib import Path

import insi
import pytest
import requests
from on_celery.conftest import start  # noqa: F401

from harness import binaries
from harness.ports import Ports
from harness.wait import until

GUIDE = Path(binaries.SOURCE, "docs/guide/applications.md").read_text()
PATIENCE = 600  # the migrations of a new database take minutes on a busy machine


class Site:
    def __init__(self, name, folder, cluster, start_program):
        self.folder, self.cluster, self.start_program = folder, cluster, start_program
        self.bin = Path(binaries.BUILD, "clients/apps", name, "bin")
        self.ports, self.programs = Ports(), []
        self.address = f"127.0.0.1:{self.ports.take()}"
        self.url = f"http://{self.address}"
        self.browser = requests.Session()
        self.browser.trust_env = False

        # The leader is first, so that it is also the node that the application talks to.
        self.leader = cluster.wait_leader()
        nodes = [self.leader, *cluster.followers(self.leader)]
        hosts = ";insi://".join(f"127.0.0.1:{node.http_port}/" for node in nodes)
        url = f"insi://:{cluster.create_key(name)}@{hosts}"
        self.db = insi.connect(url)

        introduction, *sections = GUIDE.split("\n## ")
        text = introduction + next(part for part in sections if part.lower().startswith(name))
        for file, code in re.findall(r"```python\n# (\S+)\n(.*?)```", text, re.DOTALL):
            (folder / file).write_text(code)
        self.variables = dict(
            re.findall(r"export (\w+)=(.*)", text.replace("$INSI_ENDPOINT", url))
        ) | {
            "INSI_ENDPOINT": url,
            "HOME": str(folder),
            "PATH": f"{self.bin}:{os.environ['PATH']}",
            "PYTHONPATH": str(folder),
            "PYTHONDONTWRITEBYTECODE": "",
            "PYTHONUNBUFFERED": "1",
            "SCARF_ANALYTICS": "false",
        }

    def start(self, *command):
        """Starts a script or module of the application, which must run until the test ends."""
        runner = [] if (self.bin / command[0]).exists() else ["python", "-m"]
        self.programs.append(
            self.start_program(*command, cwd=self.folder, runner=runner, **self.variables)
        )

    def run(self, *command):
        self.start(*command)
        program = self.programs.pop()
        assert program.process.wait(PATIENCE) == 0, command
        return program.log.read_text()

    def wait(self, condition, what):
        def holds():
            for program in self.programs:
                assert program.process.poll() is None, f"{program.log.name} has ended"
            try:
                return condition()
            except requests.ConnectionError:
                return False

        return until(holds, what, PATIENCE, 0.5)

    def request(self, method, path, **options):
        response = self.browser.request(method, self.url + path, timeout=PATIENCE, **options)
        assert response.ok, f"{path}: {response.status_code} {response.text[:2000]}"
        for cookie in self.browser.cookies:
            cookie.secure = False  # as browsers treat those of localhost
        return response

    def cached(self, prefix=""):
        return [entry.key for entry in self.db.cache.list(prefix)]


@pytest.fixture
def site(request, tmp_path, make_cluster):
    """The application that the test's file is named after."""
    cluster = make_cluster(3, raft={"electionTimeout": "3s"}).start()
    cluster.wait_voters()
    name = request.path.stem.removeprefix("test_")
    site = Site(name, tmp_path, cluster, request.getfixturevalue("start"))
    with site.db, site.browser:
        yield site
    site.ports.release()
