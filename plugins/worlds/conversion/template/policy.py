"""The decisions of the plugin `policy-name`."""

import json

from wit.exports.sampan import conversion_v0_1 as exports

import log

SUMMARY = "Converts spec.size of v1 to spec.replicas of v2."


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    def convert(self, object: str, api_version: str) -> str:
        """A conversion there and back must lose nothing."""
        converted = json.loads(object)
        old, new = ("size", "replicas") if api_version.endswith("/v2") else ("replicas", "size")
        spec = converted.get("spec", {})
        if old in spec:
            spec[new] = spec.pop(old)
        converted["apiVersion"] = api_version
        return json.dumps(converted)
