"""The decisions of the plugin `policy-name`."""

import json

from wit_world import exports
from wit_world.imports import types as wit
from wit_world.imports.reader import Snapshot

import log

SUMMARY = "Annotates each namespace with the number of its pods."
ANNOTATION = "example.com/pods"


class Policy(exports.Policy):
    def watches(self) -> list[wit.Watch]:
        return [wit.Watch("namespaces", wit.Mapping.ITSELF)]

    def reconcile(self, keys: list[wit.Key], snapshot: Snapshot, now_ms: int) -> wit.Plan:
        """An object in its desired state must cause no write, since each write triggers the controller again."""
        plan = wit.Plan(writes=[], events=[], wake_ups=[])
        for key in keys:
            namespace = snapshot.get(key)
            if namespace is None:
                continue
            pods = str(snapshot.count(wit.Query("pods", namespace=key.name, owner=None, on_node=None, labels=[])))
            if json.loads(namespace.json)["metadata"].get("annotations", {}).get(ANNOTATION) != pods:
                log.info(f"{key.name} has {pods} pods")
                patch = json.dumps({"metadata": {"annotations": {ANNOTATION: pods}}})
                plan.writes.append(wit.Write(key, wit.Operation_Patch(patch), expect=namespace.revision))
            plan.wake_ups.append(wit.WakeUp(key, after_ms=10_000))
        return plan
