"""APIServices, and the requests that the servers send on to an extension API server."""
import base64
import json

import pytest

from api_machinery.extension_server import ExtensionServer
from api_machinery.objects import names
from harness import case, eventually, refused

SERVICES = ("apiregistration.k8s.io/v1", "apiservices")
AGGREGATED = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}


@pytest.fixture
def wardle(api, ns, tmp_path):
    server = ExtensionServer(api, ns, tmp_path)
    yield server
    server.close()


def until_reason(api, name, reason):
    """Waits until the condition Available has a reason, and returns the condition."""
    service = api(*SERVICES).until(name, lambda service: service["status"]["conditions"][0]["reason"] == reason)
    return service["status"]["conditions"][0]


def register(api, create, manifest):
    until_reason(api, create(api(*SERVICES), manifest)["metadata"]["name"], "Passed")


def discovered(api, group):
    """Returns the versions of a group in aggregated discovery."""
    groups = api.request("GET", "/apis", headers=AGGREGATED).json()["items"]
    return [version for known in groups if known["metadata"]["name"] == group for version in known["versions"]]


def flunder(wardle, name):
    return {"apiVersion": wardle.version, "kind": "Flunder", "metadata": {"name": name}}


@case("aggregator-supports-the-sample-apiserver")
def test_an_extension_server_is_served(api, ns, wardle, create, kubectl):
    services, flunders = api(*SERVICES), api(wardle.version, "flunders", ns)
    assert api.request("GET", flunders.path).status == 404
    register(api, create, wardle.api_service())
    events = flunders.watch()
    made = api.request("POST", flunders.path, flunder(wardle, "first"))
    assert (made.status, made.json(), made.headers["Warning"]) == (201, flunder(wardle, "first"), '299 - "flunders are samples"')
    assert next(events) == ("ADDED", made.json())
    assert names(json.loads(kubectl("get", f"flunders.{wardle.group}", "-o", "json").stdout)["items"]) == ["first"]
    flunders.delete("first")
    assert flunders.list()["items"] == []

    [version] = discovered(api, wardle.group)
    [resource] = version["resources"]
    assert (version["freshness"], resource["resource"], resource["scope"]) == ("Current", "flunders", "Namespaced")
    assert (resource["responseKind"]["kind"], resource["subresources"][0]["subresource"]) == ("Flunder", "status")
    assert api.request("GET", f"/apis/{wardle.group}").json()["preferredVersion"]["groupVersion"] == wardle.version
    assert api.request("GET", f"/apis/{wardle.version}").json()["groupVersion"] == wardle.version
    document = api.request("GET", "/openapi/v3").json()["paths"][f"apis/{wardle.version}"]["serverRelativeURL"]
    assert api.request("GET", document).json()["info"]["title"] == "wardle"

    assert services.get(wardle.name, "status")["status"]["conditions"][0]["message"] == "all checks passed"
    assert services.patch(wardle.name, {"spec": {"versionPriority": 400}})["spec"]["versionPriority"] == 400
    assert wardle.name in names(services.list()["items"])
    services.update(wardle.name, lambda service: service["metadata"].update(labels={"test": ns}))
    changes = services.watch(labelSelector=f"test={ns}")
    updated = {"type": "StatusUpdated", "status": "True", "reason": "Test", "message": "by the test"}
    services.update(wardle.name, lambda service: service["status"]["conditions"].append(updated), "status")
    assert any(updated in service["status"]["conditions"] for _, service in changes)
    patched = updated | {"type": "StatusPatched"}
    services.patch(wardle.name, {"status": {"conditions": [patched]}}, "status")
    assert any(patched in service["status"]["conditions"] for _, service in changes)
    eventually(flunders.list)
    services.delete_collection(labelSelector=f"test={ns}")
    services.until_gone(wardle.name)
    assert (api.request("GET", flunders.path).status, discovered(api, wardle.group)) == (404, [])


def test_an_extension_server_learns_only_the_authorized_user(api, ns, wardle, create):
    register(api, create, wardle.api_service(caBundle=None, insecureSkipTLSVerify=True))
    path, rbac = api(wardle.version, "flunders", ns).path, "rbac.authorization.k8s.io"
    headers = {"Impersonate-User": "ann", "Impersonate-Extra-example.com%2Fteam": "a"}
    headers |= {"X-Remote-User": "root", "X-Remote-Group": "system:masters", "X-Remote-Extra-scope": "all"}
    assert api.request("GET", path, headers=headers).status == 403
    assert path not in wardle.users
    rule = {"apiGroups": [wardle.group], "resources": ["flunders"], "verbs": ["list"]}
    api(f"{rbac}/v1", "roles", ns).create({"metadata": {"name": "lister"}, "rules": [rule]})
    binding = {"roleRef": {"apiGroup": rbac, "kind": "Role", "name": "lister"}, "subjects": [{"kind": "User", "name": "ann"}]}
    api(f"{rbac}/v1", "rolebindings", ns).create({"metadata": {"name": "lister"}, **binding})
    assert api.request("GET", path, headers=headers).status == 200
    user = {"names": ["ann"], "groups": ["system:authenticated"], "extra": {"example.com/team": "a"}, "other": []}
    assert wardle.users[path] == user
    assert api.request("GET", path, headers=headers, watch=True).status == 403
    assert api.request("GET", f"{path}/a%2F..%2F..%2Fsecrets").status == 400
    redirect = api.request("GET", f"/apis/{wardle.version}/redirect")
    assert (redirect.status, redirect.headers.get("Location")) == (503, None)


# kubectl warns about a stale group, and some of its commands fail.
@pytest.mark.serial
def test_a_broken_extension_server_blocks_nothing(api, ns, wardle, create):
    services, doomed = api(*SERVICES), f"{ns}-doomed"
    register(api, create, wardle.api_service())
    create(api("v1", "namespaces"), {"metadata": {"name": doomed}})
    for namespace in (ns, doomed):
        api(wardle.version, "flunders", namespace).create(flunder(wardle, "left"))
    other = api("v1", "configmaps", ns).until("kube-root-ca.crt", bool)["data"]["ca.crt"]
    wrong = {"service": wardle.api_service()["spec"]["service"], "caBundle": base64.b64encode(other.encode()).decode()}
    for spec, reason in [
        ({"service": {"name": "absent"}}, "ServiceNotFound"),
        ({"service": {"name": "webhook", "port": 1}}, "ServicePortError"),
        (wrong, "FailedDiscoveryCheck"),
    ]:
        services.patch(wardle.name, {"spec": spec})
        assert until_reason(api, wardle.name, reason)["status"] == "False"
    assert api.request("GET", f"/apis/{wardle.version}").status == 503
    assert [version["freshness"] for version in discovered(api, wardle.group)] == ["Stale"]
    api("v1", "namespaces").delete(doomed)
    api("v1", "namespaces").until_gone(doomed)

    services.patch(wardle.name, {"spec": {"caBundle": wardle.ca_bundle}})
    eventually(lambda: not wardle.objects[doomed])
    assert [*wardle.objects[ns]] == ["left"]

    wardle.hangs = True
    services.patch(wardle.name, {"spec": {"versionPriority": 1}})
    assert discovered(api, "apps")[0]["freshness"] == "Current"
    assert "no answer within" in until_reason(api, wardle.name, "FailedDiscoveryCheck")["message"]


@pytest.mark.serial
def test_an_extension_server_has_the_metrics_only_while_it_is_available(api, wardle, create):
    def resources():
        return [resource["name"] for resource in api.request("GET", "/apis/metrics.k8s.io/v1beta1").json()["resources"]]

    register(api, create, wardle.api_service(group="metrics.k8s.io", version="v1beta1"))
    assert "flunders" in resources()
    assert api.request("GET", "/apis/metrics.k8s.io/v1beta1/nodes").json() == {"kind": "Status", "code": 404}
    api("discovery.k8s.io/v1", "endpointslices", wardle.ns).delete("webhook")
    until_reason(api, "v1beta1.metrics.k8s.io", "MissingEndpoints")
    assert sorted(resources()) == ["nodes", "pods"]


def test_each_served_version_has_a_local_api_service(api, define, kubectl):
    services, kind = api(*SERVICES), define(versions=("v1", "v2"))
    for name in ("v1.", "v1.apps", "v1.events.k8s.io", f"v1.{kind.group}", f"v2.{kind.group}"):
        assert until_reason(api, name, "Local")["status"] == "True"
    assert kubectl("get", "apiservice", "v1.apps", "--no-headers").stdout.split()[:3] == ["v1.apps", "Local", "True"]
    services.patch(f"v1.{kind.group}", {"spec": {"versionPriority": 101}})
    assert [version["version"] for version in discovered(api, kind.group)] == ["v1", "v2"]
    kind.change({"op": "replace", "path": "/spec/versions/1/served", "value": False})
    services.until_gone(f"v2.{kind.group}")
    with refused(422) as status:
        services.patch("v1.apps", {"spec": {"service": {"namespace": "a", "name": "b"}, "versionPriority": 0}})
    assert [cause["field"] for cause in status["details"]["causes"]] == ["spec.versionPriority", "spec.service"]
