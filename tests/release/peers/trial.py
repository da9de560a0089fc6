"""What each comparison needs: its options, its processes, and the list of intended differences."""

import os
import re
import socket
import subprocess
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import yaml  # type: ignore[import-untyped]

ROOT = Path(__file__).resolve().parents[3]

START_SECONDS = 300


class TrialError(Exception):
    """The comparison cannot be made."""


@dataclass
class Options:
    seed: int
    # None: each comparison takes its own default.
    count: int | None
    binary: Path
    shows_intended: bool


class Differences:
    """Prints and counts the differences from one peer."""

    def __init__(self, peer: str, options: Options) -> None:
        self.intended = yaml.safe_load(Path(__file__).with_name("differences.yaml").read_text())[peer]
        self.shows_intended = options.shows_intended
        self.reasons: Counter[str] = Counter()

    def add(self, kind: str, report: str) -> dict[str, object]:
        """Returns the entry of an intended difference, which has a pattern for the report under the key `kind`."""
        fitting = (known for known in self.intended if kind in known and re.search(known[kind], report, re.DOTALL))
        entry: dict[str, object] = next(fitting, {})
        reason = str(entry.get("reason", ""))
        self.reasons[reason] += 1
        if self.shows_intended or not reason:
            print(f"{report:.700}", flush=True)
        return entry

    def finish(self, totals: str) -> int:
        """Prints the totals, and returns the number of differences without a reason."""
        unexplained = self.reasons.pop("", 0)
        for reason, count in self.reasons.most_common():
            print(f"{count:6} intended: {reason}")
        print(f"{totals} Differences without a reason: {unexplained}.")
        return unexplained


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


class Processes:
    """Runs programs in one directory until the stack closes."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.stack, self.directory = stack, directory
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.deadline = time.monotonic() + START_SECONDS
        own = {"SAMPAN_CONFIG": str(directory / "config"), "KUBECONFIG": str(directory / "kubeconfig")}
        self.environment = {**os.environ, **own}

    def start(self, program: Path, arguments: Sequence[str]) -> None:
        with (self.directory / f"{program.name}.log").open("wb") as log:
            process = subprocess.Popen(
                [program, *arguments], cwd=self.directory, env=self.environment, stdout=log, stderr=log
            )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        self.running[program.name] = process

    def pause(self, awaited: str) -> None:
        """Waits a moment, unless a program has ended or the start takes too long."""
        for name, process in self.running.items():
            if process.poll() is not None:
                log = (self.directory / f"{name}.log").read_text(errors="replace")
                raise TrialError(f"{name} has ended:\n{log[-2000:]}")
        if time.monotonic() > self.deadline:
            raise TrialError(f"{awaited} is not ready after {START_SECONDS} s")
        time.sleep(0.2)
