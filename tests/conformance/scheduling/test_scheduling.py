"""Node selectors, host ports, resources, priorities and preemption."""

import pytest

from harness import SLEEP, Pods, case, pod, ready, refused, template
from node.states import condition


@pytest.fixture
def classes(api, ns):
    """The PriorityClasses, among them NS-low, NS-medium and NS-high."""
    classes = api("scheduling.k8s.io/v1", "priorityclasses")
    for name, value in [("low", 1), ("medium", 100), ("high", 1000)]:
        classes.create({"metadata": {"name": f"{ns}-{name}", "labels": {"test": ns}}, "value": value})
    yield classes
    classes.delete_collection(labelSelector=f"test={ns}")


@pytest.fixture
def asking(api, ns, nodes):
    """Gives the second node five units of an extended resource. Yields a function from an amount to a container's fields."""
    name, resource = f"example.com/{ns}", api("v1", "nodes")
    resource.patch(nodes[1], {"status": {"capacity": {name: "5"}}}, sub="status", kind="strategic")
    yield lambda amount: {"resources": {"requests": {name: str(amount)}, "limits": {name: str(amount)}}}
    resource.patch(nodes[1], {"status": {"capacity": {name: None}}}, sub="status")
    assert name not in resource.get(nodes[1])["status"]["allocatable"]


def until_unschedulable(api, pods, name):
    refused = pods.until(name, lambda pod: condition(pod, "PodScheduled")["reason"] == "Unschedulable")
    assert "nodeName" not in refused["spec"]
    selector = f"involvedObject.name={name},reason=FailedScheduling,type=Warning"
    [event, *_] = api("v1", "events", pods.ns).until_list(bool, fieldSelector=selector)
    assert event["metadata"]["name"].startswith(name)


@case("Scheduler, node selector matching")
def test_a_pod_waits_for_the_node_that_it_selects(api, ns, pods, nodes):
    pods.create(pod("selective", nodeSelector={ns: "42"}))
    until_unschedulable(api, pods, "selective")
    api("v1", "nodes").patch(nodes[1], {"metadata": {"labels": {ns: "42"}}})
    try:
        assert pods.until("selective", ready)["spec"]["nodeName"] == nodes[1]
    finally:
        api("v1", "nodes").patch(nodes[1], {"metadata": {"labels": {ns: None}}})
    [event] = api("v1", "events", ns).until_list(bool, fieldSelector="reason=Scheduled,type=Normal")
    assert f"Successfully assigned {ns}/selective to {nodes[1]}" in event["message"]


@case("Scheduling, HostPort and Protocol match, HostIPs different but one is default HostIP (0.0.0.0)")
def test_a_host_port_on_all_addresses_conflicts_with_one_on_a_single_address(api, pods, nodes):
    def with_port(name, ip):
        ports = [{"containerPort": 8080, "hostPort": 54322, "protocol": "TCP", "hostIP": ip}]
        return pod(name, SLEEP, {"ports": ports}, nodeSelector={"kubernetes.io/hostname": nodes[0]})

    first = pods.start(with_port("all", "0.0.0.0"))
    pods.create(with_port("single", first["status"]["hostIP"]))
    until_unschedulable(api, pods, "single")


def test_a_pod_waits_for_resources(api, pods, asking):
    pods.start(pod("filler", SLEEP, asking(4)))
    pods.create(pod("additional", SLEEP, asking(2)))
    until_unschedulable(api, pods, "additional")


@case("Scheduler, Verify PriorityClass endpoints")
def test_only_the_mutable_fields_of_a_priority_class_change(ns, classes):
    name = f"{ns}-low"
    assert name in [item["metadata"]["name"] for item in classes.list()["items"]]
    with refused(422):
        classes.patch(name, {"value": 10}, kind="strategic")
    with refused(422):
        classes.update(name, lambda item: item.update(value=10))
    assert classes.patch(name, {"description": "patched"}, kind="strategic")["description"] == "patched"
    classes.update(name, lambda item: item.update(description="replaced"))
    assert (classes.get(name)["value"], classes.get(name)["description"]) == (1, "replaced")


@pytest.mark.parametrize(
    "is_critical", [pytest.param(True, marks=case("Scheduler, Preemption for critical pod")), False]
)
def test_the_pod_of_the_lowest_priority_is_preempted(api, ns, pods, classes, asking, is_critical):
    victim = pod("low", SLEEP, asking(2), priorityClassName=f"{ns}-low")
    victim["metadata"]["finalizers"] = ["example.com/keep"]
    pods.start(victim)
    pods.start(pod("medium", SLEEP, asking(2), priorityClassName=f"{ns}-medium"))
    theirs, priority = (Pods(api, "kube-system"), "system-cluster-critical") if is_critical else (pods, f"{ns}-high")
    try:
        theirs.start(pod(ns, SLEEP, asking(2), priorityClassName=priority))
        preempted = pods.get("low")
    finally:
        theirs.delete(ns)
        pods.patch("low", {"metadata": {"finalizers": None}})
    assert preempted["metadata"]["deletionTimestamp"]
    assert condition(preempted, "DisruptionTarget")["reason"] == "PreemptionByScheduler"
    assert "deletionTimestamp" not in pods.get("medium")["metadata"]


def test_replica_sets_replace_their_preempted_pods_once(api, ns, pods, classes, asking):
    for name, amount in [("low", 2), ("medium", 3)]:
        labels = {"set": name}
        pods_of_set = template(labels, SLEEP, asking(amount), priorityClassName=f"{ns}-{name}")
        spec = {"selector": {"matchLabels": labels}, "template": pods_of_set}
        api("apps/v1", "replicasets", ns).create({"metadata": {"name": name}, "spec": spec})
    before = pods.until_list(lambda items: [*map(ready, items)] == [True] * 2)
    pods.start(pod("high", SLEEP, asking(5), priorityClassName=f"{ns}-high"))
    waiting = pods.until_list(
        lambda items: [item["spec"].get("nodeName") for item in items] == [None] * 2, labelSelector="set"
    )
    assert not {item["metadata"]["uid"] for item in before} & {item["metadata"]["uid"] for item in waiting}


def test_a_limit_range_gives_defaults_and_bounds(api, ns, pods):
    def amounts(cpu, memory, storage):
        return {"cpu": f"{cpu}m", "memory": f"{memory}Mi", "ephemeral-storage": f"{storage}Gi"}

    def resources(given):
        return pods.create(pod("limited", SLEEP, {"resources": given}), dryRun="All")["spec"]["containers"][0][
            "resources"
        ]

    ranges, low, high = api("v1", "limitranges", ns), amounts(100, 200, 200), amounts(500, 500, 500)
    limit = {"type": "Container", "min": amounts(50, 100, 100), "max": high, "default": high, "defaultRequest": low}
    ranges.create({"metadata": {"name": "range"}, "spec": {"limits": [limit]}})
    assert resources({}) == {"requests": low, "limits": high}
    partial = resources({"requests": {"memory": "150Mi"}, "limits": {"cpu": "300m"}})
    assert partial == {"requests": amounts(300, 150, 200), "limits": amounts(300, 500, 500)}
    for wrong in [amounts(10, 50, 50), amounts(600, 600, 600)]:
        with refused(403):
            resources({"requests": wrong})
    ranges.update("range", lambda item: item["spec"]["limits"][0].update(min=amounts(9, 49, 49)))
    resources({"requests": amounts(10, 50, 50)})
    ranges.delete("range")
    resources({"requests": amounts(600, 600, 600)})
