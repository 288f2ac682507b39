"""Clusters whose nodes talk in TLS, with certificates that one authority signed."""

import os
import shutil
import signal
import ssl
import tempfile
import time

import pytest

from harness.certificates import Authority, read
from harness.client import expect
from harness.network import address
from harness.processes import cpu_seconds
from harness.wait import until
from harness.workload import Workload

ELECTION = 1.0  # raft.electionTimeout, the default


@pytest.fixture
def authority(tmp_path):
    return Authority(str(tmp_path / "ca"))


@pytest.fixture
def secure(make_three, authority):
    """(cluster, authority): three nodes, started."""
    return make_three(tls=authority.sign(), serverMustUseTLS=True), authority


@pytest.mark.extra
def test_the_leader_of_a_cluster_with_tls_is_killed(secure):
    cluster, _ = secure
    with Workload(cluster) as work:
        for kill in (lambda node: node.restart_worker("raft", signal.SIGKILL), restart):
            leader, begun = cluster.wait_leader(), time.monotonic()
            kill(leader)
            work.wait_progress()
            work.check_no_errors(cluster.followers(leader), begun)
    work.check()


def for_servers_alone(authority):
    """Many CAs issue no others."""
    return authority.sign(usage="serverAuth")


def signed_by_an_intermediate(authority):
    """The intermediate is tls.ca, without the CA that signed it."""
    intermediate = authority.sign_authority("intermediate")
    return authority.sign(issuer="intermediate") | {"ca": intermediate}


def apart_for_peers(authority):
    """Clients and nodes each have a CA of their own."""
    return authority.sign("public") | {"peers": Authority(authority.path("peers"), "peers' CA").sign()}


CERTIFICATES = [for_servers_alone, signed_by_an_intermediate, apart_for_peers]


@pytest.mark.varied
@pytest.mark.gate
@pytest.mark.parametrize("make", CERTIFICATES, ids=lambda make: make.__name__)
def test_nodes_accept_what_the_authority_has_signed(make_cluster, authority, make):
    tls = make(authority)
    cluster = make_cluster(3, tls=tls)
    cluster.start()
    cluster.wait_voters()
    for node in cluster.nodes:
        assert node.log.lacks("peer_refused")
        host, port = cluster.settings.values["nodes"][node.id]["raftBinding"].split(":")
        shown = ssl.get_server_certificate((host, int(port)))
        assert shown in read(tls.get("peers", tls)["cert"])


def restart(node):
    node.kill()
    node.start()


def test_a_leader_whose_links_stop_within_a_record_is_replaced(make_three, authority):
    """The others neither wait for the rest of the record nor burn their processor over it."""
    certificate = authority.sign(names=[f"IP:{address(number)}" for number in range(3)])
    cluster = make_three(proxies=True, tls=certificate)
    with Workload(cluster, count=1) as work:
        leader, begun = cluster.wait_leader(), time.monotonic()
        rest = cluster.followers(leader)
        links = [link for link in cluster.proxies.links() if cluster.number(leader) in link]
        cluster.proxies.set(links, tear=True)
        cluster.wait_leader(rest, other_than=leader)
        work.wait_progress(rest)
        rafts = [node.worker("raft") for node in cluster.nodes]
        before = [cpu_seconds(raft.pid) for raft in rafts]
        time.sleep(2 * ELECTION)
        used = [cpu_seconds(raft.pid) - was for raft, was in zip(rafts, before)]
        assert max(used) < ELECTION, f"a raft process is busy: {used}"
        cluster.proxies.clear()
        work.wait_progress()
        work.check_no_errors(rest, begun)
    work.check()


@pytest.mark.extra
def test_certificates_are_changed_while_nodes_run(secure):
    """SIGHUP: connections that are made from then on use the new ones; nobody's request fails."""
    cluster, authority = secure
    with Workload(cluster) as work:
        fresh = authority.sign("fresh")
        for name in ("cert", "key"):
            shutil.copy(fresh[name], cluster.settings.values["tls"][name])
        for node in cluster.nodes:
            position = node.log.size()
            node.process.send_signal(signal.SIGHUP)
            node.log.wait_for("config_reloaded", position)
        work.wait_progress()
        for node in cluster.nodes:
            node.restart_worker("raft", signal.SIGTERM)
            work.wait_progress()
    work.check_no_errors()
    work.check()


def mount(folder, files):
    """Publishes the files as Kubernetes does a Secret: behind a link that it swaps."""
    version = tempfile.mkdtemp(dir=folder)
    for name, path in files.items():
        shutil.copy(path, os.path.join(version, name))
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..data_tmp").symlink_to(version)
    (folder / "..data_tmp").rename(folder / "..data")
    return {name: str(folder / name) for name in files}


def shows(cluster, files):
    """Whether all nodes show this certificate, to clients and to peers."""
    nodes = cluster.settings.values["nodes"].values()
    bindings = [node[name].split(":") for node in nodes for name in ("httpBinding", "raftBinding")]
    shown = {ssl.get_server_certificate((host, int(port))) for host, port in bindings}
    return shown == {read(files["cert"])}


def test_a_renewal_is_loaded_unasked_but_a_staged_authority_is_not(make_three, authority, tmp_path):
    secret = tmp_path / "secret"
    secret.mkdir()
    cluster = make_three(tls=mount(secret, authority.sign()))
    cluster.rewrite(frob="not to be read")
    renewed = authority.sign("renewed")
    mount(secret, renewed)
    for node in cluster.nodes:
        for process in ("raft", "gateway0"):
            node.log.wait_for("config_reloaded", process=process)
    until(lambda: shows(cluster, renewed), "all nodes show the renewed certificate")

    staged = Authority(authority.path("next"), "next CA").sign()
    both = tmp_path / "both.crt"
    both.write_text(read(renewed["ca"]) + read(staged["ca"]))
    mount(secret, staged | {"ca": both})
    for node in cluster.nodes:
        assert "insid ctl reload" in node.log.wait_for("certificate_not_loaded").fields["reason"]
    follower = cluster.followers(cluster.wait_leader())[0]
    follower.restart_worker("raft", signal.SIGTERM)
    follower.wait_ready()
    assert shows(cluster, renewed)


def of_another_authority(authority):
    return Authority(authority.path("strange"), "another CA").sign(), "self-signed certificate"


def signed_by_a_node(authority):
    """The certificate of a node is not a CA."""
    return authority.sign("strange", issuer="node"), "invalid CA certificate"


def refusals(cluster, reason):
    """Each node logs only its first refusal, which may be that of the other side."""
    lines = [line for node in cluster.nodes for line in node.log.find("peer_refused", fault="tls")]
    return [line for line in lines if f"its certificate was refused: {reason}" in line.text]


@pytest.mark.varied
@pytest.mark.parametrize("make", [of_another_authority, signed_by_a_node])
def test_a_node_with_a_certificate_that_the_authority_did_not_sign_is_kept_out(
    make_cluster, authority, make
):
    cluster = make_cluster(3, tls=authority.sign())
    strange, reason = make(authority)
    stranger = cluster.nodes[2]
    path = cluster.scratch.file("stranger.yaml")
    ours = cluster.settings.values["tls"]
    cluster.settings.values["tls"] = ours | {"peers": strange}
    cluster.settings.write(path)
    cluster.settings.values["tls"] = ours
    os.chmod(path, 0o600)
    stranger.config_path = path
    for node in cluster.nodes:
        node.start(wait=False, found=node is cluster.nodes[0])
    pair = cluster.nodes[:2]
    for node in pair:
        node.wait_ready()
    with Workload(cluster, pair) as work:
        until(lambda: refusals(cluster, reason), "somebody refuses the certificate")
        refused = stranger.log.wait_for("peer_refused", fault="tls").fields["detail"]
        assert refused.startswith(("it refused the connection: ", "its certificate was refused: "))
        work.wait_progress(each=20)
        members = cluster.status(pair[0])["members"]
        assert {member["id"] for member in members} == {node.id for node in pair}
        client = stranger.client()
        expect(client.call("GET", "/readyz"), 503)
        client.close()
    work.check_no_errors()
    work.check(pair)


@pytest.mark.long
@pytest.mark.timing  # the nodes must meet before they log their first line
def test_refused_certificates_are_no_reason_for_a_new_cluster(secure, tmp_path):
    cluster, _ = secure
    for node in cluster.nodes:
        assert node.stop() == 0
    ours = cluster.settings.values["tls"]
    strange = Authority(str(tmp_path / "other"), "another CA").sign()
    for node, peers in zip(cluster.nodes, (strange, ours)):
        cluster.settings.values["tls"] = ours | {"peers": peers}
        node.config_path = cluster.scratch.file(f"{node.id}.yaml")
        cluster.settings.write(node.config_path)
        os.chmod(node.config_path, 0o600)
        node.start(wait=False)
    for node in cluster.nodes[:2]:
        reason = node.log.wait_for("majority_lost", timeout=60).fields["reason"]
        assert "peer_refused" in reason
        assert "--found-anew" not in reason
