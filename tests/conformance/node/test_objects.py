"""The operations on ConfigMaps, Secrets, Leases, PodTemplates, Nodes, RuntimeClasses and the kinds of devices."""

import base64

import pytest

from harness import case, pod, refused, template


def names(resource, **query):
    return sorted(item["metadata"]["name"] for item in resource.list(**query)["items"])


def encoded(text):
    return base64.b64encode(text.encode()).decode()


@pytest.mark.parametrize(
    "plural",
    [
        pytest.param("configmaps", marks=case("ConfigMap, with empty-key")),
        pytest.param("secrets", marks=case("Secrets, with empty-key")),
    ],
)
def test_an_empty_key_is_refused(api, ns, plural):
    with refused(422):
        api("v1", plural, ns).create({"metadata": {"name": "empty"}, "data": {"": encoded("value")}})


@case("ConfigMap Update")
def test_a_config_map_is_replaced(api, ns):
    maps = api("v1", "configmaps", ns)
    maps.create({"metadata": {"name": "map"}, "data": {"data": "old"}})
    maps.replace({"metadata": {"name": "map"}, "data": {"data": "new"}})
    assert maps.get("map")["data"] == {"data": "new"}


@pytest.mark.parametrize(
    "plural",
    [
        pytest.param("configmaps", marks=case("ConfigMap lifecycle")),
        pytest.param("secrets", marks=case("Secret patching")),
    ],
)
def test_data_is_patched_found_by_label_and_deleted(api, ns, plural):
    objects, everywhere, selector = api("v1", plural, ns), api("v1", plural), f"static={ns}"
    assert names(everywhere, labelSelector=selector) == []
    created = objects.create({"metadata": {"name": "data", "labels": {"static": ns}}, "data": {"key": encoded("old")}})
    assert objects.get("data") == created
    objects.patch(
        "data", {"metadata": {"labels": {"patched": "true"}}, "data": {"key": encoded("new")}}, kind="strategic"
    )
    for found in [objects.get("data"), *everywhere.list(labelSelector=selector)["items"]]:
        assert found["metadata"]["labels"] == {"static": ns, "patched": "true"}
        assert found["data"] == {"key": encoded("new")}
        assert int(found["metadata"]["resourceVersion"]) > int(created["metadata"]["resourceVersion"])
    assert names(everywhere, labelSelector=selector) == ["data"]
    objects.delete_collection(labelSelector=selector)
    assert names(everywhere, labelSelector=selector) == []


@case("lease API should be available")
def test_leases(api, ns):
    def spec(number):
        times = {name: f"000{number}-01-01T00:00:0{number}.000000Z" for name in ["acquireTime", "renewTime"]}
        return {
            "holderIdentity": f"holder-{number}",
            "leaseDurationSeconds": 30,
            "leaseTransitions": number - 1,
            **times,
        }

    leases = api("coordination.k8s.io/v1", "leases", ns)
    leases.create({"metadata": {"name": "lease"}, "spec": spec(1)})
    assert leases.get("lease")["spec"] == spec(1)
    leases.update("lease", lambda lease: lease.update(spec=spec(2)))
    assert leases.get("lease")["spec"] == spec(2)
    leases.patch("lease", {"spec": spec(3)}, kind="strategic")
    assert leases.get("lease")["spec"] == spec(3)
    leases.create({"metadata": {"name": "second", "labels": {"delete": "true"}}, "spec": spec(1)})
    assert names(leases) == ["lease", "second"]
    leases.delete_collection(labelSelector="delete=true")
    assert names(leases) == ["lease"]
    leases.delete("lease")
    with refused(404):
        leases.get("lease")
    assert names(leases) == []


@case("PodTemplate lifecycle")
@case("PodTemplate, replace")
def test_a_pod_template_is_patched_replaced_and_deleted(api, ns):
    templates, everywhere = api("v1", "podtemplates", ns), api("v1", "podtemplates")
    templates.create({"metadata": {"name": "one", "labels": {"static": ns}}, "template": template({})})
    templates.patch("one", {"metadata": {"labels": {"patched": "true"}}}, kind="strategic")
    assert templates.get("one")["metadata"]["labels"]["patched"] == "true"
    assert names(everywhere, labelSelector=f"static={ns},patched=true") == ["one"]
    replaced = templates.update("one", lambda one: one["template"]["metadata"].update(annotations={"updated": "true"}))
    assert replaced["template"]["metadata"]["annotations"] == {"updated": "true"}
    templates.delete("one")
    assert names(everywhere, labelSelector=f"static={ns}") == []


@case("PodTemplate, delete a collection")
def test_pod_templates_are_deleted_by_label(api, ns):
    templates = api("v1", "podtemplates", ns)
    for name in "abc":
        templates.create({"metadata": {"name": name, "labels": {"set": "true"}}, "template": template({})})
    assert names(templates, labelSelector="set=true") == ["a", "b", "c"]
    templates.delete_collection(labelSelector="set=true")
    assert names(templates, labelSelector="set=true") == []


@case("Node, resource lifecycle")
@pytest.mark.serial
def test_the_life_of_a_node(api, ns):
    nodes = api("v1", "nodes")
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True", "reason": "Test"}]}
    created = nodes.create({"metadata": {"name": ns}, "spec": {"unschedulable": True}, "status": status})
    try:
        assert created["metadata"]["name"] == nodes.get(ns)["metadata"]["name"] == ns
        assert (
            nodes.patch(ns, {"metadata": {"labels": {ns: "patched"}}}, kind="strategic")["metadata"]["labels"][ns]
            == "patched"
        )
        assert names(nodes, labelSelector=f"{ns}=patched") == [ns]
        assert (
            nodes.update(ns, lambda node: node["metadata"].update(labels={ns: "new"}))["metadata"]["labels"][ns]
            == "new"
        )
    finally:
        nodes.delete(ns)
    nodes.until_gone(ns)


@case("Pod with the non-existing RuntimeClass is rejected.")
@case("Pod with the deleted RuntimeClass is rejected.")
def test_a_pod_needs_its_runtime_class(api, ns, pods):
    classes = api("node.k8s.io/v1", "runtimeclasses")
    with refused(403):
        pods.create(pod("before", runtimeClassName=ns))
    classes.create({"metadata": {"name": ns}, "handler": "runc"})
    classes.delete(ns)
    classes.until_gone(ns)
    with refused(403):
        pods.create(pod("after", runtimeClassName=ns))


@pytest.mark.parametrize(
    "overhead",
    [
        pytest.param(None, marks=case("Can schedule a pod requesting existing RuntimeClass.")),
        {"cpu": "10m", "memory": "1Mi"},
    ],
)
def test_a_pod_with_a_runtime_class_is_scheduled(api, ns, pods, overhead):
    classes = api("node.k8s.io/v1", "runtimeclasses")
    classes.create(
        {"metadata": {"name": ns}, "handler": "test-handler", "overhead": overhead and {"podFixed": overhead}}
    )
    try:
        pods.create(pod("classy", "true", runtimeClassName=ns))
        assert pods.until("classy", lambda pod: pod["spec"]["nodeName"])["spec"].get("overhead") == overhead
    finally:
        classes.delete(ns)


CLAIM = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "dra.example.com"}}]}}
SLICE = {
    "driver": "dra.example.com",
    "allNodes": True,
    "pool": {"name": "pool", "generation": 1, "resourceSliceCount": 1},
}
SELECTORS = {"selectors": [{"cel": {"expression": "false"}}]}


@pytest.mark.parametrize(
    "group, kind, plural, is_namespaced, fields",
    [
        pytest.param(
            "resource",
            "DeviceClass",
            "deviceclasses",
            False,
            {"spec": SELECTORS},
            marks=case("CRUD operations for deviceclasses"),
        ),
        pytest.param(
            "resource",
            "ResourceClaim",
            "resourceclaims",
            True,
            {"spec": CLAIM},
            marks=case("CRUD operations for resourceclaims"),
        ),
        pytest.param(
            "resource",
            "ResourceClaimTemplate",
            "resourceclaimtemplates",
            True,
            {"spec": {"spec": CLAIM}},
            marks=case("CRUD operations for resourceclaimtemplates"),
        ),
        ("resource", "ResourceSlice", "resourceslices", False, {"spec": SLICE}),
        ("node", "RuntimeClass", "runtimeclasses", False, {"handler": "test-handler"}),
    ],
)
def test_every_verb_is_served(api, ns, group, kind, plural, is_namespaced, fields):
    version, selector = f"{group}.k8s.io/v1", f"test={ns}"
    objects, head = api(version, plural, ns if is_namespaced else None), {"apiVersion": version, "kind": kind}
    events = objects.watch(labelSelector=selector)
    written = [objects.create({**head, "metadata": {"name": ns, "labels": {"test": ns}}, **fields})]
    assert objects.get(ns) == written[0]
    written.append(objects.update(ns, lambda item: item["metadata"]["labels"].update(by="update")))
    for patch in ["merge", "strategic"]:
        written.append(objects.patch(ns, {"metadata": {"labels": {"by": patch}}}, kind=patch))
    written.append(objects.patch(ns, [{"op": "replace", "path": "/metadata/labels/by", "value": "json"}], kind="json"))
    written.append(
        objects.patch(ns, {**head, "metadata": {"name": ns, "labels": {"by": "apply"}}}, kind="apply", force=True)
    )
    assert [item["metadata"]["labels"].get("by") for item in written] == [
        None,
        "update",
        "merge",
        "strategic",
        "json",
        "apply",
    ]
    assert [next(events)[1] for _ in written] == written
    assert names(objects, labelSelector=selector) == names(api(version, plural), labelSelector=selector) == [ns]
    objects.delete(ns, {"preconditions": {"uid": written[0]["metadata"]["uid"]}})
    assert next(events)[0] == "DELETED"
    objects.create({**head, "metadata": {"generateName": f"{ns}-", "labels": {"test": ns}}, **fields})
    objects.delete_collection(labelSelector=selector)
    assert names(objects, labelSelector=selector) == []


@case("CRUD operations for resourceclaims")
def test_the_status_of_a_resource_claim_is_written(api, ns):
    claims = api("resource.k8s.io/v1", "resourceclaims", ns)
    claims.create({"metadata": {"name": "claim"}, "spec": CLAIM})
    device = {"driver": "dra.example.com", "pool": "pool", "device": "gpu-0"}
    allocation = {"devices": {"results": [{"request": "gpu", **device}]}}
    claims.update("claim", lambda claim: claim.update(status={"allocation": allocation}), sub="status")
    claims.patch("claim", {"status": {"devices": [device]}}, sub="status", kind="strategic")
    assert claims.get("claim", sub="status")["status"] == {"allocation": allocation, "devices": [device]}
