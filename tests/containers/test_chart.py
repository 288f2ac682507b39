"""What the chart renders, and which values it refuses."""

import copy
import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from chart import CHART, Manifests, Refused, helm

from harness import binaries

EVERYTHING = {
    "backup": {"enabled": True},
    "archive": {"enabled": True},
    "restore": {"file": "a.insi"},
    "tls": {"existingSecret": "tls"},
    "metrics": {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}},
    "podLabels": {"team": "a"},
    "podAnnotations": {"team": "a"},
    "jobs": {"podAnnotations": {"team": "a"}},
    "podAntiAffinity": "preferred",
    "nodeSelector": {"disk": "ssd"},
    "imagePullSecrets": [{"name": "registry"}],
}


def tmpfs(**values):
    volumes = Manifests(**values).one("StatefulSet")["spec"]["template"]["spec"]["volumes"]
    return next(one["emptyDir"]["sizeLimit"] for one in volumes if one["name"] == "shm")


def test_it_passes_the_linter_and_has_the_version_of_the_server():
    helm("lint", "--strict", "--kube-version", "1.30.0", CHART, values=EVERYTHING)
    chart = yaml.safe_load(helm("show", "chart", CHART))
    assert chart["version"] == chart["appVersion"]
    assert (
        f'INSI_VERSION "{chart["version"]}"' in Path(binaries.SOURCE, "base/version.h").read_text()
    )


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replicas": 2}, "replicas"),
        ({"replica": 5}, "replica"),
        ({"restore": {"file": "../a"}}, "file"),
        ({"restore": {"file": "a"}, "backup": {"accessMode": "ReadWriteOnce"}}, "replicas=1"),
        ({"restore": {"file": "archive/.."}}, "file"),
        ({"restore": {"file": "a.insi", "before": "7"}}, "restore.before needs"),
        ({"restore": {"file": "archive/first"}, "archive": {"enabled": True}}, "a new directory"),
        ({"config": {"raft": {"reads": "lease"}}}, "config.raft.reads: 'lease' lets"),
        ({"config": {"dataDir": "/data"}}, "config.dataDir: the chart sets"),
        ({"config": {"cache": {"maxBytes": "much"}}}, "config.cache.maxBytes must be a size"),
        ({"config": {"cache": {"maxBytes": "1GiB"}}}, "must be at least 2191Mi"),
        ({"resources": {"limits": {"memory": "730M"}}}, "must be at least 728Mi"),
    ],
)
def test_values_that_are_refused(values, message):
    with pytest.raises(Refused, match=message):
        Manifests(**values)


def paths(values, before=()):
    for name, value in values.items():
        yield (*before, name)
        if isinstance(value, dict):
            yield from paths(value, (*before, name))


@pytest.mark.extra
@pytest.mark.parametrize(
    "path", list(paths(yaml.safe_load(Path(CHART, "values.yaml").read_text()))), ids=".".join
)
def test_a_value_may_be_null_or_is_named_as_needed(path):
    values = section = copy.deepcopy(EVERYTHING)
    for name in path[:-1]:
        section = section.setdefault(name, {})
    section[path[-1]] = None
    try:
        Manifests(**values).one("StatefulSet")
    except Refused as refusal:
        needed = f"missing property '{path[-1]}'|{path[-1]} (is required|must not be null)"
        assert re.search(needed, str(refusal)) and "resources" not in path


def test_nulls_turn_all_optional_parts_off():
    names = ["resources", "config", "tls", "backup", "restore", "metrics", "jobs", "scaleGuard"]
    manifests = Manifests(**dict.fromkeys(names))
    assert not manifests.all("CronJob") and not manifests.all("ValidatingAdmissionPolicy")
    assert tmpfs(**dict.fromkeys(names)) == tmpfs()


def test_loading_renewed_certificates_can_be_turned_off():
    off = Manifests(tls={"existingSecret": "tls", "autoReload": False})
    assert "autoReload: false" in str(off.all("ConfigMap"))
    assert "autoReload" not in str(Manifests(tls={"existingSecret": "tls"}).all("ConfigMap"))


def test_the_archiver_has_its_own_claim_and_takes_sidecars():
    sidecar = {"name": "rclone", "volumeMounts": [{"name": "archive", "mountPath": "/data"}]}
    manifests = Manifests(archive={"enabled": True, "sidecars": [sidecar]})
    assert manifests.one("Deployment")["spec"]["template"]["spec"]["containers"][1:] == [sidecar]
    assert manifests.one("PersistentVolumeClaim")["metadata"]["name"] == "insi-archive"


@pytest.mark.parametrize("values", [{}, {"copied": True}])
def test_the_archiver_awaits_a_copy_only_on_request(values):
    pod = Manifests(archive={"enabled": True, **values}).one("Deployment")["spec"]["template"]
    assert ("--copied" in pod["spec"]["containers"][0]["args"]) == bool(values)


def test_the_archiver_can_be_enabled_with_the_values_of_a_release_without_it():
    """`helm upgrade --reuse-values` ignores the new chart's defaults, as nulls do."""
    defaults = yaml.safe_load(Path(CHART, "values.yaml").read_text())["archive"]
    reused = Manifests(archive=dict.fromkeys(defaults) | {"enabled": True})
    fresh = Manifests(archive={"enabled": True, "resources": None})
    for kind in "Deployment", "PersistentVolumeClaim":
        assert reused.one(kind) == fresh.one(kind)


def test_confine_is_written_only_when_it_is_on():
    assert "confine" not in str(Manifests().all("ConfigMap"))
    assert "\\nconfine: true\\n" in str(Manifests(confine=True).all("ConfigMap"))


def test_a_rollout_does_not_count_on_min_ready_seconds():
    spec = Manifests().one("StatefulSet")["spec"]
    (container,) = spec["template"]["spec"]["containers"]
    assert "minReadySeconds" not in spec
    assert container["lifecycle"]["preStop"]["sleep"]["seconds"] >= 10


@pytest.mark.varied
@pytest.mark.parametrize("size", ["1GiB", "1024MB", "1G", 1 << 30])
def test_the_memory_volume_follows_the_settings(size):
    limits = {"limits": {"memory": "2.5Gi"}}
    config = {"cache": {"maxBytes": size}}
    assert tmpfs(config=config, resources=limits) == "2901Mi"
    assert tmpfs(config=config | {"storage": {"maxMemory": 0}}, resources=limits) == "1877Mi"


@pytest.mark.parametrize(("limit", "size"), [("12Gi", "4GiB"), ("2Gi", "1GiB")])
def test_the_memory_volume_has_space_for_an_automatic_max_memory(limit, size):
    def volume(max_memory):
        config = {"storage": {"maxMemory": max_memory}}
        return tmpfs(config=config, resources={"limits": {"memory": limit}})

    assert volume("auto") == volume(size)


def test_the_alerts_are_those_of_monitoring():
    alerts, unmonitored = (
        yaml.safe_load(Path(binaries.SOURCE, "monitoring", name).read_text())["groups"]
        for name in ("alerts.yml", "unmonitored.yml")
    )
    assert Manifests(**EVERYTHING).one("PrometheusRule")["spec"] == {"groups": alerts + unmonitored}
    without_scrapes = Manifests(metrics={"prometheusRule": {"enabled": True}})
    assert without_scrapes.one("PrometheusRule")["spec"] == {"groups": alerts}


def test_the_alerts_link_to_the_operators_copy_of_the_runbook():
    url = "https://docs.example.org/insi/operations/runbook.html"
    metrics = EVERYTHING["metrics"] | {"prometheusRule": {"enabled": True, "runbookUrl": url}}
    alerts, unmonitored = Manifests(metrics=metrics).one("PrometheusRule")["spec"]["groups"]
    for rule in alerts["rules"] + unmonitored["rules"]:
        assert rule["annotations"]["runbook_url"].startswith(f"{url}#")


def test_selectors_take_the_pods_of_nodes_and_not_of_jobs():
    manifests = Manifests(**EVERYTHING)
    jobs = [*manifests.all("Job"), manifests.one("CronJob")["spec"]["jobTemplate"]]
    jobs.append(manifests.one("Deployment"))
    selectors = [service["spec"]["selector"] for service in manifests.all("Service")]
    selectors.append(manifests.one("PodDisruptionBudget")["spec"]["selector"]["matchLabels"])
    for owner in [manifests.one("StatefulSet"), *jobs]:
        labels = owner["spec"]["template"]["metadata"]["labels"]
        for selector in selectors:
            assert (selector.items() <= labels.items()) == (owner not in jobs)


def test_all_numbers_of_replicas_have_the_same_kinds_of_objects():
    one, three = ([found["kind"] for found in Manifests(replicas=n).objects] for n in (1, 3))
    assert one == three


def test_an_existing_secret_makes_every_rendering_the_same():
    first, second = (Manifests(existingSecret="own", **EVERYTHING) for _ in range(2))
    assert first.objects == second.objects and not first.all("Secret")


def test_the_longest_name_of_a_release_fits():
    manifests = Manifests(release="r" * 53, **EVERYTHING)
    for kind, longest in {"StatefulSet": 52, "CronJob": 52, "Job": 63, "Service": 63}.items():
        assert all(len(one["metadata"]["name"]) <= longest for one in manifests.all(kind))


def test_a_backup_deletes_only_the_oldest_ones_and_only_after_it_has_succeeded(tmp_path):
    def back_up(insic: str) -> int:
        (tmp_path / "insic").write_text(f"#!/bin/sh\n{insic}\n")
        (tmp_path / "insic").chmod(0o755)
        script = Path(CHART, "files/backup.sh").read_text().replace("/backups", str(folder))
        variables = {"PATH": f"{tmp_path}:{os.defpath}"}
        return subprocess.call(["sh", "-c", script, "sh", "a", "2", spared], env=variables)

    (folder := tmp_path / "backups").mkdir()
    spared, oldest, kept = (f"a-2020010{day}T000000Z.insi" for day in (1, 2, 3))
    foreign = "a-b-20190101T000000Z.insi"
    for name in spared, oldest, kept, foreign, f"{kept}.part":
        (folder / name).touch()
    assert back_up("exit 1") == 1
    assert set(os.listdir(folder)) == {spared, oldest, kept, foreign}
    assert back_up('touch "$5"') == 0
    assert len(set(os.listdir(folder)) - {spared, kept, foreign}) == 1
    assert all((folder / name).exists() for name in (spared, kept, foreign))
