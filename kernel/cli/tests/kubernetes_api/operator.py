"""An operator on kopf and the Python client: it keeps a ConfigMap for each Shelf, and runs only while it holds a Lease."""
import os
import sys
import threading

import kopf
from kubernetes import client, config
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

NAME = sys.argv[1]


@kopf.on.startup()
def configure(settings, **_):
    settings.networking.error_backoffs = [0.2] * 300


@kopf.on.create("example.com", "v1", "shelves")
def create(name, namespace, spec, **_):
    child = {"metadata": {"name": name}, "data": {"label": spec["label"]}}
    kopf.adopt(child)
    client.CoreV1Api().create_namespaced_config_map(namespace, child)
    return {"by": NAME}


@kopf.on.delete("example.com", "v1", "shelves")
def delete(name, namespace, **_):
    client.CoreV1Api().create_namespaced_config_map(namespace, {"metadata": {"name": f"{name}-deleted"}})


def elect(leading):
    """Takes part in the election. The client's loop ends when a request fails, so it is started again."""
    lock = LeaseLock("shelves", "default", NAME)
    settings = electionconfig.Config(lock, 4, 3, 1, leading.set, lambda: None)
    for _ in range(600):
        try:
            leaderelection.LeaderElection(settings).run()
        except Exception as error:
            print("election:", error, file=sys.stderr)
        threading.Event().wait(0.2)
    os._exit(1)


config.load_kube_config()
leading = threading.Event()
threading.Thread(target=elect, args=[leading], daemon=True).start()
leading.wait()
kopf.configure(quiet=True)
kopf.run(standalone=True, namespaces=["default"])
