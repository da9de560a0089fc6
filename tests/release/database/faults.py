"""The faults. Each returns the machine whose own writer may have to wait, if there is one."""

import asyncio
from collections.abc import Awaitable, Callable

from chaos.cluster import Host
from chaos.system import Violation, run

from .server import Server
from .site import MEMBERS, Site
from .writers import Writers

# Seconds in which an idle connection to a replaced primary must fail, once it is used.
RESET = 10


def others(site: Site, victim: Host) -> list[Host]:
    """Returns the machines that stay, and lets the trial's own commands ask one of them."""
    hosts = [host for host in site.cluster.hosts if host is not victim]
    site.cluster.server = hosts[0]
    return hosts


async def replace_primary(site: Site, writers: Writers, fault: Callable[[Host], Awaitable[None]]) -> Host:
    """Returns the primary's machine once writes succeed without it."""
    victim = await site.host_of(await site.primary())
    survivors = others(site, victim)
    idle = await site.client(survivors[0], "idle")
    assert idle.stdout and await idle.stdout.readline()

    await fault(victim)
    await writers.succeed_on(survivors)

    try:
        async with asyncio.timeout(RESET):
            assert idle.stdin
            idle.stdin.close()
            if await idle.stdout.read() != b"closed\n":
                raise Violation("an idle connection to the old primary has not failed")
    except TimeoutError:
        raise Violation("an idle connection to the old primary hangs") from None
    return victim


async def power_on(host: Host, timeout: float) -> None:
    await host.boot()
    await host.start()
    await host.ready(timeout)


async def kill_primary(site: Site, writers: Writers) -> Host:
    victim = await replace_primary(site, writers, Host.cut_power)
    await power_on(victim, site.cluster.timeout)
    return victim


async def cut_primary(site: Site, writers: Writers) -> Host:
    """The writer on that machine still reaches the old primary."""
    victim = await replace_primary(site, writers, lambda host: host.set_link(connected=False))
    await victim.set_link(connected=True)
    return victim


async def kill_standby(site: Site, writers: Writers) -> Host:
    """The primary must stay, although it loses a server for longer than its lock lasts."""
    primary = await site.primary()
    victim = await site.host_of(next(member for member in MEMBERS if member != primary))
    survivors = others(site, victim)
    await victim.cut_power()
    await asyncio.sleep(30)
    await writers.succeed_on(survivors)
    if await site.primary() != primary:
        raise Violation("the loss of a standby has replaced the primary")
    await power_on(victim, site.cluster.timeout)
    return victim


async def maintain(site: Site, writers: Writers) -> None:
    cluster = site.cluster
    reboots = [host.reboot_when_asked() for host in cluster.hosts if isinstance(host, Server)]
    words = ["--config", str(cluster.scratch / "config"), "maintain", "--reboot", "--yes", "--", "true"]
    printed, *_ = await asyncio.gather(run(cluster.builds[0], *words, timeout=3 * cluster.timeout), *reboots)
    cluster.note(str(printed))


# Each fault, with the seconds for which it should pause writes at most.
FAULTS: dict[str, tuple[Callable[[Site, Writers], Awaitable[Host | None]], float]] = {
    "kill-primary": (kill_primary, 30),
    "cut-primary": (cut_primary, 30),
    "kill-standby": (kill_standby, 5),
    "maintain": (maintain, 5),
}
