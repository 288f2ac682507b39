"""insid --new-cluster and --renew-certs, and the setting checkHost. `make test-production` takes the
files to real machines and clients."""

import os
import re
import resource
import shutil
import signal
import ssl
import subprocess
import time
from pathlib import Path

import pytest
import yaml

from harness import binaries
from harness.certificates import Authority, unpack_release
from harness.manual import blocks
from harness.wait import until

HOSTS = ["db0.example.org", "10.0.0.2", "fd00::3"]
NODE_FILES = {"cluster.yaml", "ca.crt", "server.crt", "server.key", "node.env"}
RULES = ["alerts.yml", "unmonitored.yml"]
DAY = 24 * 3600


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def insid(*arguments, status=0, **how):
    """Returns what it prints to stderr."""
    run = subprocess.run(
        [binaries.INSID, *arguments], capture_output=True, text=True, timeout=60, check=False, **how
    )
    assert run.returncode == status, run.stdout + run.stderr
    return run.stderr


def create(hosts=HOSTS, *flags, folder="prod", **how):
    return insid("--new-cluster", folder, "--hosts", ",".join(hosts), *flags, **how)


def renew(*flags, **how):
    return insid("--renew-certs", "prod", *flags, **how)


def files(folder="prod"):
    found = (path for path in Path(folder).rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in found}


def changed(before):
    now = files()
    return {name for name in {*before, *now} if before.get(name) != now.get(name)}


def config(host):
    return yaml.safe_load(Path("prod", host, "cluster.yaml").read_text())


def edit(path, old, new):
    text = Path(path).read_text()
    assert old in text
    Path(path).write_text(text.replace(old, new))


def check(host, *flags, status=0):
    """--check-config, as if the host's folder were /etc/insi."""
    text = Path("prod", host, "cluster.yaml").read_text().replace("/etc/insi", f"prod/{host}")
    text = text.replace("/var/lib/insi", "data")
    return insid("--check-config", "--config", "-", *flags, input=text, status=status)


def x509(path, *flags):
    return subprocess.check_output(["openssl", "x509", "-noout", "-in", path, *flags], text=True)


def names(host):
    listed = x509(f"prod/{host}/server.crt", "-ext", "subjectAltName").splitlines()[1]
    return re.findall(r"(?:DNS|IP Address):([^,]+)", listed)


def days(path):
    """From now until the certificate's first and last moment."""
    dates = re.findall("=(.*)", x509(path, "-dates"))
    return [round((ssl.cert_time_to_seconds(date) - time.time()) / DAY) for date in dates]


def verify(host, ca="prod/ca.crt"):
    strict = ["openssl", "verify", "-x509_strict", "-purpose", "sslserver", "-CAfile", ca]
    subprocess.run([*strict, f"prod/{host}/server.crt"], check=True, capture_output=True)


def paste(lines, folder):
    subprocess.run(["sh", "-ec", "\n".join(lines)], cwd=folder, check=True, capture_output=True)


def assert_whole(hosts):
    expected = {f"{host}/{name}" for host in hosts for name in NODE_FILES}
    expected |= {"ca.crt", "ca.key", "archiver/cluster.yaml", "archiver/ca.crt"}
    assert files().keys() - {"prometheus.yml"} == expected
    assert len({text for name, text in files().items() if name.endswith("/cluster.yaml")}) == 1
    assert len(config("archiver")["nodes"]) == len(hosts)
    for number, host in enumerate(hosts):
        assert Path("prod", host, "node.env").read_text() == f"NODE=node{number}\n"
        assert check(host) == ""


# ---- a new cluster


def test_each_machine_gets_files_that_need_no_editing():
    assert "nothing can monitor" in create(HOSTS, "--names", "lb.example.org,10.0.0.2")
    assert_whole(HOSTS)
    for name in files():
        is_secret = name.endswith((".key", "cluster.yaml", "node.env"))
        assert Path("prod", name).stat().st_mode & 0o777 == (0o600 if is_secret else 0o644)
    keys = [text for name, text in files().items() if name.endswith(".key")]
    assert len(set(keys)) == 4

    settings = config("archiver")
    assert settings["serverMustUseTLS"] and settings["confine"] and settings["checkHost"]
    assert settings["history"] == {"maxAge": "48h", "maxBytes": "50GiB"}
    assert (settings["dataDir"], settings["defaultLeader"]) == ("/var/lib/insi", "node0")
    assert {node.pop("adminBinding") for node in settings["nodes"].values()} == {"127.0.0.1:8450"}
    assert settings["nodes"] == {
        "node0": {
            "raftBinding": "0.0.0.0:2222",
            "httpBinding": "0.0.0.0:8443",
            "raftAddress": "db0.example.org:2222",
            "httpAddress": "db0.example.org:8443",
            "clientDomain": "db0.example.org",
        },
        "node1": {"raftBinding": "10.0.0.2:2222", "httpBinding": "10.0.0.2:8443"},
        "node2": {"raftBinding": "[fd00::3]:2222", "httpBinding": "[fd00::3]:8443"},
    }

    assert names(HOSTS[0]) == ["db0.example.org", "lb.example.org", "10.0.0.2"]
    assert names(HOSTS[1]) == ["10.0.0.2", "lb.example.org"]
    assert days("prod/ca.crt") == [-1, 3650] and days("prod/fd00::3/server.crt") == [-1, 365]
    verify(HOSTS[2])
    create(folder="other")
    assert config("../other/archiver")["instanceSecret"] != settings["instanceSecret"]
    assert x509("other/ca.crt", "-subject") != x509("prod/ca.crt", "-subject")


def test_only_a_node_s_own_name_opens_its_metrics_on_all_addresses():
    printed = create(["db0", "db1", "fd00::3"], "--admin-hosts", "DB0,db1.private,fd00::3")
    assert re.findall(r"(\S+) serves its metrics without a token", printed) == ["db0"]
    bindings = [node["adminBinding"] for node in config("db0")["nodes"].values()]
    assert bindings == ["0.0.0.0:8450", "db1.private:8450", "[fd00::3]:8450"]
    prometheus = yaml.safe_load(Path("prod/prometheus.yml").read_text())
    assert [Path(path).name for path in prometheus["rule_files"]] == RULES
    (job,) = prometheus["scrape_configs"]
    targets = ["DB0:8450", "db1.private:8450", "[fd00::3]:8450"]
    assert job["job_name"] == "insi"
    assert job["static_configs"] == [{"targets": targets, "labels": {"cluster": "db0"}}]


def test_a_name_stays_text_and_an_even_number_gets_a_warning():
    hosts = ["null", "No", "1e3", ".".join(["a" * 63] * 4)[:253]]
    assert "4 nodes survive no more failures than 3" in create(hosts)
    assert_whole(hosts)
    assert [node["clientDomain"] for node in config("null")["nodes"].values()] == hosts
    assert [names(host) for host in hosts] == [[host] for host in hosts]


@pytest.mark.long
def test_the_largest_cluster_fits_and_takes_no_further_host():
    create([f"{'a' * 60}.{'b' * 60}.{'c' * 60}.{'d' * 60}.db{number}" for number in range(64)])
    before = files()
    assert "64" in renew("--hosts", "more", status=1) and not changed(before)


BAD_HOSTS = {
    "a,,b": "'' is empty",
    "a,b,A": "'A' is repeated",
    "::1,0::1": "'0::1' is repeated",
    "../a": "not a DNS name",
    "..": "before and after each dot",
    "a.": "before and after each dot",
    "a" * 64: "1 to 63 characters",
    "a." * 127 + "a": "more than 253",
    "db0:8443": "leave out any scheme, port",
    "[::1]": "brackets",
    "a, b": "' b' has a character other",
    'a"b': "has a character other",
    "${HOME}": "has a character other",
    "*.example.org": "has a character other",
    "db_0": "has a character other",
    "bücher": "has a character other",
    "a,b\nc": "item 2 has a control character",
    "-a": "begins or ends with '-'",
    "10.0.0.256": "not a valid IP address",
    "10.1": "not a valid IP address",
    "0x7f": "not a valid IP address",
    "0.0.0.0": "not the address of one machine",
    "::": "not the address of one machine",
    "Archiver": "needs the name 'archiver'",
    "ca.key": "needs the name 'ca.key'",
    ",".join(f"db{number}" for number in range(65)): "more than 64",
}
BAD_FLAGS = {
    "--new-cluster prod": "requires --hosts",
    "--new-cluster --hosts a": "unexpected argument",
    "--new-cluster --hosts=a --hosts=a": "must directly follow",
    "--new-cluster prod --hosts a --hosts b": "once each",
    "--new-cluster prod --hosts a,b --admin-hosts c": "one address for each host",
    "--new-cluster prod --hosts a --admin-hosts 0.0.0.0": "--admin-hosts: '0.0.0.0'",
    "--new-cluster prod --hosts a --names b/c": "--names: 'b/c'",
    "--new-cluster prod --hosts a --config c": "--config",
    "--new-cluster prod --hosts a --as node0": "choose one of",
    "--renew-certs prod --names a": "--names requires --new-cluster",
    "--renew-certs prod --admin-hosts a": "requires --hosts",
    "--hosts a": "require --new-cluster",
}


def test_bad_arguments_are_explained_and_write_nothing():
    for hosts, message in BAD_HOSTS.items():
        assert message in create([hosts], status=2), hosts
    for flags, message in BAD_FLAGS.items():
        assert message in insid(*flags.split(), status=2), flags
    assert os.listdir() == []


def test_only_an_empty_folder_is_used():
    create(folder=".")
    before = files(".")
    assert ". is not empty" in create(folder=".", status=1)
    assert "Not a directory" in create(folder="ca.crt", status=1)
    assert "cannot open prod" in renew(status=1)
    assert "has no folder of a host" in insid("--renew-certs", HOSTS[0], status=1)
    assert files(".") == before


# ---- interrupted runs


def at(failpoint, what="kill"):
    return {"env": os.environ | {"INSI_TEST_FAIL": f"{failpoint}:{what}:{failpoint}"}}


def test_a_run_that_cannot_write_leaves_nothing():
    def limit():
        resource.setrlimit(resource.RLIMIT_FSIZE, (2000, 2000))
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)

    assert "cannot write to prod: File too large" in create(status=1, preexec_fn=limit)
    assert os.listdir() == []
    create()
    before = files()
    renew("--hosts", "db3", status=1, preexec_fn=limit)
    assert not changed(before)


def test_ctrl_c_waits_for_all_files_and_a_second_run_is_refused_meanwhile():
    command = [binaries.INSID, "--new-cluster", "prod", "--hosts", ",".join(HOSTS)]
    with subprocess.Popen(command, **at("staging_added", "stop")) as first:
        try:
            state = Path(f"/proc/{first.pid}/stat")
            until(lambda: state.read_text().split()[2] == "T", "it has stopped")
            assert "another insid is writing" in create(status=1)
            first.send_signal(signal.SIGINT)
        finally:
            first.send_signal(signal.SIGCONT)
    assert first.returncode == -signal.SIGINT
    assert_whole(HOSTS)


def test_the_next_run_discards_or_completes_a_killed_one():
    create(status=-signal.SIGKILL, **at("staging_added"))
    assert os.listdir("prod") == [".insid-unfinished"]
    create(status=-signal.SIGKILL, **at("staging_moved"))
    assert "is now complete" in create(status=1)
    assert_whole(HOSTS)

    for failpoint in "staging_added", "staging_moved":
        os.unlink(failpoint)
        renew("--hosts", "db3", status=-signal.SIGKILL, **at(failpoint))
        renew()
        assert_whole(HOSTS if failpoint == "staging_added" else [*HOSTS, "db3"])


# ---- renewals and further hosts


def test_a_renewal_changes_only_the_certificates_and_keeps_their_keys_and_names():
    def described():
        return [(names(host), x509(f"prod/{host}/server.crt", "-pubkey")) for host in HOSTS]

    create(HOSTS, "--names", "lb.example.org,fd00::9")
    Path("prod/notes").mkdir()
    for flags in [], ["--hosts", "DB0.example.org,fd00:0::3"]:
        before, old = files(), described()
        assert renew(*flags) == ""
        assert changed(before) == {f"{host}/server.crt" for host in HOSTS}
        assert described() == old
    for host in HOSTS:
        verify(host)


def test_a_further_host_gets_a_folder_and_a_node_and_edited_lines_stay():
    create(HOSTS, "--names", "lb", "--admin-hosts", "a0,a1,a2")
    edit("prod/10.0.0.2/cluster.yaml", "maxBody: 8MiB", "maxBody: ${BODY:-9MiB}")
    edit("prod/10.0.0.2/cluster.yaml", "  node2:\n", "# my note\n\n  node2:\n")
    edit("prod/archiver/cluster.yaml", "\n  ", "\n     ")
    before = files()
    printed = renew("--hosts", f"{HOSTS[0]},db3", "--admin-hosts", "a0,a3")
    assert "4 nodes survive" in printed
    for folder in *HOSTS, "archiver":
        text = files()[f"{folder}/cluster.yaml"]
        assert re.sub(rb" +node3:\n( .*\n)+", b"", text) == before[f"{folder}/cluster.yaml"]
        assert config(folder)["nodes"] == config("db3")["nodes"]
    assert config("db3")["nodes"]["node3"]["adminBinding"] == "a3:8450"
    assert files()["db3/node.env"] == b"NODE=node3\n" and names("db3") == ["db3", "lb"]
    assert check("db3") == ""
    (job,) = yaml.safe_load(files()["prometheus.yml"])["scrape_configs"]
    assert sorted(job["static_configs"][0]["targets"]) == [f"a{n}:8450" for n in range(4)]
    assert not [name for name in changed(before) & before.keys() if re.search("key|ca|env", name)]

    before = files()
    renew("--hosts", "db3", "--admin-hosts", "a3")
    assert {Path(name).name for name in changed(before)} == {"server.crt"}


def test_a_further_host_gets_both_cas_of_a_replacement_and_all_secrets_stay_private():
    create(["db0", "db1"])
    create(["other"], folder="next")
    both = files()["ca.crt"] + files("next")["ca.crt"]
    for path in Path("prod").glob("*/ca.crt"):
        path.write_bytes(both)
    renew("--hosts", "db2")
    assert files()["db2/ca.crt"] == both
    for name in files():
        is_secret = name.endswith((".key", "cluster.yaml", "node.env"))
        assert Path("prod", name).stat().st_mode & 0o777 == (0o600 if is_secret else 0o644)


def test_a_moved_node_keeps_its_id_and_a_removed_one_s_is_not_used_again():
    create(["db0", "db1", "db2"])
    paths = list(Path("prod").glob("*/cluster.yaml"))
    edit("prod/db0/cluster.yaml", "db1", "moved")
    assert "make them agree" in renew("--hosts", "moved", status=1)
    for path in paths:
        path.write_text(
            re.sub(r"  node2:\n(    .*\n)+", "", path.read_text()).replace("db1", "moved")
        )
    assert "nothing can monitor" in renew("--hosts", "moved,new")
    assert (files()["moved/node.env"], files()["new/node.env"]) == (
        b"NODE=node1\n",
        b"NODE=node3\n",
    )
    assert list(config("new")["nodes"]) == ["node0", "node1", "node3"]


def test_a_moved_node_keeps_its_port_for_metrics_without_a_note():
    create(["db0", "db1"], "--admin-hosts", "a0,a1")
    for path in Path("prod").glob("*/cluster.yaml"):
        edit(path, "db1", "moved")
    assert "nothing can monitor" not in renew("--hosts", "moved")
    assert config("moved")["nodes"]["node1"]["adminBinding"] == "a1:8450"


def test_a_further_host_gets_the_ports_of_the_others_and_a_warning_if_it_is_unlike_them():
    def edit_all(old, new):
        for path in Path("prod").glob("*/cluster.yaml"):
            edit(path, old, new)

    def add(host, admin):
        printed = renew("--hosts", host, "--admin-hosts", admin)
        return re.findall(r"warning: node\d\.(\w+ is \S+), unlike", printed)

    create(["db0", "db1"], "--admin-hosts", "a0,a1")
    for old, new in (":2222", ":7000"), (".0:8443", ".0:8000"), (":8443", ":443"), (":8450", ":9"):
        edit_all(old, new)
    assert add("db2", "a2") == []
    assert config("db2")["nodes"]["node2"] == {
        "raftBinding": "0.0.0.0:7000",
        "httpBinding": "0.0.0.0:8000",
        "adminBinding": "a2:9",
        "raftAddress": "db2:7000",
        "httpAddress": "db2:443",
        "clientDomain": "db2",
    }
    assert '"a2:9"' in Path("prod/prometheus.yml").read_text()
    assert add("fd00::3", "a3") == ["httpAddress is [fd00::3]:8000"]

    shutil.rmtree("prod")
    create(["db0"], "--admin-hosts", "a0")
    edit_all("0.0.0.0:2222", "10.0.0.1:2222")
    assert add("db1", "a1") == ["raftBinding is 0.0.0.0:2222"]
    edit_all("a1:8450", "a1:8451")
    edit_all("a0:8450", "a0:8452")
    assert add("db2", "a2") == ["adminBinding is a2:8450"]


def test_copies_of_the_configuration_that_differ_get_a_warning():
    create(["db0", "db1", "db2"])
    for folder in "db2", "archiver":
        edit(f"prod/{folder}/cluster.yaml", "maxBody: 8MiB", "maxBody: 9MiB")
    for flags in [], ["--hosts", "db3"]:
        differing = re.findall(r"prod/(\w+)/cluster.yaml differs from prod/db0/", renew(*flags))
        assert differing == ["db2", "archiver"]
    for path in Path("prod").glob("*/cluster.yaml"):
        path.unlink()
    assert renew() == ""


@pytest.mark.parametrize("shared", ["prod/cluster.yaml", "prod/db1/cluster.yaml", "outside.yaml"])
def test_links_to_a_shared_file_of_the_folder_stay_and_others_get_a_warning(shared):
    create(["db0", "db1"])
    os.rename("prod/db1/cluster.yaml", shared)
    paths = [Path("prod", folder, "cluster.yaml") for folder in ("db0", "db1", "archiver")]
    links = [path for path in paths if path != Path(shared)]
    for link in links:
        link.unlink(missing_ok=True)
        link.symlink_to(os.path.relpath(shared, link.parent))
    printed = renew("--hosts", "db2")
    texts = {Path(path).read_text() for path in [*paths, "prod/db2/cluster.yaml"]}
    assert len(texts) == 1 and "node2" in config("db0")["nodes"]
    stays = shared.startswith("prod/")
    assert ("node2:" in Path(shared).read_text()) == stays
    assert Path(shared).stat().st_mode & 0o777 == 0o600
    for link in links:
        assert link.is_symlink() == stays and (f"{link} is a link" in printed) != stays


def test_a_folder_that_has_lost_its_modes_gets_a_warning():
    create()
    subprocess.run(["chmod", "-R", "go+rX", "prod"], check=True)
    assert "run: chmod 700 prod" in renew()
    os.chmod("prod", 0o700)
    assert renew() == ""


def test_an_appended_intermediate_stays_as_long_as_it_signs():
    def sign_with(name, *flags):
        for path in Path("prod").rglob("ca.crt"):
            shutil.copy(f"root/{name}.crt", path)
        shutil.copy(f"root/{name}.key", "prod/ca.key")
        return renew(*flags)

    def chain(host):
        return files()[f"{host}/server.crt"].partition(b"-----END CERTIFICATE-----\n")[2]

    create(["db0"])
    root = Authority("root")
    root.sign_authority("first")
    root.sign_authority("second")
    sign_with("first")
    with open("prod/db0/server.crt", "ab") as file:
        file.write(files("root")["first.crt"] + files("root")["ca.crt"])
    longer = "x509 -req -in first.csr -extfile extensions -CA ca.crt -CAkey ca.key -out first.crt"
    subprocess.run(["openssl", *longer.split()], cwd="root", check=True)
    assert "loses" not in sign_with("first", "--hosts", "db1")
    assert chain("db0") == chain("db1") == files("root")["first.crt"] + files("root")["ca.crt"]
    assert "db0/server.crt loses the appended" in sign_with("second")
    assert chain("db0") == b""


def test_the_manual_s_commands_work_beside_another_release():
    create(["db0.internal"], "--admin-hosts", "10.0.0.1")
    Path("insi-0.1.0/bin").mkdir(parents=True)
    Path("insi-0.1.0/bin/insid").touch(0o755)
    unpack_release(".")
    paste(blocks("New certificates")[0], ".")
    paste(blocks("Add a node", "operations/cluster.md")[0], ".")
    assert names("db3.internal") == ["db3.internal"]


def in_flow_style(path):
    Path(path).write_text(yaml.safe_dump(config("db1"), default_flow_style=True))


DAMAGE = {
    "cannot read prod/ca.key": lambda: os.unlink("prod/ca.key"),
    "is not the key of the CA": lambda: shutil.copy("prod/db0/server.key", "prod/ca.key"),
    "is not the certificate of a CA": lambda: shutil.copy("prod/db0/server.crt", "prod/ca.crt"),
    "lacks the CA of prod/ca.crt": lambda: Authority("prod"),
    "db1/server.crt has no certificate": lambda: Path("prod/db1/server.crt").write_text(""),
    "is not for the host": lambda: shutil.copytree("prod/db1", "prod/db1.old"),
    "nonsense: unknown key": lambda: edit("prod/db2/cluster.yaml", "\ncache:", "\nnonsense:"),
    "write its section into that file": lambda: in_flow_style("prod/db1/cluster.yaml"),
    "prod/db3 exists": lambda: os.mkdir("prod/db3"),
}


@pytest.mark.parametrize("message", DAMAGE)
def test_a_damaged_folder_is_explained_and_stays_as_it_is(message):
    create(["db0", "db1", "db2"])
    DAMAGE[message]()
    before = files()
    assert message in renew("--hosts", "db3", status=1)
    assert not changed(before)


def test_the_end_of_the_ca_is_reported():
    create(["db0"])
    for days_left, status, message in (100, 0, "expires in"), (-1, 1, "ca.crt has expired"):
        sign = ["openssl", "x509", "-in", "ca.crt", "-key", "ca.key", "-days", str(days_left)]
        subprocess.run([*sign, "-out", "db0/ca.crt"], cwd="prod", check=True)
        shutil.copy("prod/db0/ca.crt", "prod")
        assert message in renew(status=status)
        assert days("prod/db0/server.crt") == [-1, 100]  # the alert sees only this date


@pytest.mark.long
def test_the_runbook_replaces_the_ca_and_a_leaked_key_of_a_folder():
    create()
    unpack_release(".")
    new_ca, _, _, sign, *_ = blocks("Replacing the CA")
    leaked = x509(f"prod/{HOSTS[0]}/server.crt", "-pubkey")
    paste(blocks("A leaked TLS key", "operations/security.md")[0], f"prod/{HOSTS[0]}")
    paste([*new_ca, *sign], "prod")
    assert x509(f"prod/{HOSTS[0]}/server.crt", "-pubkey") != leaked
    for host in HOSTS:
        verify(host, "prod/new-ca.crt")
        assert check(host) == ""


# ---- checkHost. These addresses are reserved, so no machine has one.


def test_a_new_node_starts_only_on_its_own_host():
    create(["240.0.0.1", "localhost", "240.0.0.3"])
    assert check("localhost", "--as", "node1") == ""
    assert "has no node 'node3'" in check("localhost", "--as", "node3", status=2)
    wrong = "node0 belongs on 240.0.0.1, but this machine is localhost"
    assert wrong in check("240.0.0.1", "--as", "node0", status=2)

    path = "prod/240.0.0.1/cluster.yaml"
    edit(path, "/etc/insi", "prod/240.0.0.1")
    edit(path, "/var/lib/insi", "data")
    assert wrong in insid("--as", "node0", "--config", path, status=2)
    edit(path, '"localhost', '"240.0.0.2')  # DNS may still change, so the service tries again
    assert "that is not this machine" in insid("--as", "node0", "--config", path, status=1)
    assert "that is not this machine" in check("240.0.0.1", "--as", "node0", status=2)
    assert not Path("data").exists()

    Path("data/node0/log").mkdir(parents=True)
    assert "belongs on" not in check("240.0.0.1", "--as", "node0")
    edit(path, "checkHost: true", "checkHost: false")
    assert "belongs on" not in check("240.0.0.1", "--as", "node2")


def test_the_check_of_a_node_warns_of_each_binding_that_this_machine_lacks():
    def lacking(host, node):
        return re.findall(r"warning: .* its (\w+) has", check(host, "--as", node))

    admins = "240.0.1.1,240.0.1.2,240.0.1.3"
    create(["localhost", "240.0.0.2", "240.0.0.3"], "--admin-hosts", admins)
    assert lacking("localhost", "node0") == ["adminBinding"] and check("localhost") == ""
    edit("prod/localhost/cluster.yaml", "checkHost: true", "checkHost: false")
    assert lacking("localhost", "node2") == ["raftBinding", "httpBinding", "adminBinding"]


def test_nodes_on_one_machine_may_not_share_a_port_for_metrics():
    create(["127.0.0.1", "127.0.0.2", "127.0.0.3"])
    assert check("127.0.0.2") == ""
    edit("prod/127.0.0.2/cluster.yaml", "127.0.0.2:2222", "127.0.0.1:2223")
    edit("prod/127.0.0.2/cluster.yaml", "127.0.0.2:8450", "127.0.0.1:8450")
    assert "node1.adminBinding: is the same as" in check("127.0.0.2", status=2)
