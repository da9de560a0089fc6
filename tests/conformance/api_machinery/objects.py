"""Manifests that several files of tests use."""
from harness import template

ADMISSION = "admissionregistration.k8s.io/v1"
DEFINITIONS = ("apiextensions.k8s.io/v1", "customresourcedefinitions")

# A schema that allows every field.
OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
# Fields of a pod's spec by which no node takes it.
NOWHERE = {"nodeSelector": {"example.com/absent": "true"}}


def names(items):
    return [item["metadata"]["name"] for item in items]


def revision(item):
    return item["metadata"]["resourceVersion"]


def in_namespace(ns):
    """Returns a namespaceSelector for one namespace."""
    return {"matchLabels": {"kubernetes.io/metadata.name": ns}}


def config_map(name, data=None, labels=None):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": labels}, "data": data}


def workload(kind, name, replicas, **pod_spec):
    """Returns a ReplicationController, ReplicaSet or Deployment whose pods have the label `app: NAME`."""
    labels = {"app": name}
    version, selector = ("v1", labels) if kind == "ReplicationController" else ("apps/v1", {"matchLabels": labels})
    spec = {"replicas": replicas, "selector": selector, "template": template(labels, **pod_spec)}
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def definition(ns, schema=OPEN, kind="Test-widget", group="a", versions=("v1",), labels=None, each=None, **spec):
    """Returns a definition in a group of the test's own. Its first version is stored; `each` has fields of all versions."""
    group, plural = f"{group}.{ns}.example.com", kind.lower() + "s"
    served = [
        {"name": name, "served": True, "storage": at == 0, "schema": {"openAPIV3Schema": schema}, **(each or {})}
        for at, name in enumerate(versions)
    ]
    return {
        "apiVersion": DEFINITIONS[0],
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}", "labels": labels},
        "spec": {"group": group, "names": {"kind": kind, "plural": plural}, "scope": "Namespaced", "versions": served, **spec},
        # Go's clients send this with every new definition.
        "status": {"acceptedNames": {"kind": "", "plural": ""}, "conditions": None, "storedVersions": None},
    }


class CustomKind:
    """The names and the objects of a definition."""

    def __init__(self, api, ns, crd):
        spec = crd["spec"]
        self.api, self.ns = api, ns if spec["scope"] == "Namespaced" else None
        self.name, self.group, self.version = crd["metadata"]["name"], spec["group"], spec["versions"][0]["name"]
        self.kind, self.plural = spec["names"]["kind"], spec["names"]["plural"]

    def objects(self, version=None):
        return self.api(f"{self.group}/{version or self.version}", self.plural, self.ns)

    def manifest(self, name, version=None, **fields):
        return {"apiVersion": f"{self.group}/{version or self.version}", "kind": self.kind, "metadata": {"name": name}, **fields}

    def change(self, *operations):
        """Applies a JSON patch to the definition."""
        return self.api(*DEFINITIONS).patch(self.name, list(operations), kind="json")
