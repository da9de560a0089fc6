"""The decisions of the plugin `policy-name`."""

import json

from wit_world import exports
from wit_world.imports import types as wit

import log

SUMMARY = "Deployments have a team."


class Policy(exports.Policy):
    def rules(self) -> list[wit.Rule]:
        return [wit.Rule([wit.Operation.CREATE], ["deployments.apps"], mutates=False)]

    def mutate(self, request: wit.Request) -> str | None:
        """Is called for rules with `mutates`. Returns the whole object as JSON, or None to leave it."""
        return None

    def validate(self, request: wit.Request) -> wit.Verdict:
        metadata = json.loads(request.object or "{}").get("metadata", {})
        if "team" in metadata.get("labels", {}):
            return wit.Verdict(denial=None, warnings=[])
        log.info(f"{request.name} has no team")
        return wit.Verdict(denial="add the label team to the Deployment", warnings=[])
