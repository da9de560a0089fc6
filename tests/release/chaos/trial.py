"""One fault under the clients' requests: the failures that it may cause, and the verdict."""

import asyncio
import collections
import contextlib
import math
import random
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass

from . import health, protocols
from .clients import Clients, Request, Route, Rows
from .cluster import Cluster, Host
from .health import Health, Pod
from .system import Violation, now, until

# Seconds in which all nodes must follow the API, once it says that everything is ready.
PROPAGATION = 3

# Seconds in which failures that last are a problem in `sampan status`, and in which the problem ends after them.
REPORT = 30

Selector = Callable[[Route], bool]


@dataclass
class Allowance:
    """Requests on these paths may fail if they are under way at any time from `start` to `end`."""

    routes: Selector
    start: float
    end: float = math.inf


class Trial:
    def __init__(
        self, cluster: Cluster, rows: Rows, before: Health, victim: Host, others: list[Host], choices: random.Random
    ) -> None:
        self.cluster, self.rows, self.before, self.victim, self.choices = cluster, rows, before, victim, choices
        self.healthy = choices.choice(others)
        self.clients = Clients(cluster, rows, victim, self.healthy)
        self.allowances: list[Allowance] = []
        self.violations: list[str] = []
        # The pods that the fault must start again. All others must run on.
        self.restarted: list[Pod] = []
        # The victim's condition Ready may change.
        self.victim_away = False
        self.is_recovering = False
        self.begun = now()

    def allow(self, routes: Selector, seconds: float = math.inf) -> Allowance:
        """Allows failures from now on, at most until the cluster has recovered."""
        self.allowances.append(Allowance(routes, now()))
        self.limit(self.allowances[-1], seconds)
        return self.allowances[-1]

    def limit(self, allowance: Allowance, seconds: float) -> None:
        if self.cluster.timed:
            allowance.end = min(allowance.end, now() + seconds)

    def timeout(self, seconds: float) -> float:
        """Returns the time for an event that is promised within these seconds."""
        return seconds if self.cluster.timed else self.cluster.timeout

    @contextlib.contextmanager
    def checking(self) -> Iterator[None]:
        """Records a violation after which the fault can go on."""
        try:
            yield
        except Violation as error:
            self.violations.append(str(error))

    async def paths_work(self, what: str, routes: Selector, timeout: float) -> None:
        since = now()

        async def failing() -> list[str]:
            chosen = [route for route in self.clients.routes if routes(route) and not route.forbidden]
            errors = {route: [r.error for r in route.requests if r.error] for route in chosen if not route.works(since)}
            return [f"path {route.name}: {found[-1] if found else 'no answer'}" for route, found in errors.items()]

        await until(what, failing, timeout)

    async def watch_status(self) -> None:
        """Finds a `status` that is green while a path keeps failing."""
        # A forbidden path shows its recovery only seconds later, when a request has timed out.
        allowed = [route for route in self.clients.routes if not route.forbidden]
        while self.cluster.timed:
            await asyncio.sleep(2)
            if failing := [route for route in allowed if route.has_failed_for(REPORT)]:
                # Without an answer it is not green either.
                with contextlib.suppress(Violation):
                    verdict, _ = await health.status(self.cluster)
                    if self.is_recovering:
                        # A path shows its recovery only when its waiting request is answered.
                        await asyncio.sleep(PROPAGATION)
                    # The answer takes a second while a server is away, and the path may recover meanwhile.
                    names = [route.name for route in failing if route.has_failed_for(REPORT)]
                    if verdict == "healthy" and names:
                        self.violations.append(f"status is healthy, although {names[0]} has failed for {REPORT} s")
                        return

    async def run(self, fault: Callable[["Trial"], Awaitable[None]]) -> Health | None:
        """Returns the state after the fault, or none if the cluster has not recovered."""
        self.cluster.server = next(server for server in self.cluster.servers if server is not self.victim)
        self.clients.start()
        after, watching = None, asyncio.create_task(self.watch_status())
        with self.checking():
            await self.paths_work("the clients are answered before the fault", lambda _: True, self.cluster.timeout)
            self.cluster.note("the fault begins")
            self.begun = now()
            await fault(self)
            after = await self.recover()
        watching.cancel()
        await self.clients.stop(lambda route, request: after is not None and not self.is_allowed(route, request))
        for route in self.clients.routes:
            self.judge(route)
        if after:
            self.compare(after)
            await self.check_rows()
        return after

    async def recover(self) -> Health:
        """Waits until the API says that all is ready. The clients must then see the same."""
        old = {pod.run for pod in self.restarted}

        def missing(state: Health) -> list[str]:
            return state.problems() + [f"{pod.name} has not started again" for pod in state.pods if pod.run in old]

        self.cluster.note("the fault has ended")
        self.is_recovering = True
        after = await health.wait_for(self.cluster, "nodes and pods are ready", missing, self.cluster.timeout)
        self.cluster.note("nodes and pods are ready")
        for allowance in self.allowances:
            if allowance.end == math.inf:
                self.limit(allowance, PROPAGATION)
        await self.paths_work("the clients see what Ready claims", lambda _: True, self.cluster.timeout)
        return after

    def is_allowed(self, route: Route, request: Request) -> bool:
        return any(a.routes(route) and request.ended >= a.start and request.sent <= a.end for a in self.allowances)

    def judge(self, route: Route) -> None:
        failed = [request for request in route.requests if request.error]
        for request in failed:
            self.cluster.note(f"{route.name}: {request.error}", at=time.time() - now() + request.sent)
        if found := [request for request in failed if request.wrong or not self.is_allowed(route, request)]:
            errors = collections.Counter(request.error for request in found).most_common(3)
            first, last = (request.sent - self.begun for request in (found[0], found[-1]))
            self.violations.append(
                f"path {route.name}: {len(found)} requests failed that must not, from {first:.1f} to {last:.1f} s: "
                + ", ".join(f"{error} ({count})" for error, count in errors)
            )

    def compare(self, after: Health) -> None:
        """Finds containers that the fault has restarted, and false alarms about nodes."""
        runs = {pod.run for pod in after.pods}
        for pod in self.before.pods:
            if pod not in self.restarted and pod.run not in runs:
                self.violations.append(f"the pod {pod.name} on {pod.node} was started again")
        for host in self.cluster.hosts:
            changes = {state.nodes[host.name].get("lastTransitionTime") for state in (self.before, after)}
            if self.cluster.timed and len(changes) > 1 and not (host is self.victim and self.victim_away):
                self.violations.append(f"{host.name} was called not Ready for a time, although it served")

    async def check_rows(self) -> None:
        try:
            stored = await asyncio.wait_for(protocols.read_rows(protocols.Source(self.healthy)), self.cluster.timeout)
        except (OSError, EOFError, protocols.Failed, protocols.Wrong) as error:
            self.violations.append(f"path {self.healthy.name}/database: the rows cannot be read: {error!r}")
            return
        if lost := self.rows.acknowledged - stored:
            self.violations.append(f"the database has lost {len(lost)} acknowledged rows, the first is {min(lost)}")
            self.rows.acknowledged -= lost

    def summary(self) -> str:
        counts = [(route, sum(bool(r.error) for r in route.requests)) for route in self.clients.routes]
        failed = [f"{route.name} {count}/{len(route.requests)}" for route, count in counts if count]
        requests = ", ".join(failed) or f"0/{sum(len(route.requests) for route in self.clients.routes)}"
        return f"{requests}; {len(self.clients.woken)} wakes"
