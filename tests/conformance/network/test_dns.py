"""The names of Services and pods, as a pod resolves them by UDP, by TCP and from its file `hosts`."""
from harness import case, eventually
from host_programs import DIG, host_pod
from network.servers import service

LABELS = {"app": "web"}


def until_resolved(pods, expected):
    """Waits until the pod `client` gets these answers to its questions, each of which is `NAME TYPE`."""

    def check():
        for transport in ("+notcp", "+tcp"):
            script = "; echo ,; ".join(f"{DIG} {transport} +short +search {question}" for question in expected)
            found = [answer.strip() for answer in pods.exec("client", script).split(",")]
            # The priority and the weight of an SRV record are the server's choice.
            assert dict(zip(expected, [answer.split(" ", 2)[-1] for answer in found])) == expected
        return True

    eventually(check)


def start_with_two_services(api, ns, pods):
    """Returns the address of the pod behind the Service `headless`, and that of the Service `regular`."""
    services = api("v1", "services", ns)
    services.create(service("headless", clusterIP="None"))
    regular = services.create(service("regular"))["spec"]["clusterIP"]
    return pods.start(host_pod("client", labels=LABELS))["status"]["podIP"], regular


@case("DNS, services")
def test_services_have_addresses_ports_and_reverse_names(api, ns, pods):
    own, regular = start_with_two_services(api, ns, pods)
    zone = f"{ns}.svc.cluster.local"
    expected = {
        f"headless.{zone} A": own,
        f"_http._tcp.headless.{zone} SRV": f"8080 {own.replace('.', '-')}.headless.{zone}.",
        f"regular.{zone} A": regular,
        f"_http._tcp.regular.{zone} SRV": f"80 regular.{zone}.",
        f"-x {regular}": f"regular.{zone}.",
        f"{own.replace('.', '-')}.{ns}.pod.cluster.local A": own,
        "kubernetes.default.svc.cluster.local A": "10.96.0.1",
    }
    until_resolved(pods, expected)


@case("DNS, PQDN for services")
def test_partial_names_of_services_are_completed(api, ns, pods):
    own, regular = start_with_two_services(api, ns, pods)
    zone = f"{ns}.svc.cluster.local."
    expected = {
        f"_http._tcp.headless.{ns}.svc SRV": f"8080 {own.replace('.', '-')}.headless.{zone}",
        f"_http._tcp.regular.{ns}.svc SRV": f"80 regular.{zone}",
    }
    for suffix in ("", f".{ns}", f".{ns}.svc"):
        expected |= {f"headless{suffix} A": own, f"regular{suffix} A": regular}
    until_resolved(pods, expected)


@case("DNS, resolve the subdomain")
def test_a_pod_has_a_name_in_its_subdomain(api, ns, pods):
    api("v1", "services", ns).create(service("group", clusterIP="None"))
    own = pods.start(host_pod("client", labels=LABELS, hostname="member", subdomain="group"))["status"]["podIP"]
    subdomain = f"group.{ns}.svc.cluster.local"
    until_resolved(pods, {f"member.{subdomain} A": own, f"{subdomain} A": own})
    assert [own, f"member.{subdomain}", "member"] in [line.split() for line in pods.exec("client", "cat /etc/hosts").splitlines()]


@case("DNS, for ExternalName Services")
def test_an_external_name_is_an_alias_until_the_type_changes(api, ns, pods):
    services, name = api("v1", "services", ns), f"alias.{ns}.svc.cluster.local"
    services.create(service("alias", type="ExternalName", externalName="a.example.com", ports=None, selector=None))
    pods.start(host_pod("client"))
    until_resolved(pods, {f"{name} CNAME": "a.example.com."})
    services.update("alias", lambda body: body["spec"].update(externalName="b.example.com"))
    until_resolved(pods, {f"{name} CNAME": "b.example.com."})
    changed = services.update("alias", lambda body: body["spec"].update(type="ClusterIP", ports=[{"name": "http", "port": 80}]))
    until_resolved(pods, {f"{name} A": changed["spec"]["clusterIP"]})
