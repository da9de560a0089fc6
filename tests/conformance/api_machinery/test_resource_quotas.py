"""ResourceQuotas: their own life, and the usage that they report and limit."""
import pytest

from api_machinery.objects import NOWHERE, config_map, names, revision, workload
from harness import case, pod, refused

CLASS = "gold.storageclass.storage.k8s.io"
HARD = {
    "pods": "5",
    "services": "10",
    "services.nodeports": "1",
    "services.loadbalancers": "1",
    "replicationcontrollers": "10",
    "count/replicasets.apps": "5",
    "resourcequotas": "1",
    "configmaps": "10",
    "secrets": "10",
    "persistentvolumeclaims": "10",
    "requests.storage": "10Gi",
    f"{CLASS}/persistentvolumeclaims": "10",
    f"{CLASS}/requests.storage": "10Gi",
    "cpu": "1",
    "memory": "500Mi",
    "ephemeral-storage": "50Gi",
    "requests.example.com/dongle": "3",
}


@pytest.fixture
def quotas(api, ns):
    return api("v1", "resourcequotas", ns)


def quota(name, hard, **spec):
    return {"metadata": {"name": name, "labels": {"quota": name}}, "spec": {"hard": hard, **spec}}


def uses(quotas, expected, name="q"):
    """Waits until a quota reports these amounts."""
    return quotas.until(name, lambda found: expected.items() <= found["status"]["used"].items())


@pytest.fixture
def limited(api, ns, quotas):
    """The quotas of a namespace that has the quota `q`, with the limits `HARD`."""
    api("v1", "configmaps", ns).until("kube-root-ca.crt", lambda _: True)
    quotas.create(quota("q", HARD))
    assert uses(quotas, dict.fromkeys(HARD, "0") | {"resourcequotas": "1", "configmaps": "1"})["status"]["hard"] == HARD
    return quotas


@pytest.mark.parametrize(
    "version, plural, body",
    [
        pytest.param("v1", "configmaps", config_map("a"), marks=case("ResourceQuota, object count quota, configmap")),
        pytest.param("v1", "secrets", {"metadata": {"name": "a"}}, marks=case("ResourceQuota, object count quota, secret")),
        pytest.param(
            "v1",
            "replicationcontrollers",
            workload("ReplicationController", "a", 0),
            marks=case("ResourceQuota, object count quota, replicationController"),
        ),
        pytest.param(
            "apps/v1", "replicasets", workload("ReplicaSet", "a", 0), marks=case("ResourceQuota, object count quota, replicaSet")
        ),
    ],
)
def test_objects_are_counted(api, ns, limited, version, plural, body):
    name = plural if version == "v1" else f"count/{plural}.apps"
    before = limited.get("q")["status"]["used"]
    api(version, plural, ns).create(body)
    uses(limited, before | {name: str(int(before[name]) + 1)})
    api(version, plural, ns).delete("a")
    uses(limited, before)


def requesting(name, requests, limits=None, **spec):
    return pod(name, container={"resources": {"requests": requests, "limits": limits}}, **NOWHERE, **spec)


@case("ResourceQuota, object count quota, pod")
def test_the_requests_of_pods_are_summed(limited, pods):
    requests, dongles = {"cpu": "500m", "memory": "252Mi", "ephemeral-storage": "30Gi"}, {"example.com/dongle": "2"}
    pods.create(requesting("a", requests | dongles, dongles))
    used = requests | {"pods": "1", "requests.example.com/dongle": "2"}
    uses(limited, used)
    for more, limits in [({"cpu": "600m"}, None), (dongles, dongles)]:
        with refused(403) as status:
            pods.create(requesting("b", {"cpu": "100m", "memory": "100Mi"} | more, limits))
        assert "exceeded quota" in status["message"]
    with refused(422):
        pods.update("a", lambda stored: stored["spec"]["containers"][0]["resources"]["requests"].update(cpu="100m"))
    uses(limited, used)
    pods.delete("a")
    uses(limited, dict.fromkeys(used, "0"))


def test_services_and_their_node_ports_are_counted(api, ns, limited):
    def service(name, of_type):
        return {"metadata": {"name": name}, "spec": {"type": of_type, "ports": [{"port": 80}]}}

    services = api("v1", "services", ns)
    services.create(service("a", "ClusterIP"))
    services.create(service("b", "NodePort"))
    with refused(403):
        services.create(service("c", "LoadBalancer"))
    uses(limited, {"services": "2", "services.nodeports": "1", "services.loadbalancers": "0"})
    services.delete_collection()
    uses(limited, {"services": "0", "services.nodeports": "0"})


@pytest.mark.parametrize(
    "scope, inside, outside",
    [
        ("Terminating", requesting("a", {}, activeDeadlineSeconds=3600), requesting("a", {})),
        ("BestEffort", requesting("a", {}), requesting("a", {"cpu": "500m"})),
    ],
)
def test_a_scope_selects_pods(quotas, pods, scope, inside, outside):
    quotas.create(quota("inside", {"pods": "5"}, scopes=[scope]))
    quotas.create(quota("outside", {"pods": "5"}, scopes=[f"Not{scope}"]))
    for body, counted, other in [(inside, "inside", "outside"), (outside, "outside", "inside")]:
        pods.create(body)
        uses(quotas, {"pods": "1"}, counted)
        uses(quotas, {"pods": "0"}, other)
        pods.delete("a")
        uses(quotas, {"pods": "0"}, counted)


@case("ResourceQuota, update and delete")
def test_a_quota_is_updated_and_deleted(api, quotas):
    assert quotas.create(quota("life", {"cpu": "1", "memory": "500Mi"}))["spec"]["hard"] == {"cpu": "1", "memory": "500Mi"}
    hard = {"cpu": "2", "memory": "1Gi"}
    assert quotas.replace(quota("life", hard))["spec"]["hard"] == hard == quotas.get("life")["spec"]["hard"]
    assert "life" in names(api("v1", "resourcequotas").list(labelSelector="quota=life")["items"])
    quotas.delete("life")
    with refused(404):
        quotas.get("life")


@case("ResourceQuota, apply changes to a ResourceQuota status")
def test_a_written_status_is_shown_and_then_restored(quotas):
    first, second, wrong = {"cpu": "500m", "memory": "500Mi"}, {"cpu": "1", "memory": "1Gi"}, {"cpu": "2", "memory": "2Gi"}
    quotas.create(quota("q", first))
    assert quotas.update("q", lambda stored: stored.update(status={"hard": first}), "status")["status"]["hard"] == first
    assert quotas.patch("q", {"spec": {"hard": second}}, kind="strategic")["spec"]["hard"] == second
    quotas.patch("q", {"status": {"hard": second}}, "status", "strategic")
    before = quotas.get("q", "status")
    assert before["status"]["hard"] == second

    events = quotas.watch(resourceVersion=revision(before))
    patched = quotas.patch("q", {"spec": {"hard": wrong}, "status": {"hard": wrong}}, "status", "strategic")
    assert (patched["spec"]["hard"], patched["status"]["hard"]) == (second, wrong)
    assert [next(events)[1]["status"]["hard"] for _ in range(2)] == [wrong, second]
