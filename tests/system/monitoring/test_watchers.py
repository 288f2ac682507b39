"""Somebody learns of it when Prometheus is blind or down (docs/operations/monitoring.md)."""

import json
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import yaml

from harness import prometheus
from harness.disk import Disk, Unavailable
from harness.manual import text_of
from harness.prometheus import UNMONITORED, Prometheus
from harness.wait import until

ALERTMANAGER = "prometheus-alertmanager"

pytestmark = [
    pytest.mark.extra,
    pytest.mark.skipif(not prometheus.is_installed(), reason="needs prometheus, promtool"),
]


@contextmanager
def service() -> Iterator[tuple[int, list[tuple[str, float]]]]:
    """Its port, and the path and time of each POST so far."""
    posts = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            posts.append((self.path, time.monotonic()))
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port, posts
        finally:
            server.shutdown()


@contextmanager
def alertmanager(folder: Path, port: int, config: dict[str, object]) -> Iterator[str]:
    (folder / "alertmanager.yml").write_text(json.dumps(config))
    address = f"127.0.0.1:{port}"
    flags = ["--config.file=alertmanager.yml", "--storage.path=.", "--cluster.listen-address="]
    command = [ALERTMANAGER, *flags, f"--web.listen-address={address}"]
    with subprocess.Popen(command, cwd=folder) as process:
        try:
            yield address
        finally:
            process.kill()


@pytest.mark.skipif(not shutil.which(ALERTMANAGER), reason=f"needs {ALERTMANAGER}")
def test_the_heartbeat_pages_nobody_and_ends_with_prometheus(make_cluster, tmp_path):
    """A second stands for each minute."""
    ports = make_cluster().ports
    page = text_of("operations/monitoring.md").split("## When Prometheus itself is down")[1]
    routes, rules, *_ = re.findall(r"(?s)```yaml\n(.*?)```", page.replace(": 1m", ": 1s"))
    (tmp_path / "heartbeat.yml").write_text(json.dumps(yaml.safe_load(rules)))
    with service() as (port, posts):
        url = f"http://127.0.0.1:{port}"
        config = yaml.safe_load(routes.replace("https://checks.example.org", url))
        config["route"] |= {"receiver": "pager", "group_wait": "0s"}
        config["receivers"].append({"name": "pager", "webhook_configs": [{"url": f"{url}/pager"}]})
        with alertmanager(tmp_path, ports.take(), config) as address:
            options = {"alertmanager": address, "flags": ["--rules.alert.resend-delay=1s"]}
            with Prometheus(tmp_path, ports.take(), [], "heartbeat.yml", **options):
                until(lambda: len(posts) >= 5, "more heartbeats than one alert would cause", 60)
            until(lambda: time.monotonic() - posts[-1][1] > 5, "the heartbeat has ended", 60)
    assert {path for path, _ in posts} == {"/your-check"}


@pytest.fixture
def disk(tmp_path):
    try:
        with closing(Disk(tmp_path / "disk")) as made:
            yield made.tmpfs(8)
    except Unavailable as reason:
        pytest.skip(f"needs mounts of its own (root): {reason}")


def test_a_full_disk_of_prometheus_raises_an_alert(make_cluster, disk, tmp_path):
    """Prometheus cannot store the series ALERTS either, so this asks for the state of the rule."""
    cluster = make_cluster()
    target = f"127.0.0.1:{cluster.ports.take()}"
    cluster.settings.values["nodes"]["node0"]["adminBinding"] = target
    cluster.rewrite()
    cluster.start()
    # Each further query has a place in a sparse mapped file. Its first use on a full disk crashes.
    options = {"disk": disk, "flags": ["--query.lookback-delta=5s", "--query.max-concurrency=1"]}
    with Prometheus(tmp_path, cluster.ports.take(), [target], UNMONITORED, **options) as server:
        until(lambda: server.query("up == 1") and not server.alerts(), "it scrapes", 60, 0.2)
        disk.fill()
        until(lambda: server.alerts() == ["InsiUnmonitored"], "it is blind", 60, 0.2)
        assert server.query("up") == []
        disk.empty()
        until(lambda: not server.alerts(), "it continues by itself", 60, 0.2)
