"""The servers that INSI is compared with, as Debian packages them: each with a folder and ports of
its own. They end with the program that started them. Programs in the folder PEERS come first."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile

from harness.client import Client, Dropped
from harness.network import address
from harness.ports import Ports
from harness.wait import until

PATH = ":".join(filter(None, [os.environ.get("PEERS"), os.environ.get("PATH"), "/usr/sbin"]))


def version(program):
    path = shutil.which(program, path=PATH)
    return re.search(r"\d+\.\d+\.\d+", subprocess.check_output([path, "--version"], text=True))[0]


def nats_can_sync():
    return tuple(map(int, version("nats-server").split("."))) >= (2, 10)


def launch(command, folder):
    return subprocess.Popen(
        ["setpriv", "--pdeathsig", "KILL", *command],
        cwd=folder,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )


class Server:
    """One process. make_command(port) returns its arguments."""

    def __init__(self, name, program, make_command):
        self.name, self.program, self.make_command = name, program, make_command

    def is_there(self):
        return shutil.which(self.program, path=PATH)

    def start(self):
        self.ports = Ports()
        self.port = self.ports.take()
        scratch = os.environ.get("INSI_TEST_TMP")
        self.folder = tempfile.mkdtemp(prefix=f"insi-bench-{self.name}-", dir=scratch)
        self.process = launch([self.is_there(), *self.make_command(self.port)], self.folder)
        until(self.listens, f"{self.name} listens", 20, 0.05)
        return self

    def listens(self):
        state = subprocess.run(
            ["ss", "-Hltn", f"sport = :{self.port}"], capture_output=True, text=True, check=True
        )
        return bool(state.stdout.strip())

    def stop(self):
        self.process.terminate()
        self.process.wait(10)
        self.ports.release()
        shutil.rmtree(self.folder, ignore_errors=True)


def redis(*arguments):
    def command(port):
        return ["--port", str(port), "--bind", "127.0.0.1", "--save", "", *arguments]

    return Server("redis", "redis-server", command)


def nats():
    return Server("nats", "nats-server", lambda port: ["--addr", "127.0.0.1", "--port", str(port)])


class Hosts:
    """Where the members of a cluster run: on the nodes of a Network, or else on loopback."""

    def __init__(self, network):
        self.network = network

    def address(self, number):
        return address(number) if self.network else "127.0.0.1"

    def urls(self, scheme, ports):
        return [f"{scheme}://{self.address(number)}:{port}" for number, port in enumerate(ports)]

    def launch(self, number, command, folder):
        return launch(self.network.enter(number) + command if self.network else command, folder)

    def client(self, number, port):
        connect = self.network and self.network.connect
        return Client(port, timeout=2, host=self.address(number), connect=connect)


class JetStream:
    """Three servers of NATS. They sync each write if they can, which is from 2.10 on."""

    def __init__(self, network=None):
        self.hosts = Hosts(network)

    def start(self):
        self.syncs = nats_can_sync()
        self.ports = Ports()
        scratch = os.environ.get("INSI_TEST_TMP")
        self.folder = tempfile.mkdtemp(prefix="insi-bench-nats-", dir=scratch)
        ports = [self.ports.take() for _ in range(9)]
        self.client_ports, routes, self.monitors = ports[:3], ports[3:6], ports[6:]
        self.urls = self.hosts.urls("nats", self.client_ports)
        self.processes = []
        for number, port in enumerate(self.client_ports):
            host = self.hosts.address(number)
            settings = {
                "server_name": f"server{number}",
                "listen": f"{host}:{port}",
                "http": f"{host}:{self.monitors[number]}",
                "jetstream": {"store_dir": f"{self.folder}/{number}"}
                | ({"sync_interval": "always"} if self.syncs else {}),
                "cluster": {
                    "name": "bench",
                    "listen": f"{host}:{routes[number]}",
                    "routes": self.hosts.urls("nats", routes),
                },
            }
            with open(f"{self.folder}/{number}.conf", "w") as file:
                json.dump(settings, file, indent=1)
            command = [shutil.which("nats-server", path=PATH), "--config", file.name]
            self.processes.append(self.hosts.launch(number, command, self.folder))
        until(lambda: all(map(self.is_healthy, range(3))), "JetStream is ready", 30, 0.05)
        return self

    def ask(self, number, path):
        with contextlib.closing(self.hosts.client(number, self.monitors[number])) as client:
            return client.call("GET", path, base="")

    def is_healthy(self, number):
        with contextlib.suppress(Dropped):
            return self.ask(number, "/healthz").status == 200

    def leader(self, mode):
        """The number of the server that leads the stream which this mode of bench-peers uses."""
        stream = "jobs" if mode == "jobs" else "KV_values"
        [account] = self.ask(0, "/jsz?streams=true").json["account_details"]
        [found] = [one for one in account["stream_detail"] if one["name"] == stream]
        return int(found["cluster"]["leader"].removeprefix("server"))

    def stop(self):
        stop_all(self)


def stop_all(cluster):
    for process in cluster.processes:
        process.kill()  # the last member of a cluster may wait long for the others
    for process in cluster.processes:
        process.wait(10)
    cluster.ports.release()
    shutil.rmtree(cluster.folder, ignore_errors=True)


class Etcd:
    """etcd with one member or several. After start, `port` is that of the leader's HTTP gateway."""

    def __init__(self, members=1, network=None):
        self.members = members
        self.hosts = Hosts(network)

    @staticmethod
    def is_there():
        return shutil.which("etcd", path=PATH)

    def start(self):
        self.ports = Ports()
        self.folder = tempfile.mkdtemp(prefix="insi-bench-etcd-", dir=os.environ.get("INSI_TEST_TMP"))
        self.client_ports = [self.ports.take() for _ in range(self.members)]
        self.urls = self.hosts.urls("http", self.client_ports)
        peers = self.hosts.urls("http", [self.ports.take() for _ in range(self.members)])
        cluster = ",".join(f"member{number}={peer}" for number, peer in enumerate(peers))
        self.processes = [
            self.hosts.launch(number, self.command(number, peer, cluster), self.folder)
            for number, peer in enumerate(peers)
        ]
        until(self.find_leader, "etcd has a leader", 30, 0.05)
        return self

    def command(self, number, peer, cluster):
        client = self.urls[number]
        settings = {
            "name": f"member{number}",
            "data-dir": f"member{number}",
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": cluster,
            "log-level": "error",
            "logger": "zap",
        }
        return [self.is_there(), *(f"--{name}={value}" for name, value in settings.items())]

    def leader(self, _mode):
        """The number of the member that led after the start."""
        return self.client_ports.index(self.port)

    def find_leader(self):
        for number, port in enumerate(self.client_ports):
            client = self.hosts.client(number, port)
            try:
                status = client.call("POST", "/v3/maintenance/status", {}, base="").json
                if status.get("leader") == status["header"]["member_id"]:
                    self.port = port
                    return True
            except Dropped:
                pass
            finally:
                client.close()
        return False

    def stop(self):
        stop_all(self)
