"""Changes of namespaces, and their deletion."""
import pytest

from api_machinery.objects import config_map, workload
from harness import case, pod, ready, refused, template

FINALIZER = "example.com/hold"


@pytest.fixture
def namespaces(api):
    return api("v1", "namespaces")


def conditions(namespace):
    return {condition["type"]: condition["status"] for condition in namespace["status"]["conditions"]}


@case("Namespace patching")
def test_a_namespace_is_patched(ns, namespaces):
    namespaces.patch(ns, {"metadata": {"labels": {"state": "patched"}}}, kind="strategic")
    assert namespaces.get(ns)["metadata"]["labels"]["state"] == "patched"


@case("Namespace, apply update to a namespace")
def test_a_namespace_is_updated(ns, namespaces):
    updated = namespaces.update(ns, lambda namespace: namespace["metadata"]["labels"].update(state="updated"))
    assert updated["metadata"]["labels"]["state"] == "updated"


@case("Namespace, apply changes to a namespace status")
def test_the_status_of_a_namespace_is_written(ns, namespaces):
    assert namespaces.get(ns, "status")["status"]["phase"] == "Active"
    first = {"type": "Patched", "status": "True", "reason": "Test", "message": "patched"}
    patched = namespaces.patch(ns, {"metadata": {"annotations": {"a": "b"}}, "status": {"conditions": [first]}}, "status")
    assert (patched["metadata"]["annotations"], patched["status"]["conditions"]) == ({"a": "b"}, [first])
    second = first | {"type": "Updated"}
    updated = namespaces.update(ns, lambda namespace: namespace["status"]["conditions"].append(second), "status")
    assert updated["status"]["conditions"] == [first, second]


def recreate(namespaces, name):
    assert namespaces.delete(name)["status"]["phase"] == "Terminating"
    namespaces.until_gone(name)
    namespaces.create({"metadata": {"name": name}})


@case("namespace-deletion-removes-pods")
def test_pods_go_with_their_namespace(ns, namespaces, pods):
    pods.start(pod("p"))
    recreate(namespaces, ns)
    with refused(404):
        pods.get("p")


def test_controllers_do_not_hold_up_a_namespace(api, ns, namespaces, pods):
    api("apps/v1", "deployments", ns).create(workload("Deployment", "d", 1))
    job = {"template": template({}, restartPolicy="Never")}
    api("batch/v1", "jobs", ns).create({"metadata": {"name": "j"}, "spec": job})
    pods.until_list(lambda items: len(items) == 2 and all(map(ready, items)))
    namespaces.delete(ns)
    namespaces.until_gone(ns)


@case("namespace-deletion-removes-services")
def test_services_go_with_their_namespace(api, ns, namespaces):
    services = api("v1", "services", ns)
    services.create({"metadata": {"name": "s"}, "spec": {"selector": {"a": "b"}, "ports": [{"port": 80}]}})
    recreate(namespaces, ns)
    with refused(404):
        services.get("s")


@case("Ordered Namespace Deletion")
def test_pods_go_before_other_objects(api, ns, namespaces, pods):
    held, maps = pod("p"), api("v1", "configmaps", ns)
    held["metadata"]["finalizers"] = [FINALIZER]
    pods.start(held)
    maps.create(config_map("m"))
    namespaces.delete(ns)
    found = conditions(namespaces.until(ns, conditions))
    assert (found["NamespaceDeletionContentFailure"], found["NamespaceFinalizersRemaining"]) == ("False", "True")
    pods.until("p", lambda ended: ended["metadata"]["deletionTimestamp"] and ended["status"]["phase"] != "Running")
    assert "deletionTimestamp" not in maps.get("m")["metadata"]
    pods.update("p", lambda ended: ended["metadata"].update(finalizers=[]))
    namespaces.until_gone(ns)


def test_a_namespace_waits_for_the_finalizers_of_its_spec(api, ns, namespaces):
    def finalize(*finalizers):
        return namespaces.replace({"metadata": {"name": ns}, "spec": {"finalizers": finalizers}}, "finalize")

    assert namespaces.get(ns)["spec"]["finalizers"] == ["kubernetes"]
    with refused(422):
        finalize("no-domain")
    finalize("kubernetes", FINALIZER)
    assert namespaces.patch(ns, {"spec": {"finalizers": None}})["spec"]["finalizers"] == ["kubernetes", FINALIZER]
    namespaces.delete(ns)
    emptied = namespaces.until(ns, lambda namespace: namespace["spec"]["finalizers"] == [FINALIZER])
    assert conditions(emptied)["NamespaceContentRemaining"] == "False"
    assert api("v1", "serviceaccounts", ns).list()["items"] == []
    finalize()
    namespaces.until_gone(ns)
