"""Compares the verdicts of Sampan and kube-apiserver on generated manifests."""

from collections import Counter

from peers.apiserver.manifests import inputs, store
from peers.apiserver.servers import NO_ANSWER, start_kubernetes, start_sampan
from peers.trial import ROOT, Differences, Options, Processes, TrialError

PROGRAMS = ROOT / "target/kube-apiserver/bin"
COUNT = 6000


def compare(processes: Processes, options: Options) -> int:
    """Returns the number of differences without a reason."""
    if not (PROGRAMS / "kube-apiserver").is_file():
        print(f"SKIPPED peers: needs kube-apiserver and etcd in {PROGRAMS}; .ci/packages installs them with micromamba")
        return 0
    sampan = start_sampan(processes, options.binary)
    kubernetes = start_kubernetes(processes, PROGRAMS)
    differences = Differences("kube-apiserver", options)
    counts: Counter[str] = Counter()
    for one in inputs(store(kubernetes, [kubernetes, sampan]), options.seed, options.count or COUNT):
        theirs, ours = one.refusal(kubernetes), one.refusal(sampan)
        for server, refusal in ((sampan, ours), (kubernetes, theirs)):
            if refusal.startswith(str(NO_ANSWER)) and (server is sampan or not server.is_ready()):
                raise TrialError(f"{server.name} fails on {one}: {refusal}")
        if theirs.startswith(str(NO_ANSWER)):
            print(f"Not counted, since kube-apiserver closes the connection: {one}")
            continue
        counts["all"] += 1
        counts["invalid"] += bool(theirs)
        if bool(theirs) != bool(ours):
            side = "accepts" if theirs else "refuses"
            known = differences.add(side, f"Sampan {side} {one}\n    {theirs or ours}")
            counts["unworkable" if known.get("can_never_work") else side] += 1
    compared = counts["all"] - counts["unworkable"]
    equal = compared - counts["accepts"] - counts["refuses"]
    return differences.finish(
        f"kube-apiserver refuses {counts['invalid']} of {counts['all']} inputs. "
        f"Equal verdicts: {100 * equal / max(compared, 1):.2f} %, "
        f"without {counts['unworkable']} values that can never work and that only Sampan refuses. "
        f"Sampan accepts {counts['accepts']} invalid ones, and refuses {counts['refuses']} valid ones."
    )
