"""The decisions of the plugin `policy-name`."""

import json
from ipaddress import IPv4Address

from wit.exports.sampan import ingress_v0_2 as exports
from wit.imports.sampan.ingress_v0_2 import types
from wit.imports.sampan.network_v0_1 import types as network

import log

SUMMARY = "Makes Services available at their own host names."
DOMAIN = "apps.example.com"

# mypy takes the name for `typing.Protocol`, which the bindings import.
HTTP1 = types.Protocol.HTTP1  # type: ignore[attr-defined]


def backend_of(service: network.Object) -> types.Backend | None:
    """Returns the cluster IP of a Service with a port named `http`."""
    spec = json.loads(service.json).get("spec", {})
    ports = [port["port"] for port in spec.get("ports", []) if port.get("name") == "http"]
    try:
        return types.Backend(network.Address_V4(int(IPv4Address(spec.get("clusterIP", "")))), ports[0], weight=1)
    except (IndexError, ValueError):
        return None


def route_to(key: types.RouteKey, pool: str) -> types.Route:
    """Returns a route that passes all requests to a pool, unchanged."""
    target = types.Target(pool, weight=1, redirect=None, host=None, path=None, request_headers=[], response_headers=[])
    timeouts = types.Timeouts(request_ms=None, attempt_ms=None, idle_ms=None)
    forward = types.Forward(
        [target], host=None, path=None, request_headers=[], mirrors=[], timeouts=timeouts, retry=None, affinity=None
    )
    everyone = types.Access(
        https_only=False,
        allowed=None,
        denied=[],
        client_certificate=None,
        basic=None,
        external=None,
        satisfy_any=False,
        filter=None,
    )
    return types.Route(
        key,
        name=pool,
        fallback=False,
        order=[],
        path=types.Path_Prefix("/"),
        conditions=[],
        access=everyone,
        limits=types.Limits(body_bytes=None, rates=[], connections=None, exempt=[]),
        cors=None,
        action=types.Action_Forward(forward),
        response_headers=[],
    )


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    def watches(self) -> list[str]:
        return ["services"]

    def tables(self) -> list[types.Table]:
        return [types.Table.POOLS, types.Table.ROUTES]

    def start(self, me: network.Identity) -> None:
        self.hosts: set[str] = set()

    def plan(self, deltas: list[network.Delta]) -> list[types.Op]:
        """Only an entry that was set may be removed."""
        ops: list[types.Op] = []
        for delta in deltas:
            key = delta.value.key if isinstance(delta, network.Delta_Changed) else delta.value
            name = f"{key.name}.{key.namespace}.{DOMAIN}"
            # The node's ports 80 and 443 use the group with the empty name.
            route = types.RouteKey(group="", host=types.HostName_Exact(name), id=name)
            if isinstance(delta, network.Delta_Changed) and (backend := backend_of(delta.value)):
                self.hosts.add(name)
                ops.append(types.Op_Set(types.Entry_Pool(types.Pool(name, HTTP1, [backend], dns=None, tls=None))))
                ops.append(types.Op_Set(types.Entry_Route(route_to(route, name))))
            elif name in self.hosts:
                self.hosts.remove(name)
                ops += [types.Op_Remove(types.EntryKey_Route(route)), types.Op_Remove(types.EntryKey_Pool(name))]
        return ops
