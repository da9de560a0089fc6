"""A writer on each machine, and what they were told."""

import asyncio
import contextlib
import itertools
from dataclasses import dataclass

from chaos.cluster import Host
from chaos.system import Violation, now, until

from .site import MEMBERS, Site


@dataclass(frozen=True)
class Row:
    """A row whose commit was acknowledged."""

    name: str
    at: float
    host: Host
    # The number of the writer's process on that machine.
    writer: int


class Writers:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.rows: list[Row] = []
        self.tasks = [asyncio.create_task(self.write(host)) for host in site.cluster.hosts]

    async def write(self, host: Host) -> None:
        """Starts another writer whenever the machine's pod is back."""
        for writer in itertools.count():
            with contextlib.suppress(ProcessLookupError):
                process = await self.site.client(host, "write", f"{host.name}-{writer}")
                assert process.stdout
                async for line in process.stdout:
                    name, at = line.decode().split()
                    self.rows.append(Row(name, float(at), host, writer))
                await process.wait()
            await asyncio.sleep(1)

    async def succeed_on(self, hosts: list[Host]) -> None:
        """Waits until each of these machines has had another 40 rows acknowledged."""
        known = len(self.rows)

        async def waiting() -> list[str]:
            new = [row.host for row in self.rows[known:]]
            return [f"not on {host.name}" for host in hosts if new.count(host) < 40]

        await until("writes succeed", waiting, self.site.cluster.timeout, interval=0.5)

    def pause(self, since: float, victim: Host | None) -> float:
        """Returns the longest time without a commit, of all writers together or of one that is not on the victim."""
        rows = [row for row in self.rows if row.at > since and row.host is not victim]
        writers = {(row.host, row.writer) for row in rows}
        series = [[row.at for row in rows if (row.host, row.writer) == writer] for writer in writers]
        series.append([since, *sorted(row.at for row in rows), now()])
        return max(later - earlier for times in series for earlier, later in itertools.pairwise(times))

    async def check(self) -> int:
        """Returns the number of acknowledged rows, once each member has them all."""
        names = {row.name for row in self.rows}
        primary = await self.site.primary()

        async def lost(member: str) -> list[str]:
            missing = names.difference(await self.site.sql(member, "select name from rows"))
            return [f"{member} lacks {len(missing)} rows, such as {min(missing)}"] if missing else []

        async def behind() -> list[str]:
            return [text for member in MEMBERS if member != primary for text in await lost(member)]

        if found := await lost(primary):
            raise Violation(f"acknowledged rows are lost: {found[0]}")
        await until("the standbys have all rows", behind, self.site.cluster.timeout, interval=2)
        return len(names)
