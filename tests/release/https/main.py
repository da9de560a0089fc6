"""Runs one case on machines of its own, in a network that leads nowhere."""

import argparse
import asyncio
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from chaos.cluster import Cluster
from chaos.system import Violation, isolate, make_home

from .cases import CASES
from .site import Site


def parse_options() -> argparse.Namespace:
    cases = "\n".join(f"  {name:9} {case.__doc__}" for name, (case, _) in CASES.items())
    parser = argparse.ArgumentParser(
        description="Gets certificates from Pebble. It needs root.",
        epilog=f"cases:\n{cases}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("case", choices=CASES)
    parser.add_argument("--binary", type=Path, default=Path("target/debug/sampan"))
    parser.add_argument("--timeout", type=int, default=120, help="seconds for each wait")
    return parser.parse_args()


async def run(site: Site, name: str) -> bool:
    async def steps() -> None:
        await site.start()
        await CASES[name][0](site)

    task = asyncio.create_task(steps())
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    try:
        await task
        return True
    except (Violation, asyncio.CancelledError) as error:
        print(f"FAILED: {str(error) or 'a signal has ended the case'}", file=sys.stderr)
        print(await site.printed("acme", "status"), file=sys.stderr)
        await site.cluster.save_state("state")
        return False
    finally:
        await site.authority.stop()
        await site.cluster.switch_off()


def main() -> int:
    options = parse_options()
    isolate()
    logs, scratch = make_home("https")

    cluster = Cluster(options.binary.resolve(), scratch, logs, timed=False, machines=CASES[options.case][1])
    cluster.timeout = options.timeout
    has_passed = asyncio.run(run(Site(cluster), options.case))
    subprocess.run(["umount", "--lazy", scratch], check=True)
    if has_passed:
        shutil.rmtree(logs)
    else:
        print(f"The logs are in {logs}.", file=sys.stderr)
    return 0 if has_passed else 1
