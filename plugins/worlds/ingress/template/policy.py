"""The decisions of the plugin `policy-name`."""

import json
from ipaddress import IPv4Address

from wit_world import exports
from wit_world.imports import sampan_ingress_types as wit
from wit_world.imports import sampan_network_types as network

SUMMARY = "Makes Services available at their own host names."
DOMAIN = "apps.example.com"

# mypy takes the name for `typing.Protocol`, which the bindings import.
HTTP1 = wit.Protocol.HTTP1  # type: ignore[attr-defined]


def backend_of(service: network.Object) -> wit.Backend | None:
    """Returns the cluster IP of a Service with a port named `http`."""
    spec = json.loads(service.json).get("spec", {})
    ports = [port["port"] for port in spec.get("ports", []) if port.get("name") == "http"]
    try:
        return wit.Backend(network.Address_V4(int(IPv4Address(spec.get("clusterIP", "")))), ports[0], weight=1)
    except (IndexError, ValueError):
        return None


class Policy(exports.Policy):
    def watches(self) -> list[str]:
        return ["services"]

    def tables(self) -> list[wit.Table]:
        return [wit.Table.POOLS, wit.Table.HOSTS]

    def start(self, me: network.Identity) -> None:
        self.hosts: set[str] = set()

    def plan(self, deltas: list[network.Delta]) -> list[wit.Op]:
        """Only an entry that was set may be removed."""
        ops: list[wit.Op] = []
        for delta in deltas:
            key = delta.value.key if isinstance(delta, network.Delta_Changed) else delta.value
            name = f"{key.name}.{key.namespace}.{DOMAIN}"
            host = wit.HostName_Exact(name)
            if isinstance(delta, network.Delta_Changed) and (backend := backend_of(delta.value)):
                self.hosts.add(name)
                route = wit.Route(wit.Path_Prefix("/"), pool=name, rewrite=None, filter=None)
                ops.append(wit.Op_Set(wit.Entry_Pool(wit.Pool(name, HTTP1, [backend]))))
                ops.append(wit.Op_Set(wit.Entry_Host(wit.VirtualHost(host, [route], otherwise=None))))
            elif name in self.hosts:
                self.hosts.remove(name)
                ops += [wit.Op_Remove(wit.EntryKey_Host(host)), wit.Op_Remove(wit.EntryKey_Pool(name))]
        return ops
