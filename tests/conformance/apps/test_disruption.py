"""PodDisruptionBudgets: their status, and the evictions that they block."""
import pytest

from apps.workloads import LABELS, name_of, resource, until_observed, until_ready, workload
from harness import case, pod


@pytest.fixture
def budgets(api, ns):
    return api("policy/v1", "poddisruptionbudgets", ns)


def budget(min_available):
    spec = {"selector": {"matchLabels": LABELS}, "minAvailable": min_available}
    return {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web"}, "spec": spec}


def evict(pods, name):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": pods.ns}}
    return pods.api.request("POST", f"{pods.path}/{name}/eviction", eviction)


@case("PodDisruptionBudget: Status updates")
def test_the_status_counts_the_allowed_disruptions(budgets, pods):
    budgets.create(budget(1))
    until_observed(budgets, disruptionsAllowed=0)
    for name in "ab":
        pods.create(pod(name, labels=LABELS))
    until_observed(budgets, disruptionsAllowed=1, currentHealthy=2, desiredHealthy=1, expectedPods=2)
    budgets.patch("web", {"spec": {"minAvailable": 2}})
    until_observed(budgets, disruptionsAllowed=0, desiredHealthy=2)


@case("PodDisruptionBudget: update and patch status")
def test_a_client_updates_and_patches_the_status(budgets, pods):
    budgets.create(budget(1))
    pods.start(pod("a", labels=LABELS))
    until_observed(budgets, currentHealthy=1)
    disrupted = {"a": pods.get("a")["metadata"]["creationTimestamp"]}
    budgets.update("web", lambda stored: stored["status"].update(disruptedPods=disrupted), "status")
    assert budgets.get("web", "status")["status"]["disruptedPods"] == disrupted
    budgets.patch("web", {"status": {"disruptedPods": None}}, "status")
    assert not budgets.get("web", "status")["status"].get("disruptedPods")


@case("PodDisruptionBudget: block an eviction until the PDB is updated to allow it")
def test_an_eviction_is_blocked_until_the_budget_allows_it(api, ns, budgets, pods):
    def assert_blocked():
        name = name_of(until_ready(pods, 2)[0])
        until_observed(budgets, currentHealthy=2, disruptionsAllowed=0)
        response = evict(pods, name)
        assert response.status == 429
        assert [cause["reason"] for cause in response.json()["details"]["causes"]] == ["DisruptionBudget"]
        return name

    budgets.create(budget(2))
    resource(api, ns, "ReplicaSet").create(workload("ReplicaSet", replicas=2))
    name = assert_blocked()
    budgets.update("web", lambda stored: stored["spec"].update(minAvailable=1))
    until_observed(budgets, disruptionsAllowed=1)
    assert evict(pods, name).status == 201

    budgets.patch("web", {"spec": {"minAvailable": None, "maxUnavailable": 0}})
    name = assert_blocked()
    budgets.delete("web")
    assert evict(pods, name).status == 201
    pods.until_gone(name)
