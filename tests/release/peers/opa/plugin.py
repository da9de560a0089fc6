"""Evaluates modules in Sampan: they are the libraries of a template, and a ConfigMap names those to evaluate."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from peers.apiserver.servers import NO_ANSWER, start_sampan
from peers.opa.judge import FAILS, LENGTH
from peers.trial import ROOT, Processes, TrialError

TEMPLATES = "/apis/templates.gatekeeper.sh/v1/constrainttemplates"
CONSTRAINTS = "/apis/constraints.gatekeeper.sh/v1beta1/peer"

REGO = """package peer
violation contains {"msg": json.marshal(texts)} if {
    names := input.review.object.data
    texts := {name: substring(sprintf("%v", [data.lib[name].result]), 0, LENGTH) | names[name]}
}""".replace("LENGTH", str(LENGTH))

# A template has at most 64 KiB of Rego.
BATCH_BYTES = 40_000

# The server cuts a long denial, and the results of this many modules usually fit.
GROUP = 50


def package() -> Path:
    """Returns the build of the tests if it is current. They have flags of their own, so cargo would compile it again."""
    built = ROOT / "target/guests/gatekeeper"
    sources = (file for folder in ("plugins", "wit") for file in (ROOT / folder).rglob("*.*"))
    edited = max(file.stat().st_mtime for file in sources)
    is_current = any(file.stat().st_mtime > edited for file in built.glob("gatekeeper-templates.wasm"))
    return built if is_current else ROOT / "plugins/gatekeeper"


class Plugin:
    def __init__(self, processes: Processes, binary: Path, parameters: object) -> None:
        # The tests have compiled the plugin into this cache.
        cache = ROOT / "target/tmp/shared-cache"
        cache.mkdir(parents=True, exist_ok=True)
        (processes.directory / "sampan").mkdir()
        (processes.directory / "sampan/cache").symlink_to(cache)
        self.server = start_sampan(processes, binary)
        install: list[str | Path] = [binary, "plugin", "install", package(), "--timeout=5m"]
        done = subprocess.run(install, env=processes.environment, capture_output=True, text=True, check=False)
        if done.returncode:
            raise TrialError(f"the Gatekeeper plugin cannot be installed:\n{done.stderr[-2000:]}")
        # A build of the plugin outlasts the server's patience with an idle connection.
        self.server.connection.close()
        schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        spec = {"crd": {"spec": {"names": {"kind": "Peer"}, "validation": {"openAPIV3Schema": schema}}}}
        template = {"apiVersion": "templates.gatekeeper.sh/v1", "kind": "ConstraintTemplate"}
        template_spec = {**spec, "targets": targets([])}
        self.server.require("POST", TEMPLATES, {**template, "metadata": {"name": "peer"}, "spec": template_spec})
        while not self.server.send("GET", CONSTRAINTS).is_accepted:
            processes.pause("the kind of the constraint")
        match = {"kinds": [{"apiGroups": [""], "kinds": ["ConfigMap"]}], "name": "question"}
        constraint = {"apiVersion": "constraints.gatekeeper.sh/v1beta1", "kind": "Peer", "metadata": {"name": "peer"}}
        self.server.require("POST", CONSTRAINTS, {**constraint, "spec": {"match": match, "parameters": parameters}})

    def results(self, modules: dict[str, str], failing: set[str]) -> Iterator[tuple[str, str]]:
        """An error ends a whole review, so each module that is expected to fail gets its own."""
        batches: list[list[str]] = [[]]
        for name in modules:
            if sum(len(modules[other]) for other in batches[-1]) > BATCH_BYTES:
                batches.append([])
            batches[-1].append(name)
        for names in batches:
            while refusal := self.store([modules[name] for name in names]):
                place = re.search(r"libs\[(\d+)\]", refusal)
                if not place:
                    raise TrialError(f"Sampan refuses the template: {refusal}")
                yield names.pop(int(place[1])), f"a refusal: {refusal[place.start() :]}"
            others = [name for name in names if name not in failing]
            groups = [others[start : start + GROUP] for start in range(0, len(others), GROUP)]
            for group in groups + [[name] for name in names if name in failing]:
                yield from self.evaluate(group)

    def store(self, libs: list[str]) -> str:
        patch = [{"op": "replace", "path": "/spec/targets", "value": targets(libs)}]
        return self.server.send("PATCH", f"{TEMPLATES}/peer", patch).message

    def evaluate(self, names: list[str]) -> Iterator[tuple[str, str]]:
        question = {"metadata": {"name": "question"}, "data": dict.fromkeys(names, "")}
        answer = self.server.send("POST", "/api/v1/namespaces/default/configmaps?dryRun=All", question)
        if answer.is_accepted or answer.status == NO_ANSWER:
            raise TrialError(f"Sampan does not deny the question for {names}: {answer.status} {answer.message}")
        said = answer.message.partition("[peer] ")[2]
        try:
            texts = json.loads(said)
        except ValueError:
            if len(names) > 1:
                yield from self.evaluate(names[::2])
                yield from self.evaluate(names[1::2])
                return
            texts = dict.fromkeys(names, f"{FAILS}: {said}" if "cannot evaluate" in said else answer.message)
        yield from ((name, texts.get(name, "no result")) for name in names)


def targets(libs: list[str]) -> object:
    code = {"engine": "Rego", "source": {"version": "v1", "rego": REGO, "libs": libs}}
    return [{"target": "admission.k8s.gatekeeper.sh", "code": [code]}]
