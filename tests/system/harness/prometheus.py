"""A Prometheus of the test's own, which scrapes nodes every second."""

import json
import os
import shutil
import subprocess
import urllib.parse
import urllib.request

from . import binaries
from .wait import until

ALERTS = os.path.join(binaries.SOURCE, "monitoring/alerts.yml")
UNMONITORED = os.path.join(binaries.SOURCE, "monitoring/unmonitored.yml")


def is_installed():
    return shutil.which("prometheus") is not None and shutil.which("promtool") is not None


def promtool(*command):
    run = subprocess.run(
        ["promtool", *command], cwd=binaries.SOURCE, capture_output=True, text=True, check=False
    )
    assert run.returncode == 0, run.stdout + run.stderr


class Prometheus:
    """A context manager. targets: the "host:port" of nodes' adminBinding. They are scraped once for
    each of `clusters`, with that value of the label "cluster". alertmanager: its "host:port".
    disk: a Disk for the samples. flags: more of them."""

    def __init__(
        self, folder, port, targets, rules, clusters=("",), *, alertmanager=None, disk=None, flags=()
    ):
        groups = [{"targets": targets, "labels": {"cluster": name}} for name in clusters]
        self.url = f"http://127.0.0.1:{port}"
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [rules],
            "scrape_configs": [{"job_name": "insi", "static_configs": groups}],
        }
        if alertmanager:
            config["alerting"] = {
                "alertmanagers": [{"static_configs": [{"targets": [alertmanager]}]}]
            }
        path = folder / "prometheus.yml"
        path.write_text(json.dumps(config))  # JSON is YAML
        self.log = open(folder / "prometheus.log", "wb")
        self.process = subprocess.Popen(
            [
                *(disk.enter if disk else []),
                "prometheus",
                *flags,
                f"--config.file={path}",
                f"--storage.tsdb.path={disk.folder if disk else folder / 'data'}",
                f"--web.listen-address=127.0.0.1:{port}",
            ],
            stdin=subprocess.DEVNULL,
            stdout=self.log,
            stderr=self.log,
        )

    def query(self, expression):
        """The samples of an expression now; None while it does not answer."""
        query = urllib.parse.urlencode({"query": expression})
        try:
            with urllib.request.urlopen(f"{self.url}/api/v1/query?{query}", timeout=10) as answer:
                return json.load(answer)["data"]["result"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # it has not read its files yet
                return None
            raise AssertionError(f"{expression}: {error.read().decode()}") from None
        except OSError:
            return None

    def alerts(self):
        """The names of those that are pending or firing."""
        with urllib.request.urlopen(f"{self.url}/api/v1/alerts", timeout=10) as answer:
            return [alert["labels"]["alertname"] for alert in json.load(answer)["data"]["alerts"]]

    def wait(self, expression, timeout=60):
        """Until there are samples."""
        return until(lambda: self.query(expression), expression, timeout, 0.2)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(30)
        self.log.close()
