"""Kubernetes' API server and etcd on loopback. No controller or pod runs, and every Job is reported as complete."""
import contextlib
import http.client
import json
import secrets
import shutil
import ssl
import subprocess

import pytest

from authority import Authority
from chart import HELM
from single import ROOT, free_port
from waiting import waiter

ETCD, KUBE_APISERVER = (
    shutil.which(ROOT / ".build/kubernetes/bin" / name) or shutil.which(name) for name in ("etcd", "kube-apiserver"))
needs_api_server = pytest.mark.skipif(
    not (ETCD and KUBE_APISERVER), reason="needs Tests/install-helm --with-api-server")

STATEFUL_SETS_PATH = "/apis/apps/v1/namespaces/default/statefulsets"
JOBS_PATH = "/apis/batch/v1/namespaces/default/jobs"
wait_for_api = waiter(120, pause=0.2)


class APIServer(contextlib.ExitStack):
    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        self.port, self.token = free_port(), secrets.token_hex()
        self.certificate, self.key = Authority(directory).sign("server", "/CN=server")
        self.tls_context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls_context.load_verify_locations(directory / "ca.pem")
        self.completed_jobs = 0
        (directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        cluster = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": str(directory / "ca.pem")}
        (directory / "kubeconfig").write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "default"}}],
            "current-context": "test"}))

    def spawn(self, log, *command):
        # No variable is inherited, so that none can direct a program to the developer's own cluster.
        with open(self.directory / log, "w") as output:
            process = subprocess.Popen(
                command, cwd=self.directory, env={"HOME": str(self.directory)}, stdout=output, stderr=output)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def start(self):
        clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self.spawn(
            "etcd.log", ETCD, f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}")
        server = self.spawn(
            "server.log", KUBE_APISERVER, f"--etcd-servers={clients}", "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--token-auth-file=tokens",
            f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={self.key}", "--anonymous-auth=false",
            f"--service-account-key-file={self.certificate}", f"--service-account-signing-key-file={self.key}",
            "--service-account-issuer=https://localhost", "--service-cluster-ip-range=10.96.0.0/24")

        def is_ready():
            assert server.poll() is None, (self.directory / "server.log").read_text()
            with contextlib.suppress(OSError):
                return self.request("GET", "/api/v1/namespaces/default/services/kubernetes")

        wait_for_api(is_ready, what="the API server")

    def request(self, method, path, patch=None):
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/merge-patch+json"}
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=self.tls_context, timeout=60)
        with contextlib.closing(connection):
            connection.request(method, path, patch and json.dumps(patch), headers)
            response = connection.getresponse()
            if response.status != 200:
                raise OSError(f"{method} {path}: {response.read()}")
            return json.load(response)

    def complete_jobs(self):
        for job in self.request("GET", JOBS_PATH)["items"]:
            if not job["status"]:
                time = job["metadata"]["creationTimestamp"]
                self.request("PATCH", f"{JOBS_PATH}/{job['metadata']['name']}/status", {"status": {
                    "startTime": time, "completionTime": time, "succeeded": 1,
                    "conditions": [{"type": name, "status": "True"} for name in ("SuccessCriteriaMet", "Complete")]}})
                self.completed_jobs += 1

    def helm(self, *arguments):
        """Returns the exit status and the output."""
        process = self.spawn("helm.log", HELM, "--kubeconfig=kubeconfig", *arguments)
        wait_for_api(lambda: self.complete_jobs() or process.poll() is not None, what=f"helm {arguments}")
        return process.returncode, (self.directory / "helm.log").read_text()
