"""The exports of the plugin `policy-name`."""

import gc
import json

from componentize_py_types import Err
from wit.exports.sampan import lifecycle_v0_1 as exports
from wit.exports.sampan.lifecycle_v0_1.lifecycle import Description

import log
import policy

# The collector of reference cycles reads the clock, which a plugin lacks. All other objects are still freed.
gc.disable()


@exports.lifecycle.guest
@log.exceptions
class Lifecycle(exports.Lifecycle):
    def describe(self) -> Description:
        return Description("policy-name", "0.1.0", policy.SUMMARY)

    def configure(self, config: str) -> None:
        """Receives the `config` of the Plugin object, before any other call."""
        for key in json.loads(config):
            raise Err(f'unknown key "{key}": the plugin has no configuration')
