"""Manifests of Services and of the pods behind them, and a client's requests."""
from harness import SLEEP, eventually, pod
from host_programs import PYTHON, host_pod

# Answers HTTP on port 8080 with the pod's name.
WEB = f"hostname >/tmp/index.html; httpd -p 8080 -h /tmp; {SLEEP}"

# Answers a datagram on port 8081 with the pod's name.
UDP_SERVER = """
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", 8081))
while True:
    server.sendto(socket.gethostname().encode(), server.recvfrom(99)[1])
"""

UDP_CLIENT = """
import socket, sys
client = socket.socket(type=socket.SOCK_DGRAM)
client.settimeout(1)
client.sendto(b"name", (sys.argv[1], int(sys.argv[2])))
print(client.recv(99).decode())
"""


def web_pod(name, labels=None, container=None, **spec):
    return pod(name, WEB, container, labels or {"app": "web"}, **spec)


def web_and_udp_pod(name, container=None, **spec):
    return host_pod(name, f"{PYTHON} -c '{UDP_SERVER}' & {WEB}", container, {"app": "web"}, **spec)


def service(name, **spec):
    """Returns a Service for the pods of `web_pod`. Fields that are `None` are left out."""
    spec = {"selector": {"app": "web"}, "ports": [{"name": "http", "port": 80, "targetPort": 8080}], **spec}
    spec = {field: value for field, value in spec.items() if value is not None}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def node_addresses(api):
    nodes = api("v1", "nodes").list(labelSelector="kubernetes.io/hostname in (node-1,node-2)")["items"]
    return [known["address"] for node in nodes for known in node["status"]["addresses"] if known["type"] == "InternalIP"]


def answers(pods, address, count=1, client="client"):
    """Returns the set of pods that answer requests of a client, all of which must succeed."""
    script = f"for i in $(seq {count}); do timeout 2 wget -qO- http://{address}/ || exit 1; done"
    return set(pods.exec(client, script).split())


def until_answers(pods, address, expected, count=1, client="client"):
    eventually(lambda: answers(pods, address, count, client) == set(expected))


def until_udp_answers(pods, host, port, expected, client="client"):
    eventually(lambda: pods.exec(client, f"{PYTHON} -c '{UDP_CLIENT}' {host} {port}").strip() == expected)
