"""The conformance cases of kubectl."""
import json
import re
import socket
import urllib.request
from datetime import datetime

from cli.background import running
from harness import IMAGE, SLEEP, case, eventually, pod, ready, template
from network.servers import WEB, service

LABELS = {"app": "web"}


def create_controller(kubectl, replicas):
    spec = {"replicas": replicas, "selector": LABELS, "template": template(LABELS, WEB, {"ports": [{"containerPort": 8080}]})}
    manifest = {"apiVersion": "v1", "kind": "ReplicationController", "metadata": {"name": "web"}, "spec": spec}
    kubectl("create", "-f-", stdin=json.dumps(manifest))


def until_serving(api, kubectl, pods, replicas):
    """Waits until exactly so many pods run and answer, and returns their names."""
    pods.until_list(lambda items: len(items) == replicas and all(map(ready, items)))
    running_names = '{{range .items}}{{if (exists . "status" "containerStatuses")}}{{.metadata.name}} {{end}}{{end}}'
    names = kubectl("get", "pods", "-lapp=web", "-otemplate", f"--template={running_names}").stdout.split()
    assert len(names) == replicas
    for name in names:
        eventually(lambda: api.request("GET", f"{pods.path}/{name}/proxy/").data.decode().strip() == name)
    return names


def check_lines(text, *expected):
    """Checks that a line matches each pattern, in this order."""
    lines = iter(text.splitlines())
    for pattern in expected:
        assert any(re.search(pattern, line) for line in lines), f"{pattern}\n{text}"


@case("Kubectl, cluster info")
def test_cluster_info_names_the_control_plane(api, kubectl):
    check_lines(kubectl("cluster-info").stdout, f"Kubernetes control plane.* is running at .*{api.client.configuration.host}")


@case("Kubectl, version")
def test_version_prints_client_and_server(kubectl):
    check_lines(kubectl("version").stdout, r"Client Version: v\d+\.\d+\.\d+", r"Server Version: v\d+\.\d+\.\d+")
    versions = json.loads(kubectl("version", "-ojson").stdout)
    for side in ("clientVersion", "serverVersion"):
        assert all(versions[side][field] for field in ("major", "minor", "gitVersion", "platform")), versions
        assert "gitCommit" in versions[side]


@case("Kubectl, describe pod or rc")
def test_describe_shows_pods_controllers_services_nodes_and_namespaces(api, ns, pods, kubectl):
    create_controller(kubectl, 1)
    kubectl("create", "-f-", stdin=json.dumps(service("web")))
    (name,) = until_serving(api, kubectl, pods, 1)
    head = [f"^Namespace: +{ns}"]
    check_lines(
        kubectl("describe", "pod", name).stdout,
        *[f"^Name: +{name}", *head, "^Node: +node-", "^Labels: +app=web", "^Annotations:", "^Status: +Running", "^IP: +10"],
        *["^Controlled By: +ReplicationController/web", f"Image: +{IMAGE}", "State: +Running", "^QoS Class: +BestEffort"],
    )
    check_lines(
        kubectl("describe", "rc", "web").stdout,
        *["^Name: +web", *head, "^Selector: +app=web", "^Labels: +app=web", "^Annotations:", "^Replicas: +1 current / 1 desired"],
        *["^Pods Status: +1 Running / 0 Waiting / 0 Succeeded / 0 Failed", "^Pod Template:", f"Image: +{IMAGE}", "^Events:"],
    )
    check_lines(
        kubectl("describe", "service", "web").stdout,
        *["^Name: +web", *head, "^Labels:", "^Annotations:", "^Selector: +app=web", "^Type: +ClusterIP", "^IP: +10"],
        *["^Port: +http +80/TCP", "^Endpoints: +10.*:8080", "^Session Affinity: +None"],
    )
    check_lines(
        kubectl("describe", "node", "node-1").stdout,
        *["^Name: +node-1", "^Labels:", "^Annotations:", "^CreationTimestamp:", "^Conditions:", "Ready +True", "^Addresses:"],
        *["^Capacity:", r"Kernel Version: +\S", r"OS Image: +\S", r"Container Runtime Version: +\S", r"Kubelet Version: +\S", "Pods:"],
    )
    check_lines(kubectl("describe", "namespace", ns).stdout, f"^Name: +{ns}", "^Labels:", "^Annotations:", "^Status: +Active")


@case("Kubectl, create service, replication controller")
def test_expose_creates_services_for_a_controller_and_a_service(api, ns, kubectl):
    create_controller(kubectl, 1)
    for source, name, port in [("rc/web", "first", 1234), ("service/first", "second", 2345)]:
        kubectl("expose", source, f"--name={name}", f"--port={port}", "--target-port=8080")
        (only,) = api("v1", "services", ns).get(name)["spec"]["ports"]
        assert (only["port"], only["targetPort"]) == (port, 8080)
        (subset,) = api("v1", "endpoints", ns).until(name, lambda body: body["subsets"][0]["addresses"])["subsets"]
        assert (len(subset["addresses"]), subset["ports"][0]["port"]) == (1, 8080)


@case("Kubectl, label update")
def test_label_adds_and_removes(pods, kubectl):
    pods.start(pod("web"))
    kubectl("label", "pods", "web", "tier=front")
    check_lines(kubectl("get", "pods", "-ltier", "-Ltier").stdout, "TIER$", "^web .* front$")
    kubectl("label", "pods", "web", "tier-")
    assert kubectl("get", "pods", "-ltier").stdout == ""


@case("Kubectl, run pod")
def test_run_creates_a_pod(pods, kubectl):
    kubectl("run", "web", "--restart=Never", f"--image={IMAGE}")
    spec = pods.get("web")["spec"]
    assert ([container["image"] for container in spec["containers"]], spec["restartPolicy"]) == ([IMAGE], "Never")
    kubectl("delete", "pods", "web")


@case("Kubectl, server-side dry-run Pod")
def test_a_dry_run_of_a_patch_changes_nothing(pods, kubectl):
    kubectl("run", "web", f"--image={IMAGE}", "--restart=Never")
    patch = json.dumps({"spec": {"containers": [{"name": "web", "image": "other:1"}]}})
    shown = kubectl("patch", "pod", "web", "-p", patch, "--dry-run=server", "-ojsonpath={.spec.containers[0].image}")
    assert (shown.stdout, pods.get("web")["spec"]["containers"][0]["image"]) == ("other:1", IMAGE)


@case("Kubectl, proxy port zero")
def test_proxy_serves_on_a_free_port():
    with running("proxy", "--port=0") as output:
        address = output.readline().split()[-1]
        assert json.load(urllib.request.urlopen(f"http://{address}/api/"))["versions"] == ["v1"]


@case("Kubectl, proxy socket")
def test_proxy_serves_on_a_unix_socket(tmp_path, monkeypatch):
    # The whole path could be too long for a socket.
    monkeypatch.chdir(tmp_path)
    with running("proxy", "--unix-socket=socket") as output, socket.socket(socket.AF_UNIX) as client:
        output.readline()
        client.connect("socket")
        client.sendall(b"GET /api HTTP/1.0\r\nHost: localhost\r\n\r\n")
        assert json.loads(client.makefile("rb").read().split(b"\r\n\r\n")[1])["versions"] == ["v1"]


@case("Kubectl, replication controller")
@case("Kubectl, scale replication controller")
def test_a_controller_is_created_scaled_and_stopped(api, pods, kubectl):
    create_controller(kubectl, 2)
    until_serving(api, kubectl, pods, 2)
    for replicas in (1, 2):
        kubectl("scale", "rc", "web", f"--replicas={replicas}", "--timeout=1m")
        until_serving(api, kubectl, pods, replicas)
    kubectl("delete", "rc", "web", "--grace-period=0", "--force")
    assert kubectl("get", "rc", "--no-headers").stdout == ""
    pods.until_list(lambda items: not items)


@case("Kubectl, logs")
def test_logs_are_filtered(pods, kubectl):
    pods.start(pod("writer", f"seq 10 12; {SLEEP}"))

    def logs(*flags):
        return kubectl("logs", "writer", "main", *flags).stdout

    eventually(lambda: logs() == "10\n11\n12\n")
    assert logs("--tail=1") == "12\n"
    assert logs("--limit-bytes=1") == "1"
    time, text = logs("--tail=1", "--timestamps").split()
    assert datetime.fromisoformat(time).tzinfo and text == "12"
    eventually(lambda: logs("--since=1s") == "")
    assert logs("--since=24h") == "10\n11\n12\n"
