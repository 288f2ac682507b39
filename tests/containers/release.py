"""Plays what Helm and the controllers of Kubernetes do with a release of the chart."""

import base64
import contextlib
import hashlib
import itertools
from concurrent.futures import ThreadPoolExecutor

from chart import NAMESPACE, RELEASE, Manifests, Refused
from pods import Pod

from harness.client import Client, expect
from harness.wait import until

DOMAIN = f"{NAMESPACE}.svc.cluster.local"
PATIENCE = 120


class Release:
    """pods: by ordinal. For writers, it stands for the Service of the clients."""

    def __init__(self, machines):
        self.machines, self.pods = machines, {}
        self.manifests = self.job = self.ca = None
        self.turns = itertools.count()

    @property
    def spec(self):
        return self.manifests.one("StatefulSet")["spec"]

    # ---- Helm

    def upgrade(self, hook="pre-upgrade", **values):
        """As `helm upgrade --install --wait --wait-for-jobs`. Raises Refused if a hook fails."""
        manifests = Manifests(**values)
        for job in manifests.jobs(hook) if self.manifests else []:
            status, output = self.start_job(job).result()
            if status != 0:
                raise Refused(output)
        (job,) = manifests.jobs()
        is_new = not self.manifests or self.manifests.jobs() != [job]
        self.manifests = manifests
        self.machines.store(manifests)
        self.job = self.start_job(job) if is_new else None
        self.roll()
        if self.job:
            status, output = self.job.result()
            assert status == 0, output

    def uninstall(self):
        self.delete(*self.pods)
        self.manifests = None

    # ---- controllers

    def start_job(self, job):
        return Pod(self.machines, "job", job["spec"]["template"])

    def run_cron_job(self):
        job = self.manifests.one("CronJob")["spec"]["jobTemplate"]
        status, output = self.start_job(job).result()
        assert status == 0, output

    def roll(self):
        """Under the policy Parallel, the controller creates and deletes pods at once. Even then it
        replaces the last outdated pod, if those after it are ready."""
        assert self.spec["podManagementPolicy"] == "Parallel"
        wanted = range(self.spec["replicas"])
        surplus = [ordinal for ordinal in self.pods if ordinal not in wanted]
        self.create(*(ordinal for ordinal in wanted if ordinal not in self.pods))
        for ordinal in reversed(wanted):
            if self.pods[ordinal].template != self.spec["template"]:
                self.delete(ordinal, *surplus)
                self.create(ordinal)
            else:
                self.delete(*surplus)
            surplus = []
            self.wait_ready(ordinal)

    def create(self, *ordinals):
        (claim,) = (one["metadata"]["name"] for one in self.spec["volumeClaimTemplates"])
        for ordinal in ordinals:
            name = f"{RELEASE}-{ordinal}"
            claims = {claim: f"{claim}-{name}"}
            self.pods[ordinal] = Pod(self.machines, name, self.spec["template"], claims)
        self._publish()

    def delete(self, *ordinals, how=Pod.terminate):
        with ThreadPoolExecutor(len(self.pods) + 1) as pool:
            list(pool.map(how, [self.pods[ordinal] for ordinal in ordinals]))
        for ordinal in ordinals:
            del self.pods[ordinal]
        self._publish()

    def wait_ready(self, *ordinals):
        def are_ready():
            for pod in self.pods.values():
                pod.advance()
            return all(self.pods[ordinal].is_ready() for ordinal in ordinals or self.pods)

        until(are_ready, f"pods {ordinals} are ready", PATIENCE, 0.2)

    def _publish(self):
        name = self.spec["serviceName"]
        services = {one["metadata"]["name"]: one["spec"] for one in self.manifests.all("Service")}
        assert services[name]["publishNotReadyAddresses"]
        domain = f"{name}.{DOMAIN}"
        pods = self.pods.values()
        self.machines.publish({pod.host: f"{pod.name}.{domain} {domain}" for pod in pods})

    # ---- clients

    @property
    def token(self):
        secret = self.machines.sources["secret", RELEASE]["instanceSecret"]
        return base64.b64encode(hashlib.sha256(secret).hexdigest().encode()).decode()

    def client(self, token=None, timeout=30.0):
        host = f"{RELEASE}.{DOMAIN}"
        return Client(8443, token or self.token, timeout, host, self._connect, self.ca)

    def _connect(self, where, timeout, *_):
        pods = [pod for pod in list(self.pods.values()) if not pod.is_terminating]
        ready = [pod for pod in pods if pod.passes("readinessProbe")]
        if not ready:
            raise ConnectionRefusedError("the Service has no endpoints")
        host = ready[next(self.turns) % len(ready)].host
        return self.machines.network.connect((host, where[1]), timeout)

    def voters(self):
        """Their ordinals."""
        with contextlib.closing(self.client()) as client:
            members = expect(client.get_path("/admin/cluster"), 200).json["members"]
        return [int(one["id"].rpartition("-")[2]) for one in members if one["role"] == "voter"]

    def insic(self, *arguments, ordinal=0):
        """As `kubectl exec`."""
        return self.pods[ordinal].containers[-1].exec("insic", *arguments).stdout
