"""The verbs of kubectl that neither a conformance case nor `kernel/cli/tests/kubernetes_api` uses."""
import json
import os
import pty
import subprocess

import pytest

from cli.background import running
from harness import IMAGE, SLEEP, TIMEOUT, eventually, pod, ready, template

LABELS = {"app": "web"}


def config_map(**data):
    return json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": data})


def deployment(replicas=1, **spec):
    spec = {"replicas": replicas, "selector": {"matchLabels": LABELS}, "template": template(LABELS, **spec)}
    return json.dumps({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})


def test_apply_on_the_server_reports_conflicts(api, ns, kubectl):
    kubectl("apply", "-f-", stdin=config_map(a="1"))
    assert "serverside-applied" in kubectl("apply", "--server-side", "-f-", stdin=config_map(a="2")).stdout
    other = ["apply", "--server-side", "--field-manager=other", "-f-"]
    assert 'conflict with "kubectl"' in kubectl(*other, stdin=config_map(a="3"), check=False).stderr
    kubectl(*other, "--force-conflicts", stdin=config_map(a="3"))
    assert api("v1", "configmaps", ns).get("settings")["data"] == {"a": "3"}


@pytest.mark.parametrize("flags", [[], ["--server-side"]])
def test_diff_shows_only_the_change(kubectl, flags):
    kubectl("apply", *flags, "-f-", stdin=deployment(0))
    kubectl("rollout", "status", "deployment/web")
    assert kubectl("diff", *flags, "-f-", stdin=deployment(0)).stdout == ""
    changed = kubectl("diff", *flags, "-f-", stdin=deployment(0).replace(IMAGE, "other:1"), check=False)
    lines = [line.split() for line in changed.stdout.splitlines() if line[:2] in ("- ", "+ ") and "generation:" not in line]
    assert (changed.returncode, lines) == (1, [["-", "image:", IMAGE], ["+", "image:", "other:1"]])


def test_a_kustomization_is_applied_pruned_and_deleted(kubectl, tmp_path):
    def write(value):
        generator = {"name": "settings", "literals": [f"a={value}"]}
        (tmp_path / "kustomization.yaml").write_text(json.dumps({"configMapGenerator": [generator], "labels": [{"pairs": LABELS}]}))

    for value in "12":
        write(value)
        kubectl("apply", "-k", str(tmp_path), "--prune", "-lapp=web")
        assert kubectl("get", "configmaps", "-lapp=web", "-ojsonpath={..data.a}").stdout == value
    kubectl("delete", "-k", str(tmp_path))
    assert kubectl("get", "configmaps", "-lapp=web").stdout == ""


def test_an_object_is_edited_replaced_and_annotated(kubectl, monkeypatch):
    kubectl("apply", "-f-", stdin=config_map(a="first"))
    assert "a: first" in kubectl("apply", "view-last-applied", "configmap/settings").stdout
    monkeypatch.setenv("KUBE_EDITOR", "sed -i s/first/edited/")
    kubectl("edit", "configmap/settings")
    kubectl("annotate", "configmap/settings", "note=kept")
    assert kubectl("get", "configmap/settings", "-ojsonpath={.data.a} {.metadata.annotations.note}").stdout == "edited kept"
    for flags, value in [([], "replaced"), (["--force"], "new")]:
        kubectl("replace", *flags, "-f-", stdin=config_map(a=value))
        assert kubectl("get", "configmap/settings", "-ojsonpath={.data.a}").stdout == value


def test_a_rollout_is_paused_resumed_and_restarted(api, ns, pods, kubectl):
    kubectl("create", "-f-", stdin=deployment())
    kubectl("wait", "deployment/web", "--for=condition=Available")
    kubectl("rollout", "pause", "deployment/web")
    kubectl("set", "env", "deployment/web", "COLOR=blue")
    kubectl("set", "resources", "deployment/web", "--requests=cpu=1m")
    kubectl("rollout", "resume", "deployment/web")
    assert "successfully rolled out" in kubectl("rollout", "status", "deployment/web").stdout
    kubectl("rollout", "restart", "deployment/web")
    kubectl("rollout", "status", "deployment/web")
    assert "COLOR:\tblue" in kubectl("rollout", "history", "deployment/web", "--revision=3").stdout
    assert "ScalingReplicaSet" in kubectl("events", "--for=deployment/web").stdout
    kubectl("autoscale", "deployment/web", "--min=1", "--max=2")
    assert "Deployment/web" in kubectl("get", "hpa").stdout
    kubectl("delete", "deployment/web", "--wait=false")
    kubectl("wait", "deployment/web", "--for=delete")


def test_exec_gives_a_terminal(ns, pods):
    pods.start(pod("shell"))
    ours, theirs = pty.openpty()
    command = [os.environ["KUBECTL"], "-n", ns, "exec", "-it", "shell", "--", "sh", "-c", "read word; tty; echo got $word; exit 3"]
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.write(ours, b"hello\n")
        assert process.wait(TIMEOUT) == 3
    output = os.read(ours, 4096).decode()
    os.close(ours)
    os.close(theirs)
    assert "/dev/pts/" in output and "got hello" in output


def test_logs_and_get_follow(ns, pods):
    pods.start(pod("writer", f"echo first; until [ -e /tmp/go ]; do sleep 0.1; done; echo second; {SLEEP}"))
    with running("-n", ns, "logs", "-f", "writer") as logs, running("-n", ns, "get", "pods", "-w", "--no-headers") as rows:
        assert logs.readline() == "first\n" and rows.readline().split()[:3] == ["writer", "1/1", "Running"]
        pods.exec("writer", "touch /tmp/go")
        assert logs.readline() == "second\n"
        pods.delete("writer", gracePeriodSeconds=5)
        assert any("Terminating" in row for row in rows)


def test_debug_copies_a_pod_and_enters_a_node(pods, kubectl):
    pods.create(pod("broken", "exit 1"))
    kubectl("debug", "broken", "--copy-to=copy", "--container=main", "--profile=general", "--", "echo", "mended")
    eventually(lambda: pods.logs("copy") == "mended\n")
    name = kubectl("debug", "node/node-2", f"--image={IMAGE}", "--profile=general", "--", "ls", "/host").stdout.split()[3]
    eventually(lambda: "usr" in pods.logs(name).split())


def test_top_shows_nodes_and_pods(pods, kubectl, nodes):
    pods.start(pod("web"))
    eventually(lambda: kubectl("top", "pod", "web", "--containers", "--no-headers").stdout.split()[:2] == ["web", "main"])
    rows = [line.split() for line in kubectl("top", "nodes", "--no-headers").stdout.splitlines()]
    assert [row[0] for row in rows if row[1].endswith("m") and row[3].endswith("Mi")] == nodes


def test_auth_reconciles_a_role(kubectl):
    for verb in ("get", "list"):
        role = kubectl("create", "role", "reader", f"--verb={verb}", "--resource=pods", "--dry-run=client", "-ojson").stdout
        kubectl("auth", "reconcile", "-f-", stdin=role)
    assert kubectl("get", "role", "reader", "-ojsonpath={.rules[*].verbs[*]}").stdout == "get list"


def test_the_versions_and_the_state_of_the_cluster_are_listed(ns, kubectl):
    assert {"v1", "apps/v1"} <= set(kubectl("api-versions").stdout.split())
    assert '"kind": "NodeList"' in kubectl("cluster-info", "dump", f"--namespaces={ns}").stdout


@pytest.mark.serial
def test_drain_moves_pods_off_a_node(api, ns, pods, kubectl):
    kubectl("taint", "nodes", "node-1", "test=a:NoSchedule")
    try:
        kubectl("create", "-f-", stdin=deployment())
        pods.until_list(lambda items: ready(items[0]) and items[0]["spec"]["nodeName"] == "node-2")
    finally:
        kubectl("taint", "nodes", "node-1", "test-")
    try:
        assert "node/node-2 drained" in kubectl("drain", "node-2", "--ignore-daemonsets", "--force").stdout
        assert "SchedulingDisabled" in kubectl("get", "node", "node-2").stdout
        pods.until_list(lambda items: [item["spec"]["nodeName"] for item in items if ready(item)] == ["node-1"])
    finally:
        kubectl("uncordon", "node-2")
    assert not api("v1", "nodes").get("node-2")["spec"].get("unschedulable")
