"""Starts kube-apiserver and Sampan on the loopback interface, and sends them requests."""

import base64
import http.client
import json
import secrets
import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from peers.trial import Processes, TrialError, free_port

# The status of a request whose connection has failed.
NO_ANSWER = 599

# Sampan has the fields of a later Kubernetes. Without their gates, kube-apiserver would drop these fields unchecked.
FEATURES = (
    "ClusterTrustBundle ClusterTrustBundleProjection ContainerRestartRules ContainerStopSignals EnvFiles "
    "HostnameOverride HPAConfigurableTolerance HPAScaleToZero ImageVolume MaxUnavailableStatefulSet "
    "MutableCSINodeAllocatableCount PodCertificateRequest"
)


@dataclass
class Answer:
    status: int
    body: Any

    @property
    def is_accepted(self) -> bool:
        return self.status < 300

    @property
    def message(self) -> str:
        return "" if self.is_accepted else str(self.body.get("message", ""))


class Server:
    """A client of one server of Kubernetes' API."""

    def __init__(self, name: str, port: int, token: str = "", certificate: Path | None = None) -> None:
        self.name = name
        # Both servers are processes of this trial, with authorities of their own.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if certificate:
            context.load_cert_chain(certificate)
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)

    def send(self, method: str, path: str, body: object = None) -> Answer:
        kind = "application/json-patch+json" if method == "PATCH" else "application/json"
        text = None if body is None else json.dumps(body).encode()
        try:
            self.connection.request(method, path, text, {"Content-Type": kind, **self.headers})
            response = self.connection.getresponse()
            data = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return Answer(NO_ANSWER, {"message": f"no answer: {error}"})
        is_json = "json" in response.getheader("Content-Type", "")
        return Answer(response.status, json.loads(data) if is_json else {"message": data.decode(errors="replace")})

    def require(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request that must succeed. An object that exists already counts as created."""
        answer = self.send(method, path, body)
        if not answer.is_accepted and answer.body.get("reason") != "AlreadyExists":
            raise TrialError(f"{self.name} refuses {method} {path}: {answer.message}")
        return answer.body

    def is_ready(self) -> bool:
        return all(self.send("GET", path).is_accepted for path in ("/api/v1/namespaces/default", "/readyz"))


def start_kubernetes(processes: Processes, programs: Path) -> Server:
    directory, token, port = processes.directory, secrets.token_hex(16), free_port()
    client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    gates = ",".join(f"{name}=true" for name in FEATURES.split())
    subprocess.run(["openssl", "genrsa", "-out", directory / "tokens.key", "2048"], check=True, capture_output=True)
    (directory / "users.csv").write_text(f"{token},admin,admin,system:masters\n")
    processes.start(
        programs / "etcd",
        f"--data-dir=etcd --listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer} "
        f"--initial-advertise-peer-urls={peer} --initial-cluster=default={peer}".split(),
    )
    processes.start(
        programs / "kube-apiserver",
        f"--etcd-servers={client} --secure-port={port} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 "
        "--endpoint-reconciler-type=none --cert-dir=. --token-auth-file=users.csv --authorization-mode=RBAC "
        "--service-account-issuer=https://kubernetes.default.svc --service-account-key-file=tokens.key "
        "--service-account-signing-key-file=tokens.key --service-cluster-ip-range=10.96.0.0/12 "
        f"--allow-privileged --feature-gates={gates}".split(),
    )
    server = Server("kube-apiserver", port, token=token)
    while not server.is_ready():
        processes.pause(server.name)
    return server


def start_sampan(processes: Processes, binary: Path) -> Server:
    directory, port = processes.directory, free_port()
    flags = f"up --no-agent --data-dir=sampan --listen=127.0.0.1:{free_port()} --kube-api=127.0.0.1:{port}".split()
    processes.start(binary, flags)
    export: list[str | Path] = [binary, "config", "kubeconfig"]
    while subprocess.run(export, env=processes.environment, capture_output=True, check=False).returncode:
        processes.pause("Sampan")
    user = yaml.safe_load((directory / "kubeconfig").read_text())["users"][0]["user"]
    certificate = directory / "admin.pem"
    certificate.write_bytes(b"".join(base64.b64decode(user[f"client-{part}-data"]) for part in ("certificate", "key")))
    server = Server("Sampan", port, certificate=certificate)
    while not server.is_ready():
        processes.pause(server.name)
    return server
