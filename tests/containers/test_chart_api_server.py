"""The chart in a real API server, in a namespace with the Pod Security level restricted.

Helm installs it, upgrades it, rolls it back and installs it again. The controller manager must
create the pods, the Secret must stay, and the admission policy must refuse what it should. The pods
never run.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest
from chart import CHART, NAMESPACE, RELEASE, Refused
from control_plane import ControlPlane

from harness.wait import until

pytestmark = pytest.mark.timeout(900)

VALUES = {"backup": {"enabled": True}, "restore": {"file": "a"}, "tls": {"existingSecret": "tls"}}
READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


@pytest.fixture
def plane(tmp_path):
    made = ControlPlane(tmp_path)
    try:
        made.start()
        made.kubectl("create", "namespace", NAMESPACE)
        level = "pod-security.kubernetes.io/enforce=restricted"
        made.kubectl("label", "namespace", NAMESPACE, level)
        wait(lambda: not made.refusal("get", "serviceaccount", "default"), "controllers run")
        yield made
    finally:
        made.close()


def wait(condition, what):
    return until(condition, what, 120, 0.5)


def pods(plane, selector):
    found = plane.get("pods", "--selector", selector, "--field-selector=status.phase!=Failed")
    return sorted(pod["metadata"]["name"] for pod in found["items"])


def wait_nodes(plane, count):
    names = [f"{RELEASE}-{ordinal}" for ordinal in range(count)]
    wait(lambda: pods(plane, "app.kubernetes.io/component=node") == names, f"{count} pods")


def with_hook(plane, phase, *arguments, values=None):
    """Runs Helm, and ends the pod of its hook in this phase."""
    pending = ["pods", "--selector=job-name=insi-prepare", "--field-selector=status.phase=Pending"]
    with ThreadPoolExecutor() as pool:
        running = pool.submit(plane.helm, *arguments, values=values)
        wait(lambda: running.done() or plane.get(*pending)["items"], "the hook has a pod")
        for pod in plane.get(*pending)["items"]:
            plane.report(pod["metadata"]["name"], {"phase": phase})
        running.result()


def test_install_upgrade_and_rollback(plane):
    def upgrade(replicas, phase="Succeeded"):
        with_hook(plane, phase, "upgrade", RELEASE, CHART, values=VALUES | {"replicas": replicas})

    def scale(replicas, *flags):
        return plane.refusal("scale", "statefulset", RELEASE, f"--replicas={replicas}", *flags)

    def statefulset():
        return plane.get("statefulset", RELEASE)

    assert "violates PodSecurity" in plane.refusal("run", "plain", "--image=insi")
    assert "api add" in plane.helm("install", RELEASE, CHART, values=VALUES)
    wait_nodes(plane, 3)
    wait(lambda: pods(plane, "app.kubernetes.io/component=members"), "the job has a pod")
    plane.kubectl("create", "job", "now", "--from=cronjob/insi-backup")
    wait(lambda: pods(plane, "job-name=now"), "the backup has a pod")
    secret = plane.get("secret", RELEASE)["data"]

    assert "helm upgrade" in wait(lambda: scale(1, "--dry-run=server"), "the policy is in force")
    patch = ["patch", "statefulset", RELEASE, "-p", '{"spec":{"replicas":1}}']
    assert "helm upgrade" in plane.refusal(*patch)
    assert not scale(0)
    wait_nodes(plane, 0)
    with pytest.raises(Refused, match="no INSI node is ready"):
        upgrade(1)
    with_hook(plane, "Succeeded", "rollback", RELEASE, "1")
    assert not scale(0)
    wait(lambda: not scale(3), "the policy is that of the first revision")
    wait_nodes(plane, 3)

    upgrade(5)
    wait_nodes(plane, 5)
    plane.report(f"{RELEASE}-0", READY)
    wait(lambda: statefulset()["status"].get("readyReplicas"), "a pod is ready")
    with pytest.raises(Refused, match="pre-upgrade hooks failed"):
        upgrade(3, "Failed")
    assert statefulset()["spec"]["replicas"] == 5
    with_hook(plane, "Succeeded", "rollback", RELEASE, "1")
    wait_nodes(plane, 3)
    assert plane.get("secret", RELEASE)["data"] == secret

    plane.helm("uninstall", RELEASE)
    claims = {claim["metadata"]["name"] for claim in plane.get("pvc")["items"]}
    assert claims == {"insi-backups", *(f"data-insi-{ordinal}" for ordinal in range(5))}
    assert len(plane.get("pvc", "--selector=app.kubernetes.io/component=node")["items"]) == 5
    plane.helm("install", RELEASE, CHART, values=VALUES)
    assert plane.get("secret", RELEASE)["data"] == secret
