"""The `sampan` processes of three servers and two nodes, and the client that talks to them."""

import asyncio
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

from .machine import Machine, Process, make_network
from .system import Violation, run, until

DATA_PLANE_UID = 65521


def timestamp(seconds: float) -> str:
    """Formats a time of the wall clock as the logs of `sampan` do."""
    return time.strftime("%H:%M:%S", time.gmtime(seconds)) + f"{seconds % 1:.3f}"[1:]


class Host(Machine):
    """A machine with its `sampan up`."""

    def __init__(self, number: int, scratch: Path, logs: Path, binary: Path) -> None:
        super().__init__(number, scratch)
        self.binary = binary
        self.flags: list[str] = []
        self.config = scratch / f"{self.name}.config"
        self.log = logs / f"{self.name}.log"
        self._agent: asyncio.subprocess.Process | None = None
        self._log_offset = 0

    async def start(self, *words: str) -> None:
        command = [str(self.binary), *(words or ["up"]), "--name", self.name, "--data-dir", str(self.data), *self.flags]
        with self.log.open("ab", 0) as log:
            log.write(f"==> {timestamp(time.time())} {self.binary} {command[1]}\n".encode())
            self._log_offset = log.tell()
            self._agent = await asyncio.create_subprocess_exec(
                *self.enter(),
                *command,
                env={**os.environ, "SAMPAN_CONFIG": str(self.config)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def check_running(self) -> None:
        if self._agent and self._agent.returncode is not None:
            last = self.log.read_text(errors="replace").splitlines()[-3:]
            raise Violation(f"sampan on {self.name} has ended with {self._agent.returncode}: {' | '.join(last)}")

    async def ready(self, timeout: float) -> None:
        async def missing() -> list[str]:
            self.check_running()
            return [] if b"is ready on" in self.log.read_bytes()[self._log_offset :] else ["its log does not say so"]

        await until(f"{self.name} is ready", missing, timeout)

    async def stop(self, timeout: float, number: signal.Signals = signal.SIGTERM) -> None:
        self.check_running()
        agent, self._agent = self._agent, None
        assert agent
        # Only the first process and the child of nsenter have a parent outside of the namespace.
        for process in self.processes():
            if process.parent == 0 and process.path.name != "1":
                process.kill(number)
        try:
            code = await asyncio.wait_for(agent.wait(), timeout)
        except TimeoutError:
            raise Violation(f"sampan on {self.name} still runs {timeout:.0f} s after {number.name}") from None
        if number == signal.SIGTERM and code != 0:
            raise Violation(f"sampan on {self.name} has ended with {code} after SIGTERM")

    async def switch_off(self) -> None:
        agent, self._agent = self._agent, None
        await super().switch_off()
        if agent:
            await agent.wait()

    def workers(self) -> list[Process]:
        """Returns the data plane's workers. There are several while that of an earlier build has connections."""
        return [process for process in self.processes() if process.uid == DATA_PLANE_UID]


class Cluster:
    def __init__(
        self, binary: Path, scratch: Path, logs: Path, *, timed: bool, machines: int = 5, kind: type[Host] = Host
    ) -> None:
        self.scratch, self.logs, self.timed = scratch, logs, timed
        # Seconds after which a wait for an event counts as a hang.
        self.timeout = 90 if timed else 300
        self.builds = (binary, scratch / "sampan")
        self.hosts = [kind(number, scratch, logs, binary) for number in range(1, machines + 1)]
        self.servers, self.nodes = self.hosts[:3], self.hosts[3:]
        # The server that the client asks.
        self.server = self.servers[0]

    async def boot(self) -> None:
        await make_network(self.scratch)
        # A file with another inode counts as another build.
        copy = asyncio.to_thread(lambda: shutil.copy(self.builds[0], self.builds[1]))
        await asyncio.gather(copy, *(host.boot() for host in self.hosts))

    async def start(self) -> None:
        if self.nodes and "--store-secrets" in await run(self.builds[0], "up", "--help"):
            self.nodes[-1].flags.append("--store-secrets")
        first = self.servers[0]
        await first.start("up", "--listen", f"{first.address}:7443")
        await first.ready(self.timeout)
        shutil.copy(first.config, self.scratch / "config")

        async def join(hosts: list[Host], role: str) -> None:
            for host in hosts:
                token = (await self.sampan("token", "create", "--role", role)).strip()
                listen = ["--listen", f"{host.address}:7443"] if role == "server" else []
                await host.start("join", f"{first.address}:7443", "--token", token, "--role", role, *listen)
                await host.ready(self.timeout)

        await asyncio.gather(join(self.servers[1:], "server"), join(self.nodes, "node"))

    async def sampan(self, *words: str | Path, stdin: str = "") -> str:
        target = ["--config", str(self.scratch / "config"), "--server", f"https://{self.server.address}:7443"]
        return await run(self.builds[0], *target, *words, stdin=stdin, timeout=self.timeout + 10)

    def note(self, text: str, at: float | None = None) -> None:
        """Adds a line to the test's own log, which has the steps and each failed request."""
        with (self.logs / "chaos.log").open("a") as log:
            log.write(f"{timestamp(at or time.time())} {text}\n")

    async def save_state(self, name: str) -> None:
        try:
            kinds = "nodes,pods,services,ingresses,endpointslices,events"
            text = await self.sampan("get", kinds, "-o", "wide", "--request-timeout=5s")
        except Violation as error:
            text = str(error)
        (self.logs / f"{name}.txt").write_text(text)

    async def switch_off(self) -> None:
        for result in await asyncio.gather(*(host.switch_off() for host in self.hosts), return_exceptions=True):
            if isinstance(result, BaseException):
                raise result
