"""StatefulSets: the order of scaling and updates, and the replacement of failed pods."""
import pytest

from apps.workloads import LABELS, name_of, release, release_of, resource, set_template, until_observed, until_ready, workload
from harness import case, pod, ready, template

PROBE = {"readinessProbe": {"exec": {"command": ["test", "!", "-e", "/tmp/sick"]}, "periodSeconds": 1, "failureThreshold": 1}}


@pytest.fixture
def sets(api, ns):
    return resource(api, ns, "StatefulSet")


def set_health(pods, name, is_healthy):
    pods.exec(name, "rm /tmp/sick" if is_healthy else "touch /tmp/sick")
    pods.until(name, lambda stored: ready(stored) == is_healthy)


def scale(sets, replicas):
    """Returns once the controller has acted on the new number."""
    sets.update("web", lambda stored: stored["spec"].update(replicas=replicas))
    until_observed(sets)


def live(pods):
    return [name_of(item) for item in pods.list()["items"] if "deletionTimestamp" not in item["metadata"]]


@case("StatefulSet, Scaling")
def test_scaling_is_ordered_and_waits_for_unhealthy_pods(sets, pods):
    names = ["web-0", "web-1", "web-2"]
    events = pods.watch()
    sets.create(workload("StatefulSet", template(LABELS, container=PROBE), serviceName="web"))
    until_ready(pods, 1)
    set_health(pods, "web-0", False)
    scale(sets, 3)
    assert live(pods) == names[:1]
    set_health(pods, "web-0", True)
    until_ready(pods, 3)

    for name in names:
        set_health(pods, name, False)
    scale(sets, 0)
    assert live(pods) == names
    # The unhealthy pod with the lowest ordinal is deleted without recovering.
    for name in reversed(names[1:]):
        pods.exec(name, "rm /tmp/sick")
    seen = []
    while len(seen) < 6:
        kind, item = next(events)
        seen += [] if kind == "MODIFIED" else [(kind, name_of(item))]
    assert seen == [("ADDED", name) for name in names] + [("DELETED", name) for name in reversed(names)]


def test_parallel_scaling_does_not_wait_for_unhealthy_pods(sets, pods):
    sick = template(LABELS, container={"readinessProbe": {"exec": {"command": ["false"]}}})
    sets.create(workload("StatefulSet", sick, replicas=2, podManagementPolicy="Parallel"))
    until_observed(sets, replicas=2, readyReplicas=0)
    scale(sets, 0)
    assert live(pods) == []


def test_a_partition_updates_only_the_higher_pods(sets, pods):
    def until_releases(*numbers):
        def is_reached(items):
            return tuple(map(release_of, sorted(items, key=name_of))) == numbers and all(map(ready, items))

        items = sorted(pods.until_list(is_reached), key=name_of)
        return [item["metadata"]["labels"]["controller-revision-hash"] for item in items]

    sets.create(workload("StatefulSet", release(1), replicas=2, updateStrategy={"rollingUpdate": {"partition": 1}}))
    until_releases(1, 1)
    set_template(sets, release(2))
    until_releases(1, 2)
    pods.delete("web-0")
    status = until_observed(sets)["status"]
    assert until_releases(1, 2) == [status["currentRevision"], status["updateRevision"]]
    sets.patch("web", {"spec": {"updateStrategy": {"rollingUpdate": {"partition": 0}}}})
    until_releases(2, 2)
    sets.until("web", lambda stored: stored["status"]["currentRevision"] == status["updateRevision"])


def test_a_pod_that_its_node_refuses_is_created_again(sets, pods, nodes):
    port = {"ports": [{"containerPort": 21017, "hostPort": 21017}]}
    pods.start(pod("rival", container=port, nodeName=nodes[1]))
    events = pods.watch(fieldSelector="metadata.name=web-0")
    sets.create(workload("StatefulSet", template(LABELS, container=port, nodeName=nodes[1])))
    next(seen for _, seen in events if seen["status"]["phase"] == "Failed")
    pods.delete("rival")
    next(seen for kind, seen in events if kind == "DELETED")
    pods.until("web-0", ready)
