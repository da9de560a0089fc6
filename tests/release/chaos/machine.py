"""A machine: namespaces for network, mounts and processes, and an ext4 file system on a loop device.

Its first process ends when its standard input closes, so no machine outlives the test, however that ends.
"""

import asyncio
import contextlib
import fcntl
import os
import signal
import struct
import subprocess
import uuid
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from .system import Violation, now, run, until

GATEWAY = "10.233.0.1"
CGROUPS = Path("/sys/fs/cgroup")
LOOP_MAJOR = 7
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2

# The shell reaps orphans while it waits for its subshell. That one prints, so it is there before the first inventory.
# An empty /run hides the host's systemd.
INIT = """
read -r pid _ </proc/self/stat
mount -t proc proc /proc
[ ! -e /etc/resolv.conf ] || mount --bind "$1/../resolv.conf" /etc/resolv.conf
mount --bind "$1.boot" /proc/sys/kernel/random/boot_id
mount -o loop,noinit_itable "$1.img" "$1"
mount -t tmpfs run /run
(echo "$pid" && read -r _)
exit
"""


@dataclass(frozen=True)
class Process:
    """A process of a machine, by its directory in the machine's /proc."""

    path: Path
    parent: int
    uid: int
    command: str

    def kill(self, number: signal.Signals) -> None:
        descriptor = os.open(self.path, os.O_DIRECTORY)
        try:
            signal.pidfd_send_signal(descriptor, number)
        finally:
            os.close(descriptor)


async def make_network(scratch: Path) -> None:
    """Makes the bridge between the machines, at which the clients from outside are."""
    (scratch / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    lines = f"link set lo up\nlink add br0 address 02:00:00:00:01:00 up type bridge\naddress add {GATEWAY}/24 dev br0\n"
    await run("ip", "-batch", "-", stdin=lines)


async def start_shell(*command: str | Path) -> tuple[asyncio.subprocess.Process, str]:
    """Starts a script that prints a line and then reads its input. The terminal's signals do not reach it."""
    pipe = subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, start_new_session=True)
    assert process.stdout
    if not (line := await process.stdout.readline()):
        raise Violation(f"{command[0]} has failed")
    return process, line.decode()


async def end_shell(process: asyncio.subprocess.Process) -> None:
    assert process.stdin
    process.stdin.close()
    await process.wait()


class Machine:
    def __init__(self, number: int, scratch: Path) -> None:
        self.number = number
        self.name = f"m{number}"
        self.address = f"10.233.0.1{number}"
        self.mac = f"02:00:00:00:00:1{number}"
        self.disk = scratch / self.name
        self.disk_size = "2G"
        self.data = self.disk / "data"
        # The IDs of all pods and keepers seen here. Their cgroups are the only part of a machine outside its namespaces.
        self.pods: set[str] = set()
        self._unshare: asyncio.subprocess.Process | None = None
        self._init = 0
        self._found: dict[str, Path] = {}
        self._searched = 0.0

    def inside(self, path: Path | str) -> Path:
        """Returns the path at which this process sees a file of the machine."""
        return Path(f"/proc/{self._init}/root{path}")

    def enter(self) -> list[str]:
        """Returns the words that run a command on the machine."""
        return ["nsenter", "--target", str(self._init), "--net", "--mount", "--pid"]

    async def boot(self) -> None:
        if not self.disk.exists():
            self.disk.mkdir()
            await run("mkfs.ext4", "-q", "-m0", "-E", "lazy_journal_init=1", f"{self.disk}.img", self.disk_size)
        self.disk.with_suffix(".boot").write_text(f"{uuid.uuid4()}\n")
        namespaces = ["--net", "--mount", "--pid", "--fork", "--kill-child"]
        self._unshare, pid = await start_shell("unshare", *namespaces, "bash", "-ec", INIT, "init", self.disk)
        self._init = int(pid)
        peer = f"name eth0 address {self.mac} netns {self._init}"
        await run("ip", "-batch", "-", stdin=f"link add {self.name} up master br0 type veth peer {peer}\n")
        lines = f"link set lo up\naddress add {self.address}/24 dev eth0\nlink set eth0 up\n"
        await run(*self.enter(), "ip", "-batch", "-", stdin=f"{lines}route add default via {GATEWAY}\n")

    async def set_link(self, *, connected: bool) -> None:
        """The machine keeps its carrier, as with a failure beyond its switch."""
        await run("ip", "link", "set", self.name, *(["master", "br0"] if connected else ["nomaster"]))

    @contextlib.asynccontextmanager
    async def frozen_disk(self) -> AsyncIterator[None]:
        # Processes that wait for the disk cannot be killed, so the thaw must happen even if this process is killed.
        script = 'trap "" PIPE; fsfreeze -f "$0" || exit; echo frozen; cat; fsfreeze -u "$0"'
        shell, _ = await start_shell("nsenter", "--target", str(self._init), "--mount", "sh", "-c", script, self.disk)
        try:
            yield
        finally:
            await end_shell(shell)

    async def cut_power(self) -> None:
        """No peer hears of the end, and the disk loses what was not synced."""
        await run("ip", "link", "delete", self.name)
        self.pods |= self.directories("pods") | self.directories("keepers")
        descriptor = os.open(self.inside(self.disk), os.O_DIRECTORY)
        try:
            if os.major(os.fstat(descriptor).st_dev) != LOOP_MAJOR:
                raise Violation(f"the disk of {self.name} is not mounted")
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)
        await self.switch_off()

    async def switch_off(self) -> None:
        """Ends all processes, and waits until Linux has released the cgroups and the loop device."""
        if self._unshare is None:
            return
        self.pods |= self.directories("pods") | self.directories("keepers")
        self._init = 0
        self._found.clear()
        await end_shell(self._unshare)
        self._unshare = None

        async def remaining() -> list[str]:
            for cgroup in self.cgroups():
                for directory, _, _ in os.walk(cgroup, topdown=False):
                    with contextlib.suppress(OSError):
                        os.rmdir(directory)
            devices = await run("losetup", "--associated", f"{self.disk}.img")
            return [*map(str, self.cgroups()), *devices.splitlines()]

        await until(f"{self.name} is off", remaining, 60)

    def directories(self, kind: str) -> set[str]:
        try:
            return set(os.listdir(self.inside(self.data / "node" / kind)))
        except OSError:
            return set()

    def cgroups(self) -> list[Path]:
        parents = [*CGROUPS.glob("sampan"), *CGROUPS.glob("*/sampan")]
        return [parent / uid for parent in parents for uid in self.pods if (parent / uid).is_dir()]

    def processes(self) -> list[Process]:
        found = []
        for path in self.inside("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                status = dict(line.split(":", 1) for line in (path / "status").read_text().splitlines())
                command = (path / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace").strip()
                found.append(Process(path, int(status["PPid"]), int(status["Uid"].split()[0]), command))
        return found

    def container(self, command: str) -> Path:
        """Returns the directory in /proc of the process with this command line."""
        if command not in self._found or not self._found[command].exists():
            self._found.pop(command, None)
            if now() > self._searched + 0.3:
                self._searched = now()
                self._found = {process.command: process.path for process in self.processes()}
        if command not in self._found:
            raise ProcessLookupError("the client's pod does not run")
        return self._found[command]
