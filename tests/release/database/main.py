"""Runs the manifests of examples/postgres on three servers, with a writer on each, and causes faults. After each, all
members must return and have every acknowledged row. The pauses are printed, and fail no run. Needs root and mmdebstrap.
"""

import argparse
import asyncio
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from chaos.cluster import Cluster
from chaos.system import Violation, isolate, make_home, now

from . import image
from .faults import FAULTS
from .server import Server
from .site import Site
from .writers import Writers


def parse_options() -> tuple[Path, list[str]]:
    parser = argparse.ArgumentParser(prog="tests/release/database/run", description=__doc__)
    parser.add_argument("faults", nargs="*", metavar="FAULT", help=f"of {', '.join(FAULTS)} (default: all)")
    parser.add_argument("--binary", type=Path, default=image.ROOT / "target/debug/sampan", help="the build to test")
    options = parser.parse_args()
    if unknown := set(options.faults) - set(FAULTS):
        parser.error(f"there is no fault {min(unknown)}; the faults are {', '.join(FAULTS)}")
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: build it, or name another with --binary")
    if os.geteuid() != 0 or not shutil.which("mmdebstrap"):
        parser.error("the trial needs root, and Debian's package mmdebstrap")
    return options.binary.resolve(), options.faults or list(FAULTS)


async def cause(name: str, site: Site, writers: Writers) -> None:
    fault, goal = FAULTS[name]
    hosts, begun, before = site.cluster.hosts, now(), await site.primary()
    await writers.succeed_on(hosts)
    site.cluster.note(f"==> {name}")
    victim = await fault(site, writers)
    await site.at_rest()
    await writers.succeed_on(hosts)

    pause = writers.pause(begun, victim)
    rows = await writers.check()
    print(
        f"{name:12} pause {pause:4.1f} s (goal: {goal} s), {before} -> {await site.primary()}, {rows} rows kept,",
        f"all back after {now() - begun:.0f} s, load {os.getloadavg()[0]:.1f}",
        flush=True,
    )


async def steps(site: Site, archive: Path, faults: list[str]) -> None:
    await site.cluster.boot()
    await site.cluster.start()
    await site.deploy(archive)
    writers = Writers(site)
    for name in faults:
        await cause(name, site, writers)


async def run(site: Site, archive: Path, faults: list[str]) -> bool:
    task = asyncio.create_task(steps(site, archive, faults))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    try:
        await task
        return True
    except (Violation, asyncio.CancelledError) as error:
        print(f"FAILED: {str(error) or 'a signal has ended the trial'}", file=sys.stderr)
        await site.save_logs()
        return False
    finally:
        await site.cluster.switch_off()


def main() -> int:
    binary, faults = parse_options()
    archive = image.build(binary)
    isolate()
    logs, scratch = make_home("database")
    print(f"{binary}, logs in {logs}", flush=True)

    cluster = Cluster(binary, scratch, logs, timed=False, machines=3, kind=Server)
    has_passed = asyncio.run(run(Site(cluster), archive, faults))
    subprocess.run(["umount", "--lazy", scratch], check=True)
    if has_passed:
        shutil.rmtree(logs)
    return 0 if has_passed else 1
