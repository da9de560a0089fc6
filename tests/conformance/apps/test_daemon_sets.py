"""DaemonSets: their nodes, updates and rollbacks, and their ControllerRevisions."""
import json

import pytest

from apps.workloads import LABELS, NO_IMAGE, controller_of, name_of, release, release_of, resource, set_template, states
from apps.workloads import until_observed, until_ready, workload
from harness import case, ready, template

HASH = "controller-revision-hash"


@pytest.fixture
def daemons(api, ns):
    return resource(api, ns, "DaemonSet")


@pytest.fixture
def revisions(api, ns):
    return resource(api, ns, "ControllerRevision")


def nodes_of(items):
    return sorted(pod["spec"]["nodeName"] for pod in items)


@case("DaemonSet-Creation")
def test_each_node_gets_a_pod_and_a_deleted_one_is_replaced(daemons, pods, nodes):
    daemons.create(workload("DaemonSet"))
    first = until_ready(pods, 2)
    assert nodes_of(first) == nodes
    until_observed(daemons, desiredNumberScheduled=2, currentNumberScheduled=2, numberReady=2, numberMisscheduled=0)
    pods.delete(name_of(first[0]))
    assert nodes_of(until_ready(pods, 2)) == nodes


def test_a_failed_pod_is_replaced(daemons, pods, nodes):
    daemons.create(workload("DaemonSet", template(LABELS, nodeName=nodes[0])))
    name = name_of(until_ready(pods, 1)[0])
    pods.update(name, lambda stored: stored["status"].update(phase="Failed"), "status")
    pods.until_gone(name)
    until_ready(pods, 1)


@case("DaemonSet-NodeSelection")
def test_pods_follow_the_labels_of_nodes(api, ns, daemons, pods, nodes):
    def paint(color):
        api("v1", "nodes").patch(nodes[1], {"metadata": {"labels": {ns: color}}})

    daemons.create(workload("DaemonSet", template(LABELS, nodeSelector={ns: "blue"}), updateStrategy={"type": "OnDelete"}))
    until_observed(daemons, desiredNumberScheduled=0)
    assert pods.list()["items"] == []
    try:
        paint("blue")
        assert nodes_of(until_ready(pods, 1)) == [nodes[1]]
        paint("green")
        until_ready(pods, 0)
        spec = {"template": {"spec": {"nodeSelector": {ns: "green"}}}, "updateStrategy": {"type": "RollingUpdate"}}
        daemons.patch("web", {"spec": spec}, kind="strategic")
        assert nodes_of(until_ready(pods, 1)) == [nodes[1]]
        until_observed(daemons, desiredNumberScheduled=1, numberReady=1)
    finally:
        paint(None)


@case("DaemonSet-RollingUpdate")
def test_an_update_takes_one_node_at_a_time(daemons, revisions, pods):
    daemons.create(workload("DaemonSet", release(1)))
    until_ready(pods, 2)
    changes = states(pods)
    stored = set_template(daemons, release(2))
    for state in changes:
        serving = [release_of(pod) for pod in state if ready(pod) and "deletionTimestamp" not in pod["metadata"]]
        assert serving
        if serving == [2, 2]:
            break
    old, new = sorted(revisions.list(labelSelector="app=web")["items"], key=lambda item: item["revision"])
    assert (old["revision"], new["revision"]) == (1, 2)
    assert {pod["metadata"]["labels"][HASH] for pod in state} == {new["metadata"]["labels"][HASH]}
    # Clients in Go find the current revision by comparing these bytes.
    data = {"spec": {"template": stored["spec"]["template"] | {"$patch": "replace"}}}
    text = json.dumps(data, sort_keys=True, separators=(",", ":"))
    assert text.encode() in revisions.api.request("GET", f"{revisions.path}/{name_of(new)}").data


@case("DaemonSet-Rollback")
def test_a_rollback_keeps_the_pods_that_were_not_updated(daemons, pods, kubectl):
    daemons.create(workload("DaemonSet", release(1, "exec sleep 600")))
    until_ready(pods, 2)
    set_template(daemons, release(2, container=NO_IMAGE))
    halfway = pods.until_list(lambda items: sorted(map(release_of, items)) == [1, 2])
    kubectl("rollout", "undo", "daemonset/web")
    assert name_of(min(halfway, key=release_of)) in map(name_of, until_ready(pods, 2, 1))
    assert "skipped rollback" in kubectl("rollout", "undo", "daemonset/web", "--to-revision=3").stdout


@case("ControllerRevision, resource lifecycle")
def test_the_life_of_revisions(api, ns, daemons, revisions):
    def until_numbers(*numbers):
        return revisions.until_list(lambda items: tuple(sorted(item["revision"] for item in items)) == numbers, labelSelector=ns)

    owner = daemons.create(workload("DaemonSet", template(LABELS | {ns: "yes"})))
    until_observed(daemons, numberReady=2)
    (first,) = resource(api, None, "ControllerRevision").list(labelSelector=ns)["items"]
    assert controller_of(first) == owner["metadata"]["uid"]
    patched = revisions.patch(name_of(first), {"metadata": {"labels": {"step": "patched"}}}, kind="strategic")
    assert patched["metadata"]["labels"]["step"] == "patched"

    labels = LABELS | {ns: "yes", HASH: "copy"}
    metadata = {"name": "web-copy", "labels": labels, "ownerReferences": first["metadata"]["ownerReferences"]}
    copy = {"metadata": metadata, "data": first["data"], "revision": 2}
    revisions.create({"apiVersion": "apps/v1", "kind": "ControllerRevision", **copy})
    until_numbers(1, 2)
    revisions.delete(name_of(first))
    until_numbers(2)
    updated = revisions.update("web-copy", lambda stored: stored["metadata"]["labels"].update(step="updated"))
    assert updated["metadata"]["labels"]["step"] == "updated"

    daemons.patch("web", {"spec": {"template": {"spec": {"terminationGracePeriodSeconds": 1}}}}, kind="strategic")
    until_numbers(2, 3)
    revisions.delete_collection(labelSelector="step=updated")
    until_numbers(3)
