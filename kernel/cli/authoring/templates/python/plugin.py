"""The exports of the plugin `policy-name`."""

import functools
import json

from componentize_py_types import Err
from wit_world import exports
from wit_world.exports.lifecycle import Description

import log
import policy


@log.exceptions
class Lifecycle(exports.Lifecycle):
    def describe(self) -> Description:
        return Description("policy-name", "0.1.0", policy.SUMMARY)

    def configure(self, config: str) -> None:
        """Receives the `config` of the Plugin object, before any other call."""
        for key in json.loads(config):
            raise Err(f'unknown key "{key}": the plugin has no configuration')


# componentize-py creates an object for each exported function. With the cache they share one, and so its state.
Policy = functools.cache(log.exceptions(policy.Policy))
