"""docs/operations/archive.md, with rclone and a real S3 server (`make test-offsite`)."""

import datetime
import functools
import itertools
import json
import os
import random
import re
import shlex
import shutil
import signal
import socket
import socketserver
import subprocess
import threading
from contextlib import closing, suppress
from pathlib import Path

import pytest

from harness import binaries, damage, rescue, restoring
from harness.archives import Archive, flip, numbers, wait_archived
from harness.client import expect
from harness.manual import Manual
from harness.offsite import SCRIPT, files, make_up_day
from harness.ports import Ports
from harness.wait import until

PAGE = "operations/archive.md"
SETUP = "operations/production.md"
REMOTE = "offsite:insi-archive"
pytestmark = pytest.mark.timeout(900)


class Relay(socketserver.BaseRequestHandler):
    """Notes each request to the S3 server, and drops it unless the test admits it."""

    def handle(self):
        with socket.create_connection(self.server.s3) as s3, suppress(OSError):
            threading.Thread(target=self.respond, args=[s3], daemon=True).start()
            while data := self.request.recv(1 << 16):
                if line := re.match(rb"([A-Z]+ /\S*) HTTP/1.1\r\n", data):
                    self.server.requests.append(line[1].decode())
                    if not self.server.admits():
                        break
                s3.sendall(data)
            s3.shutdown(socket.SHUT_RDWR)

    def respond(self, s3):
        with suppress(OSError):
            while data := s3.recv(1 << 16):
                self.request.sendall(data)
                self.server.received += len(data)
            self.request.shutdown(socket.SHUT_RDWR)


class Bucket(socketserver.ThreadingTCPServer):
    daemon_threads, request_queue_size = True, 64

    def __init__(self, port):
        super().__init__(("127.0.0.1", 0), Relay)
        self.s3, self.requests, self.admits = ("127.0.0.1", port), [], lambda: True
        self.received = 0

    def run(self, command, status=0):
        """Returns its errors. Afterwards, `requests` and `received` count only this command."""
        self.requests, self.received = [], 0
        run = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
        assert run.returncode == status, run.stdout + run.stderr
        return run.stderr

    def interrupt(self, command, number, meanwhile=lambda: None):
        """Kills it at that request. Returns whether it got so far."""
        self.requests = []
        self.admits = lambda: len(self.requests) < number
        with subprocess.Popen(command, stderr=subprocess.PIPE, start_new_session=True) as run:
            try:
                until(lambda: run.poll() is not None or not self.admits(), "the request", 120)
                if run.poll() is None:
                    meanwhile()
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(run.pid, signal.SIGKILL)
            run.communicate(timeout=60)  # until its children have ended too
        self.admits = lambda: True
        assert run.returncode in (0, -signal.SIGKILL)
        return run.returncode != 0

    def listings(self):
        return [line for line in self.requests if line.startswith("GET /insi-archive?")]

    def files(self):
        listing = ["rclone", "lsf", "--recursive", "--files-only", REMOTE]
        return set(subprocess.check_output(listing, text=True).split())


@pytest.fixture
def bucket(tmp_path, monkeypatch):
    """Starts SeaweedFS on loopback, and makes it the remote `offsite`. Installs insi-offsite."""
    ports, folder = Ports(), tmp_path / "s3"
    folder.mkdir()
    keys = {"accessKey": "test", "secretKey": "test-secret"}
    identity = {"name": "test", "credentials": [keys], "actions": ["Admin", "Read", "Write"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    options = {
        f"{part}.{kind}": ports.take()
        for part in ("master", "volume", "filer", "s3")
        for kind in ("port", "port.grpc")
    }
    options |= {"ip": "127.0.0.1", "ip.bind": "127.0.0.1", "master.telemetry": "false"}
    options |= {"dir": ".", "master.volumeSizeLimitMB": 64, "volume.max": 30}
    options |= {"s3.config": "s3.json", "s3.port.iceberg": 0}
    options |= {"s3.localSocket": "s3.sock", "filer.localSocket": "filer.sock"}
    relay = Bucket(options["s3.port"])
    threading.Thread(target=relay.serve_forever, daemon=True).start()
    (folder / "rclone.conf").write_text(
        "[offsite]\ntype = s3\nprovider = SeaweedFS\n"
        f"access_key_id = {keys['accessKey']}\nsecret_access_key = {keys['secretKey']}\n"
        f"endpoint = http://127.0.0.1:{relay.server_address[1]}\n"
    )
    monkeypatch.setenv("RCLONE_CONFIG", str(folder / "rclone.conf"))
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)  # rclone 1.60 fails with it, even for HTTP
    (folder / "insi-offsite").symlink_to(SCRIPT)
    (folder / "rclone").symlink_to(shutil.which("rclone"))
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    flags = [f"-{name}={value}" for name, value in options.items()]
    with relay, subprocess.Popen(["weed", "server", "-s3", *flags], cwd=folder) as server:
        try:
            direct = f"--s3-endpoint=http://127.0.0.1:{options['s3.port']}"
            create = ["rclone", "mkdir", "--low-level-retries=1", direct, REMOTE]
            until(lambda: subprocess.call(create) == 0, "the bucket exists", 120, 1)
            yield relay
        finally:
            relay.shutdown()
            server.kill()
            ports.release()


def command_of_service(paths):
    unit = Path(binaries.SOURCE, "packaging/insi-archive.service").read_text()
    settings = dict(re.findall(r"(?m)^(\w+)=(.*)", unit))
    variables = dict(one.split("=") for one in settings["Environment"].split())
    page = Path(binaries.SOURCE, "docs", SETUP).read_text()
    variables.update(re.findall(r"echo (ARCHIVE_FLAGS)=(\S*)", page))
    command = re.sub(r"\$\{?(\w+)\}?", lambda found: variables[found[1]], settings["ExecStart"])
    for shown, real in paths.items():
        command = command.replace(shown, real)
    return shlex.split(command.replace("@BIN@", binaries.BUILD))


def command_of_cron(home):
    page = Path(binaries.SOURCE, "docs", SETUP).read_text()
    path, command = re.search(r"'(PATH=.*)\n *(?:\* ){5}insi (.*)'", page).groups()
    assert not set(command) & set("%\\"), "cron would not pass these to the shell"
    config = Path(os.environ["RCLONE_CONFIG"])
    variables = [path.replace("/usr/local/bin", str(config.parent)), f"RCLONE_CONFIG={config}"]
    command = command.replace("/var/lib/insi-archive", str(home))
    return ["env", "-i", *variables, "/bin/sh", "-c", command]


def fetch(folder, *flags, remote=REMOTE):
    return ["insi-offsite", "fetch", remote, folder, *map(str, flags)]


# ---- the way out ----


def test_the_cost_of_a_minute_and_of_a_fetch_does_not_grow_with_the_bucket(bucket, tmp_path):
    home = tmp_path / "home"
    for day in range(1, 31):
        make_up_day(home / "first", day, 40)
    bucket.run(cron := command_of_cron(home))
    bucket.run(cron)
    assert len(bucket.requests) <= 3

    make_up_day(home / "first", 30, 12, backup=False)
    (home / "first/.entries").write_text("unfinished")
    bucket.run(cron)
    print(len(bucket.requests), "requests in a minute")
    assert len(bucket.requests) <= 4 + 3 * 12
    assert not bucket.listings()
    assert bucket.files() == files(home)

    bucket.run(fetch(tmp_path / "fetched"))
    print(len(bucket.requests), "requests in a fetch, listings:", len(bucket.listings()))
    assert len(bucket.requests) < 3 * (40 + 12)
    (backup,) = (tmp_path / "fetched").glob("*.backup")
    day = {name for name in files(home / "first") if name.startswith("2020-01-30/")}
    assert files(tmp_path / "fetched") == {"cluster", backup.name, *day}
    assert numbers(backup)[1] == 30


def test_the_copy_catches_up_after_outages_and_kills(bucket, tmp_path):
    home, draw = tmp_path / "home", random.Random(1)
    cron = command_of_cron(home)
    assert "no directory" in bucket.run(cron, 1)  # an archive that never began
    for day in range(1, 7):
        make_up_day(home / "first", day, 20, backup=day % 2)
        assert bucket.interrupt(cron, draw.randint(1, 20))
        if day > 3:  # The first days are an outage. All files have times that are long past.
            bucket.run(cron)
            assert bucket.files() == files(home)

    def overlap():
        second = subprocess.run(cron, capture_output=True, timeout=120, check=False)
        assert second.returncode == 1
        assert b"still running" in second.stderr

    assert bucket.interrupt(cron, 1, overlap)
    bucket.run(["rclone", "purge", f"{REMOTE}/first/2020-01-02"])
    make_up_day(home / "first", 7, 1)
    bucket.run(cron)
    assert bucket.files() == files(home)
    bucket.run(["rclone", "delete", REMOTE])
    bucket.run(cron)
    assert bucket.files() == files(home)

    bucket.run(["insi-offsite", "push", home, tmp_path / "another remote"])
    assert files(tmp_path / "another remote") == files(home)


def test_a_backup_that_differs_costs_no_download_and_no_request_for_each_file(bucket, tmp_path):
    home, other, size = tmp_path / "home", tmp_path / "other", 64 << 20
    make_up_day(home / "first", 1, 100)
    (backup,) = (home / "first").glob("*.backup")
    os.truncate(backup, size)
    bucket.run(cron := command_of_cron(home))
    for day, (beginning, more) in enumerate([("other", -1), (backup.name, 1)], 2):
        other.write_text(beginning)
        os.truncate(other, size + more)
        bucket.run(["rclone", "copyto", other, f"{REMOTE}/first/{backup.name}"])
        make_up_day(home / "first", day, 1)
        assert backup.name in bucket.run(cron, 1)
        print(len(bucket.requests), "requests,", bucket.received, "bytes")
        assert len(bucket.requests) < 50 and bucket.received < size / 2
        assert bucket.files() == files(home)


def test_a_rebuilt_archiver_spoils_nothing_and_holds_up_nothing(bucket, tmp_path):
    home = tmp_path / "home"
    make_up_day(home / "first", 1, 2)
    bucket.run(cron := command_of_cron(home))
    old = files(home)
    shutil.rmtree(home)
    for name in "first", "second":
        make_up_day(home / name, 2, 3)
        (home / name / "cluster").write_text("b" * 32 + "\n")
    assert "first belongs to another cluster" in bucket.run(cron, 1)
    assert bucket.files() == old | {f"second/{name}" for name in files(home / "second")}
    assert f"{REMOTE}/second ends on 2020-01-02" in bucket.run(fetch(tmp_path / "fetched"), 1)
    bucket.run(fetch(tmp_path / "fetched", remote=f"{REMOTE}/second"))
    assert files(tmp_path / "fetched") == files(home / "second")


def test_the_mark_has_the_beginning_of_the_last_push_that_succeeded(bucket, tmp_path):
    def take_seconds():
        if not asked.exists():
            asked.touch()
            until(lambda: now.touch() or now.stat().st_mtime > asked.stat().st_mtime + 2, "later")
        return True

    home, asked, now = (tmp_path / name for name in ("home", "asked", "now"))
    make_up_day(home / "first", 1, 1)
    cron = command_of_cron(home)
    assert bucket.interrupt(cron, 4)
    assert not (home / "first/.copied").exists()
    bucket.admits = take_seconds
    bucket.run(cron)
    marked = (home / "first/.copied").stat().st_mtime
    assert marked <= asked.stat().st_mtime + 0.1
    bucket.run(cron)  # with nothing new
    assert (home / "first/.copied").stat().st_mtime > marked


# ---- the way back ----


def has_new_backup(archive, old):
    archive.catch_up("--keep", "1s")
    return archive.backups()[-1:] != old


@pytest.fixture
def days(bucket, cluster, tmp_path):
    """The bucket has five backups with writes after each. Returns a complete copy."""
    archive = Archive(cluster, tmp_path / "home/first")
    archive.folder.parent.mkdir()
    with closing(cluster.tenant("shop")) as shop:
        for _ in range(5):
            old = archive.backups()[-1:]
            until(functools.partial(has_new_backup, archive, old), "a new backup", 90)
            for _ in range(2):
                expect(shop.set("order", "book"), 200)
                archive.catch_up()
            bucket.run(command_of_cron(archive.folder.parent))
    bucket.run(["rclone", "copy", f"{REMOTE}/first", tmp_path / "whole"])
    return Archive(cluster, tmp_path / "whole")


def point_reached(cluster, folder, *flags):
    """None if insid refuses. A rescue selects its point as a restore does, but is faster."""
    with rescue.empty_node(cluster) as empty:
        run = restoring.run_insid(empty.nodes[0], "--rescue", folder, "--exit", *map(str, flags))
    assert run.returncode in (0, 1), run.stderr
    return int(re.search(rb" before=(\d+)", run.stderr)[1]) if run.returncode == 0 else None


def test_a_fetch_serves_its_point_and_falsifies_no_other(bucket, days, cluster, tmp_path):
    draw, backups = random.Random(2), [numbers(path) for path in days.backups()]
    points = [[]]
    for index, date_ms in backups:
        date = datetime.datetime.fromtimestamp((date_ms + draw.choice([0, 1])) / 1000, datetime.UTC)
        points += [["--before", index + draw.choice([1, 2])], ["--before", date.isoformat()]]
    right = [point_reached(cluster, days.folder, *point) for point in points]
    assert right[0] == days.end() + 1
    for number, point in enumerate(points):
        folder = tmp_path / f"fetched{number}"
        bucket.run(fetch(folder, *point), 0 if right[number] else 1)
        assert len(list(folder.glob("*.backup"))) == bool(right[number])
        assert len(list(folder.glob("*/*.log"))) < len(days.logs())
        assert point_reached(cluster, folder, *point) == right[number], point
        for other in 0, draw.randrange(len(points)):
            assert point_reached(cluster, folder, *points[other]) in (None, right[other])

    for bad in "", "no time", "2001-01-01T00:00:00Z":
        bucket.run(fetch(folder, "--before", bad), 1)
        assert point_reached(cluster, folder) is None
    own = tmp_path / "home/first"
    assert "belongs to an archiver" in bucket.run(fetch(own), 1)
    assert (own / "cluster").exists()


def test_an_interrupted_fetch_is_never_restored(bucket, days, cluster, tmp_path):
    folder = tmp_path / "fetched"
    for number in itertools.count(1):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for name in "cluster", days.backups()[0].name:  # an old rehearsal has left them
            shutil.copy(days.folder / name, folder)
        if not bucket.interrupt(fetch(folder), number):
            break
        assert point_reached(cluster, folder) is None
        bucket.run(fetch(folder))
        assert point_reached(cluster, folder) == days.end() + 1
    assert number > 5


def test_a_damaged_backup_and_an_expired_id(bucket, days, cluster, tmp_path):
    folder, newest = tmp_path / "fetched", days.backups()[-1]
    flip(newest)
    bucket.run(["rclone", "copy", newest, f"{REMOTE}/first"])
    bucket.run(["rclone", "deletefile", f"{REMOTE}/first/cluster"])
    bucket.run(fetch(folder))
    assert point_reached(cluster, folder) is None
    bucket.run(fetch(folder, "--before", newest.name.split("-")[0]))
    bucket.run(fetch(folder))
    assert point_reached(cluster, folder) == days.end() + 1


def test_only_the_bucket_and_the_configuration_survive(bucket, make_cluster):
    cluster = make_cluster(3).start()
    first, *others = cluster.nodes
    data = Path(cluster.settings.values["dataDir"])
    home = Path(f"{data}-archive")  # as Manual replaces it
    home.mkdir()
    archive, indexes = Archive(cluster, home / "first"), {}

    def page(heading, **options):
        return Manual(cluster, heading, document=PAGE, **options)

    def reported():
        return max(damage.counted(node, "archive_timestamp_seconds") for node in cluster.nodes)

    def restore_cluster(order, **options):
        steps = page("Restore the cluster", **options)
        steps.run(0, on=first)
        for node in others:
            steps.run(1, on=node)
        steps.run(2, on=first)
        for node in cluster.nodes:
            with closing(node.client(token)) as shop:
                assert shop.get("order").data == order

    token = cluster.create_key("shop")
    with subprocess.Popen(command_of_service(page("Start the archiver").paths)) as archiver:
        try:
            until(archive.backups, "the first backup", 90)
            until(lambda: reported() == 1, "the metric shows that nothing was copied")
            for order in ("1", "2"):
                with closing(first.client(token)) as shop:
                    indexes[order] = expect(shop.set("order", order), 200).json["index"]
                wait_archived(archive.folder, indexes[order])
                bucket.run(command_of_cron(home))
            setup = Manual(cluster, "Start the archive", document=SETUP)
            assert "--before" in setup.run(2, on=first)
            checked = page("Copy it off-site").run(0, on=first)
            assert int(re.findall(r"--before \d+ to (\d+)", checked)[-1]) > indexes["2"]
            pushed = (archive.folder / ".copied").stat().st_mtime
            until(lambda: reported() == pushed, "the metric follows the push")
        finally:
            archiver.kill()

    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(node.data)
        cluster.move_node(node)
    shutil.rmtree(archive.folder)
    bucket.run(command_of_cron(home), 1)  # cron still runs, on an empty disk

    assert bucket.interrupt(fetch(data / "fetched"), 6)
    assert restoring.run_insid(first, "--restore", data / "fetched", "--exit").returncode == 1
    restore_cluster("2")

    before = f"--before {indexes['2']}"
    earlier = {"paths": {"/fetched": f"/fetched {before}"}}
    with pytest.raises(AssertionError, match="insid"):
        page("Restore the cluster", **earlier).run(0, on=first)  # the nodes still run
    page("On the old machines").run(0, node0=first)
    with pytest.raises(AssertionError, match="restore_refused"):
        page("Restore the cluster", **earlier).run(0, on=first)  # two of them still run
    for node in cluster.nodes:
        page("On the old machines").run(0, node0=node)
    restore_cluster("1", **earlier)
