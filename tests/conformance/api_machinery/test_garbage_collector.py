"""The fate of an object's dependents when it is deleted."""
import pytest

from api_machinery.objects import NOWHERE, names, workload
from harness import case, pod, ready

REPLICAS = 10


@pytest.fixture
def controllers(api, ns):
    return api("v1", "replicationcontrollers", ns)


def start(controllers, name, replicas, **pod_spec):
    controllers.create(workload("ReplicationController", name, replicas, **pod_spec))
    return controllers.until(name, lambda controller: controller["status"]["replicas"] == replicas)


def delete(resource, item, policy):
    """Deletes an object, and waits until it is gone."""
    options = {"propagationPolicy": policy, "preconditions": {"uid": item["metadata"]["uid"]}}
    resource.delete(item["metadata"]["name"], options)
    resource.until_gone(item["metadata"]["name"])


def owned_by(owner, **flags):
    """Returns a patch that adds an owner."""
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], **flags}
    reference |= {field: owner["metadata"][field] for field in ("name", "uid")}
    return {"metadata": {"ownerReferences": [reference]}}


def owners(item):
    """Returns the names of the owners of an object that is not being deleted."""
    assert "deletionTimestamp" not in item["metadata"]
    return [owner["name"] for owner in item["metadata"].get("ownerReferences", [])]


@case("Garbage Collector, delete replication controller, propagation policy background")
def test_pods_go_after_their_controller(controllers, pods):
    delete(controllers, start(controllers, "a", 2), "Background")
    pods.until_list(lambda items: not items)


@case("Garbage Collector, delete replication controller, after owned pods")
def test_a_controller_goes_after_its_pods(controllers, pods):
    controller = start(controllers, "a", REPLICAS, **NOWHERE)
    held = names(pods.list()["items"])[0]
    pods.patch(held, {"metadata": {"finalizers": ["example.com/hold"]}})
    controllers.delete("a", {"propagationPolicy": "Foreground"})
    pods.until_list(lambda items: names(items) == [held] and items[0]["metadata"]["deletionTimestamp"])
    waiting = controllers.get("a")["metadata"]
    assert (waiting["uid"], waiting["finalizers"]) == (controller["metadata"]["uid"], ["foregroundDeletion"])
    pods.patch(held, {"metadata": {"finalizers": None}})
    controllers.until_gone("a")
    assert pods.list()["items"] == []


@case("Garbage Collector, multiple owners")
def test_pods_with_another_owner_stay(controllers, pods):
    first, second = start(controllers, "a", REPLICAS, **NOWHERE), start(controllers, "b", 0)
    shared = names(pods.list()["items"])[: REPLICAS // 2]
    for name in shared:
        pods.patch(name, owned_by(second), kind="strategic")
    delete(controllers, first, "Foreground")
    left = pods.list()["items"]
    assert names(left) == shared and all(owners(item) == ["b"] for item in left)


@case("Garbage Collector, delete replication controller, propagation policy orphan")
def test_orphaned_pods_stay(controllers, pods):
    delete(controllers, start(controllers, "a", REPLICAS, **NOWHERE), "Orphan")
    assert [owners(item) for item in pods.list()["items"]] == [[]] * REPLICAS


@case("Garbage Collector, delete deployment, propagation policy orphan")
def test_an_orphaned_replica_set_keeps_its_pods(api, ns, pods):
    deployments, sets = api("apps/v1", "deployments", ns), api("apps/v1", "replicasets", ns)
    deployment = deployments.create(workload("Deployment", "a", 2, **NOWHERE))
    pods.until_list(lambda items: len(items) == 2)
    delete(deployments, deployment, "Orphan")
    (orphan,) = sets.list()["items"]
    assert owners(orphan) == []
    assert [owners(item) for item in pods.list()["items"]] == [names([orphan])] * 2


def test_a_replica_set_and_its_pods_go_after_their_deployment(api, ns, pods):
    deployments = api("apps/v1", "deployments", ns)
    deployment = deployments.create(workload("Deployment", "a", 2, **NOWHERE))
    pods.until_list(lambda items: len(items) == 2)
    delete(deployments, deployment, "Background")
    api("apps/v1", "replicasets", ns).until_list(lambda items: not items)
    pods.until_list(lambda items: not items)


def test_pods_that_own_each_other_go(pods):
    ring = [pods.create(pod(name)) for name in "abc"]
    for at, item in enumerate(ring):
        pods.patch(item["metadata"]["name"], owned_by(ring[at - 1], controller=True, blockOwnerDeletion=True), kind="strategic")
    pods.until_list(lambda items: all(map(ready, items)))
    delete(pods, ring[0], "Foreground")
    pods.until_list(lambda items: not items)
