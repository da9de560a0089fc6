"""The decisions of the plugin `policy-name`."""

import json
from ipaddress import IPv4Address, IPv4Network

from wit.exports.sampan import network_v0_1 as exports
from wit.imports.sampan.network_v0_1 import types

import log

SUMMARY = "Direct IPv4 routes between all nodes."


def route_to(node: types.Object) -> types.Route | None:
    """Returns the route to the pods of a node, once that has a range and an address."""
    fields = json.loads(node.json)
    addresses = fields.get("status", {}).get("addresses", [])
    internal = [one["address"] for one in addresses if one["type"] == "InternalIP"]
    try:
        pods, underlay = IPv4Network(fields.get("spec", {}).get("podCIDR", "")), IPv4Address(internal[0])
    except (IndexError, ValueError):
        return None
    pod_range = types.Range(types.Address_V4(int(pods.network_address)), pods.prefixlen)
    return types.Route(pod_range, peer=node.key.name, via=node.key.name, underlay=types.Address_V4(int(underlay)))


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    def watches(self) -> list[str]:
        return ["nodes"]

    def tables(self) -> list[types.Table]:
        return [types.Table.ROUTES]

    def start(self, me: types.Identity) -> None:
        self.node = me.node
        self.ranges: dict[str, types.Range] = {}

    def plan(self, deltas: list[types.Delta]) -> list[types.Op]:
        """Only an entry that was set may be removed."""
        ops: list[types.Op] = []
        for delta in deltas:
            name = delta.value.key.name if isinstance(delta, types.Delta_Changed) else delta.value.name
            if name in self.ranges:
                ops.append(types.Op_Remove(types.EntryKey_Route(self.ranges.pop(name))))
            if isinstance(delta, types.Delta_Changed) and name != self.node and (route := route_to(delta.value)):
                self.ranges[name] = route.range
                ops.append(types.Op_Set(types.Entry_Route(route)))
        return ops
