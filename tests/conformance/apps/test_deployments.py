"""Rollouts of Deployments, their history, and their life in the API."""
import pytest

from apps.workloads import LABELS, NO_IMAGE, controller_of, name_of, release, release_of, resource, set_template, states
from apps.workloads import until_observed, until_ready, workload
from harness import case, ready

REVISION = "deployment.kubernetes.io/revision"


@pytest.fixture
def deployments(api, ns):
    return resource(api, ns, "Deployment")


@pytest.fixture
def sets(api, ns):
    return resource(api, ns, "ReplicaSet")


def until_sizes(sets, *sizes):
    """Waits until the ReplicaSets want these numbers of pods, in the order of their revisions."""

    def revision(item):
        return int(item["metadata"]["annotations"][REVISION])

    sets.until_list(lambda items: tuple(item["spec"]["replicas"] for item in sorted(items, key=revision)) == sizes)


@case("Deployment Recreate")
def test_recreate_ends_old_pods_before_new_ones_exist(deployments, pods):
    slow_to_end = release(1, "trap 'sleep 1; exit' TERM; sleep 600 & wait", terminationGracePeriodSeconds=5)
    deployments.create(workload("Deployment", slow_to_end, strategy={"type": "Recreate"}))
    until_ready(pods, 1)
    changes = states(pods)
    set_template(deployments, release(2))
    for state in changes:
        live = [pod for pod in state if pod["status"]["phase"] not in ("Succeeded", "Failed")]
        assert len(live) <= 1
        if live and release_of(live[0]) == 2 and ready(live[0]):
            break
    until_observed(deployments, replicas=1, updatedReplicas=1, availableReplicas=1)


@case("Deployment RollingUpdate")
def test_a_rolling_update_adopts_a_set_and_always_has_a_ready_pod(deployments, sets, pods):
    old = workload("ReplicaSet", release(1), "old")
    old["metadata"]["annotations"] = {REVISION: str(2**61)}
    sets.create(old)
    until_observed(sets, "old", availableReplicas=1)
    changes = states(pods)
    created = deployments.create(workload("Deployment", release(2)))
    for state in changes:
        assert any(ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in state)
        if [release_of(pod) for pod in state] == [2]:
            break
    done = until_observed(deployments, replicas=1, updatedReplicas=1, availableReplicas=1)
    assert done["metadata"]["annotations"][REVISION] == str(2**61 + 1)
    assert controller_of(sets.get("old")) == created["metadata"]["uid"]
    until_sizes(sets, 0, 1)


@case("Deployment RevisionHistoryLimit")
def test_sets_beyond_the_history_are_deleted(deployments, sets, pods):
    sets.create(workload("ReplicaSet", release(1), "old"))
    until_ready(pods, 1)
    deployments.create(workload("Deployment", release(2), revisionHistoryLimit=0))
    sets.until_gone("old")
    until_sizes(sets, 1)


def test_a_stuck_rollout_is_scaled_in_proportion_and_rolled_over(deployments, sets):
    strategy = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    deployments.create(workload("Deployment", release(1), strategy=strategy))
    until_observed(deployments, availableReplicas=1)
    set_template(deployments, release(2, container=NO_IMAGE))
    until_sizes(sets, 1, 1)
    deployments.patch("web", {"spec": {"replicas": 3}})
    until_sizes(sets, 2, 2)
    deployments.patch("web", {"spec": {"replicas": 1, "template": release(3)}})
    until_sizes(sets, 0, 0, 1)


def test_the_empty_fields_of_a_client_in_go_change_nothing(deployments):
    def add_empty_fields(stored):
        stored["spec"]["template"]["metadata"]["creationTimestamp"] = None
        stored["spec"]["template"]["spec"]["containers"][0]["resources"] = {}

    deployments.create(workload("Deployment", replicas=0))
    assert deployments.update("web", add_empty_fields)["metadata"]["generation"] == 1


@case("Deployment, completes the lifecycle of a Deployment")
def test_the_life_of_a_deployment(api, ns, deployments, pods):
    start = resource(api, None, "Deployment").list(labelSelector=ns)["metadata"]["resourceVersion"]
    events = deployments.watch(labelSelector=ns, resourceVersion=start)
    body = workload("Deployment", release(1), replicas=2)
    body["metadata"]["labels"] = LABELS | {ns: "created"}
    deployments.create(body)
    assert next(events)[0] == "ADDED"
    until_observed(deployments, readyReplicas=2)

    container = {"name": "main", "env": [{"name": "RELEASE", "value": "2"}]}
    spec = {"replicas": 1, "template": {"spec": {"containers": [container]}}}
    deployments.patch("web", {"metadata": {"labels": {ns: "patched"}}, "spec": spec}, kind="strategic")
    until_observed(deployments, readyReplicas=1, updatedReplicas=1, unavailableReplicas=0)
    until_ready(pods, 1, 2)
    assert [name_of(item) for item in resource(api, None, "Deployment").list(labelSelector=f"{ns}=patched")["items"]] == ["web"]

    # The manifest has no version, so the update is unconditional.
    body["metadata"]["labels"][ns] = "updated"
    deployments.replace(body)
    assert deployments.get("web", "status")["metadata"]["labels"][ns] == "updated"
    until_ready(pods, 2, 1)
    until_observed(deployments, replicas=2, readyReplicas=2, updatedReplicas=2, unavailableReplicas=0)

    patched = deployments.patch("web", {"status": {"readyReplicas": 0, "availableReplicas": 0}}, "status", kind="strategic")
    assert patched["status"].get("readyReplicas", 0) == 0
    next(seen for _, seen in events if seen["metadata"]["resourceVersion"] == patched["metadata"]["resourceVersion"])
    until_observed(deployments, readyReplicas=2, availableReplicas=2)

    deployments.delete_collection({"gracePeriodSeconds": 1}, labelSelector=ns)
    next(seen for kind, seen in events if kind == "DELETED")
