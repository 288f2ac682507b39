"""etcd, a Kubernetes API server and its controller manager, on the loopback of a network namespace.

There is no scheduler and no kubelet, so pods are created and stay pending."""

import json
import os
import secrets
import subprocess

from chart import NAMESPACE, Refused, helm

from harness.certificates import Authority
from harness.network import Namespace
from harness.wait import until

ETCD, SERVER = "http://127.0.0.1:2379", "https://127.0.0.1:6443"
CONTROLLERS = "statefulset,job,serviceaccount,garbagecollector"


class ControlPlane:
    def __init__(self, folder):
        self.folder, self.namespace, self.processes = folder, Namespace(), []
        self.config = folder / "kubeconfig"
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder), "KUBECONFIG": str(self.config)}

    def start(self):
        tls, token = Authority(str(self.folder / "ca")).sign(), secrets.token_hex()
        (self.folder / "tokens").write_text(f"{token},admin,admin,system:masters\n")
        cluster = {"server": SERVER, "certificate-authority": tls["ca"]}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.config.touch(0o600)
        self.config.write_text(json.dumps(config))
        self._spawn("etcd", listen_client_urls=ETCD, advertise_client_urls=ETCD)
        self._spawn(
            "kube-apiserver",
            etcd_servers=ETCD,
            bind_address="127.0.0.1",
            advertise_address="127.0.0.1",
            endpoint_reconciler_type="none",
            tls_cert_file=tls["cert"],
            tls_private_key_file=tls["key"],
            token_auth_file="tokens",
            authorization_mode="RBAC",
            service_account_issuer=SERVER,
            service_account_key_file=tls["cert"],
            service_account_signing_key_file=tls["key"],
            service_cluster_ip_range="10.96.0.0/24",
        )
        until(self._is_ready, "the API server is ready", 300, 1)
        self._spawn(
            "kube-controller-manager",
            kubeconfig=self.config,
            leader_elect="false",
            secure_port=0,
            controllers=CONTROLLERS,
        )

    def close(self):
        for process in reversed(self.processes):
            process.kill()
            process.wait()
        self.namespace.close()

    def _spawn(self, program, **flags):
        command = [program, *(f"--{name.replace('_', '-')}={flags[name]}" for name in flags)]
        with open(self.folder / f"{program}.log", "wb") as log:
            self.processes.append(
                subprocess.Popen(
                    [*self.namespace.enter, "setpriv", "--pdeathsig", "KILL", *command],
                    cwd=self.folder,
                    env=self.env,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            )

    def _is_ready(self):
        assert all(process.poll() is None for process in self.processes), f"see {self.folder}"
        return not self.refusal("get", "--raw", "/readyz")

    def kubectl(self, *arguments):
        run = subprocess.run(
            [*self.namespace.enter, "kubectl", "--namespace", NAMESPACE, *arguments],
            env=self.env,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        if run.returncode != 0:
            raise Refused(run.stderr)
        return run.stdout

    def refusal(self, *arguments):
        """The error of kubectl; None if it has succeeded."""
        try:
            self.kubectl(*arguments)
        except Refused as error:
            return str(error)
        return None

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def helm(self, *arguments, values=None):
        return helm(*arguments, values=values, prefix=self.namespace.enter, env=self.env)

    def report(self, pod, status):
        """Writes the status of a pod, as its kubelet would."""
        patch = json.dumps({"status": status})
        self.kubectl("patch", "pod", pod, "--subresource=status", "--type=merge", "-p", patch)
