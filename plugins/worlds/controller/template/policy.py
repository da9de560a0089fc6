"""The decisions of the plugin `policy-name`."""

import json

from wit.exports.sampan import controller_v0_1 as exports
from wit.imports.sampan.controller_v0_1 import types
from wit.imports.sampan.controller_v0_1.reader import Snapshot

import log

SUMMARY = "Annotates each namespace with the number of its pods."
ANNOTATION = "example.com/pods"

# mypy takes the name for `typing.Mapping`, which the bindings import.
ITSELF = types.Mapping.ITSELF  # type: ignore[attr-defined]


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    def watches(self) -> list[types.Watch]:
        return [types.Watch("namespaces", ITSELF)]

    def reconcile(self, keys: list[types.Key], snapshot: Snapshot, now_ms: int) -> types.Plan:
        """An object in its desired state must cause no write, since each write triggers the controller again."""
        plan = types.Plan(writes=[], events=[], wake_ups=[])
        for key in keys:
            namespace = snapshot.get(key)
            if namespace is None:
                continue
            pods = str(snapshot.count(types.Query("pods", namespace=key.name, owner=None, on_node=None, labels=[])))
            if json.loads(namespace.json)["metadata"].get("annotations", {}).get(ANNOTATION) != pods:
                log.info(f"{key.name} has {pods} pods")
                patch = json.dumps({"metadata": {"annotations": {ANNOTATION: pods}}})
                plan.writes.append(types.Write(key, types.Operation_Patch(patch), expect=namespace.revision))
            plan.wake_ups.append(types.WakeUp(key, after_ms=10_000))
        return plan
