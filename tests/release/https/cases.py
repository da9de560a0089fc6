"""The cases, each with the number of its machines."""

import asyncio
import json
import signal
import statistics
import time
from collections.abc import Awaitable, Callable
from typing import Any

from chaos.cluster import Host
from chaos.system import Violation, now, until

from .authority import DIRECTORY
from .site import Site, expect, ingress

NGINX = "nginx.ingress.kubernetes.io"
GROUP = "gateway.networking.k8s.io"


async def first(site: Site) -> None:
    """A challenge passes all restrictions, nothing else does, and a host that cannot work costs no order."""
    sampan = site.cluster.sampan
    refusal = await site.printed("acme", "enable", "--email=admin@shop.test", f"--directory={DIRECTORY}")
    expect("cannot register" in refusal and "--ca-file" in refusal, refusal)
    await site.until_printed("status", "RegistrationFailed")
    await site.enable()

    await sampan("create", "secret", "generic", "users", "--from-literal=auth=anna:x")
    rules = {"auth-type": "basic", "auth-secret": "users", "whitelist-source-range": "192.0.2.0/24"}
    annotations = {f"{NGINX}/{key}": value for key, value in (rules | {"force-ssl-redirect": "true"}).items()}
    hopeless = {"wide": "*.wide.test", "elsewhere": "elsewhere.test", "loopback": "loopback.test"}
    await site.apply(ingress("shop", "shop.test", annotations=annotations), *map(ingress, hopeless, hopeless.values()))

    during: list[int] = []
    other_token = "/.well-known/acme-challenge/other"
    site.authority.on_finalize = lambda: during.append(site.plain_status("shop.test", other_token))
    await site.trusted("shop.test")
    expect(during == [308], during)

    causes = ["install cert-manager", "has not reached this cluster", "loopback.test has no address"]
    await site.until_printed("status", *causes)
    await site.until_printed("acme status", "shop.test Ready", "elsewhere.test Failed")
    await site.until_printed("events --for ingress/shop", "CertificateIssued")
    expect([order.hosts for order in site.authority.orders] == [["shop.test"]], site.authority.orders)

    await sampan("create", "rolebinding", "tenant", "--clusterrole=admin", "--user=tenant")
    for command in ("acme status", "acme disable", "get secrets -n kube-system"):
        printed = await site.printed(*command.split(), "--as=tenant")
        expect("forbidden" in printed.lower(), printed)


async def speed(site: Site) -> None:
    """Measures the time from the start of `apply` to a trusted answer."""
    await site.enable()
    times = []
    for number in range(10):
        begun = now()
        await site.apply(ingress(f"site{number}", f"site{number}.test"))
        await site.trusted(f"site{number}.test")
        times.append(now() - begun)
    print(f"from apply to a trusted answer: median {statistics.median(times):.2f} s, longest {max(times):.2f} s")


def definition(kind: str, plural: str, scope: str) -> dict[str, Any]:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}, "schema": schema}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{GROUP}", "annotations": {"api-approved.kubernetes.io": "unapproved"}},
        "spec": {"group": GROUP, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]},
    }


def of_gateway_api(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def https_listener(host: str) -> dict[str, Any]:
    tls = {"certificateRefs": [{"name": host}]}
    return {"name": host, "hostname": host, "port": 443, "protocol": "HTTPS", "tls": tls}


async def gateway(site: Site) -> None:
    """A Gateway gets certificates without a listener for HTTP, with one that redirects, and for a ListenerSet."""
    await site.enable()
    kinds = [("Gateway", "gateways"), ("HTTPRoute", "httproutes"), ("ListenerSet", "listenersets")]
    await site.apply(*(definition(kind, plural, "Namespaced") for kind, plural in kinds))
    await site.apply(definition("GatewayClass", "gatewayclasses", "Cluster"))
    await site.until_printed("get gatewayclass sampan -o json", "Accepted")

    listeners = [https_listener("shop.test")]
    spec = {"gatewayClassName": "sampan", "allowedListeners": {"namespaces": {"from": "Same"}}, "listeners": listeners}
    await site.apply(of_gateway_api("Gateway", "edge", **spec))
    await site.trusted("shop.test")

    listeners += [{"name": "http", "port": 80, "protocol": "HTTP"}, https_listener("blog.test")]
    rule = {"filters": [{"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}]}
    route = of_gateway_api("HTTPRoute", "up", parentRefs=[{"name": "edge", "sectionName": "http"}], rules=[rule])
    await site.apply(route, of_gateway_api("Gateway", "edge", **spec))
    await site.trusted("blog.test")
    expect(site.plain_status("blog.test", "/.well-known/acme-challenge/other") == 302, "no redirect")

    more = [https_listener("site0.test"), https_listener("elsewhere.test")]
    await site.apply(of_gateway_api("ListenerSet", "more", parentRef={"name": "edge"}, listeners=more))
    await site.trusted("site0.test")
    await site.until_printed("status", "has not reached this cluster")


async def leader_of(site: Site) -> Host:
    members = json.loads(await site.cluster.sampan("member", "list", "-o", "json"))
    name = next(member["name"] for member in members if member["role"] == "leader")
    return next(host for host in site.cluster.hosts if host.name == name)


async def failover(site: Site) -> None:
    """The leader dies when the certificate is issued. The next one gets it without another order, for all nodes."""
    await site.enable()
    cluster = site.cluster
    leader = await leader_of(site)
    cluster.server = next(host for host in cluster.hosts if host is not leader)

    loop = asyncio.get_running_loop()
    deaths: list[None] = []

    def kill() -> None:
        deaths.append(asyncio.run_coroutine_threadsafe(leader.stop(cluster.timeout, signal.SIGKILL), loop).result())

    site.authority.on_finalize = kill
    await site.apply(ingress("shop", "shop.test", "www.shop.test"))
    serial = await site.trusted("shop.test")
    expect(len(deaths) == 1 and len(site.authority.orders) == 1, site.authority.orders)

    await leader.start()
    for machine in cluster.hosts:
        expect(await site.trusted("www.shop.test", machine=machine) == serial, f"another certificate on {machine.name}")


async def renewal(site: Site) -> None:
    """Renewal information is followed. While the authority is away, the old certificate stays, with a problem."""
    authority = site.authority
    authority.windows = [time.time()]
    await site.enable()
    await site.apply(ingress("shop", "shop.test"))

    async def unasked() -> list[str]:
        return [] if len(authority.asked) == 2 else [str(authority.asked)]

    await until("the certificate is renewed", unasked, site.cluster.timeout)
    expect([order.replaces for order in authority.orders] == [None, authority.asked[0]], authority.orders)
    await site.until_printed("acme status", "Ready")

    authority.is_away = True
    await site.apply(ingress("shop", "shop.test", "www.shop.test"))
    await site.until_printed("status", "CertificateRenewalFailed", "keeps its old certificate", "502 Bad Gateway")
    await site.trusted("shop.test")

    # It comes back without the account.
    await authority.start_pebble()
    authority.is_away = False
    await site.trusted("www.shop.test")
    await site.until_printed("status", absent="Certificate")


async def lifetime(site: Site) -> None:
    """Without renewal information, a certificate is renewed after two thirds of its life. The self-check is off."""
    seconds = 45
    await site.authority.start_pebble(seconds)
    await site.enable()
    await site.cluster.sampan("acme", "enable", "--self-check=false")
    await site.apply(ingress("shop", "shop.test"))
    old = await site.trusted("shop.test")

    async def unchanged() -> list[str]:
        return [old] if await asyncio.to_thread(site.visit, site.cluster.server, "shop.test") == old else []

    await until("the certificate is renewed", unchanged, site.cluster.timeout, 0.5)
    first, second = site.authority.orders
    expect(second.time - first.time > seconds / 2, site.authority.orders)

    await site.apply(ingress("elsewhere", "elsewhere.test"))
    await site.until_printed("status", "the authority has refused: elsewhere.test")


async def delay(site: Site) -> None:
    """A `Retry-After` holds through a restart and a new Ingress, and holds up no other host."""
    seconds = 40
    cluster, authority = site.cluster, site.authority
    await site.enable()
    authority.next_delay = seconds
    await site.apply(ingress("shop", "shop.test"))
    await site.until_printed("acme status", "asks to wait", "too many certificates")

    await cluster.server.stop(cluster.timeout, signal.SIGKILL)
    await cluster.server.start()
    await cluster.server.ready(cluster.timeout)
    await cluster.sampan("delete", "ingress", "shop")
    await site.apply(ingress("again", "shop.test"), ingress("blog", "blog.test"))
    await site.trusted("blog.test")
    await site.trusted("shop.test")

    refused, *later = (order for order in authority.orders if order.hosts == ["shop.test"])
    if len(later) != 1 or later[0].time < refused.time + seconds:
        raise Violation(f"an order has come early: {authority.orders}")


CASES: dict[str, tuple[Callable[[Site], Awaitable[None]], int]] = {
    "first": (first, 1),
    "speed": (speed, 1),
    "gateway": (gateway, 1),
    "failover": (failover, 3),
    "renewal": (renewal, 1),
    "lifetime": (lifetime, 1),
    "delay": (delay, 1),
}
