"""Manifests of workloads, and questions about them and their pods."""
from harness import SLEEP, ready, template

LABELS = {"app": "web"}
# Fields of a container that never starts. No registry is asked.
NO_IMAGE = {"image": "missing:1", "imagePullPolicy": "Never"}


def resource(api, ns, kind):
    version = {"ReplicationController": "v1", "Job": "batch/v1", "CronJob": "batch/v1"}.get(kind, "apps/v1")
    return api(version, f"{kind.lower()}s", ns)


def workload(kind, pods=None, name="web", **spec):
    """Returns a workload that selects `LABELS`. `pods` is its template."""
    is_old = kind == "ReplicationController"
    spec = {"selector": LABELS if is_old else {"matchLabels": LABELS}, "template": pods or template(LABELS), **spec}
    return {"apiVersion": "v1" if is_old else "apps/v1", "kind": kind, "metadata": {"name": name, "labels": LABELS}, "spec": spec}


def release(number, script=SLEEP, container=None, **spec):
    """Returns a template that differs from those with another number."""
    return template(LABELS, script, {"env": [{"name": "RELEASE", "value": str(number)}], **(container or {})}, **spec)


def release_of(pod):
    return int(pod["spec"]["containers"][0]["env"][0]["value"])


def set_template(workloads, pods, name="web"):
    return workloads.update(name, lambda stored: stored["spec"].update(template=pods))


def name_of(item):
    return item["metadata"]["name"]


def condition(item, kind):
    """Returns the condition of this type, or an empty dict."""
    return next((one for one in item.get("status", {}).get("conditions", []) if one["type"] == kind), {})


def controller_of(item):
    """Returns the uid of the object that controls this one, or `None`."""
    return next((owner["uid"] for owner in item["metadata"].get("ownerReferences", []) if owner.get("controller")), None)


def until_ready(pods, count, number=None):
    """Waits until there are exactly so many pods, all ready and of the release `number`, and returns them."""

    def is_good(pod):
        return ready(pod) and "deletionTimestamp" not in pod["metadata"] and (number is None or release_of(pod) == number)

    return pods.until_list(lambda items: len(items) == count and all(map(is_good, items)))


def until_observed(workloads, name="web", **counts):
    """Waits until the status is that of the current spec and has these counts, and returns the object."""

    def is_reached(stored):
        status = stored["status"]
        is_current = status["observedGeneration"] == stored["metadata"]["generation"]
        return is_current and all(status.get(field, 0) == count for field, count in counts.items())

    return workloads.until(name, is_reached)


def states(pods):
    """Opens a watch, and returns an iterator of the list of pods after each change from now on."""
    first = pods.list()
    known = {pod["metadata"]["uid"]: pod for pod in first["items"]}
    events = pods.watch(resourceVersion=first["metadata"]["resourceVersion"])

    def follow():
        for kind, pod in events:
            known[pod["metadata"]["uid"]] = pod
            if kind == "DELETED":
                del known[pod["metadata"]["uid"]]
            yield [*known.values()]

    return follow()
