"""Volumes with facts about their pod, plain and projected."""
import pytest
from kubernetes.utils import parse_quantity

from harness import SLEEP, case, eventually, pod

RESOURCES = {"requests": {"cpu": "25m", "memory": "32Mi"}, "limits": {"cpu": "1250m", "memory": "64Mi"}}
NAME = {"fieldRef": {"fieldPath": "metadata.name"}}


def amount(resource):
    return {"resourceFieldRef": {"containerName": "main", "resource": resource}}


def reader(script, items, projected, mode=None, resources=None):
    """Returns a pod that runs a script in a volume with these files."""
    if projected:
        source = {"projected": {"defaultMode": mode, "sources": [{"downwardAPI": {"items": items}}]}}
    else:
        source = {"downwardAPI": {"defaultMode": mode, "items": items}}
    container = {"volumeMounts": [{"name": "facts", "mountPath": "/facts"}], "workingDir": "/facts", "resources": resources}
    return pod("reader", script, container, volumes=[{"name": "facts", **source}])


def variant(name, item, content, mode=None, permissions="-rw-r--r--"):
    return pytest.param(name.startswith("Projected"), item, mode, [permissions, content], marks=case(name), id=name)


@pytest.mark.parametrize(
    "projected, item, mode, expected",
    [
        variant("DownwardAPI volume, pod name", NAME, "reader"),
        variant("DownwardAPI volume, volume mode 0400", NAME, "reader", 0o400, "-r--------"),
        variant("DownwardAPI volume, file mode 0400", NAME | {"mode": 0o400}, "reader", None, "-r--------"),
        variant("DownwardAPI volume, memory limits", amount("limits.memory"), "67108864"),
        variant("DownwardAPI volume, memory request", amount("requests.memory"), "33554432"),
        variant("Projected Volume, DownwardAPI, volume mode 0400", NAME, "reader", 0o400, "-r--------"),
        variant("Projected Volume, DownwardAPI, volume mode 0400", NAME | {"mode": 0o400}, "reader", None, "-r--------"),
        # Cores are rounded up.
        variant("Projected Volume, DownwardAPI, CPU limits", amount("limits.cpu"), "2"),
        variant("Projected Volume, DownwardAPI, CPU request", amount("requests.cpu"), "1"),
        variant("Projected Volume, DownwardAPI, memory request", amount("requests.memory"), "33554432"),
    ],
)
def test_a_file_has_a_fact_of_the_pod(pods, projected, item, mode, expected):
    # Clients in Go send the divisor 0 for none.
    if "resourceFieldRef" in item:
        item = {"resourceFieldRef": item["resourceFieldRef"] | {"divisor": "0"}}
    manifest = reader("stat -Lc %A fact; cat fact", [{"path": "fact", **item}], projected, mode, RESOURCES)
    assert pods.run(manifest).split() == expected


@pytest.mark.parametrize(
    "projected",
    [
        pytest.param(False, marks=case("DownwardAPI volume, memory limit, default node allocatable")),
        pytest.param(True, marks=case("Projected Volume, DownwardAPI, memory limit, node allocatable")),
    ],
)
def test_a_missing_limit_is_that_of_the_node(api, pods, projected):
    items = [{"path": name, **amount(f"limits.{name}")} for name in ["cpu", "memory"]]
    log = pods.run(reader("grep -h . cpu memory", items, projected))
    allocatable = api("v1", "nodes").get(pods.get("reader")["spec"]["nodeName"])["status"]["allocatable"]
    assert [int(line) for line in log.split()] == [parse_quantity(allocatable[name]) for name in ["cpu", "memory"]]


@case("Projected Volume, DownwardAPI, update labels")
def test_files_follow_labels_and_annotations(pods):
    items = [{"path": field, "fieldRef": {"fieldPath": f"metadata.{field}"}} for field in ["labels", "annotations"]]
    manifest = reader(SLEEP, items, projected=True)
    manifest["metadata"] |= {"labels": {"b": "2", "a": "1"}, "annotations": {"note": "old"}}
    pods.start(manifest)
    assert pods.exec("reader", "cat labels") == 'a="1"\nb="2"'
    pods.patch("reader", {"metadata": {"labels": {"c": "3"}, "annotations": {"note": "new"}}})
    eventually(lambda: pods.exec("reader", "cat labels") == 'a="1"\nb="2"\nc="3"')
    assert 'note="new"' in pods.exec("reader", "cat annotations").split()
