"""cluster.yaml for tests."""

import base64
import hashlib
import os

import yaml

from . import binaries

RAFT_PORT, HTTP_PORT = 7000, 8000  # in a network of their own

DEFAULT_REQUEST_SECONDS = 5.0  # limits.requestTimeout

# `limits` for tests in which no request may fail. On a busy machine, an election with split votes
# can outlast the default. The clients of workload.py wait longer still.
PATIENT = {"requestTimeout": "12s"}
SHORT = {"requestTimeout": "5s"}  # insid's default, for tests that wait until a request times out

# How many gateway processes a node has, unless its test chooses. conftest.py sets it.
GATEWAYS = "INSI_TEST_GATEWAYS"


class Settings:
    """A configuration of nodes node0, node1, ... with random secrets. options: anything of the
    file, sections as dictionaries: Settings(scratch, ports, 3, limits={"maxBody": "1MiB"}).
    hosts: addresses of the nodes, when they have a network of their own.
    Workers are confined, unless they are instrumented; confine=None leaves that setting out."""

    def __init__(self, scratch, ports, count=1, hosts=None, **options):
        self.values = {
            "instanceSecret": "instance-" + os.urandom(16).hex(),
            "rootPrefix": "prefix-" + os.urandom(16).hex(),
            "defaultLeader": "node0",
            "dataDir": scratch.file("data"),
            "shmDir": scratch.tmpfs,
            "confine": not binaries.is_instrumented(),
            "nodes": {},
        }
        for number in range(count):
            self.add_node(ports, hosts[number] if hosts else None)
        self.values.update(options)
        if self.values["confine"] is None:
            del self.values["confine"]
        if gateways := os.environ.get(GATEWAYS):
            self.values["gateway"] = {"processes": int(gateways)} | options.get("gateway", {})

    def add_node(self, ports, host=None):
        """The next node of the file; its name."""
        node_id = f"node{len(self.values['nodes'])}"
        bindings = [f"127.0.0.1:{ports.take()}" for _ in range(2)]
        if host:
            bindings = [f"{host}:{RAFT_PORT}", f"{host}:{HTTP_PORT}"]
        self.values["nodes"][node_id] = {
            "raftBinding": bindings[0],
            "httpBinding": bindings[1],
            "clientDomain": "localhost",
            "nodeSecret": "node-" + os.urandom(16).hex(),
        }
        return node_id

    def node_ids(self):
        return list(self.values["nodes"])

    def http_address(self, node_id):
        """(host, port)"""
        host, port = self.values["nodes"][node_id]["httpBinding"].rsplit(":", 1)
        return host, int(port)

    def root_token(self):
        digest = hashlib.sha256(self.values["instanceSecret"].encode()).hexdigest()
        return base64.b64encode(digest.encode()).decode()

    def secrets(self):
        """What must never appear in a log."""
        nodes = [node["nodeSecret"] for node in self.values["nodes"].values()]
        return [self.values["instanceSecret"], self.root_token()] + nodes

    def write(self, path):
        with open(
            os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w", encoding="utf-8"
        ) as file:
            yaml.safe_dump(self.values, file, sort_keys=False)
