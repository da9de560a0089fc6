"""Reads the states of pods and containers, and shortens the delays between restarts."""

import secrets

from harness import IMAGE


def container(name, script, **fields):
    return {"name": name, "image": IMAGE, "command": ["sh", "-c", script], **fields}


def main(pod):
    """Returns the status of a pod's first container."""
    return pod["status"]["containerStatuses"][0]


def condition(pod, kind):
    return {entry["type"]: entry for entry in pod["status"]["conditions"]}[kind]


def phase(name):
    return lambda pod: pod["status"]["phase"] == name


def changes(pods, created):
    """Returns an iterator of all later versions of a pod."""
    meta = created["metadata"]
    events = pods.watch(fieldSelector=f"metadata.name={meta['name']}", resourceVersion=meta["resourceVersion"])
    return (pod for _, pod in events)


class RestartTrigger:
    """A ConfigMap of a pod. Its change shortens the delay of a restart, which would grow to minutes, to a second."""

    env_from = [{"configMapRef": {"name": "trigger"}}]

    def __init__(self, api, ns):
        self.maps = api("v1", "configmaps", ns)
        self.maps.create({"metadata": {"name": "trigger"}})

    def fire_if_delayed(self, status):
        if status["state"].get("waiting", {}).get("reason") == "CrashLoopBackOff":
            self.maps.patch("trigger", {"data": {"CHANGE": secrets.token_hex(4)}})
