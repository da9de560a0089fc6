"""Compares the results of OPA and of Sampan's Gatekeeper plugin on generated modules of Rego."""

import re
from random import Random

from peers.opa import judge
from peers.opa.grammar import module
from peers.opa.plugin import Plugin
from peers.opa.values import KEYS, document
from peers.trial import Differences, Options, Processes

COUNT = 6000

# OPA keeps the text of a number, such as `.5`, `+1e3` or `-0`, and prints up to 20 digits of a fraction.
SPELLED_NUMBER = r"[-+]?(\d*[._]\d+|\d+e\d+)|\+\d+|-0+\b|\b0\d+"


def respelled(result: str) -> str:
    """Prints each number outside of strings in one way, with 14 digits."""
    return re.sub(
        rf'("(?:\\.|[^"])*")|{SPELLED_NUMBER}', lambda found: found[1] or f"{float(found[0]) + 0.0:.14g}", result
    )


def compare(processes: Processes, options: Options) -> int:
    """Returns the number of differences without a reason."""
    if not judge.PROGRAM.is_file():
        print(f"SKIPPED peers: needs opa in {judge.PROGRAM.parent}; .ci/packages installs it with micromamba")
        return 0
    random, builtins, count = Random(options.seed), judge.builtins(), options.count or COUNT
    parameters = {key: document(random, depth) for depth, key in enumerate(KEYS, start=1)}
    plugin = Plugin(processes, options.binary, parameters)
    modules = {f"m{index}": module(random, f"lib.m{index}", builtins) for index in range(count)}
    expected = judge.results(processes, modules, parameters)
    failing = {name for name, result in expected.items() if result == judge.FAILS}
    differences, equal = Differences("opa", options), 0
    print(f"input.parameters: {parameters}")
    for name, ours in plugin.results({name: modules[name] for name in expected}, failing):
        if respelled(ours) == respelled(expected[name]) or (name in failing and ours.startswith(judge.FAILS)):
            equal += 1
        else:
            differences.add("differs", f"OPA has {expected[name]:.150}\nSampan has {ours:.150}\n{modules[name]}\n")
    return differences.finish(
        f"OPA accepts {len(expected)} of {count} modules, and fails on {len(failing)} of these. Equal results: {equal}."
    )
