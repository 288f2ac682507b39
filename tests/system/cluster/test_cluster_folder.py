"""The runbook's "New certificates" as printed, for three nodes that run from the files of
insid --new-cluster. Each machine is a folder, whose etc/ stands for /etc/insi."""

import copy
import re
import shutil
import signal
import ssl
import subprocess
import time
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from harness import binaries
from harness.archives import Archive, wait_archived
from harness.certificates import unpack_release
from harness.client import expect
from harness.manual import MACHINE, blocks
from harness.settings import PATIENT
from harness.wait import until
from harness.workload import Workload

HOSTS = ["db0.internal", "db1.internal", "db2.internal"]
ARCHIVER = "ops.internal"
DAY = 24 * 3600
RENEW, COPY, LOAD, SHOW = blocks("New certificates")[:4]
NEW_CA, RELOAD, _, SIGN = blocks("Replacing the CA")[:4]
NETWORK = """
scp() { cp "$1" "$MACHINES/${2%:}/"; }
ssh() ( cd "$MACHINES/$1"; shift; "$@" )
"""
OPENSSL_CA = """[ca]
default_ca = own
[own]
database = index.txt
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
copy_extensions = copy
policy = any
[any]
commonName = supplied
"""


class Site:
    """The operator's computer, `desk`, and the machines of a cluster that does not run yet."""

    def __init__(self, top, make_cluster):
        self.top, self.desk = top, top / "desk"
        self.desk.mkdir()
        unpack_release(self.desk)
        self.create("prod")
        self.clients_ca = shutil.copy(self.desk / "prod/ca.crt", top)
        files = {"cert": "etc/server.crt", "key": "etc/server.key", "ca": "etc/ca.crt"}
        self.cluster = make_cluster(3, tls=files, serverMustUseTLS=True, limits=PATIENT)
        values = copy.deepcopy(self.cluster.settings.values)
        files["ca"] = self.clients_ca  # for the test's clients
        for folder in *HOSTS, "archiver":
            (self.desk / "prod" / folder / "cluster.yaml").write_text(yaml.safe_dump(values))
            host = ARCHIVER if folder == "archiver" else folder
            shutil.copytree(self.desk / "prod" / folder, top / host / "etc")
        self.nodes = dict(zip(HOSTS, self.cluster.nodes))
        for host, node in self.nodes.items():
            node.folder, node.config_path = top / host, "etc/cluster.yaml"

    def create(self, folder):
        hosts = ["--hosts", ",".join(HOSTS), "--names", "localhost,127.0.0.1"]
        command = [binaries.INSID, "--new-cluster", self.desk / folder, *hosts]
        subprocess.run(command, check=True, capture_output=True)

    def paste(self, where, lines, host=HOSTS[0], status=0):
        """As in a terminal, which continues after a failure. host stands for the page's db0."""
        script = "\n".join(lines).replace("/etc/insi", "etc").replace(HOSTS[0], host)
        node = self.nodes.get(where)
        if node:
            script = script.replace("127.0.0.1:8443", f"127.0.0.1:{node.http_port}")
        variables = f"""PATH={binaries.BUILD}:$PATH MACHINES={self.top} CONFIG=etc/cluster.yaml
            NODE={node and node.id}; exec 2>&1"""
        run = subprocess.run(
            ["sh", "-c", variables + MACHINE + NETWORK + script],
            cwd=self.top / where,
            stdout=subprocess.PIPE,
            text=True,
            timeout=120,
            check=False,
        )
        assert run.returncode == status, f"{script}: {run.stdout}"
        return run.stdout

    def date(self, certificate, begin, end):
        """Signs a file of prod again, for the time between these seconds from now."""
        dates = [time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + s)) for s in (begin, end)]
        key = certificate.replace(".crt", ".key")
        self.paste(
            "desk",
            [
                f"set -e; touch index.txt; echo '{OPENSSL_CA}' >ca.cnf",
                f"openssl x509 -x509toreq -copy_extensions copy -in prod/{certificate} \\",
                f"    -key prod/{key} -out request",
                "openssl ca -batch -notext -config ca.cnf -cert prod/ca.crt -keyfile prod/ca.key \\",
                f"    -startdate {dates[0]} -enddate {dates[1]} -in request -out dated",
                f"mv dated prod/{certificate}",
            ],
        )

    def shown(self, host):
        return ssl.get_server_certificate(("127.0.0.1", self.nodes[host].http_port))

    def wait_loaded(self, host):
        wanted = (self.desk / "prod" / host / "server.crt").read_text()
        until(lambda: self.shown(host) == wanted, f"{host} has loaded it", pause=0.05)

    def renew(self):
        assert "reload" not in self.paste("desk", RENEW)
        for host in HOSTS:
            self.paste("desk", COPY, host)
            assert "warning" not in self.paste(host, LOAD)
            self.wait_loaded(host)
            assert str(time.gmtime(time.time() + 365 * DAY).tm_year) in self.paste(host, SHOW)

    def replace_the_ca(self):
        """Returns what the reloads print."""

        def trust(name):
            for host in *HOSTS, ARCHIVER:
                shutil.copy(self.desk / "prod" / name, self.top / host / "etc/ca.crt")
            Path(shutil.copy(self.desk / "prod" / name, self.top / "next")).rename(self.clients_ca)
            return "".join(self.paste(host, RELOAD) for host in HOSTS)

        self.paste("desk/prod", NEW_CA)
        printed = trust("both.crt")
        self.paste("desk/prod", SIGN)
        for host in HOSTS:
            self.paste("desk", COPY, host)
            printed += self.paste(host, LOAD) + self.paste(host, RELOAD)
            self.wait_loaded(host)
        for path in self.desk.glob("prod/*/ca.crt"):
            shutil.copy(self.desk / "prod/new-ca.crt", path)
        return printed + trust("new-ca.crt")

    def check_resolved(self):
        for host in *HOSTS, ARCHIVER:
            assert len(re.findall(r"(?m)^node\d +ready$", self.paste(host, ["insic ready"]))) == 3
        for node in self.cluster.nodes:
            with closing(node.root()) as client:
                expect(client.set("resolved", node.id), 200)


@pytest.fixture
def site(tmp_path, make_cluster):
    return Site(tmp_path, make_cluster)


def test_a_lost_folder_is_rebuilt_and_no_request_fails(site, monkeypatch):
    def secrets():
        paths = [*site.desk.glob("prod/*/cluster.yaml"), *site.desk.glob("prod/*/server.key")]
        return {path: path.read_bytes() for path in paths}

    site.cluster.start()
    lost = secrets()
    shutil.rmtree(site.desk / "prod")
    monkeypatch.chdir(site.top / ARCHIVER)
    archive = Archive(site.cluster, site.top / "archive")
    with archive.following():
        with Workload(site.cluster) as work:
            site.paste("desk", blocks("A lost folder")[0])
            assert "warning" not in site.replace_the_ca()
            for node in site.cluster.nodes:  # open connections would hide a wrong file
                node.restart_worker("raft", signal.SIGTERM)
                work.wait_progress()
            site.check_resolved()
            site.renew()  # a year later
            work.wait_progress()
        work.check_no_errors()
        work.check()
        for node in site.cluster.nodes:
            node.restart_worker("gateway", signal.SIGTERM)
        with closing(node.root()) as client:
            wait_archived(archive.folder, expect(client.set("last", "write"), 200).index)
    assert secrets() == lost


def test_a_wrong_renewal_shows_at_the_first_machine_and_harms_nobody(site):
    def refusal(file_of, status=2):
        shutil.copy(site.desk / file_of / "server.crt", site.top / host)
        printed = site.paste(host, LOAD, status=status)
        assert site.shown(host) == used
        return printed

    site.cluster.start()
    host, node = HOSTS[0], site.cluster.nodes[0]
    used = site.shown(host)
    site.create("other")
    assert "unable to get local issuer certificate" in refusal(f"other/{host}")
    site.date(f"{host}/server.crt", DAY, 367 * DAY)  # from a clock that is two days ahead
    assert "certificate is not yet valid" in refusal(f"prod/{host}")
    assert (site.top / host / "etc/server.crt").read_text() == used, "the node could restart"

    shutil.copy(site.top / host / "server.crt", site.top / host / "etc")  # without the check
    assert "check the clocks" in node.log.wait_for("certificate_not_loaded").fields["reason"]
    assert "tls.key does not match tls.cert" in refusal(f"prod/{HOSTS[1]}", status=1)
    site.renew()
    site.check_resolved()


@pytest.mark.parametrize("has_expired", ["certificates", "CA"])
def test_a_cluster_whose_certificates_have_expired_serves_again(site, has_expired):
    site.cluster.start()
    for host in HOSTS:
        site.date(f"{host}/server.crt", -365 * DAY, -60)
    if has_expired == "CA":
        site.paste("desk/prod", ["openssl x509 -in ca.crt -key ca.key -days -1 -out ca.crt"])
    for host, node in site.nodes.items():
        assert node.stop() == 0
        shutil.copy(site.desk / "prod" / host / "server.crt", site.top / host / "etc")
        shutil.copy(site.desk / "prod/ca.crt", site.top / host / "etc")
    for node in site.cluster.nodes:
        node.start(wait=False)
    for node in site.cluster.nodes:
        node.log.wait_for("peer_refused", node.started_at, fault="tls")

    if has_expired == "CA":
        assert "ca.crt has expired" in site.paste("desk", RENEW, status=1)
        assert "did not sign" not in site.replace_the_ca()
    else:
        site.renew()
    site.check_resolved()
