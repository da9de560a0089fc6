"""Endpoints and EndpointSlices: those of the controller, and those that users write."""
from harness import case, pod
from network.servers import service, until_answers, web_pod

DISCOVERY = "discovery.k8s.io/v1"
SERVICE_NAME = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
CONTROLLER = "endpointslice-controller.k8s.io"

# The target port of each Service, and the port that it stands for in each pod that the Service selects.
SERVICES = {
    "number": (3000, {"one": 3000}),
    "name": ("example", {"one": 3000, "two": 3001}),
    "no-match": ("missing", {}),
}


def create_pods_and_services(api, ns, pods):
    """Returns the pods by their names."""
    for name, (target, _) in SERVICES.items():
        selector = {"name": "one"} if name == "number" else {"app": "web"}
        ports = [{"name": "http", "port": 80, "targetPort": target}]
        api("v1", "services", ns).create(service(name, selector=selector, ports=ports, publishNotReadyAddresses=True))
    started = {}
    for name, port in SERVICES["name"][1].items():
        container = {"ports": [{"name": "example", "containerPort": port}]}
        started[name] = pods.start(pod(name, container=container, labels={"app": "web", "name": name}))
    return started


def check_target(reference, target):
    meta = target["metadata"]
    assert {"kind": "Pod", "name": meta["name"], "namespace": meta["namespace"], "uid": meta["uid"]}.items() <= reference.items()


@case("EndpointSlice, creation/deletion")
def test_slices_follow_the_pods_of_a_service(api, ns, pods):
    started = create_pods_and_services(api, ns, pods)
    slices = api(DISCOVERY, "endpointslices", ns)

    def ports_by_pod(items):
        served = [item for item in items if item.get("ports")]
        return {end["targetRef"]["name"]: item["ports"][0]["port"] for item in served for end in item.get("endpoints") or []}

    for name, (_, expected) in SERVICES.items():
        found = slices.until_list(lambda items: items and ports_by_pod(items) == expected, labelSelector=f"{SERVICE_NAME}={name}")
        for item in found:
            assert (item["addressType"], item["metadata"]["labels"][MANAGED_BY]) == ("IPv4", CONTROLLER)
            for endpoint in item["endpoints"]:
                target = started[endpoint["targetRef"]["name"]]
                check_target(endpoint["targetRef"], target)
                assert (endpoint["addresses"], endpoint["nodeName"]) == ([target["status"]["podIP"]], target["spec"]["nodeName"])

    selector = {"labelSelector": f"{SERVICE_NAME}=name"}
    slices.delete_collection(**selector)
    slices.until_list(lambda items: ports_by_pod(items) == SERVICES["name"][1], **selector)
    pods.delete("two")
    slices.until_list(lambda items: ports_by_pod(items) == {"one": 3000}, **selector)
    api("v1", "services", ns).delete("name")
    slices.until_list(lambda items: not items, **selector)


@case("Endpoints, creation/deletion")
def test_endpoints_follow_the_pods_of_a_service(api, ns, pods):
    started = create_pods_and_services(api, ns, pods)
    endpoints = api("v1", "endpoints", ns)

    def ports_by_pod(body):
        subsets = body.get("subsets", [])
        return {known["targetRef"]["name"]: subset["ports"][0]["port"] for subset in subsets for known in subset["addresses"]}

    for name, (_, expected) in SERVICES.items():
        found = endpoints.until(name, lambda body: ports_by_pod(body) == expected)
        for subset in found.get("subsets", []):
            (address,) = subset["addresses"]
            target = started[address["targetRef"]["name"]]
            check_target(address["targetRef"], target)
            assert (address["ip"], subset["ports"][0]["name"]) == (target["status"]["podIP"], "http")
    endpoints.delete("name")
    endpoints.until("name", lambda body: ports_by_pod(body) == SERVICES["name"][1])


@case('EndpointSlice, "empty" Service')
def test_a_service_without_pods_has_an_empty_slice(api, ns):
    services, slices = api("v1", "services", ns), api(DISCOVERY, "endpointslices", ns)
    services.create(service("empty"))
    (only,) = slices.until_list(lambda items: items, labelSelector=f"{SERVICE_NAME}=empty")
    assert only["metadata"]["labels"][MANAGED_BY] == CONTROLLER
    assert not only.get("endpoints")
    services.delete("empty")
    slices.until_gone(only["metadata"]["name"])


@case('Endpoints, "empty" Service')
def test_a_service_without_pods_has_empty_endpoints(api, ns):
    services, endpoints = api("v1", "services", ns), api("v1", "endpoints", ns)
    services.create(service("empty"))
    assert not endpoints.until("empty", lambda _: True).get("subsets")
    services.delete("empty")
    endpoints.until_gone("empty")


@case("EndpointSlice, multiple IPs, multiple ports")
def test_each_port_of_a_service_goes_to_the_slice_that_has_it(api, ns, pods):
    ports = {"one": 80, "two": 81}
    manifest = service("web", selector=None, ports=[{"name": name, "port": port} for name, port in ports.items()])
    address = api("v1", "services", ns).create(manifest)["spec"]["clusterIP"]
    pods.start(pod("client"))
    for name, port in ports.items():
        endpoint = {"addresses": [pods.start(web_pod(name))["status"]["podIP"]], "conditions": {"ready": True}}
        metadata = {"generateName": "own-", "labels": {SERVICE_NAME: "web", MANAGED_BY: "test"}}
        fields = {"addressType": "IPv4", "endpoints": [endpoint], "ports": [{"name": name, "port": 8080}]}
        api(DISCOVERY, "endpointslices", ns).create({"metadata": metadata, **fields})
    for name, port in ports.items():
        until_answers(pods, f"{address}:{port}", [name], count=3)


def test_the_endpoints_of_a_service_without_a_selector_are_mirrored(api, ns):
    api("v1", "services", ns).create(service("own", selector=None))
    endpoints, slices = api("v1", "endpoints", ns), api(DISCOVERY, "endpointslices", ns)

    def until_mirrored(addresses):
        def has_them(items):
            return [endpoint["addresses"][0] for item in items for endpoint in item["endpoints"]] == addresses

        return slices.until_list(has_them, labelSelector=f"{SERVICE_NAME}=own")

    endpoints.create({"metadata": {"name": "own"}, "subsets": [{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 80}]}]})
    (mirror,) = until_mirrored(["192.0.2.1"])
    assert mirror["metadata"]["labels"][MANAGED_BY] == "endpointslicemirroring-controller.k8s.io"
    endpoints.update("own", lambda body: body["subsets"][0].update(addresses=[{"ip": "192.0.2.2"}]))
    until_mirrored(["192.0.2.2"])
    endpoints.delete("own")
    slices.until_list(lambda items: not items, labelSelector=f"{SERVICE_NAME}=own")
