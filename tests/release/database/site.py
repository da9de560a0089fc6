"""The example on three servers, and a client's pod on each."""

import asyncio
import json
import secrets
import subprocess
from pathlib import Path

from chaos import health
from chaos.cluster import Cluster, Host
from chaos.system import Violation, until

from . import image

MEMBERS = ["postgres-0", "postgres-1", "postgres-2"]
CLIENT_COMMAND = "sleep 5432543"
CLIENT_PODS = """{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: client}, spec: {
  selector: {matchLabels: {app: client}},
  template: {metadata: {labels: {app: client, postgres-client: "true"}}, spec: {
    terminationGracePeriodSeconds: 0, containers: [{name: client, image: "patroni:1", command: [sleep, "5432543"]}]}}}}"""


class Site:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.password = secrets.token_hex()

    async def deploy(self, archive: Path) -> None:
        sampan = self.cluster.sampan
        passwords = [f"--from-literal={user}={secrets.token_hex()}" for user in ("patroni", "replicator", "rewinder")]
        await sampan("image", "load", archive)
        await sampan("create", "secret", "generic", "postgres", *passwords)
        await sampan("create", "secret", "generic", "postgres-app", f"--from-literal=password={self.password}")
        await sampan("apply", "-f", image.EXAMPLE / "manifests")
        await sampan("apply", "-f", "-", stdin=CLIENT_PODS)
        await self.at_rest()
        if 'standby "pg_basebackup" is now' in await sampan("logs", MEMBERS[0]):
            raise Violation("an unfinished copy has counted as a standby")
        await self.sql(await self.primary(), "set role app; create table rows (name text primary key)")

    async def sql(self, member: str, statement: str) -> list[str]:
        return (await self.cluster.sampan("exec", member, "--", "psql", "app", "-qAtc", statement)).splitlines()

    async def primary(self) -> str:
        endpoints = json.loads(await self.cluster.sampan("get", "endpoints/postgres", "-o", "json"))
        return str(endpoints["metadata"]["annotations"].get("leader", "no member"))

    async def host_of(self, member: str) -> Host:
        node = await self.cluster.sampan("get", "pod", member, "-o", "jsonpath={.spec.nodeName}")
        return next(host for host in self.cluster.hosts if host.name == node.strip())

    async def at_rest(self) -> None:
        """Waits until all pods are ready, and both standbys count for commits."""

        def unready(state: health.Health) -> list[str]:
            ready = [pod.name for pod in state.pods if pod.ready]
            return [f"only {ready} are"] * (len(ready) < 2 * len(MEMBERS))

        async def standbys() -> list[str]:
            try:
                states = await self.sql(await self.primary(), "select sync_state from pg_stat_replication")
            except Violation as error:
                return [str(error)]
            return [f"the standbys are {states}"] * (states != ["quorum", "quorum"])

        await health.wait_for(self.cluster, "the pods are ready", unready, self.cluster.timeout)
        await until("two standbys follow the primary", standbys, self.cluster.timeout, interval=2)

    async def client(self, host: Host, *words: str) -> asyncio.subprocess.Process:
        """Starts `client.py`. Its output passes no server and no disk, and it ends with its pod."""
        enter = ["nsenter", "--target", host.container(CLIENT_COMMAND).name, "--net", "--mount", "--pid", "--root"]
        source = Path(__file__).with_name("client.py").read_text()
        login = {"PGHOST": "postgres", "PGDATABASE": "app", "PGUSER": "app", "PGPASSWORD": self.password}
        with (self.cluster.logs / "clients.log").open("a") as log:
            return await asyncio.create_subprocess_exec(
                *host.enter(),
                *enter,
                *["python3", "-c", source, *words],
                env={"PATH": "/usr/bin", **login},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
            )

    async def save_logs(self) -> None:
        await self.cluster.save_state("last")
        for member in MEMBERS:
            try:
                text = await self.cluster.sampan("logs", member, "--request-timeout=5s")
            except Violation as error:
                text = str(error)
            with (self.cluster.logs / f"{member}.log").open("a") as log:
                log.write(text)
