"""Runs a web application, a Wasm component and a database on three servers and two nodes, under a seeded schedule of
faults. Clients check that applications notice no more than they must. Needs root.

Each fault prints a line with failed/sent for each path that had failures, allowed or not. A path is named by the
machine of the client's pod, or by the machine that a client from outside asks.
"""

import argparse
import asyncio
import os
import random
import resource
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from . import announced, health, leaks, protocols, workloads
from .clients import Rows
from .cluster import Cluster, Host
from .faults import FAULTS, Fault, nothing
from .system import Violation, isolate, make_home, now, until
from .trial import Trial

PROGRAMS = ["ip", "nft", "nsenter", "unshare", "mkfs.ext4", "losetup", "fsfreeze", "openssl", *workloads.PROGRAMS]


@dataclass
class Options:
    seed: int = 1
    minutes: float = 2
    binary: Path = Path(__file__).resolve().parents[3] / "target/debug/sampan"
    faults: str = ""
    no_time_limits: bool = False
    keep: bool = False


def parse_options() -> Options:
    parser = argparse.ArgumentParser(
        prog="tests/release/chaos/run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--seed", type=int, metavar="N", help="chooses the faults and their machines (default: 1)")
    add("--minutes", type=float, metavar="M", help="time in which faults begin (default: 2)")
    add("--binary", type=Path, metavar="PATH", help="the build to test (default: target/debug/sampan)")
    add(
        "--faults", metavar="A,B:m4", help=f"run these in this order, on the machine after a colon: {', '.join(FAULTS)}"
    )
    add("--no-time-limits", action="store_true", help="for a busy machine: long timeouts, and no limits in seconds")
    add("--keep", action="store_true", help="keep the logs even without a violation")
    options = parser.parse_args(namespace=Options())
    for name, _, machine in (word.partition(":") for word in options.faults.split(",") if word):
        if name not in FAULTS:
            parser.error(f"there is no fault {name}; the faults are {', '.join(FAULTS)}")
        if machine and machine not in victims(FAULTS[name]):
            parser.error(f"{name} runs on {', '.join(victims(FAULTS[name]))}")
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is no program: build it, or name another with --binary")
    options.binary = options.binary.resolve()
    return options


def victims(fault: Fault) -> list[str]:
    names = workloads.ALL_NODES
    return {"all": names, "servers": names[:3], "nodes": names[3:], "holder": ["holder"]}[fault.victims]


def schedule(options: Options) -> Iterator[tuple[str, Fault, str]]:
    """Yields faults with their victims. No fault comes again before all have come."""
    choices = random.Random(options.seed)
    yield "none", Fault(nothing), choices.choice(workloads.ALL_NODES)
    if options.faults:
        for name, _, machine in (word.partition(":") for word in options.faults.split(",") if word):
            yield name, FAULTS[name], machine or choices.choice(victims(FAULTS[name]))
        return
    end = now() + 60 * options.minutes
    while True:
        for name in choices.sample(list(FAULTS), len(FAULTS)):
            if now() >= end:
                return
            yield name, FAULTS[name], choices.choice(victims(FAULTS[name]))


async def forbid(cluster: Cluster) -> None:
    """Applies the NetworkPolicy, after it has seen that nothing else keeps the denied pods from the database."""

    async def differs(host: Host, expected: bool) -> bool:
        try:
            return await protocols.reaches_database(protocols.Source(host, workloads.DENIED_COMMAND)) != expected
        except ProcessLookupError:
            return True

    async def others(expected: bool) -> list[str]:
        results = await asyncio.gather(*(differs(host, expected) for host in cluster.hosts))
        return [f"not on {host.name}" for host, result in zip(cluster.hosts, results, strict=True) if result]

    await until("all pods reach the database", lambda: others(True), cluster.timeout)
    await cluster.sampan("apply", "-f", "-", stdin=workloads.POLICY)
    await until("the NetworkPolicy is in force", lambda: others(False), cluster.timeout)


class Run:
    def __init__(self, options: Options, cluster: Cluster) -> None:
        self.options, self.cluster = options, cluster
        self.violations: list[str] = []
        self.step, self.begun = "", now()

    def begin(self, step: str) -> None:
        self.step, self.begun = step, now()
        self.cluster.note(f"==> {step}")

    def report(self, text: str, violations: list[str]) -> None:
        print(f"{'FAILED' if violations else 'ok':6} {self.step:25} {now() - self.begun:3.0f} s  {text}", flush=True)
        self.violations += [f"seed {self.options.seed}, {self.step}: {violation}" for violation in violations]

    async def steps(self) -> None:
        cluster, rows, wakes = self.cluster, Rows(), 0
        self.begin("start")
        await cluster.boot()
        before = await asyncio.gather(*map(leaks.inventory, cluster.hosts))
        archive, _ = await asyncio.gather(workloads.build_image(cluster), cluster.start())
        await workloads.deploy(cluster, archive)
        state = await health.at_rest(cluster)
        await forbid(cluster)
        self.report(f"{len(state.pods)} pods on {len(cluster.hosts)} machines", [])
        for number, (name, fault, machine) in enumerate(schedule(self.options)):
            holder = await announced.deploy(cluster) if machine == "holder" else None
            victim = holder or next(host for host in cluster.hosts if host.name == machine)
            self.begin(f"{number:2} {name}:{victim.name}")
            others = [host for host in cluster.hosts if host is not victim]
            others = [host for host in others if fault.healthy == "all" or host not in cluster.servers]
            trial = Trial(cluster, rows, state, victim, others, random.Random(f"{self.options.seed} {number}"))
            trial.clients.routes += announced.routes(cluster) if holder else []
            after = await trial.run(fault.run)
            self.report(trial.summary(), trial.violations)
            if trial.violations:
                await cluster.save_state(f"after-{number}-{name}")
            if not after:
                return
            state, wakes = after, wakes + len(trial.clients.woken)
        if not wakes and workloads.has_dormant_pods(cluster):
            raise Violation("no request has found a dormant pod asleep")
        self.begin("leaks")
        self.report(f"{len(rows.acknowledged)} rows were kept", await leaks.check(cluster, state, before))

    async def run(self) -> None:
        task = asyncio.create_task(self.steps())
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            asyncio.get_running_loop().add_signal_handler(number, task.cancel)
        try:
            await task
        except Violation as error:
            self.report("", [str(error)])
            await self.cluster.save_state("last")
        except asyncio.CancelledError:
            self.report("", ["a signal has ended the test"])
        finally:
            await self.cluster.switch_off()


def reason_to_skip() -> str:
    if os.geteuid() != 0:
        return "needs root"
    missing = [program for program in PROGRAMS if not shutil.which(program)]
    missing += [device for device in ["/dev/loop-control", "/dev/net/tun"] if not os.path.exists(device)]
    if missing:
        return f"needs {', '.join(missing)}"
    try:
        isolate()
    except PermissionError:
        return "needs the right to make namespaces"
    return ""


def main() -> int:
    options = parse_options()
    if reason := reason_to_skip():
        print(f"SKIPPED tests/release/chaos/run: {reason}")
        return 0
    # Requests to a dead node keep their sockets until they time out.
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    logs, scratch = make_home("chaos")
    print(f"seed {options.seed}, {options.binary}, logs in {logs}", flush=True)
    run = Run(options, Cluster(options.binary, scratch, logs, timed=not options.no_time_limits))
    asyncio.run(run.run())
    subprocess.run(["umount", "--lazy", scratch], check=True)
    scratch.rmdir()
    for violation in run.violations:
        print(f"VIOLATION: {' '.join(violation.split())}", file=sys.stderr)
    if run.violations or options.keep:
        print(f"The logs are in {logs}; chaos.log has the steps and each failed request.", file=sys.stderr)
    else:
        shutil.rmtree(logs)
    return 1 if run.violations else 0
