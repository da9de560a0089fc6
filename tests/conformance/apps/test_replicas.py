"""ReplicaSets and ReplicationControllers: serving, adoption, refused pods, and their life in the API."""
import pytest

from apps.workloads import LABELS, condition, controller_of, name_of, resource, until_observed, until_ready, workload
from harness import case, eventually, pod, template

OLD = "ReplicationController"


@pytest.mark.parametrize("kind", [pytest.param("ReplicaSet", marks=case("Replica Set, run basic image")), OLD])
def test_a_replica_answers_with_its_name(api, ns, pods, kind):
    script = "hostname > /tmp/index.html; exec httpd -f -p 9376 -h /tmp"
    resource(api, ns, kind).create(workload(kind, template(LABELS, script, {"ports": [{"containerPort": 9376}]})))
    name = name_of(until_ready(pods, 1)[0])
    eventually(lambda: api.request("GET", f"{pods.path}/{name}/proxy/").data == f"{name}\n".encode())


@pytest.mark.parametrize("kind", [pytest.param(OLD, marks=case("Replication Controller, adopt matching pods")), "ReplicaSet"])
def test_a_matching_pod_is_adopted(api, ns, pods, kind):
    pods.create(pod("orphan", labels=LABELS))
    owner = resource(api, ns, kind).create(workload(kind))
    pods.until("orphan", lambda stored: controller_of(stored) == owner["metadata"]["uid"])
    assert [name_of(item) for item in pods.list()["items"]] == ["orphan"]


@case("Replication Controller, release pods")
def test_a_pod_with_other_labels_is_released_and_replaced(api, ns, pods):
    resource(api, ns, OLD).create(workload(OLD))
    name = name_of(pods.until_list(len)[0])
    pods.update(name, lambda stored: stored["metadata"].update(labels={"app": "other"}))
    pods.until(name, lambda stored: controller_of(stored) is None)
    pods.until_list(len, labelSelector="app=web")


@pytest.mark.parametrize(
    "kind",
    [pytest.param(OLD, marks=case("Replication Controller, check for issues like exceeding allocated quota")), "Deployment"],
)
def test_a_full_quota_is_a_condition(api, ns, pods, kind):
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "one"}, "spec": {"hard": {"pods": "1"}}}
    api("v1", "resourcequotas", ns).create(quota)
    workloads = resource(api, ns, kind)
    workloads.create(workload(kind, replicas=2))
    failure = condition(workloads.until("web", lambda stored: condition(stored, "ReplicaFailure")), "ReplicaFailure")
    assert (failure["status"], failure["reason"]) == ("True", "FailedCreate") and "exceeded quota" in failure["message"]
    assert len(pods.list()["items"]) == 1
    workloads.update("web", lambda stored: stored["spec"].update(replicas=1))
    workloads.until("web", lambda stored: not condition(stored, "ReplicaFailure"))


@case("Replication Controller, lifecycle")
def test_the_life_of_a_replication_controller(api, ns):
    controllers = resource(api, ns, OLD)
    events = controllers.watch(labelSelector="app=web")

    def until_seen(kind, replicas):
        return next(seen for one, seen in events if one == kind and seen.get("status", {}).get("readyReplicas", 0) == replicas)

    controllers.create(workload(OLD))
    until_seen("ADDED", 0)
    until_seen("MODIFIED", 1)
    # A client in Go sends the empty fields, too.
    patch = {"metadata": {"creationTimestamp": None, "labels": {"step": "patched"}}, "spec": {}, "status": {"replicas": 0}}
    controllers.patch("web", patch, kind="strategic")
    assert until_seen("MODIFIED", 1)["metadata"]["labels"]["step"] == "patched"

    controllers.patch("web", {"status": {"readyReplicas": 0, "availableReplicas": 0}}, "status", kind="strategic")
    until_seen("MODIFIED", 0)
    until_seen("MODIFIED", 1)
    assert controllers.get("web", "status")["status"]["replicas"] == 1

    controllers.patch("web", {"spec": {"replicas": 2}}, "scale", kind="strategic")
    until_seen("MODIFIED", 2)
    controllers.update("web", lambda stored: stored["status"].update(readyReplicas=1, availableReplicas=1), "status")
    until_seen("MODIFIED", 1)
    until_observed(controllers, readyReplicas=2)

    everywhere = resource(api, None, OLD).list(labelSelector="app=web,step=patched")["items"]
    assert ns in [item["metadata"]["namespace"] for item in everywhere]
    controllers.delete_collection(labelSelector="app=web")
    until_seen("DELETED", 2)
