"""The decisions of the plugin `policy-name`."""

import json
from ipaddress import IPv4Address, IPv4Network

from wit_world import exports
from wit_world.imports import types as wit

SUMMARY = "Direct IPv4 routes between all nodes."


def route_to(node: wit.Object) -> wit.Route | None:
    """Returns the route to the pods of a node, once that has a range and an address."""
    fields = json.loads(node.json)
    addresses = fields.get("status", {}).get("addresses", [])
    internal = [one["address"] for one in addresses if one["type"] == "InternalIP"]
    try:
        pods, underlay = IPv4Network(fields.get("spec", {}).get("podCIDR", "")), IPv4Address(internal[0])
    except (IndexError, ValueError):
        return None
    pod_range = wit.Range(wit.Address_V4(int(pods.network_address)), pods.prefixlen)
    return wit.Route(pod_range, peer=node.key.name, via=node.key.name, underlay=wit.Address_V4(int(underlay)))


class Policy(exports.Policy):
    def watches(self) -> list[str]:
        return ["nodes"]

    def tables(self) -> list[wit.Table]:
        return [wit.Table.ROUTES]

    def start(self, me: wit.Identity) -> None:
        self.node = me.node
        self.ranges: dict[str, wit.Range] = {}

    def plan(self, deltas: list[wit.Delta]) -> list[wit.Op]:
        """Only an entry that was set may be removed."""
        ops: list[wit.Op] = []
        for delta in deltas:
            name = delta.value.key.name if isinstance(delta, wit.Delta_Changed) else delta.value.name
            if name in self.ranges:
                ops.append(wit.Op_Remove(wit.EntryKey_Route(self.ranges.pop(name))))
            if isinstance(delta, wit.Delta_Changed) and name != self.node and (route := route_to(delta.value)):
                self.ranges[name] = route.range
                ops.append(wit.Op_Set(wit.Entry_Route(route)))
        return ops
