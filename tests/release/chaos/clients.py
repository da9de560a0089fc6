"""The paths on which clients send requests, and the record of these."""

import asyncio
import itertools
import math
import os
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from . import protocols, workloads
from .cluster import Cluster, Host
from .protocols import Address, Failed, Source, Stream, Wrong
from .system import now

INTERVAL = 0.1
# A path works after it has answered all requests of this many seconds.
STREAK = 1


@dataclass
class Request:
    sent: float
    ended: float = math.inf
    error: str = ""
    wrong: bool = False
    pod: str = ""


@dataclass(eq=False)
class Route:
    """A path from a client to a workload. `send` returns the name of the pod that has answered, if it is known."""

    name: str
    send: Callable[[], Awaitable[str]]
    # The machine of the client's pod; none for a client outside.
    source: Host | None = None
    # The machine without which there is no answer.
    target: Host | None = None
    # The pods of several machines answer.
    balanced: bool = False
    # One connection carries the requests, one after the other.
    keep_alive: bool = False
    forbidden: bool = False
    needs_secret: bool = False
    interval: float = INTERVAL
    requests: list[Request] = field(default_factory=list)

    def needs(self, host: Host) -> bool:
        return host in (self.source, self.target)

    def crosses_link_of(self, host: Host) -> bool:
        return self.target is not None and (self.source is host) != (self.target is host)

    def has_failed_for(self, seconds: float) -> bool:
        """Says whether all requests of the last seconds have failed, as far as they have ended."""
        ended = (request for request in reversed(self.requests) if request.ended < math.inf)
        return any(request.ended < now() - seconds for request in itertools.takewhile(lambda r: r.error, ended))

    def works(self, since: float) -> bool:
        """Says whether the latest requests were answered. Those that still wait after them do not count."""
        latest = itertools.dropwhile(lambda request: request.ended == math.inf, reversed(self.requests))
        length = math.ceil(STREAK / self.interval)
        streak = list(itertools.islice(latest, length))
        return len(streak) == length and all(r.sent >= since and r.ended < math.inf and not r.error for r in streak)


class Rows:
    """The writes to the database, over all faults."""

    def __init__(self) -> None:
        self.numbers = itertools.count()
        self.acknowledged: set[int] = set()


class KeepAlive:
    """A connection that is opened again only after a failure."""

    def __init__(self, source: Source, address: Callable[[], Address], app: str) -> None:
        self.source, self.address, self.app = source, address, app
        self.stream: Stream | None = None

    async def send(self) -> str:
        try:
            self.stream = self.stream or await protocols.connect(self.source, self.address())
            return await protocols.get(self.stream, self.app)
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        if self.stream:
            self.stream[1].close()
        self.stream = None


def describe(error: Exception) -> str:
    if isinstance(error, Failed | Wrong):
        return str(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return "wrong certificate"
    if isinstance(error, ProcessLookupError):
        return "the client's pod does not run"
    if isinstance(error, EOFError):
        return "connection closed"
    if isinstance(error, TimeoutError):
        return "timeout"
    if isinstance(error, OSError) and not isinstance(error, ssl.SSLError) and error.errno:
        return os.strerror(error.errno).lower()
    return type(error).__name__


class Clients:
    """The clients during one fault: on the machine that has it, on a healthy one, and outside of both."""

    def __init__(self, cluster: Cluster, rows: Rows, victim: Host, healthy: Host) -> None:
        self.cluster, self.rows = cluster, rows
        self.tls = ssl.create_default_context(cafile=workloads.certificate(cluster))
        to_ingress = KeepAlive(Source(), lambda: (victim.address, 80), "web")
        to_pod = KeepAlive(Source(healthy), lambda: (Source(victim).address(), workloads.POD_PORT), "client")
        self.connections = [to_ingress, to_pod]
        v, h, port = victim.name, healthy.name, workloads.SERVICE_PORT
        self.routes = [
            self.http(f"{v}/service", "web", victim, None, (workloads.WEB, port)),
            self.dns(victim),
            self.forbidden(victim),
            self.http(f"{v}/balancer", "web", None, victim, (victim.address, port)),
            self.http(f"{v}/ingress-wasm", "api", None, victim, (victim.address, 80)),
            self.http(f"{v}/ingress-tls", "web", None, victim, (victim.address, 443)),
            Route(f"{v}/ingress-kept", to_ingress.send, None, victim, balanced=True, keep_alive=True),
            Route(f"{h}/pod-kept", to_pod.send, healthy, victim, keep_alive=True),
            self.http(f"{h}/service", "web", healthy, None, (workloads.WEB, port)),
            self.http(f"{h}/service-wasm", "api", healthy, None, (workloads.API, port)),
            self.dns(healthy),
            self.database(healthy),
            self.forbidden(healthy),
            self.http(f"{h}/balancer", "web", None, healthy, (healthy.address, port)),
            self.http(f"{h}/ingress", "web", None, healthy, (healthy.address, 80)),
            self.dormant(f"{v}/ingress-dormant", None, victim, (victim.address, 80)),
            self.dormant(f"{h}/service-dormant", healthy, None, (workloads.DORMANT, port)),
        ]
        # The processes of dormant pods that have appeared during an answered request.
        self.woken: set[Path] = set()
        self.loops: list[asyncio.Task[None]] = []
        self.pending: dict[asyncio.Task[None], tuple[Route, Request]] = {}

    def http(self, name: str, app: str, source: Host | None, target: Host | None, address: Address) -> Route:
        tls = self.tls if address[1] == 443 else None

        async def send() -> str:
            async with protocols.connection(Source(source), address, tls) as stream:
                return await protocols.get(stream, app)

        return Route(name, send, source, target, balanced=True, needs_secret=tls is not None)

    def dormant(self, name: str, source: Host | None, target: Host | None, address: Address) -> Route:
        """At this pace a request finds its pod asleep, or just falling asleep."""
        route = self.http(name, "dormant", source, target, address)
        hosts = [host for host in self.cluster.hosts if host.name in workloads.PLACEMENT["dormant"]]

        def runners() -> set[Path]:
            return {found.path for host in hosts for found in host.processes() if found.uid == workloads.DORMANT_USER}

        async def send() -> str:
            before = runners()
            pod = await route.send()
            self.woken |= runners() - before
            return pod

        return replace(route, send=send, interval=workloads.IDLE_SECONDS)

    def dns(self, host: Host) -> Route:
        numbers = itertools.count()

        async def send() -> str:
            await protocols.resolve(Source(host), next(numbers), retry=not self.cluster.timed)
            return ""

        return Route(f"{host.name}/dns", send, host, host)

    def database(self, host: Host) -> Route:
        async def send() -> str:
            row = next(self.rows.numbers)
            await protocols.add_row(Source(host), row)
            self.rows.acknowledged.add(row)
            return ""

        target = next(node for node in self.cluster.hosts if node.name == workloads.DATABASE_NODE)
        return Route(f"{host.name}/database", send, host, target, needs_secret=True)

    def forbidden(self, host: Host) -> Route:
        async def send() -> str:
            if await protocols.reaches_database(Source(host, workloads.DENIED_COMMAND)):
                raise Wrong("a connection that the NetworkPolicy forbids has succeeded")
            return ""

        return Route(f"{host.name}/forbidden", send, host, forbidden=True)

    async def request(self, route: Route, request: Request) -> None:
        # TCP's retransmissions lengthen a short pause of an open connection.
        timeout = 30 if not self.cluster.timed else 5 if route.keep_alive else 2
        try:
            async with asyncio.timeout(timeout):
                request.pod = await route.send()
        except (OSError, EOFError, asyncio.LimitOverrunError, Failed, Wrong) as error:
            request.error, request.wrong = describe(error), isinstance(error, Wrong)
        request.ended = now()

    async def repeat(self, route: Route) -> None:
        while True:
            # All paths wake at the same time, which costs less processor time.
            await asyncio.sleep(route.interval - now() % route.interval)
            route.requests.append(Request(now()))
            task = asyncio.create_task(self.request(route, route.requests[-1]))
            self.pending[task] = (route, route.requests[-1])
            task.add_done_callback(self.pending.pop)
            if route.keep_alive:
                await asyncio.wait([task])

    def start(self) -> None:
        self.loops = [asyncio.create_task(self.repeat(route)) for route in self.routes]

    async def stop(self, matters: Callable[[Route, Request], bool]) -> None:
        """Waits for the requests under way whose result matters, and gives up the others."""
        for loop in self.loops:
            loop.cancel()
        for task, (route, request) in self.pending.items():
            if route.forbidden or not matters(route, request):
                task.cancel()
                request.ended, request.error = now(), "" if route.forbidden else "timeout"
        if self.pending:
            await asyncio.wait(list(self.pending))
        for kept in self.connections:
            kept.close()
