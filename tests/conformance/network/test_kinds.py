"""The verbs of the kinds of networking, and the Service of the API."""
from urllib.parse import urlparse

import pytest

from harness import case
from network.servers import service
from rest_verbs import check_discovery, check_verbs

NETWORKING = "networking.k8s.io/v1"


def three(api_version, kind, **fields):
    return [{"apiVersion": api_version, "kind": kind, "metadata": {"generateName": "example-"}, **fields} for _ in range(3)]


@case("Kubernetes Service")
def test_the_service_kubernetes_serves_https(api):
    ports = api("v1", "services", "default").get("kubernetes")["spec"]["ports"]
    assert [(port["name"], port["port"]) for port in ports] == [("https", 443)]


@case("Find Kubernetes Service in default Namespace")
def test_a_list_of_all_namespaces_has_the_service_kubernetes(api):
    found = api("v1", "services").list()["items"]
    assert ("default", "kubernetes") in [(item["metadata"]["namespace"], item["metadata"]["name"]) for item in found]


@case("kubernetes.default Endpoints and EndpointSlices")
def test_the_endpoints_of_the_service_kubernetes_are_the_servers(api):
    server = urlparse(api.client.configuration.host)
    (subset,) = api("v1", "endpoints", "default").get("kubernetes")["subsets"]
    assert ([address["ip"] for address in subset["addresses"]], subset["ports"][0]["port"]) == ([server.hostname], server.port)
    slices = api("discovery.k8s.io/v1", "endpointslices", "default").list(labelSelector="kubernetes.io/service-name=kubernetes")
    (only,) = slices["items"]
    assert only["metadata"]["name"] == "kubernetes"
    assert ([endpoint["addresses"] for endpoint in only["endpoints"]], only["ports"][0]["port"]) == ([[server.hostname]], server.port)


@case("EndpointSlice API")
def test_endpoint_slices_support_all_verbs(api, ns):
    version = "discovery.k8s.io/v1"
    check_discovery(api, version, "endpointslices")
    endpoints = [{"addresses": ["192.0.2.1", "192.0.2.2"], "conditions": {"ready": True}}]
    ports = [{"name": "http", "port": 80, "protocol": "TCP"}]
    slices = three(version, "EndpointSlice", addressType="IPv4", endpoints=endpoints, ports=ports)
    check_verbs(api(version, "endpointslices", ns), api(version, "endpointslices"), slices, ns)


@case("Ingress API")
def test_ingresses_support_all_verbs(api, ns):
    check_discovery(api, NETWORKING, "ingresses", ["status"])
    ingresses = api(NETWORKING, "ingresses", ns)

    def check_status(name):
        status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
        patched = ingresses.patch(name, {"metadata": {"annotations": {"status": "patched"}}, "status": status}, "status")
        assert (patched["status"], patched["metadata"]["annotations"]["status"]) == (status, "patched")
        status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.2"}]}}
        assert ingresses.update(name, lambda body: body.update(status=status), "status")["status"] == status
        got = ingresses.get(name, "status")
        assert (got["kind"], got["metadata"]["uid"], got["status"]) == ("Ingress", patched["metadata"]["uid"], status)

    backend = {"service": {"name": "backend", "port": {"number": 8080}}}
    rule = {"host": "a.example.com", "http": {"paths": [{"path": "/", "pathType": "ImplementationSpecific", "backend": backend}]}}
    manifests = three(NETWORKING, "Ingress", spec={"ingressClassName": "other", "rules": [rule]})
    check_verbs(ingresses, api(NETWORKING, "ingresses"), manifests, ns, check_status)


@case("IngressClass API")
def test_ingress_classes_support_all_verbs(api, ns):
    check_discovery(api, NETWORKING, "ingressclasses")
    classes = api(NETWORKING, "ingressclasses")
    check_verbs(classes, classes, three(NETWORKING, "IngressClass", spec={"controller": "example.com/controller"}), ns)


@pytest.mark.serial
@case("ServiceCIDR API")
def test_service_cidrs_support_all_verbs(api, ns):
    check_discovery(api, NETWORKING, "servicecidrs", ["status"])
    ranges = api(NETWORKING, "servicecidrs")
    default = ranges.get("kubernetes", "status")
    assert (default["kind"], default["spec"]["cidrs"]) == ("ServiceCIDR", ["10.96.0.0/12"])
    assert default["metadata"]["uid"] == ranges.get("kubernetes")["metadata"]["uid"]

    def check_status(name):
        condition = {"type": "Tested", "status": "True", "reason": "A", "message": "a", "lastTransitionTime": "2026-01-01T00:00:00Z"}
        assert condition in ranges.patch(name, {"status": {"conditions": [condition]}}, "status")["status"]["conditions"]
        condition["reason"] = "B"
        updated = ranges.update(name, lambda body: body.update(status={"conditions": [condition]}), "status")
        assert condition in updated["status"]["conditions"]

    check_verbs(ranges, ranges, three(NETWORKING, "ServiceCIDR", spec={"cidrs": ["10.111.0.0/24"]}), ns, check_status)


@case("Service, complete ServiceStatus lifecycle")
def test_the_status_of_a_service_is_patched_and_updated(api, ns):
    services = api("v1", "services", ns)
    services.create(service("web", type="LoadBalancer", loadBalancerClass="example.com/other", selector=None))
    assert services.get("web", "status")["status"] == {"loadBalancer": {}}

    balancer = {"ingress": [{"ip": "203.0.113.1"}]}
    services.patch("web", {"metadata": {"annotations": {"status": "patched"}}, "status": {"loadBalancer": balancer}}, "status")
    seen = services.until("web", lambda body: body["metadata"]["annotations"]["status"] == "patched")
    assert seen["status"]["loadBalancer"]["ingress"][0]["ip"] == "203.0.113.1"

    condition = {"type": "StatusUpdate", "status": "True", "reason": "Test", "message": "set by a test"}
    services.update("web", lambda body: body["status"].update(conditions=[condition]), "status")
    services.until("web", lambda body: condition.items() <= body["status"]["conditions"][0].items())

    services.patch("web", {"metadata": {"labels": {"state": "patched"}}}, kind="strategic")
    seen = services.until("web", lambda body: body["metadata"]["labels"]["state"] == "patched")
    assert seen["status"]["loadBalancer"]["ingress"][0]["ip"] == "203.0.113.1"
    services.delete("web")
    services.until_gone("web")
