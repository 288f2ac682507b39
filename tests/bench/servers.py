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
from harness.ports import Ports
from harness.wait import until

PATH = ":".join(filter(None, [os.environ.get("PEERS"), os.environ.get("PATH"), "/usr/sbin"]))


def version(program):
    path = shutil.which(program, path=PATH)
    return re.search(r"\d+\.\d+\.\d+", subprocess.check_output([path, "--version"], text=True))[0]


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
        self.folder = tempfile.mkdtemp(prefix=f"insi-bench-{self.name}-")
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


class JetStream:
    """Three servers of NATS. They sync each write if they can, which is from 2.10 on."""

    def start(self):
        self.syncs = tuple(map(int, version("nats-server").split("."))) >= (2, 10)
        self.ports = Ports()
        scratch = os.environ.get("INSI_TEST_TMP")
        self.folder = tempfile.mkdtemp(prefix="insi-bench-nats-", dir=scratch)
        ports = [self.ports.take() for _ in range(9)]
        self.client_ports, routes, monitors = ports[:3], ports[3:6], ports[6:]
        self.processes = []
        for number, port in enumerate(self.client_ports):
            settings = {
                "server_name": f"server{number}",
                "listen": f"127.0.0.1:{port}",
                "http": f"127.0.0.1:{monitors[number]}",
                "jetstream": {"store_dir": f"{self.folder}/{number}"}
                | ({"sync_interval": "always"} if self.syncs else {}),
                "cluster": {
                    "name": "bench",
                    "listen": f"127.0.0.1:{routes[number]}",
                    "routes": [f"nats://127.0.0.1:{route}" for route in routes],
                },
            }
            with open(f"{self.folder}/{number}.conf", "w") as file:
                json.dump(settings, file, indent=1)
            program = shutil.which("nats-server", path=PATH)
            self.processes.append(launch([program, "--config", file.name], self.folder))
        until(lambda: all(map(self.is_healthy, monitors)), "JetStream is ready", 30, 0.05)
        return self

    @staticmethod
    def is_healthy(port):
        with contextlib.closing(Client(port, timeout=2)) as client, contextlib.suppress(Dropped):
            return client.call("GET", "/healthz", base="").status == 200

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

    def __init__(self, members=1):
        self.members = members

    @staticmethod
    def is_there():
        return shutil.which("etcd", path=PATH)

    def start(self):
        self.ports = Ports()
        self.folder = tempfile.mkdtemp(prefix="insi-bench-etcd-", dir=os.environ.get("INSI_TEST_TMP"))
        self.client_ports = [self.ports.take() for _ in range(self.members)]
        peers = [f"http://127.0.0.1:{self.ports.take()}" for _ in range(self.members)]
        cluster = ",".join(f"member{number}={peer}" for number, peer in enumerate(peers))
        self.processes = [
            launch(self.command(number, peer, cluster), self.folder)
            for number, peer in enumerate(peers)
        ]
        until(self.find_leader, "etcd has a leader", 30, 0.05)
        return self

    def command(self, number, peer, cluster):
        client = f"http://127.0.0.1:{self.client_ports[number]}"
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

    def find_leader(self):
        for port in self.client_ports:
            client = Client(port, timeout=2)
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
