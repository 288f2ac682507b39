"""Runs the pods of rendered manifests under runc, as kubelet, DNS and volumes would.

Each new pod gets the address that has been free for the longest time, so never its last one."""

import base64
import collections
import contextlib
import os
import shutil
import signal
import time

from harness.client import Client, Dropped
from harness.network import address

ADDRESSES = 9


class Machines:
    """What all pods share. sources: {(kind of volume, name): {file name: bytes}}."""

    def __init__(self, make_container, make_network, folder):
        self.make_container, self.folder = make_container, folder
        self.network = make_network(ADDRESSES)
        self.free = collections.deque(range(ADDRESSES))
        self.sources, self.allowed, self.started = {}, [], []
        self.hosts = folder / "hosts"
        self.publish({})

    def store(self, manifests):
        for found in manifests.all("ConfigMap"):
            files = {name: text.encode() for name, text in found["data"].items()}
            self.sources["configMap", found["metadata"]["name"]] = files
        for found in manifests.all("Secret"):  # the chart's lookup keeps the first
            files = {name: base64.b64decode(text) for name, text in found["data"].items()}
            self.sources.setdefault(("secret", found["metadata"]["name"]), files)

    def publish(self, names):
        """In place, because running containers have mounted the file."""
        text = "".join(f"{host} {name}\n" for host, name in names.items())
        with open(os.open(self.hosts, os.O_WRONLY | os.O_CREAT, 0o644), "w") as file:
            file.write(text.ljust(4096, "\n"))

    def claim(self, name):
        return self.folder / "claims" / name

    def delete_claim(self, name):
        shutil.rmtree(self.claim(name))


class Pod:
    """Its containers run one after the other: call advance() until the last one has started."""

    def __init__(self, machines, name, template, claims=None):
        """claims: {name of a volume: name of its claim}, besides those of the template."""
        self.machines, self.name, self.template = machines, name, template
        self.spec, self.number = template["spec"], machines.free.popleft()
        self.host = address(self.number)
        self.folder = machines.folder / f"pod{len(machines.started)}-{name}"
        self.volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for volume, claim in (claims or {}).items():
            self.volumes[volume] = {"persistentVolumeClaim": {"claimName": claim}}
        (self.main,) = self.spec["containers"]
        self.waiting = [*self.spec.get("initContainers", []), self.main]
        self.containers, self.is_terminating = [], False
        machines.started.append(self)
        self._start_next()

    def advance(self):
        container = self.containers[-1]
        if self.waiting and not container.is_running():
            assert container.wait() == 0, container.log.text()
            self._start_next()

    def client(self, port, **options):
        number = next(one["containerPort"] for one in self.main["ports"] if one["name"] == port)
        return Client(number, connect=self._connect, **options)

    def _connect(self, where, timeout, *_):
        return self.machines.network.connect((self.host, where[1]), timeout)

    def passes(self, probe):
        get, timeout = self.main[probe]["httpGet"], self.main[probe]["timeoutSeconds"]
        with contextlib.closing(self.client(get["port"], timeout=timeout)) as client:
            try:
                return client.call("GET", get["path"], base="").status == 200
            except Dropped:
                return False

    def is_ready(self):
        self.advance()
        assert self.waiting or self.containers[-1].is_running(), self.containers[-1].log.text()
        return self.passes("readinessProbe")

    def result(self, timeout=120):
        """The exit status and the output of a job's pod, which is then deleted."""
        status = self.containers[-1].wait(timeout)
        self.kill()
        return status, self.containers[-1].log.text()

    def terminate(self):
        self.is_terminating = True
        time.sleep(self.main["lifecycle"]["preStop"]["sleep"]["seconds"])
        assert self.containers[-1].stop() == 0
        self.kill()

    def kill(self):
        self.containers[-1].stop(signal.SIGKILL)
        if self.number not in self.machines.free:
            self.machines.free.append(self.number)

    def _start_next(self):
        spec, security = self.waiting.pop(0), self.spec["securityContext"]
        assert spec["securityContext"]["readOnlyRootFilesystem"], "as Container runs it"
        options = {"mounts": {}, "read_only": {"/etc/hosts": self.machines.hosts}}
        for mount in spec["volumeMounts"]:
            if mount["mountPath"] == "/dev/shm":
                memory = self.volumes[mount["name"]]["emptyDir"]
                assert memory["medium"] == "Memory"
                options["shm_bytes"] = int(memory["sizeLimit"].removesuffix("Mi")) << 20
            else:
                kind = "read_only" if mount.get("readOnly") else "mounts"
                options[kind][mount["mountPath"]] = self._volume(mount["name"])
        container = self.machines.make_container(
            self.name,
            self.machines.network.nodes[self.number],
            allowed=self.machines.allowed,
            command=spec.get("command"),
            args=spec.get("args"),
            env={one["name"]: one["value"] for one in spec.get("env", [])},
            user=f"{security['runAsUser']}:{security['runAsGroup']}",
            groups=[security["fsGroup"]],
            **options,
        )
        self.containers.append(container.start())

    def _volume(self, name):
        """Volumes belong to root, and to the group fsGroup. Files are links into `..data`."""
        volume, group = self.volumes[name], self.spec["securityContext"]["fsGroup"]
        claim = volume.get("persistentVolumeClaim")
        path = self.machines.claim(claim["claimName"]) if claim else self.folder / name
        path.mkdir(parents=True, exist_ok=True)
        os.chown(path, 0, group)
        path.chmod(0o2775)
        if name == "data":
            (path / "lost+found").mkdir(0o700, exist_ok=True)
        files = self._files(volume)
        if files and not (path / "..data").exists():
            (path / "..first").mkdir()
            (path / "..first").chmod(0o2755)
            (path / "..data").symlink_to("..first")
            for file, content in files.items():
                (path / file).symlink_to(f"..data/{file}")
                (path / file).write_bytes(content)
                os.chown(path / file, 0, group)
                (path / file).chmod(volume.get("secret", {}).get("defaultMode", 0o644))
        return path

    def _files(self, volume):
        if "configMap" in volume:
            return self.machines.sources["configMap", volume["configMap"]["name"]]
        if "secret" in volume:
            return self.machines.sources["secret", volume["secret"]["secretName"]]
        fields = {
            f"metadata.annotations['{name}']": text.encode()
            for name, text in self.template["metadata"].get("annotations", {}).items()
        }
        items = volume.get("downwardAPI", {}).get("items", [])
        return {item["path"]: fields[item["fieldRef"]["fieldPath"]] for item in items}
