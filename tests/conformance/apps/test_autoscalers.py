"""HorizontalPodAutoscalers as `autoscaling/v1`, and with custom objects as targets. Upstream's cases leave both out."""
import json

import pytest
from kubernetes import client

from harness import pod, refused

MEMORY = {"type": "Resource", "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}}}


def cpu(percent):
    return {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}}}


def autoscaler(version, target=None, **spec):
    target = target or {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    return {
        "apiVersion": f"autoscaling/{version}",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "web", "annotations": {"sampan.dev/sample-seconds": "1"}},
        "spec": {"scaleTargetRef": target, "maxReplicas": 5, **spec},
    }


@pytest.fixture
def versions(api, ns):
    return [api(f"autoscaling/{version}", "horizontalpodautoscalers", ns) for version in ("v1", "v2")]


@pytest.mark.parametrize("flags", [[], ["--server-side"]])
def test_kubectl_applies_version_1(kubectl, api, ns, versions, flags):
    for percent in (50, 60):
        kubectl("apply", *flags, "-f", "-", stdin=json.dumps(autoscaler("v1", targetCPUUtilizationPercentage=percent)))
        assert versions[1].get("web")["spec"]["metrics"] == [cpu(percent)]
    [listed] = client.AutoscalingV1Api(api.client).list_namespaced_horizontal_pod_autoscaler(ns).items
    assert listed.spec.target_cpu_utilization_percentage == 60
    assert "percent" in kubectl("explain", "hpa.spec.targetCPUUtilizationPercentage", "--api-version=autoscaling/v1").stdout


def test_writes_of_version_1_keep_the_fields_of_version_2(versions):
    old, new = versions
    behavior = new.create(autoscaler("v2", metrics=[MEMORY, cpu(10)], behavior={"scaleUp": {"selectPolicy": "Min"}}))["spec"]["behavior"]
    field = "targetCPUUtilizationPercentage"
    writes = [
        (lambda: old.update("web", lambda it: it["spec"].update({field: 20})), [MEMORY, cpu(20)]),
        (lambda: old.patch("web", {"spec": {field: 30}}), [MEMORY, cpu(30)]),
        (lambda: old.patch("web", [{"op": "replace", "path": f"/spec/{field}", "value": 40}], kind="json"), [MEMORY, cpu(40)]),
        (lambda: old.patch("web", {"spec": {field: None}}, kind="strategic"), [MEMORY]),
    ]
    for write, metrics in writes:
        assert write()["apiVersion"] == "autoscaling/v1"
        stored = new.get("web")
        assert (stored["spec"]["metrics"], stored["spec"]["behavior"]) == (metrics, behavior)
        assert list(stored["metadata"]["annotations"]) == ["sampan.dev/sample-seconds"]
    with refused(400):
        old.patch("web", {"spec": {"metrics": [cpu(50)]}})


@pytest.fixture
def pools(api, ns):
    """The objects of a new custom kind with the subresource scale."""
    group, definitions = f"{ns}.example.com", api("apiextensions.k8s.io/v1", "customresourcedefinitions")
    scale = {"specReplicasPath": ".spec.workers.count", "statusReplicasPath": ".status.count", "labelSelectorPath": ".spec.pods"}
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"scale": scale}}
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": "Pool", "plural": "pools"}, "versions": [version]}
    definitions.create({"metadata": {"name": f"pools.{group}"}, "spec": spec})
    definitions.until(f"pools.{group}", lambda it: it["status"]["acceptedNames"]["kind"] == "Pool")
    yield api(f"{group}/v1", "pools", ns)
    definitions.delete(f"pools.{group}")


def test_a_custom_object_is_scaled_by_the_metrics_of_its_pods(pools, pods, ns, versions):
    target = {"apiVersion": f"{ns}.example.com/v1", "kind": "Pool", "name": "mail"}
    jobs = {"type": "Pods", "pods": {"metric": {"name": "jobs"}, "target": {"type": "AverageValue", "averageValue": 10}}}
    with refused(422):
        versions[1].create(autoscaler("v2", target, minReplicas=0))
    script = "echo jobs 30 > /tmp/metrics; exec httpd -f -p 8080 -h /tmp"
    pods.start(pod("worker", script, {"ports": [{"containerPort": 8080}]}, labels={"pool": "mail"}))
    pools.create({"metadata": {"name": "mail"}, "spec": {"workers": {"count": 1}}})
    versions[1].create(autoscaler("v2", target, metrics=[jobs]))
    versions[1].until("web", lambda it: "has no selector of its pods" in json.dumps(it["status"]["conditions"]))
    pools.patch("mail", {"spec": {"pods": "pool in (mail,post)"}})
    pools.until("mail", lambda pool: pool["spec"]["workers"]["count"] == 3)
