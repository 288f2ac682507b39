"""The Helm chart, and what it renders."""

import json
import os
import subprocess

import yaml

from harness import binaries

CHART = os.path.join(binaries.SOURCE, "packaging", "helm", "insi")
RELEASE, NAMESPACE = "insi", "shop"


class Refused(Exception):
    """Helm has ended with this message."""


def helm(*arguments, values=None, prefix=(), env=None):
    """Returns what it has printed."""
    run = subprocess.run(
        [*prefix, "helm", "--namespace", NAMESPACE, *arguments]
        + ([] if values is None else ["--values", "-"]),
        input=json.dumps(values),
        env=env,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    if run.returncode != 0:
        raise Refused(run.stdout + run.stderr)
    return run.stdout


class Manifests:
    """The objects that the chart renders with these values."""

    def __init__(self, release=RELEASE, **values):
        text = helm("template", release, CHART, "--kube-version", "1.30.0", values=values)
        self.objects = [found for found in yaml.safe_load_all(text) if found]

    def all(self, kind):
        return [found for found in self.objects if found["kind"] == kind]

    def one(self, kind):
        (found,) = self.all(kind)
        return found

    def jobs(self, hook=None):
        """Those of a hook, or those that are no hooks."""
        return [job for job in self.all("Job") if (hook or "") in hooks_of(job)]


def hooks_of(job):
    return job["metadata"].get("annotations", {}).get("helm.sh/hook", "").split(",")
