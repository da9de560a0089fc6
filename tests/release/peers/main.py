"""Gives the same generated inputs to Sampan and to the programs that it replaces, and prints the differences."""

import argparse
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from peers import apiserver, nginx, opa
from peers.trial import ROOT, Options, Processes, TrialError

PEERS = {
    "kube-apiserver": apiserver.compare,
    "nginx": nginx.compare,
    "opa": opa.compare,
}

# The generators find new inputs quickly up to this count.
MAX_COUNT = 100_000


def arguments() -> tuple[list[str], Options]:
    parser = argparse.ArgumentParser(prog="tests/release/peers/run", description=__doc__)
    parser.add_argument("peers", nargs="*", metavar="PEER", help=f"{', '.join(PEERS)} (default: all)")
    parser.add_argument("--seed", type=int, default=1, help="chooses the inputs (default: 1)")
    parser.add_argument("--count", type=int, help="the number of inputs for each peer (default: a few thousand)")
    parser.add_argument("--binary", type=Path, default=ROOT / "target/debug/sampan", help="default: the debug build")
    parser.add_argument("--intended", action="store_true", help="print the intended differences, too")
    given = parser.parse_args()
    for peer in set(given.peers) - set(PEERS):
        parser.error(f"{peer} is no peer: expected {', '.join(PEERS)}")
    if given.count is not None and not 1 <= given.count <= MAX_COUNT:
        parser.error(f"--count must be from 1 to {MAX_COUNT}")
    if not given.binary.is_file():
        parser.error(f"{given.binary} does not exist: run `cargo build`, or name a binary with --binary")
    options = Options(given.seed, given.count, given.binary.resolve(), given.intended)
    return given.peers or list(PEERS), options


def main() -> int:
    peers, options = arguments()
    unexplained = 0
    for peer in peers:
        print(f"Beside {peer}:", flush=True)
        try:
            with ExitStack() as stack:
                directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sampan-peers")))
                unexplained += PEERS[peer](Processes(stack, directory), options)
        except TrialError as error:
            print(f"error: {error}", file=sys.stderr)
            return 2
    return min(1, unexplained)
