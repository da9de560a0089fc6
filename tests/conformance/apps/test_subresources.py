"""The subresources status and scale of workloads, and the deletion of their collections."""
import pytest

from apps.workloads import LABELS, condition, resource, until_observed, until_ready, workload
from harness import case

# The patch that a client in Go makes of a Scale.
SCALE_PATCH = {"metadata": {"creationTimestamp": None}, "status": {"replicas": 0}}


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param("DaemonSet", marks=case("DaemonSet, status sub-resource")),
        pytest.param("Deployment", marks=case("Deployment, status sub-resource")),
        pytest.param("ReplicaSet", marks=case("ReplicaSet, status sub-resource")),
        pytest.param("StatefulSet", marks=case("StatefulSet, status sub-resource")),
    ],
)
def test_conditions_of_clients_stay_in_the_status(api, ns, kind):
    workloads = resource(api, ns, kind)
    created = workloads.create(workload(kind))
    counts = {"numberReady": 2} if kind == "DaemonSet" else {"readyReplicas": 1}
    until_observed(workloads, **counts)
    assert workloads.get("web", "status")["metadata"]["uid"] == created["metadata"]["uid"]
    events = workloads.watch(labelSelector="app=web", resourceVersion=created["metadata"]["resourceVersion"])

    updated = {"type": "Updated", "status": "True", "reason": "Test", "message": "set by a test"}
    workloads.update("web", lambda stored: stored["status"].setdefault("conditions", []).append(updated), "status")
    assert next(condition(seen, "Updated") for _, seen in events if condition(seen, "Updated")) == updated
    assert condition(workloads.get("web", "status"), "Updated") == updated

    workloads.patch("web", {"status": {"conditions": [{"type": "Patched", "status": "True"}]}}, "status")
    next(seen for _, seen in events if condition(seen, "Patched"))
    # The controller writes the status again.
    workloads.patch("web", {"spec": {"minReadySeconds": 1}})
    assert condition(until_observed(workloads), "Patched")["status"] == "True"

    everywhere = resource(api, None, kind).list(labelSelector="app=web")["items"]
    assert ns in [item["metadata"]["namespace"] for item in everywhere]
    workloads.delete_collection(labelSelector="app=web")
    assert workloads.list()["items"] == []


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param("ReplicaSet", marks=case("ReplicaSet, completes the scaling of a ReplicaSet subresource")),
        pytest.param("ReplicationController", marks=case("Replication Controller, get and update ReplicationController scale")),
        "Deployment",
        "StatefulSet",
    ],
)
def test_the_scale_is_read_replaced_and_patched(api, ns, pods, kind):
    workloads = resource(api, ns, kind)
    workloads.create(workload(kind, replicas=1))
    until_observed(workloads, readyReplicas=1)
    scale = workloads.get("web", "scale")
    assert (scale["kind"], scale["spec"], scale["status"]) == ("Scale", {"replicas": 1}, {"replicas": 1, "selector": "app=web"})

    # Without a version, the update is unconditional.
    del scale["metadata"]["resourceVersion"]
    assert workloads.replace(scale | {"spec": {"replicas": 2}}, "scale")["spec"]["replicas"] == 2
    assert until_observed(workloads, replicas=2)["spec"]["replicas"] == 2

    workloads.patch("web", SCALE_PATCH | {"spec": {"replicas": 1}}, "scale", kind="strategic")
    assert workloads.get("web")["spec"]["replicas"] == 1
    assert until_ready(pods, 1)[0]["metadata"]["labels"].items() >= LABELS.items()
