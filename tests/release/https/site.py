"""A cluster with its authority, as an administrator and a browser see them."""

import asyncio
import http.client
import json
import socket
import ssl
import subprocess
from typing import Any

from chaos.cluster import Cluster, Host
from chaos.machine import GATEWAY
from chaos.system import Violation, now, run, until

from .authority import DIRECTORY, Authority

# Each of these leads to all machines.
HOSTS = ["shop.test", "www.shop.test", "blog.test", *(f"site{number}.test" for number in range(10))]


def expect(is_true: object, what: object) -> None:
    if not is_true:
        raise Violation(f"unexpected: {what}")


def ingress(name: str, *hosts: str, annotations: dict[str, str] | None = None) -> dict[str, Any]:
    """Returns an Ingress whose Secret has its name. It has no backend, so the proxy answers by itself."""
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    paths = {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name, "annotations": annotations or {}},
        "spec": {
            "rules": [{"host": one, "http": paths} for one in hosts],
            "tls": [{"secretName": name, "hosts": hosts}],
        },
    }


class Site:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.authority = Authority(cluster.scratch, cluster.logs)

    async def start(self) -> None:
        lines = [f"{machine.address} {host}" for machine in self.cluster.hosts for host in HOSTS]
        names = self.cluster.scratch / "hosts"
        names.write_text("\n".join(["127.0.0.1 localhost loopback.test", f"{GATEWAY} elsewhere.test", *lines, ""]))
        await run("mount", "--bind", names, "/etc/hosts")

        await self.cluster.boot()
        await asyncio.gather(self.cluster.start(), self.authority.start())
        # With an external name, `sampan status` misses no pods.
        await self.cluster.sampan("create", "service", "externalname", "web", "--external-name=web.invalid", "--tcp=80")

    async def enable(self) -> None:
        flags = ["--email=admin@shop.test", f"--directory={DIRECTORY}", f"--ca-file={self.authority.ca_file}"]
        await self.cluster.sampan("acme", "enable", *flags)

    async def apply(self, *objects: dict[str, Any]) -> None:
        await self.cluster.sampan("apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, objects)))

    async def printed(self, *words: str) -> str:
        """Returns all that a command prints, also if it fails."""
        cluster = self.cluster
        target = [f"--config={cluster.scratch / 'config'}", f"--server=https://{cluster.server.address}:7443"]
        process = await asyncio.create_subprocess_exec(
            cluster.builds[0], *target, *words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        return " ".join((await process.communicate())[0].decode().split())

    async def until_printed(self, command: str, *texts: str, absent: str | None = None) -> None:
        async def missing() -> list[str]:
            output = await self.printed(*command.split())
            is_there = all(text in output for text in texts) and not (absent and absent in output)
            return [] if is_there else [output]

        await until(f"`{command}` prints {texts}, and not {absent}", missing, self.cluster.timeout, 0.5)

    def visit(self, machine: Host, host: str) -> str:
        """Returns the serial number of the certificate with which a request is answered, if a browser would trust it."""
        context = ssl.create_default_context(cadata=self.authority.root)
        plain = socket.create_connection((machine.address, 443), timeout=10)
        with plain, context.wrap_socket(plain, server_hostname=host) as stream:
            serial = str((stream.getpeercert() or {})["serialNumber"])
            stream.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            http.client.HTTPResponse(stream).begin()
            return serial

    async def trusted(self, host: str, *, machine: Host | None = None) -> str:
        """Waits for a trusted answer, and returns the serial number of its certificate."""
        serial = ""
        begun = now()

        async def missing() -> list[str]:
            nonlocal serial
            try:
                serial = await asyncio.to_thread(self.visit, machine or self.cluster.server, host)
            except OSError as error:
                return [str(error)]
            return []

        await until(f"{host} has a trusted certificate", missing, self.cluster.timeout, 0.05)
        print(f"{host} is trusted after {now() - begun:.1f} s", flush=True)
        return serial

    def plain_status(self, host: str, path: str) -> int:
        connection = http.client.HTTPConnection(self.cluster.server.address, timeout=10)
        try:
            connection.request("GET", path, headers={"Host": host})
            return connection.getresponse().status
        finally:
            connection.close()
