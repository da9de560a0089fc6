"""The decisions of the plugin `policy-name`."""

import json

from wit.exports.sampan import admission_v0_1 as exports
from wit.imports.sampan.admission_v0_1 import types

import log

SUMMARY = "Deployments have a team."


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    def rules(self) -> list[types.Rule]:
        return [types.Rule([types.Operation.CREATE], ["deployments.apps"], mutates=False)]

    def mutate(self, request: types.Request) -> str | None:
        """Is called for rules with `mutates`. Returns the whole object as JSON, or None to leave it."""
        return None

    def validate(self, request: types.Request) -> types.Verdict:
        metadata = json.loads(request.object or "{}").get("metadata", {})
        if "team" in metadata.get("labels", {}):
            return types.Verdict(denial=None, warnings=[])
        log.info(f"{request.name} has no team")
        return types.Verdict(denial="add the label team to the Deployment", warnings=[])
