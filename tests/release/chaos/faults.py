"""The faults. Each says which requests may fail; where it says nothing, none may."""

import asyncio
import contextlib
import json
import shutil
import signal
import subprocess
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Literal

from . import announced, health, protocols, workloads
from .clients import Route
from .cluster import Host
from .health import Health
from .system import Violation, now, run, until
from .trial import REPORT, Allowance, Selector, Trial

# Seconds after which new connections avoid a silent node.
DETECTION = 3
# Seconds in which a killed worker of the data plane is back.
WORKER_RESTART = 1
# Seconds in which the overlay finds a peer again.
RECONNECTION = 10
# Seconds in which a dead node is not Ready: its grace period, and the time that a new leader adds.
NOT_READY = 65
# Seconds for which an agent, a link or a disk is away.
OUTAGE = 10
# Seconds in which all servers refuse a revoked certificate, and end its watches.
REVOCATION = 2
# Seconds in which a node restores what another program has removed, and TCP repeats a dropped packet.
REPAIR = 2

SWAPPED_PLUGINS = ["service", "network-policy", "routes", "ingress", "endpoints"]


async def nothing(trial: Trial) -> None:
    """Shows that the clients see no failure without a fault."""


async def restart(trial: Trial) -> None:
    await trial.victim.stop(trial.cluster.timeout)
    await trial.victim.start()
    await trial.victim.ready(trial.cluster.timeout)
    # The agent replaces tables and processes after it is ready, too.
    await asyncio.sleep(2)


async def upgrade(trial: Trial) -> None:
    trial.victim.binary = next(build for build in trial.cluster.builds if build != trial.victim.binary)
    await restart(trial)


def during_download(fault: Callable[[Trial], Awaitable[None]]) -> Callable[[Trial], Awaitable[None]]:
    async def download(trial: Trial, begun: asyncio.Event) -> None:
        try:
            async with (
                asyncio.timeout(trial.cluster.timeout),
                protocols.connection(protocols.Source(), (trial.victim.address, 80)) as stream,
            ):
                length = await protocols.get_head(stream, "/download")
                begun.set()
                if await stream[0].readexactly(length) != workloads.DOWNLOAD:
                    raise protocols.Wrong("the content differs")
        except (OSError, EOFError, protocols.Failed, protocols.Wrong) as error:
            trial.violations.append(f"path {trial.victim.name}/download: {str(error) or 'timeout'}")
        begun.set()

    async def both(trial: Trial) -> None:
        begun = asyncio.Event()
        task = asyncio.create_task(download(trial, begun))
        await begun.wait()
        await fault(trial)
        await task

    return both


async def kill(trial: Trial) -> None:
    await trial.victim.stop(trial.cluster.timeout, signal.SIGKILL)
    await asyncio.sleep(OUTAGE)
    await trial.victim.start()
    await trial.victim.ready(trial.cluster.timeout)
    await asyncio.sleep(2)


async def rotate_authority(trial: Trial) -> None:
    """Replaces the authority, and kills the victim while both are trusted."""
    cluster = trial.cluster
    old = shutil.copy(cluster.scratch / "config", cluster.scratch / "old.config")
    rotate = ["certificate", "rotate-authority", "--token-grace=5s"]
    await cluster.sampan(*rotate, "--keep-old")
    await trial.victim.stop(cluster.timeout, signal.SIGKILL)
    await trial.victim.start()
    await trial.victim.ready(cluster.timeout)
    await cluster.sampan(*rotate)
    for server in cluster.servers:
        with contextlib.suppress(Violation):
            await run(cluster.builds[0], "--config", old, "--server", f"https://{server.address}:7443", "get", "nodes")
            trial.violations.append(f"{server.name} accepts a certificate of the retired authority")
    await asyncio.sleep(2)


async def stop_servers(trial: Trial) -> None:
    await asyncio.gather(*(server.stop(trial.cluster.timeout) for server in trial.cluster.servers))


async def start_servers(trial: Trial) -> None:
    trial.cluster.note("the servers start")
    for server in trial.cluster.servers:
        await server.start()
    for host in trial.cluster.hosts:
        await host.ready(trial.cluster.timeout)
    await asyncio.sleep(2)


async def restart_offline(trial: Trial) -> None:
    await stop_servers(trial)
    await trial.victim.stop(trial.cluster.timeout)
    await trial.victim.start()
    await asyncio.sleep(5)
    await start_servers(trial)


async def kill_worker(trial: Trial) -> None:
    victim = trial.victim
    if not (workers := victim.workers()):
        trial.violations.append(f"{victim.name} has no data plane beside its agent")
        return
    # A connection between pods only pauses: the worker has no state of it.
    trial.allow(lambda r: r.balanced or (r.needs(victim) and not r.keep_alive), WORKER_RESTART)
    for worker in workers:
        worker.kill(signal.SIGKILL)
    await asyncio.sleep(WORKER_RESTART + 2)


def tampering(script: str, *, stopped: bool = False) -> Callable[[Trial], Awaitable[None]]:
    """Changes the victim's network as another program would. As always, no forbidden connection may succeed."""

    async def fault(trial: Trial) -> None:
        victim, timeout = trial.victim, trial.cluster.timeout
        allowance = trial.allow(lambda _: True)
        if stopped:
            await victim.stop(timeout)
        await run(*victim.enter(), "bash", "-eo", "pipefail", "-c", script)
        if stopped:
            await asyncio.sleep(OUTAGE)
            await victim.start()
            await victim.ready(timeout)
        trial.limit(allowance, REPAIR)
        await asyncio.sleep(REPAIR + 2)

    return fault


async def cut_power(trial: Trial) -> Allowance:
    """Returns once the healthy nodes avoid the victim, with the allowance of the paths that need it."""
    victim = trial.victim
    trial.victim_away, trial.restarted = True, trial.before.pods_on(victim)
    allowance = trial.allow(lambda route: route.needs(victim))
    trial.allow(lambda route: route.balanced, DETECTION)
    await victim.cut_power()
    await avoidance(trial, lambda route: not route.needs(victim))
    return allowance


async def avoidance(trial: Trial, routes: Selector) -> None:
    if trial.cluster.timed:
        # The requests of the first two seconds after the detection end before the victim is back.
        await asyncio.sleep(DETECTION + 4)
    else:
        await trial.paths_work("the nodes avoid the silent peer", routes, trial.cluster.timeout)


async def power_on(trial: Trial) -> None:
    trial.cluster.note(f"{trial.victim.name} boots")
    await trial.victim.boot()
    await trial.victim.start()


async def node_dies(trial: Trial) -> None:
    victim = trial.victim

    def claims(state: Health) -> list[str]:
        pods = [f"its pod {pod.name} is Ready" for pod in state.pods_on(victim) if pod.ready]
        return ["it is Ready"] * state.is_ready(victim) + pods + state.listings(victim)

    await cut_power(trial)
    with trial.checking():
        timeout = trial.timeout(NOT_READY - (now() - trial.begun))
        await health.wait_for(trial.cluster, f"the API says that {victim.name} is dead", claims, timeout)
    await power_on(trial)
    await victim.ready(trial.cluster.timeout)


async def reboot(trial: Trial) -> None:
    await cut_power(trial)
    await power_on(trial)
    await trial.victim.ready(trial.cluster.timeout)


async def reboot_offline(trial: Trial) -> None:
    victim = trial.victim

    def waits_for_secret(route: Route) -> bool:
        return route.needs_secret and route.target is victim and "--store-secrets" not in victim.flags

    async def silent_pods() -> list[str]:
        answered = {r.pod for route in trial.clients.routes for r in route.requests if r.sent > booted}
        pods = [pod.name for pod in trial.restarted if pod.app in ("web", "api", "dormant", "client")]
        return [f"no answer of {name}" for name in pods if name not in answered]

    await stop_servers(trial)
    # A node has ten seconds to store the endpoints, which the fault before may have changed. Other files stay as they are.
    await run("sync", victim.inside(victim.data / "node/network.journal"))
    allowance = await cut_power(trial)
    trial.allow(waits_for_secret)
    booted = now()
    await power_on(trial)
    with trial.checking():
        await until(f"the pods of {victim.name} serve without servers", silent_pods, trial.timeout(30))
        what = "the clients are answered without servers"
        await trial.paths_work(what, lambda route: not waits_for_secret(route), trial.timeout(15))
        trial.limit(allowance, 0)
    await start_servers(trial)


async def cut_link(trial: Trial) -> None:
    victim = trial.victim
    trial.victim_away = True
    crossing = trial.allow(lambda route: route.crosses_link_of(victim))
    trial.allow(lambda route: route.balanced, DETECTION)
    await victim.set_link(connected=False)
    # The victim's own pods go on with the endpoints that it has.
    await asyncio.gather(avoidance(trial, lambda route: not route.crosses_link_of(victim)), asyncio.sleep(OUTAGE))
    await victim.set_link(connected=True)
    trial.limit(crossing, RECONNECTION)


async def freeze_disk(trial: Trial) -> None:
    if trial.victim.name == workloads.DATABASE_NODE:
        trial.allow(lambda route: route.name.endswith("/database"))
    async with trial.victim.frozen_disk():
        await asyncio.sleep(OUTAGE)


async def drain(trial: Trial) -> None:
    victim, cluster = trial.victim, trial.cluster

    async def still_held() -> list[str]:
        return [f"clients ask {victim.name}"] * (announced.holder(cluster) is victim)

    trial.restarted = [pod for pod in trial.before.pods_on(victim) if pod.app not in ("client", "denied")]
    # The database has no other node.
    trial.allow(lambda route: route.target is victim and route.name.endswith("/database"))
    await cluster.sampan("drain", victim.name, "--ignore-daemonsets")
    with trial.checking():
        what = "the drained node has left the addresses"
        await health.wait_for(cluster, what, lambda state: state.listings(victim), trial.timeout(5))
        await until("another node announces the address", still_held, trial.timeout(1))
    await cluster.sampan("uncordon", victim.name)


async def becomes_healthy(trial: Trial, timeout: float, *, may_be_red: bool) -> None:
    async def missing() -> list[str]:
        verdict, problems = await health.status(trial.cluster)
        if verdict == "problems" and not may_be_red:
            raise Violation(f"status is red: {problems}")
        return [] if verdict == "healthy" else [f"status says {verdict}: {problems}"]

    await until("status is healthy", missing, timeout, interval=1)


async def wrong_port(trial: Trial) -> None:
    """Points a Service at a closed port. All objects stay valid and ready, so only the requests show it."""

    async def target(port: int) -> None:
        change = [{"op": "replace", "path": "/spec/ports/0/targetPort", "value": port}]
        await trial.cluster.sampan("patch", "service", "api", "--type=json", "-p", json.dumps(change))

    async def unreported() -> list[str]:
        verdict, problems = await health.status(trial.cluster)
        return [] if "RequestsFail" in problems else [f"status says {verdict}: {problems}"]

    trial.allow(lambda route: route.name.endswith("-wasm"))
    await target(workloads.POD_PORT + 1)
    with trial.checking():
        await until("status reports the requests", unreported, trial.timeout(REPORT), interval=1)
    await target(workloads.POD_PORT)
    await becomes_healthy(trial, trial.timeout(REPORT), may_be_red=True)


async def rollout(trial: Trial) -> None:
    # The problems of the fault before may not have ended yet.
    await becomes_healthy(trial, trial.cluster.timeout, may_be_red=True)
    trial.restarted = [pod for pod in trial.before.pods if pod.app in ("web", "api", "dormant")]
    await trial.cluster.sampan("rollout", "restart", "deploy/web", "deploy/api", "deploy/dormant")
    with trial.checking():
        await becomes_healthy(trial, trial.cluster.timeout, may_be_red=False)


async def plugin_swap(trial: Trial) -> None:
    """Replaces plugins with copies of themselves, or the copies with the originals. Nothing has to be compiled."""
    cluster = trial.cluster
    listed = json.loads(await cluster.sampan("get", "plugins", "-o", "json"))["items"]
    plugins = {plugin["metadata"]["name"]: plugin for plugin in listed}
    for name in trial.choices.sample(SWAPPED_PLUGINS, len(SWAPPED_PLUGINS)):
        spec, other = plugins[name]["spec"], f"{name}-copy"
        if other not in plugins:
            copy = {"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": other}}
            grants = {"grants": ["read:*", "write:*"]} if spec["world"] == "controller" else {}
            await cluster.sampan(
                "apply", "-f", "-", stdin=json.dumps({**copy, "spec": {**grants, **spec, "mode": "Standby"}})
            )
        inactive = other if spec["mode"] == "Active" else name
        await cluster.sampan("plugin", "activate", inactive, f"--timeout={cluster.timeout}s")
    await asyncio.sleep(2)


async def revoke(trial: Trial) -> None:
    """Revokes an administrator who has renewed her certificate, and watches at each server."""
    cluster = trial.cluster
    config = cluster.scratch / "anna.config"
    config.unlink(missing_ok=True)
    await cluster.sampan("certificate", "issue", "anna", "-o", config)
    anna = [str(cluster.builds[0]), "--config", str(config)]
    await run(*anna, "certificate", "renew")
    watches: dict[str, asyncio.subprocess.Process] = {}

    async def open_watches() -> list[str]:
        return [f"that at {name} goes on" for name, watch in watches.items() if watch.returncode is None]

    try:
        for server in cluster.servers:
            words = [*anna, "--server", f"https://{server.address}:7443", "get", "nodes", "--watch"]
            watch = await asyncio.create_subprocess_exec(*words, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
            watches[server.name] = watch
            if not (watch.stdout and await watch.stdout.readline()):
                raise Violation(f"{server.name} refuses a valid certificate")
        await cluster.sampan("certificate", "revoke", "anna")
        await until("the watches of a revoked user end", open_watches, trial.timeout(REVOCATION))
        for name, watch in watches.items():
            if "was revoked" not in (errors := (await watch.communicate())[1].decode()):
                trial.violations.append(f"the watch at {name} has ended for another reason: {errors}")
    finally:
        for watch in watches.values():
            if watch.returncode is None:
                watch.kill()


async def rotate_encryption_keys(trial: Trial) -> None:
    """Kills a server while it has files under two keys."""
    cluster, victim = trial.cluster, trial.victim

    def keys(host: Host) -> set[str]:
        return set(host.inside(host.data / "server/encryption.key").read_text().splitlines()[1:])

    before = {host.name: keys(host) for host in cluster.servers}
    rotation = asyncio.create_task(cluster.sampan("secrets-encrypt", "rotate-keys", f"--timeout={cluster.timeout}s"))
    while not rotation.done() and keys(victim) == before[victim.name]:
        await asyncio.wait([rotation], timeout=0.02)
    await asyncio.sleep(trial.choices.uniform(0.1, 0.5))
    await victim.stop(cluster.timeout, signal.SIGKILL)
    await victim.start()
    await victim.ready(cluster.timeout)
    await rotation
    trial.violations += [f"{host.name} keeps its old key" for host in cluster.servers if keys(host) & before[host.name]]


async def rotate_token_key(trial: Trial) -> None:
    def tokens() -> dict[str, str]:
        found = {}
        for host in trial.cluster.hosts:
            node = host.inside(host.data / "node")
            # Pods that version 0.5 has started have theirs on the disk.
            on_disk = (path for path in node.glob("pods/*/volumes/*/token") if not path.parent.is_symlink())
            for path in [*node.glob("memory/*/*/token"), *on_disk]:
                with contextlib.suppress(FileNotFoundError):
                    found[path.read_text()] = f"pod {path.relative_to(node).parts[1]} on {host.name}"
        return found

    async def outdated() -> list[str]:
        return [f"{pod} has its old token" for token, pod in tokens().items() if token in before]

    if not (before := tokens()):
        trial.violations.append("no pod has a token")
    await trial.cluster.sampan("token", "rotate-key")
    with trial.checking():
        await until("the pods have new tokens", outdated, trial.timeout(10))


@dataclass(frozen=True)
class Fault:
    run: Callable[[Trial], Awaitable[None]]
    # The holder is the machine that announces an address, which then has clients.
    victims: Literal["all", "servers", "nodes", "holder"] = "all"
    # The machines that may count as healthy. One whose agent is stopped avoids no dead node.
    healthy: Literal["all", "nodes"] = "all"


FAULTS = {
    "restart-node": Fault(restart, "nodes"),
    "restart-server": Fault(restart, "servers"),
    "upgrade": Fault(upgrade),
    "restart-download": Fault(during_download(restart)),
    "upgrade-download": Fault(during_download(upgrade)),
    "kill": Fault(kill),
    "restart-offline": Fault(restart_offline, "nodes"),
    "kill-worker": Fault(kill_worker),
    "flush-firewall": Fault(tampering("nft flush ruleset")),
    "flush-firewall-stopped": Fault(tampering("nft flush ruleset", stopped=True), "nodes"),
    "flush-routes": Fault(tampering("ip route flush proto 201; echo 0 >/proc/sys/net/ipv4/ip_forward")),
    "node-dies": Fault(node_dies),
    "cut-link": Fault(cut_link),
    "freeze-disk": Fault(freeze_disk),
    "reboot": Fault(reboot),
    "reboot-offline": Fault(reboot_offline, "nodes", healthy="nodes"),
    "rotate-encryption-keys": Fault(rotate_encryption_keys, "servers"),
    "rotate-token-key": Fault(rotate_token_key),
    "drain": Fault(drain),
    "revoke": Fault(revoke),
    "rotate-authority": Fault(rotate_authority),
    "rollout": Fault(rollout),
    "wrong-port": Fault(wrong_port),
    "plugin-swap": Fault(plugin_swap),
    "reboot-holder": Fault(reboot, "holder"),
    "drain-holder": Fault(drain, "holder"),
}
