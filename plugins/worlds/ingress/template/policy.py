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


def route_to(key: wit.RouteKey, pool: str) -> wit.Route:
    """Returns a route that passes all requests to a pool, unchanged."""
    target = wit.Target(pool, weight=1, redirect=None, host=None, path=None, request_headers=[], response_headers=[])
    timeouts = wit.Timeouts(request_ms=None, attempt_ms=None, idle_ms=None)
    forward = wit.Forward(
        [target], host=None, path=None, request_headers=[], mirrors=[], timeouts=timeouts, retry=None, affinity=None
    )
    everyone = wit.Access(
        https_only=False,
        allowed=None,
        denied=[],
        client_certificate=None,
        basic=None,
        external=None,
        satisfy_any=False,
        filter=None,
    )
    return wit.Route(
        key,
        name=pool,
        fallback=False,
        order=[],
        path=wit.Path_Prefix("/"),
        conditions=[],
        access=everyone,
        limits=wit.Limits(body_bytes=None, rates=[], connections=None, exempt=[]),
        cors=None,
        action=wit.Action_Forward(forward),
        response_headers=[],
    )


class Policy(exports.Policy):
    def watches(self) -> list[str]:
        return ["services"]

    def tables(self) -> list[wit.Table]:
        return [wit.Table.POOLS, wit.Table.ROUTES]

    def start(self, me: network.Identity) -> None:
        self.hosts: set[str] = set()

    def plan(self, deltas: list[network.Delta]) -> list[wit.Op]:
        """Only an entry that was set may be removed."""
        ops: list[wit.Op] = []
        for delta in deltas:
            key = delta.value.key if isinstance(delta, network.Delta_Changed) else delta.value
            name = f"{key.name}.{key.namespace}.{DOMAIN}"
            # The node's ports 80 and 443 use the group with the empty name.
            route = wit.RouteKey(group="", host=wit.HostName_Exact(name), id=name)
            if isinstance(delta, network.Delta_Changed) and (backend := backend_of(delta.value)):
                self.hosts.add(name)
                ops.append(wit.Op_Set(wit.Entry_Pool(wit.Pool(name, HTTP1, [backend], dns=None, tls=None))))
                ops.append(wit.Op_Set(wit.Entry_Route(route_to(route, name))))
            elif name in self.hosts:
                self.hosts.remove(name)
                ops += [wit.Op_Remove(wit.EntryKey_Route(route)), wit.Op_Remove(wit.EntryKey_Pool(name))]
        return ops
