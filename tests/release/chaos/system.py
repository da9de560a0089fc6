"""Commands, waits and namespaces."""

import asyncio
import ctypes
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000

libc = ctypes.CDLL(None, use_errno=True)
now = time.monotonic


class Violation(Exception):
    """The cluster has not done what a step needs, so the step cannot go on."""


def check_errno(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def isolate() -> None:
    """Moves this process into a network that leads nowhere, with private mounts. It must have one thread."""
    check_errno(libc.unshare(CLONE_NEWNET | CLONE_NEWNS))
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


def make_home(name: str) -> tuple[Path, Path]:
    """Drops the user's settings from the environment. Returns a directory for logs, and the mounted new home."""
    for key in list(os.environ):
        if key.lower().endswith("_proxy") or key in ("NOTIFY_SOCKET", "SAMPAN_CONFIG", "SAMPAN_TOKEN"):
            del os.environ[key]

    logs = Path(tempfile.mkdtemp(prefix=f"sampan-{name}-"))
    logs.chmod(0o755)
    # The disks and keys are in memory, and go with this process. The host's disk delays no sync.
    scratch = logs / "scratch"
    scratch.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", name, scratch], check=True)
    os.environ["HOME"] = str(scratch)
    return logs, scratch


def socket_in(namespace: Path, kind: socket.SocketKind) -> socket.socket:
    """Returns a socket of another network namespace, so that one thread can be the client of all pods."""
    with open("/proc/thread-self/ns/net", "rb", 0) as own, open(namespace, "rb", 0) as other:
        check_errno(libc.setns(other.fileno(), CLONE_NEWNET))
        try:
            return socket.socket(type=kind)
        finally:
            check_errno(libc.setns(own.fileno(), CLONE_NEWNET))


async def run(*command: str | Path, stdin: str = "", timeout: float = 300) -> str:
    """Returns the output of a command, which must succeed."""
    pipe = subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe)
    line = " ".join(map(str, command))
    try:
        output, errors = await asyncio.wait_for(process.communicate(stdin.encode()), timeout)
    except TimeoutError:
        raise Violation(f"`{line}` has not ended within {timeout:.0f} s") from None
    finally:
        if process.returncode is None:
            process.kill()
    if process.returncode != 0:
        raise Violation(f"`{line}` has failed: {errors.decode(errors='replace').strip()[-600:]}")
    return output.decode(errors="replace")


async def until(what: str, missing: Callable[[], Awaitable[list[str]]], timeout: float, interval: float = 0.1) -> None:
    """Waits until `missing` lists nothing."""
    end = now() + timeout
    while found := await missing():
        if now() > end:
            raise Violation(f"waited {timeout:.0f} s until {what}: {'; '.join(found)}")
        await asyncio.sleep(interval)
