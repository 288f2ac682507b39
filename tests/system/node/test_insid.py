"""insid before its first worker runs: what it says about a configuration, and a stop that comes
early."""

import fcntl
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess

import pytest

from harness import binaries, maps
from harness.certificates import Authority, paste_recipe, read
from harness.client import expect
from harness.wait import until


def check_config(cluster):
    command = [binaries.INSID, "--check-config", "--config", cluster.config_path]
    return subprocess.run(command, text=True, capture_output=True, timeout=30)


def test_check_config_looks_at_the_certificates(make_cluster, tmp_path):
    files = Authority(str(tmp_path / "ca")).sign()
    cluster = make_cluster(3, tls=files)
    run = check_config(cluster)
    assert (run.returncode, run.stderr) == (0, "")
    os.unlink(files["key"])
    run = check_config(cluster)
    assert (run.returncode, run.stdout) == (2, "")
    assert f"tls.key: cannot read {files['key']}: No such file or directory" in run.stderr


def openssl(*arguments):
    subprocess.run(["openssl", *arguments], check=True, capture_output=True)


def foreign_key(files, authority):
    files["key"] = authority.sign("other")["key"]
    return f"tls.key does not match tls.cert ({files['key']}, {files['cert']})"


def locked_key(files, authority):
    locked = authority.path("locked.key")
    openssl("pkey", "-in", files["key"], "-aes256", "-passout", "pass:x", "-out", locked)
    files["key"] = locked
    return f"tls.key has a passphrase ({locked}); remove it with: openssl pkey "


def certificate_in_der(files, authority):
    der = authority.path("node.der")
    openssl("x509", "-in", files["cert"], "-outform", "DER", "-out", der)
    files["cert"] = der
    return f"tls.cert is in DER format, not PEM ({der}); convert it with: openssl x509 "


def key_in_der(files, authority):
    der = authority.path("key.der")
    openssl("pkey", "-in", files["key"], "-outform", "DER", "-out", der)
    files["key"] = der
    return f"tls.key is in DER format, not PEM ({der}); convert it with: openssl pkey "


def authority_first(files, authority):
    chain = authority.path("chain.crt")
    with open(chain, "w", encoding="ascii") as file:
        file.write(read(files["ca"]) + read(files["cert"]))
    files["cert"] = chain
    return f"tls.cert has the wrong order ({chain}); the certificate of the node must come first"


def no_authority(files, _):
    files["ca"] = files["key"]
    return f"tls.ca contains no certificate ({files['key']})"


FAULTS = [
    foreign_key,
    locked_key,
    certificate_in_der,
    key_in_der,
    authority_first,
    no_authority,
]


@pytest.mark.varied
@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.__name__)
@pytest.mark.parametrize("section", ["tls", "tls.peers"])
def test_a_certificate_that_cannot_be_used_is_named_before_any_worker_starts(
    make_cluster, tmp_path, fault, section
):
    authority = Authority(str(tmp_path / "ca"))
    files = authority.sign()
    message = fault(files, authority).replace("tls.", section + ".")
    tls = files if section == "tls" else authority.sign("good") | {"peers": files}
    cluster = make_cluster(1, tls=tls)
    run = check_config(cluster)
    assert (run.returncode, run.stdout) == (2, "")
    assert run.stderr.startswith(f"insid: {cluster.config_path}: {message}")
    node = cluster.nodes[0]
    node.start(wait=False)
    assert node.wait_exit() == 2
    assert not os.path.exists(node.data)


def test_a_certificate_that_has_expired_is_a_warning_because_clocks_may_be_wrong(
    make_cluster, tmp_path
):
    cluster = make_cluster(1, tls=Authority(str(tmp_path / "ca")).sign(days=-1))
    run = check_config(cluster)
    assert run.returncode == 0
    assert "warning: tls.cert has expired" in run.stderr


@pytest.mark.extra
def test_the_recipe_for_a_private_ca_works_when_pasted(make_cluster, tmp_path):
    cluster = make_cluster(3, tls=paste_recipe(tmp_path))
    run = check_config(cluster)
    assert (run.returncode, run.stderr) == (0, "")
    cluster.start()
    cluster.wait_voters()
    context = ssl.create_default_context(cafile=tmp_path / "ca.crt")
    context.verify_flags |= ssl.VERIFY_X509_STRICT  # the default since Python 3.13
    with socket.create_connection(("127.0.0.1", cluster.nodes[0].http_port), 10) as plain:
        context.wrap_socket(plain, server_hostname="localhost").close()


def shown_certificates(cluster, node):
    """What clients and other nodes see."""
    bindings = cluster.settings.values["nodes"][node.id]
    for name in ("httpBinding", "raftBinding"):
        host, port = bindings[name].split(":")
        yield ssl.get_server_certificate((host, int(port)))


def expect_certificates(cluster, node, *files):
    for worker in ("gateway", "raft"):
        node.restart_worker(worker, signal.SIGKILL)
    node.wait_ready()
    assert list(shown_certificates(cluster, node)) == list(files)


@pytest.mark.extra
def test_workers_that_restart_use_the_certificates_that_insid_has_accepted(make_cluster, tmp_path):
    authority, private = (Authority(str(tmp_path / name)) for name in ("ca", "private"))
    clients, peers = authority.sign(), private.sign()
    cluster = make_cluster(1, tls=clients | {"peers": peers})
    node = cluster.nodes[0]
    node.start()
    old = [read(files["cert"]) for files in (clients, peers)]
    for files in (clients, peers):
        shutil.copy(authority.sign("other")["key"], files["key"])
    node.process.send_signal(signal.SIGHUP)
    node.log.wait_for("config_reload_refused", changed="tls")
    refused = node.log.wait_for("config_refused")
    assert refused.fields["reason"].startswith("tls.key does not match tls.cert")
    expect_certificates(cluster, node, *old)

    fresh = [read(files["cert"]) for files in (authority.sign(), private.sign())]
    node.process.send_signal(signal.SIGHUP)
    node.log.wait_for("config_reloaded", process="supervisor")
    for files in (clients, peers):
        os.unlink(files["cert"])
        os.unlink(files["key"])
    expect_certificates(cluster, node, *fresh)
    cluster.allow("config_reload_refused", "config_refused")


@pytest.mark.parametrize(
    "limit, message",
    [
        ("--as=8000000000", "the address space of a process is limited to 7629 MiB"),
        ("--fsize=8000000000", "the size of a file is limited to 7629 MiB"),
    ],
)
def test_a_limit_that_no_map_fits_ends_the_start_and_is_named(make_cluster, limit, message):
    if limit.startswith("--as") and binaries.sanitized():
        pytest.skip("AddressSanitizer needs terabytes of address space")
    node = make_cluster().nodes[0]
    node.prefix = ["prlimit", limit]
    node.start(wait=False)
    assert node.wait_exit() == 1
    assert message in node.log.text()
    assert node.log.lacks("child_started")


def block_values(node):
    """The storage worker cannot open its map, whoever runs it. Returns what puts it back."""
    values = maps.folder(node)
    aside = f"{values}.aside"
    os.rename(values, aside)
    with open(values, "w", encoding="ascii"):
        pass

    def put_back():
        os.unlink(values)
        os.rename(aside, values)

    return put_back


def test_a_worker_that_cannot_start_is_named_to_operators_and_clients(make_cluster):
    cluster = make_cluster()
    node = cluster.nodes[0]
    node.start()
    client = node.root()
    node.wait_started()
    expect(client.set("a", "before"), 200)
    cluster.wait_equal()  # reads would wait for storage to pass an entry of the node's start
    put_back = block_values(node)
    node.signal_worker("storage", signal.SIGKILL)
    cause = "the storage process of this node cannot start; its log says why"
    until(lambda: client.call("GET", "/readyz").json.get("message") == cause, "503 of /readyz")
    expect(client.get("a"), 200)
    refused = expect(client.set("a", "after"), 503, "NO_LEADER")
    assert refused.json["message"] == f"{cause}; nothing was written"
    command = [binaries.INSID, "ctl", "status", "--config", cluster.config_path]
    line = re.compile(r'^storage does not start: map_.*error="Not a directory"', re.M)
    until(  # not while the next attempt starts
        lambda: line.search(subprocess.check_output(command, text=True, timeout=30)),
        "the status names the cause",
    )
    put_back()
    node.wait_ready()
    expect(client.set("a", "after"), 200)
    client.close()
    cluster.allow("process=storage event=map_")


@pytest.mark.extra
def test_a_worker_that_never_starts_ends_the_node_with_its_cause(make_cluster):
    cluster = make_cluster()
    node = cluster.nodes[0]
    node.start()
    node.stop()
    identity = os.path.join(node.data, "log", "identity")
    os.rename(identity, identity + ".aside")
    os.mkdir(identity)
    node.start(wait=False)
    assert node.wait_exit(30) == 1
    gave_up = node.log.wait_for("child_gave_up", child="raft")
    assert "Is a directory" in gave_up.fields["reason"]
    os.rmdir(identity)
    os.rename(identity + ".aside", identity)
    node.start()
    cluster.allow("process=raft event=(log_refused|raft_failed)", "event=child_gave_up")


def test_a_node_that_waits_for_old_workers_is_stopped_in_order(make_cluster):
    cluster = make_cluster()
    node = cluster.nodes[0]
    os.makedirs(node.data)
    with open(os.path.join(node.data, "lock.workers"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        node.start(wait=False)
        until(lambda: own_pid_in(os.path.join(node.data, "lock"), node), "the node's own lock")
        node.process.send_signal(signal.SIGTERM)
        assert node.wait_exit(5) == 0
    assert node.shm_leftovers() == []
    node.start()


def own_pid_in(path, node):
    """insid writes its pid into its lock, then waits for the workers' lock."""
    try:
        with open(path) as file:
            return file.read() == f"{node.process.pid}\n"
    except FileNotFoundError:
        return False
