"""insid ctl: an operator's requests to a running node."""

import os
import re
import signal
import subprocess

import pytest

from harness import binaries
from harness.certificates import Authority
from harness.client import expect
from harness.clocks import Clock
from harness.wait import until
from harness.writers import Writers

DAY = 24 * 3600


def ctl(cluster, *arguments, **how):
    return subprocess.run(
        [binaries.INSID, "ctl", *arguments, "--config", cluster.config_path],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        text=True,
        timeout=60,
        check=False,
        **how,
    )


def table(text):
    """{process: (pid, state, restarts)} of a status."""
    rows = [line.split() for line in text.partition("\n\n")[0].splitlines()[2:]]
    return {name: (pid, state, int(restarts)) for name, pid, state, _, restarts in rows}


def test_status_shows_the_processes(cluster, node):
    run = ctl(cluster, "status")
    assert (run.returncode, run.stderr) == (0, "")
    assert re.match(
        rf"node0: pid {node.process.pid}, up \d+s\nPROCESS +PID +STATE +UPTIME +RESTARTS\n",
        run.stdout,
    )
    rows = table(run.stdout)
    assert set(rows) >= {"raft", "storage", "cacheq", "events", "gateway0"}
    for name in binaries.WORKERS:
        row = rows["gateway0" if name == "gateway" else name]
        assert row == (str(node.worker(name).pid), "ready", 0)


def load(cluster):
    """(title, value) of each column of the second table of a status."""
    titles, values = ctl(cluster, "status").stdout.split("\n\n")[1].splitlines()
    return list(zip(titles.split(), values.split()))


@pytest.mark.extra
def test_status_shows_how_busy_the_node_is(cluster, node):
    def without_lag():
        shown = load(cluster)
        return shown if shown[7][1] == "0" else None

    idle = until(without_lag, "all workers have applied the first entries")
    assert [title for title, _ in idle] == "READS/S P50 P99 WRITES/S P50 P99 MEMORY LAG".split()
    assert [value for _, value in idle[:6]] == ["0", "-", "-"] * 2
    assert re.fullmatch(r"\d+\.\dMiB", idle[6][1])
    client = cluster.tenant("tenant")

    def shows_both():
        expect(client.set("key", "value"), 200)
        expect(client.get("key"), 200)
        expect(client.pop("queue", wait=0.1, lease=0), 404)
        shown = load(cluster)
        return shown if shown[0][1] != "0" and shown[3][1] != "0" else None

    expect(client.queue_new("queue"), 200)
    busy = until(shows_both, "a status with reads and writes", 30)
    for _, latency in busy[1:3] + busy[4:6]:
        assert re.fullmatch(r"[\d.]+(us|ms|s)", latency), busy
    client.close()
    until(lambda: load(cluster)[:6] == idle[:6], "the node is idle again", 30, 0.2)


@pytest.mark.extra
def test_a_restart_of_each_worker_is_latency_to_clients(make_cluster):
    cluster = make_cluster(limits={"requestTimeout": "20s"}).start()
    node = cluster.nodes[0]
    client = cluster.tenant("tenant")
    with Writers(node.http_port, client.token) as writers:
        for name in ("raft", "storage", "cacheq", "events"):
            before = node.worker(name).pid
            run = ctl(cluster, "restart", name, "--as", "node0")
            assert (run.returncode, run.stdout, run.stderr) == (0, f"{name} restarted\n", "")
            assert node.worker(name).pid != before
            writers.wait_progress()
    writers.check_no_errors()
    writers.check(client)
    client.close()
    assert all(
        row[2] == 1
        for name, row in table(ctl(cluster, "status").stdout).items()
        if name != "gateway0"
    )


def test_gateways_restart_one_after_the_other_so_one_serves_always(make_cluster):
    cluster = make_cluster(gateway={"processes": 2}).start()
    node = cluster.nodes[0]
    client = cluster.tenant("tenant")
    client.close()
    with Writers(node.http_port, client.token, count=8) as writers:
        run = ctl(cluster, "restart", "gateway")
        assert (run.returncode, run.stdout) == (0, "gateway restarted\n")
        writers.wait_progress()
    writers.check_only_drops()
    rows = table(ctl(cluster, "status").stdout)
    assert (rows["gateway0"][2], rows["gateway1"][2]) == (1, 1)


def test_stop_stops_the_node_and_waits_for_its_end(cluster, node):
    client = node.root()
    expect(client.set("k", "v"), 200)
    client.close()
    run = ctl(cluster, "stop")
    assert (run.returncode, run.stdout, run.stderr) == (0, "stopped\n", "")
    assert node.log.so_far("node_stopped") and node.wait_exit() == 0
    assert node.shm_leftovers() == []
    run = ctl(cluster, "status", "--as", "node0")
    assert (run.returncode, run.stdout) == (1, "")
    assert run.stderr == "insid: node0 is not running on this machine\n"


def test_what_does_not_run_or_is_not_there_is_said_clearly(cluster, node):
    run = ctl(cluster, "restart", "frob")
    assert (run.returncode, run.stdout) == (1, "")
    assert run.stderr == (
        "insid: unknown worker 'frob'; the workers are: raft storage cacheq events gateway0\n"
    )
    run = ctl(cluster, "status", "--as", "nodeX")
    assert run.returncode == 2 and "has no node 'nodeX'; its nodes: node0" in run.stderr
    for wrong in (["frob"], [], ["restart"], ["status", "more"], ["status", "--host"]):
        run = ctl(cluster, *wrong)
        assert (run.returncode, run.stdout) == (2, ""), wrong
        assert "usage: insid ctl status|restart <worker>|stop" in run.stderr, wrong


def test_a_killed_node_leaves_a_socket_that_says_so(cluster, node):
    node.kill()
    run = ctl(cluster, "status")
    assert run.returncode == 1
    assert run.stderr == f"insid: no running node of {cluster.config_path} on this machine\n"
    node.start()
    assert ctl(cluster, "status").returncode == 0


def test_which_of_several_nodes_is_meant_must_be_said(make_cluster):
    cluster = make_cluster(3)
    cluster.nodes[0].start(wait=False)
    cluster.nodes[2].start(wait=False)
    for node in (cluster.nodes[0], cluster.nodes[2]):
        node.log.wait_for("child_ready", child="raft")
    run = ctl(cluster, "status")
    assert (run.returncode, run.stdout) == (2, "")
    assert run.stderr == (
        f"insid: several nodes of {cluster.config_path} are running here; choose one with --as: node0 node2\n"
    )
    assert ctl(cluster, "status", "--as", "node2").stdout.startswith("node2: pid ")
    assert ctl(cluster, "stop", "--as", "node0").returncode == 0
    assert ctl(cluster, "status").stdout.startswith("node2: pid ")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to be somebody else")
def test_strangers_are_kept_out(cluster, node, public_programs):
    """The socket's folder is private. Were it not, its mode would do, and then the peer's user."""
    path = os.path.join(node.data, "run", "control.sock")
    assert os.stat(path).st_mode & 0o777 == 0o600
    insid = f"{public_programs}/insid"
    run = ctl(cluster, "status", executable=insid, user=65534, env={"PATH": os.environ["PATH"]})
    assert run.returncode in (1, 2) and run.stdout == ""


def test_ctl_waits_for_a_worker_that_ends_slowly(cluster, node):
    """A stopped process cannot end when it is asked to: it is killed, and started anew."""
    node.worker("events").signal(signal.SIGSTOP)
    run = ctl(cluster, "restart", "events")
    assert (run.returncode, run.stdout) == (0, "events restarted\n")


def damage(cluster, how):
    """Writes the configuration with an error, as an editor may leave it."""
    with open(cluster.config_path, encoding="utf-8") as file:
        text = file.read()
    with open(cluster.config_path, "w", encoding="utf-8") as file:
        file.write(how(text))


DAMAGES = {
    "unknown key": lambda text: text + "\nfrob: 1\n",
    "open list": lambda text: text + "\nlimits: [\n",
    "open quote at the beginning": lambda text: 'rootPrefix: "x\n' + text,
    "tab": lambda text: "cache:\n\tmaxTTL: 1h\n" + text,
}


@pytest.mark.parametrize("how", DAMAGES)
def test_a_status_needs_no_valid_file_and_a_stop_does(cluster, node, how):
    damage(cluster, DAMAGES[how])
    run = ctl(cluster, "status")
    assert run.returncode == 0 and run.stdout.startswith(f"node0: pid {node.process.pid}, ")
    assert f"{cluster.config_path}:" in run.stderr
    run = ctl(cluster, "stop")
    assert (run.returncode, run.stdout) == (2, "")
    assert node.is_running()


def test_a_reload_is_answered_when_it_is_done_or_refused(cluster, node):
    cluster.rewrite(logging={"level": "debug"})
    run = ctl(cluster, "reload")
    assert (run.returncode, run.stdout) == (0, "configuration reloaded\n")
    cluster.settings.values["nodes"][node.id]["raftBinding"] = f"127.0.0.1:{cluster.ports.take()}"
    cluster.rewrite()
    run = ctl(cluster, "reload")
    note = "raftBinding: the new address takes effect at the next start of the node"
    assert (run.returncode, run.stdout) == (0, f"configuration reloaded\n{note}\n")
    node.log.wait_for("setting_deferred", changed="raftBinding")
    cluster.rewrite(gateway={"processes": 7})
    run = ctl(cluster, "reload")
    assert (run.returncode, run.stdout) == (1, "")
    assert run.stderr == (
        "insid: the configuration is refused, and the node keeps its old one:\n"
        "gateway.processes: this setting requires a restart of the node\n"
    )
    damage(cluster, DAMAGES["unknown key"])
    run = ctl(cluster, "reload")
    assert run.returncode == 2 and "frob: unknown key" in run.stderr
    cluster.allow("event=config_reload_refused")


def test_a_reload_never_trades_a_valid_certificate_for_a_doubtful_one(make_cluster, tmp_path):
    authority = Authority(str(tmp_path / "ca"))
    valid, expired = authority.sign(), authority.sign("old", days=-1)
    strange = Authority(str(tmp_path / "other"), "another CA").sign()
    cluster = make_cluster(1, tls=valid).start()
    cluster.allow("event=config_(reload_)?refused")
    for files, reason in (
        (expired, "tls.cert has expired"),
        (strange | {"ca": authority.path("ca.crt")}, "tls.ca did not sign tls.cert"),
        (valid | {"peers": expired}, "tls.peers.cert has expired"),
    ):
        cluster.rewrite(tls=files)
        run = ctl(cluster, "reload")
        assert run.returncode == 1 and reason in run.stderr and "warning" not in run.stderr
    assert cluster.nodes[0].log.lacks("config_reloaded")
    cluster.rewrite(tls=strange)
    assert ctl(cluster, "reload").stderr == ""


def test_a_reload_takes_any_certificate_in_place_of_a_doubtful_one(make_cluster, tmp_path):
    authority = Authority(str(tmp_path / "ca"))
    valid, expired = authority.sign(), authority.sign("old", days=-1)
    cluster = make_cluster(1, tls=valid | {"peers": expired}).start()
    cluster.rewrite(tls=valid | {"peers": authority.sign("other", days=-1)})
    run = ctl(cluster, "reload")
    assert (run.returncode, run.stdout) == (0, "configuration reloaded\n")
    assert re.fullmatch("insid: warning: tls.peers.cert has expired .*\n", run.stderr)


def test_a_certificate_that_expires_soon_is_told_until_it_is_renewed(make_cluster, tmp_path):
    authority = Authority(str(tmp_path / "ca"), days=200)
    cluster = make_cluster(1, tls=authority.sign(days=100))
    node = cluster.nodes[0]
    clock = Clock(cluster, node, ahead=85 * DAY)
    node.start()
    assert "expires" not in ctl(cluster, "status").stdout
    clock.set(87 * DAY)
    expires = node.log.wait_for("certificate_expires").fields["expires"]
    assert f"node0 has a certificate that expires at {expires}\n" in ctl(cluster, "status").stdout
    run = subprocess.run(
        [binaries.INSID, "--check-config", "--config", cluster.config_path],
        env={**os.environ, **node.environment},
        capture_output=True,
        text=True,
        check=True,
    )
    assert run.stderr == f"insid: note: a certificate expires at {expires}\n"
    authority.sign(days=1000)
    assert ctl(cluster, "reload").returncode == 0
    assert "expires" not in ctl(cluster, "status").stdout
    clock.set(190 * DAY)  # the CA's own end counts, too
    assert "expires" in ctl(cluster, "status").stdout
