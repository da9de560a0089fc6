"""Runs Python and dig of this machine in pods: busybox has no UDP server, and no DNS client that uses TCP."""
from harness import SLEEP, pod

LOADER = "/usr/lib/*/ld-linux*.so.?"
PYTHON = f"{LOADER} /usr/bin/python3 -I -S"
DIG = f"{LOADER} /usr/bin/dig"


def host_pod(name, script=SLEEP, container=None, labels=None, volumes=(), **spec):
    """Returns a pod like `harness.pod`, in which `PYTHON` and `DIG` run."""
    container = dict(container or {})
    container["volumeMounts"] = [{"name": "usr", "mountPath": "/usr", "readOnly": True}, *container.get("volumeMounts", [])]
    return pod(name, script, container, labels, volumes=[{"name": "usr", "hostPath": {"path": "/usr"}}, *volumes], **spec)
