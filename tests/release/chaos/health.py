"""The claims that the API makes about nodes, pods and addresses."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .cluster import Cluster, Host
from .system import Violation, until
from .workloads import PLACEMENT


@dataclass(frozen=True)
class Pod:
    name: str
    app: str
    node: str
    ready: bool
    # It differs after each start of the container.
    run: tuple[str, int, str]


def ready_condition(item: dict[str, Any]) -> dict[str, str]:
    conditions = item.get("status", {}).get("conditions", [])
    return next((condition for condition in conditions if condition["type"] == "Ready"), {})


def parse_pod(item: dict[str, Any]) -> Pod:
    metadata = item["metadata"]
    container = (item.get("status", {}).get("containerStatuses") or [{}])[0]
    started = container.get("state", {}).get("running", {}).get("startedAt", "")
    return Pod(
        name=metadata["name"],
        app=metadata["labels"]["app"],
        node=item["spec"].get("nodeName", ""),
        ready=ready_condition(item).get("status") == "True" and "deletionTimestamp" not in metadata,
        run=(metadata["uid"], container.get("restartCount", 0), started),
    )


class Health:
    def __init__(self, cluster: Cluster, items: list[dict[str, Any]]) -> None:
        self.hosts = cluster.hosts
        self.nodes = {item["metadata"]["name"]: ready_condition(item) for item in items if item["kind"] == "Node"}
        self.pods = [parse_pod(item) for item in items if item["kind"] == "Pod"]
        self.addresses = {
            item["kind"]: [
                entry.get("ip") for entry in item.get("status", {}).get("loadBalancer", {}).get("ingress", [])
            ]
            for item in items
            if item["kind"] in ("Service", "Ingress") and item["metadata"]["name"] == "web"
        }

    def is_ready(self, host: Host) -> bool:
        return self.nodes.get(host.name, {}).get("status") == "True"

    def pods_on(self, host: Host) -> list[Pod]:
        return [pod for pod in self.pods if pod.node == host.name]

    def listings(self, host: Host) -> list[str]:
        """Names the objects that send clients from outside to this machine."""
        return [f"the {kind} lists {host.name}" for kind, listed in self.addresses.items() if host.address in listed]

    def problems(self) -> list[str]:
        """Lists the differences from a cluster at rest."""
        found = [f"the pod {pod.name} on {pod.node or 'no node'} is not ready" for pod in self.pods if not pod.ready]
        for host in self.hosts:
            if not self.is_ready(host):
                found.append(f"{host.name} is not Ready")
            if len(self.listings(host)) < 2:
                found.append(f"the Service or the Ingress lacks the address of {host.name}")
            apps = sorted(pod.app for pod in self.pods_on(host))
            if apps != sorted(app for app, nodes in PLACEMENT.items() if host.name in nodes):
                found.append(f"{host.name} has the pods {apps}")
        return found


async def wait_for(cluster: Cluster, what: str, missing: Callable[[Health], list[str]], timeout: float) -> Health:
    """Returns the first state in which `missing` lists nothing."""
    health = Health(cluster, [])

    async def read() -> list[str]:
        nonlocal health
        for host in cluster.hosts:
            host.check_running()
        try:
            text = await cluster.sampan("get", "nodes,pods,services,ingresses", "-o", "json", "--request-timeout=5s")
        except Violation as error:
            return [str(error)]
        health = Health(cluster, json.loads(text)["items"])
        for host in cluster.hosts:
            host.pods |= {pod.run[0] for pod in health.pods_on(host)} | host.directories("keepers")
        return missing(health)

    await until(what, read, timeout, interval=0.7)
    return health


async def status(cluster: Cluster) -> tuple[str, str]:
    """Returns the verdict of `sampan status`, and its problems as JSON."""
    found = json.loads(await cluster.sampan("status", "-o", "json"))["health"]
    return found["verdict"], json.dumps(found["problems"])


async def at_rest(cluster: Cluster) -> Health:
    return await wait_for(cluster, "nodes and pods are ready", Health.problems, cluster.timeout)
