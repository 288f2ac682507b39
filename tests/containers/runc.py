"""Runs the image as a container engine does, with runc alone. Needs root.

A container has a read-only root, no capabilities, and namespaces of its own. Its network is a
Namespace of harness.network. There is no seccomp filter, and there are no limits of cgroups."""

import json
import os
import shutil
import signal
import subprocess
import tarfile
from pathlib import Path

from harness.log import Log
from harness.wait import Timeout, until

DOCKER_SHM_BYTES = 64 << 20


class Image:
    """An archive of `make image`, unpacked into a folder."""

    def __init__(self, archive, folder):
        self.root = Path(folder) / "root"
        self.root.mkdir(parents=True)
        self.root.chmod(0o755)
        with tarfile.open(archive) as tar:
            (manifest,) = json.load(tar.extractfile("manifest.json"))
            self.tags = manifest["RepoTags"]
            self.config = json.load(tar.extractfile(manifest["Config"]))["config"]
            self.size = 0
            for name in manifest["Layers"]:
                layer = tar.extractfile(name).read()
                self.size += len(layer)
                unpack = ["tar", "-x", "--numeric-owner", "-C", self.root]
                subprocess.run(unpack, input=layer, check=True)

    def new_volume(self, path, target):
        """An empty volume for that target. As in Docker, it takes the owner and mode of the
        image's folder."""
        path, model = Path(path), self.root / target.lstrip("/")
        path.mkdir()
        os.chown(path, model.stat().st_uid, model.stat().st_gid)
        shutil.copymode(model, path)
        return path


class Container:
    """name: the host name. folder: a new one, for the log and runc's files.
    command, args: replace the image's entry point and arguments, as in Kubernetes.
    mounts, read_only: {path in the container: path on this machine}; the latter may also name
    /etc/hosts and /etc/resolv.conf. user: "uid:gid". groups: more groups, such as fsGroup."""

    def __init__(
        self,
        image,
        name,
        folder,
        namespace,
        *,
        command=None,
        args=None,
        env=None,
        mounts=None,
        read_only=None,
        user=None,
        groups=(),
        shm_bytes=DOCKER_SHM_BYTES,
    ):
        self.image, self.name, self.folder, self.namespace = image, name, Path(folder), namespace
        if args is None:
            args = [] if command else image.config["Cmd"]
        self.arguments = [*(command or image.config["Entrypoint"]), *args]
        self.env = dict(pair.split("=", 1) for pair in image.config["Env"])
        self.env |= {"HOSTNAME": name, **(env or {})}
        self.mounts, self.read_only = dict(mounts or {}), dict(read_only or {})
        self.user, self.groups = user or image.config["User"], list(groups)
        self.shm_bytes = shm_bytes
        self.folder.mkdir(parents=True)
        self.log = Log(str(self.folder / "log"), self.is_running)  # the output of all starts
        self.process = None
        self._runc = ["runc", "--root", str(self.folder / "state")]
        self._id = f"insi-test-{os.urandom(6).hex()}"  # also names its cgroup

    def start(self):
        """Returns when the container runs, or has ended."""
        assert not self.is_running()
        root, pid_file = self.folder / "root", self.folder / "pid"
        if not root.exists():  # runc adds mount points to it
            subprocess.run(["cp", "--archive", "--link", self.image.root, root], check=True)
        pid_file.unlink(missing_ok=True)
        (self.folder / "config.json").write_text(json.dumps(self._spec()))
        run = [*self._runc, "run", "--bundle", self.folder, "--pid-file", pid_file, self._id]
        with open(self.log.path, "ab") as log:
            # runc hands the signal on to the container.
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "TERM", *run],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        until(lambda: pid_file.exists() or not self.is_running(), f"{self.name} starts", 60)
        return self

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def wait(self, timeout=60):
        """The exit status; 128 and the number after a signal."""
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Timeout(f"{self.name} does not end:\n{self.log.text()[-3000:]}") from None

    def stop(self, number=signal.SIGTERM):
        """Signals process 1, and returns the exit status."""
        if self.is_running():  # the command fails if it has ended since
            kill = [*self._runc, "kill", self._id, str(int(number))]
            subprocess.run(kill, capture_output=True, check=False)
        return self.wait()

    def exec(self, *command, check=True, timeout=60):
        """As `docker exec`. Returns the CompletedProcess, with text."""
        run = subprocess.run(
            [*self._runc, "exec", self._id, *command],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )
        assert not check or run.returncode == 0, f"{run}\n{self.log.text()[-3000:]}"
        return run

    def is_healthy(self):
        """Runs the health check of the image."""
        assert self.is_running(), self.log.text()[-3000:]
        kind, line = self.image.config["Healthcheck"]["Test"]
        assert kind == "CMD-SHELL"
        return self.exec("/bin/sh", "-c", line, check=False).returncode == 0

    def wait_healthy(self):
        until(self.is_healthy, f"{self.name} is healthy", 60, 0.3)
        return self

    def _spec(self):
        uid, gid = map(int, self.user.split(":"))
        shm = ["nosuid", "noexec", "nodev", "mode=1777", f"size={self.shm_bytes}"]
        mounts = [
            _mount("/proc", "proc", "proc"),
            _mount("/dev", "tmpfs", "tmpfs", "nosuid", "mode=755", "size=65536k"),
            _mount("/dev/shm", "tmpfs", "shm", *shm),
            _mount("/sys", "sysfs", "sysfs", "nosuid", "noexec", "nodev", "ro"),
        ]
        for target, source in sorted((self.mounts | self.read_only).items()):
            mode = "ro" if target in self.read_only else "rw"
            mounts.append(_mount(target, "bind", str(source), "rbind", mode))
        namespaces = [{"type": kind} for kind in ("pid", "ipc", "uts", "mount")]
        return {
            "ociVersion": "1.0.2",
            "root": {"path": "root", "readonly": True},
            "hostname": self.name,
            "process": {
                "args": self.arguments,
                "env": [f"{name}={value}" for name, value in self.env.items()],
                "cwd": self.image.config["WorkingDir"],
                "user": {"uid": uid, "gid": gid, "additionalGids": self.groups},
                "capabilities": {},
                "noNewPrivileges": True,
            },
            "mounts": mounts,
            "linux": {
                "namespaces": [*namespaces, {"type": "network", "path": self.namespace.path}]
            },
        }


def _mount(target, kind, source, *options):
    return {"destination": target, "type": kind, "source": source, "options": options}
