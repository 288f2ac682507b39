"""make dist: its package and its tarball run the READMEs' programs, insic test and work --post."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from harness import binaries
from harness.machine import make
from harness.shell import scripts
from system.install.test_package import SERVES, machine  # noqa: F401 - a fixture

VERSION = re.search(r'INSI_VERSION "(.*)"', Path(binaries.SOURCE, "base/version.h").read_text())[1]
SERVERS = {
    "package": "dpkg -i dist/insi_*.deb",
    "tarball": """tar -xzf dist/insi-*-linux-*.tar.gz -C /opt && ln -s /opt/insi-* /opt/insi &&
        ln -s /opt/insi/bin/* /usr/local/bin && /opt/insi/libexec/insi/setup &&
        /opt/insi/share/insi/insi.init start""",
}
# Each program gets an API key, and so data, of its own.
CONNECT = """export INSI_ENDPOINT=http://127.0.0.1:8443 PYTHONUNBUFFERED=1
    export INSI_API_KEY=$(insic --root api add {} | sed -n 's/^API Key: *//p'); cd /project;"""
SALE = """venv/bin/python sale.py >billed &
    until [ -s billed ]; do kill -0 $! || exit; sleep 0.05; done; kill $!; wait $! && cat billed"""
# The smallest route of `insic work --post`. It prints its port.
ROUTE = """import http.server, json, os

class Route(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        job = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.headers["Authorization"] != "Bearer " + os.environ["INSI_POST_SECRET"]:
            return self.send_error(401)
        bill = {"call": "/append", "key": "billed", "value": job.get("value")}
        reply = {"outcome": "ready"} if "probe" in job else {"outcome": "done", "do": [bill]}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(reply).encode())

server = http.server.HTTPServer(("127.0.0.1", 0), Route)
print(server.server_port)
server.serve_forever()
"""
POST = """export INSI_POST_SECRET=0123456789abcdef; venv/bin/python route.py >port 2>/dev/null &
    until [ -s port ]; do kill -0 $! || exit; sleep 0.05; done
    { insic queue new orders && insic queue push orders 'order 9'; } >/dev/null &&
    insic work orders --burst --post http://127.0.0.1:$(cat port)/jobs; kill $!; insic get billed"""

pytestmark = pytest.mark.timeout(900)


def run(script, folder):
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    folder = tmp_path_factory.mktemp("dist")
    make("dist", f"DIST={folder}")
    return folder


@pytest.fixture(scope="module")
def project(dist, tmp_path_factory):
    """The three programs, with the libraries installed as the manual says."""
    folder = tmp_path_factory.mktemp("project")
    shutil.copytree(dist, folder, dirs_exist_ok=True)
    (folder / "sale.py").write_text(*scripts("../README.md", "python"))
    (folder / "first.mjs").write_text(scripts("../clients/js/README.md", "ts")[0])
    (folder / "main.go").write_text(scripts("../clients/go/README.md", "go")[0])
    (folder / "route.py").write_text(ROUTE)
    (folder / "package.json").write_text("{}")
    manual = Path(binaries.SOURCE, "docs/operations/install.md").read_text()
    pip, npm, tar = re.findall(r"(?m)^\| (?:Python|TypeScript|Go) \| `(.*?)`", manual)

    run(f"python3 -m venv venv; . venv/bin/activate; {pip}", folder)
    assert "script" not in run(f"{npm} --no-audit", folder)
    replace = scripts("../clients/go/README.md")[0]
    replace = replace.replace("/path/to/insi/clients/go", f"./insi-go-{VERSION}")
    run(f"{tar}; go mod init example/hello; {replace}go build -buildvcs=false", folder)
    return folder


def test_each_file_has_its_version_and_a_checksum(dist):
    version = run("packaging/deb/version.sh", binaries.SOURCE).strip()
    assert run("dpkg-deb --field insi_*.deb Version", dist).strip() == version
    checked = run("sha256sum --check SHA256SUMS", dist).replace(": OK", "").split()
    assert len(checked) == 5 and all(VERSION in name for name in checked)
    assert {*checked, "SHA256SUMS"} == {path.name for path in dist.iterdir()}


def test_a_failed_npm_pack_leaves_the_sources_unchanged(tmp_path):
    library = Path(binaries.SOURCE, "clients/js")
    ignored = shutil.ignore_patterns("node_modules", "dist")
    copy = shutil.copytree(library, tmp_path / "js", ignore=ignored)
    (copy / "node_modules").symlink_to(library / "node_modules")
    (copy / f"insi-{VERSION}.tgz").mkdir()  # so that it fails at its last step
    assert "EISDIR" in run("! npm pack", copy)
    assert (copy / "package.json").read_text() == (library / "package.json").read_text()


@pytest.mark.parametrize("server", SERVERS)
def test_the_programs_of_the_readmes_run(machine, dist, project, server):  # noqa: F811
    shutil.copytree(dist, f"{machine.root}/dist")
    shutil.copytree(project, f"{machine.root}/project", symlinks=True)
    machine.run(f"{SERVERS[server]} && {SERVES}")

    assert machine.run(CONNECT.format("python") + SALE) == "billing {'id': 9, 'total': 20}\n"
    printed = machine.run(f"{CONNECT.format('js')} {shutil.which('node')} first.mjs")
    assert printed == "hello\n99n\ninvoice for 2 apples\n"
    assert machine.run(f"{CONNECT.format('go')} ./hello") == "hello\n"

    assert machine.run(CONNECT.format("route") + POST) == "order 9\n"
    # The key is new on the test's node, and stays missing on the one that the variables name.
    tested = "runuser -u nobody -- insic test -- insic setnx seat taken && insic setnx seat free"
    assert machine.run(CONNECT.format("tests") + tested) == "OK\nOK\n"
