"""The owners of fields in `metadata.managedFields`."""
import json

import pytest

from api_machinery.objects import NOWHERE, config_map, workload
from harness import refused


def owners(item):
    """Returns the fields of each manager, by its name, operation and subresource."""
    entries = item["metadata"]["managedFields"]
    return {(entry["manager"], entry["operation"], entry.get("subresource")): entry["fieldsV1"] for entry in entries}


def test_ordinary_writes_own_their_fields(api, ns):
    maps = api("v1", "configmaps", ns)
    api.request("POST", maps.path, config_map("a", {"x": "1", "y": "1"}), {"User-Agent": "maker/1.0"})
    patched = maps.patch("a", {"data": {"y": "2"}}, fieldManager="editor")
    assert owners(patched) == {
        ("maker", "Update", None): {"f:data": {".": {}, "f:x": {}}},
        ("editor", "Update", None): {"f:data": {"f:y": {}}},
    }
    assert maps.replace(patched) == patched
    with refused(409) as status:
        maps.patch("a", config_map("a", {"x": "2"}), kind="apply")
    assert 'conflict with "maker"' in status["message"]


def test_kubectl_moves_an_object_to_server_side_apply(api, ns, kubectl):
    kubectl("apply", "-f", "-", stdin=json.dumps(config_map("a", {"x": "1", "y": "1"}, {"a": "b"})))
    kubectl("apply", "--server-side", "-f", "-", stdin=json.dumps(config_map("a", {"x": "2"}, {"a": "b"})))
    moved = api("v1", "configmaps", ns).get("a")
    assert (moved["data"], [*owners(moved)]) == ({"x": "2"}, [("kubectl", "Apply", None)])


@pytest.fixture(params=["built-in", "custom"])
def scalable(request, api, ns, define):
    """The `Resource` of an object `a` with one replica, which the manager `maker` has created."""
    if request.param == "built-in":
        objects, body = api("apps/v1", "replicasets", ns), workload("ReplicaSet", "a", 1, **NOWHERE)
    else:
        scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
        kind = define(each={"subresources": {"scale": scale}})
        objects, body = kind.objects(), kind.manifest("a", spec={"replicas": 1})
    objects.create(body, fieldManager="maker")
    return objects


def test_a_scale_is_applied(scalable):
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "a"}, "spec": {"replicas": 0}}
    with refused(409) as status:
        scalable.patch("a", scale, "scale", "apply", fieldManager="scaler")
    assert 'conflict with "maker": .spec.replicas' in status["message"]
    applied = scalable.patch("a", scale, "scale", "apply", fieldManager="scaler", force=True)
    stored = scalable.get("a")
    assert (applied["kind"], applied["spec"]["replicas"], stored["spec"]["replicas"]) == ("Scale", 0, 0)
    assert owners(stored)["scaler", "Apply", "scale"] == {"f:spec": {"f:replicas": {}}}
    assert "f:replicas" not in owners(stored)["maker", "Update", None]["f:spec"]
