"""The services of compose.yaml, with the arguments, files and volumes that it gives them. The tests
play Compose: a name resolves only while its container runs."""

import re
import shutil
import socket
from pathlib import Path

import pytest
import yaml

from harness.archives import wait_archived
from harness.client import Client, expect
from harness.load import SteadyWrites
from harness.name_server import NameServer
from harness.network import HUB, address
from harness.rescue import HISTORY, undo_keys_script
from harness.wait import until

TOP = Path(__file__).parents[2]
COMPOSE = yaml.safe_load((TOP / "compose.yaml").read_text())
NODES = ["node0", "node1", "node2"]
PLAYED = {"command", "configs", "depends_on", "hostname", "ports", "shm_size", "volumes"}
ALWAYS = {"read_only": True, "cap_drop": ["ALL"], "security_opt": ["no-new-privileges:true"]}
LEFT_TO_COMPOSE = {"image", "build", "pull_policy", "restart", "stop_grace_period"}
OF_ONE = {
    "secrets": {"healthcheck", "network_mode"},
    "archive": {"healthcheck", "profiles", "entrypoint"},
}


class Project:
    def __init__(self, image, make_container, network, folder):
        self.image, self.make_container, self.network = image, make_container, network
        self.folder = folder
        self.server = NameServer(network.hub.socket(socket.SOCK_DGRAM), HUB)
        (folder / "resolv.conf").write_text(f"nameserver {HUB}\n")
        (folder / "resolv.conf").chmod(0o644)
        self.containers = {}
        self.configs = {name: TOP / config["file"] for name, config in COMPOSE["configs"].items()}

    def start(self, name, place, **changes):
        """A new container of the service, at that address of the network."""
        service = COMPOSE["services"][name] | changes
        for needed, how in service.get("depends_on", {}).items():
            assert how == {"condition": "service_completed_successfully"}
            assert self.containers[needed].wait() == 0
        mounts, read_only = {}, {"/etc/resolv.conf": self.folder / "resolv.conf"}
        for volume in service["volumes"]:
            source, target, *mode = volume.split(":")
            if not (self.folder / source).exists():
                self.image.new_volume(self.folder / source, target)
            (read_only if mode == ["ro"] else mounts)[target] = self.folder / source
        for config in service.get("configs", []):
            read_only[config["target"]] = self.configs[config["source"]]
        options = {"args": service["command"], "mounts": mounts, "read_only": read_only}
        options["command"] = service.get("entrypoint")
        if "shm_size" in service:
            options["shm_bytes"] = int(service["shm_size"].removesuffix("gb")) << 30
        self.server.names[name] = address(place)
        container = self.make_container(
            service.get("hostname", name), self.network.nodes[place], **options
        )
        self.containers[name] = container.start()

    def stop(self, name):
        assert self.containers[name].stop() == 0
        del self.server.names[name]

    def up(self, places):
        self.start("secrets", 0)
        for name, place in zip(NODES, places, strict=True):
            self.start(name, place)
        for name in NODES:
            self.containers[name].wait_healthy()

    def client(self, name, token):
        (ports,) = COMPOSE["services"][name]["ports"]
        host, port = self.server.names[name], int(ports.rsplit(":", 1)[1])
        return Client(port, token, host=host, connect=self.network.connect)

    def secrets(self):
        return sorted(path.read_text() for path in (self.folder / "secrets").iterdir())


@pytest.fixture
def project(image, make_container, make_network, tmp_path):
    made = Project(image, make_container, make_network(4), tmp_path)
    yield made
    made.server.close()


def test_the_file_has_nothing_that_these_tests_overlook():
    assert list(COMPOSE["services"]) == ["secrets", *NODES, "archive"]
    for name, service in COMPOSE["services"].items():
        known = PLAYED | LEFT_TO_COMPOSE | OF_ONE.get(name, set())
        assert {key: value for key, value in service.items() if key not in known} == ALWAYS


def test_three_nodes_keep_data_and_secrets_when_all_return_at_other_addresses(project):
    project.up([0, 1, 2])
    secrets = project.secrets()
    assert len(set(secrets)) == 2
    added = project.containers["node0"].exec("insic", "--root", "api", "add", "demo")
    token = re.search(r"insi_\S+", added.stdout)[0]
    for name in NODES:
        expect(project.client(name, token).set(name, "written"), 200)
        assert project.containers[name].log.lacks("secret_closed")
    for container in project.containers.values():
        assert not container.log.secrets(secrets)
    for name in NODES:
        project.stop(name)

    project.up([1, 2, 0])
    assert project.secrets() == secrets
    for name in NODES:
        assert project.client(name, token).iterate_all() == NODES


def test_the_archive_restores_the_cluster(project):
    project.up([0, 1, 2])
    project.start("archive", 3)
    archive = project.folder / "archive/first"
    until(lambda: any(archive.glob("*.backup")), "the first backup", 60)
    added = project.containers["node0"].exec("insic", "--root", "api", "add", "demo")
    token = re.search(r"insi_\S+", added.stdout)[0]
    written = expect(project.client("node0", token).set("key", "value"), 200)
    wait_archived(archive, written.json["index"])
    project.stop("archive")
    for name in NODES:
        project.stop(name)
        shutil.rmtree(project.folder / name)

    volumes = [*COMPOSE["services"]["node0"]["volumes"], "archive:/archive:ro"]
    command = ["--as", "node0", "--restore", "/archive/first", "--exit"]
    project.start("node0", 0, volumes=volumes, command=command)
    assert project.containers["node0"].wait() == 0
    project.up([0, 1, 2])
    assert project.client("node2", token).get("key").data == "value"


def test_the_health_of_a_node_is_its_own(project):
    project.up([0, 1, 2])
    last = project.containers["node2"]
    project.stop("node0")
    last.wait_healthy().exec("insic", "--root", "set", "key", "value")
    project.stop("node1")
    until(lambda: not last.is_healthy(), "a node without a majority is unhealthy", 30, 0.3)
    project.start("node0", 0)
    assert last.wait_healthy().exec("insic", "--root", "get", "key").stdout.strip() == "value"


def test_a_mistake_is_undone_in_the_container_of_a_node(project, tmp_path):
    config = tmp_path / "cluster.yaml"
    config.write_text(project.configs["cluster"].read_text() + yaml.safe_dump(HISTORY))
    config.chmod(0o644)
    project.configs["cluster"] = config
    project.up([0, 1, 2])
    node = project.containers["node0"]
    node.log.wait_for("history_kept")
    added = node.exec("insic", "--root", "api", "add", "shop")
    token = re.search(r"insi_\S+", added.stdout)[0]
    shop = project.client("node0", token)
    expect(shop.set("cart:1", "old"), 200)
    expect(shop.post("/delete/prefix", {"prefix": "cart:"}), 200)
    node.log.wait_for("audit", call="/delete/prefix")
    memory = node.exec("ls", "/dev/shm").stdout
    script = undo_keys_script(node.log.text(), "With Compose")
    assert script == undo_keys_script(node.log.text(), "On Kubernetes")
    with SteadyWrites([project.client(name, token) for name in NODES]):
        assert node.exec("sh", "-ec", script).stdout.endswith("OK\n")
    assert "+undo" not in node.exec("ls", "/var/lib/insi").stdout
    assert shop.get("cart:1").data == "old"
    assert node.wait_healthy().exec("ls", "/dev/shm").stdout == memory
