"""Liveness and readiness probes, and lifecycle hooks."""

import itertools
import queue
import socketserver
import threading
from datetime import datetime

import pytest

from harness import OUR_IP, SLEEP, TIMEOUT, case, eventually, pod, ready
from node.states import RestartTrigger, changes, condition, main

# Serves the file /tmp/healthz, and notes each request in /tmp/probes.
WEB = "echo ok >/tmp/healthz; exec httpd -f -vv -p 8080 -h /tmp 2>/tmp/probes"
HTTP = {"httpGet": {"path": "/healthz", "port": 8080}}
EXEC = {"exec": {"command": ["sh", "-c", "echo >>/tmp/probes; cat /tmp/healthz"]}}
TCP = {"tcpSocket": {"port": 8080}}
OFTEN = {"periodSeconds": 1, "timeoutSeconds": 10, "failureThreshold": 1}


def probed(script, liveness, startup=None, **fields):
    """Returns a pod whose liveness probe begins once its program has started."""
    probes = {
        "livenessProbe": OFTEN | liveness,
        "startupProbe": OFTEN | (startup or liveness) | {"failureThreshold": 60},
    }
    return pod("probed", script, probes | fields, restartPolicy="Always")


def wait_for_probes(pods, count):
    pods.exec("probed", f"touch /tmp/probes; while [ `wc -l </tmp/probes` -lt {count} ]; do sleep 0.2; done")


@pytest.mark.parametrize(
    "script, probe",
    [
        pytest.param(WEB, EXEC, marks=case("Pod liveness probe, using local file, no restart"), id="exec"),
        pytest.param(
            "exec nc -ll -p 8080 -e sh -c 'echo >>/tmp/probes'",
            TCP,
            marks=case("Pod liveness probe, using tcp socket, no restart"),
            id="tcp",
        ),
        pytest.param(WEB, HTTP, id="http"),
    ],
)
def test_a_live_container_is_not_restarted(pods, script, probe):
    pods.start(probed(script, probe))
    wait_for_probes(pods, 5)
    assert main(pods.get("probed"))["restartCount"] == 0


@pytest.mark.parametrize(
    "probe",
    [
        pytest.param(EXEC, marks=case("Pod liveness probe, using local file, restart"), id="exec"),
        pytest.param(HTTP, marks=case("Pod liveness probe, using http endpoint, restart"), id="http"),
    ],
)
def test_a_container_is_restarted_when_its_liveness_probe_fails(pods, probe):
    assert main(pods.start(probed(WEB, probe)))["restartCount"] == 0
    pods.exec("probed", "(sleep 0.5; rm /tmp/healthz) >/dev/null 2>&1 &")
    assert main(pods.until("probed", lambda pod: main(pod)["restartCount"] > 0))["restartCount"] == 1


@case("Pod liveness probe, using http endpoint, multiple restarts (slow)")
def test_the_restart_count_only_rises(api, ns, pods):
    trigger, counts = RestartTrigger(api, ns), []
    manifest = probed(WEB, {"httpGet": {"path": "/missing", "port": 8080}}, HTTP, envFrom=trigger.env_from)
    for now in changes(pods, pods.create(manifest)):
        if "containerStatuses" in now["status"]:
            trigger.fire_if_delayed(main(now))
            counts.append(main(now)["restartCount"])
            if counts[-1] >= 5:
                break
    assert counts == sorted(counts)


class Health(socketserver.StreamRequestHandler):
    """Answers one call of gRPC's health service with SERVING, in frames of HTTP/2."""

    DATA, HEADERS, SETTINGS = 0, 1, 4
    END_STREAM, END_HEADERS = 1, 4

    def send(self, kind, flags, stream, payload):
        self.wfile.write(len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload)

    def handle(self):
        assert self.rfile.read(24) == b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        self.send(self.SETTINGS, 0, 0, b"")
        while head := self.rfile.read(9):
            self.rfile.read(int.from_bytes(head[:3], "big"))
            if head[3] == self.DATA and head[4] & self.END_STREAM:
                self.send(self.HEADERS, self.END_HEADERS, 1, b"\x88\x00\x0ccontent-type\x10application/grpc")
                self.send(self.DATA, 0, 1, b"\x00\x00\x00\x00\x02\x08\x01")
                self.send(self.HEADERS, self.END_HEADERS | self.END_STREAM, 1, b"\x00\x0bgrpc-status\x010")
                self.server.calls.put(None)


@pytest.fixture
def health():
    """A health service in this process. `relay` is a script that offers it at the port 5000 of a pod."""
    with socketserver.ThreadingTCPServer((OUR_IP, 0), Health) as server:
        server.daemon_threads, server.calls = True, queue.Queue()
        server.relay = f"exec nc -ll -p 5000 -e nc {OUR_IP} {server.server_address[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@case("Pod liveness probe, using grpc call, success")
def test_a_serving_grpc_container_is_not_restarted(pods, health):
    pods.start(probed(health.relay, {"grpc": {"port": 5000}}))
    for _ in range(4):
        health.calls.get(timeout=TIMEOUT)
    assert main(pods.get("probed"))["restartCount"] == 0


@case("Pod liveness probe, using grpc call, failure")
def test_a_grpc_probe_of_the_wrong_port_restarts_the_container(pods, health):
    pods.create(probed(health.relay, {"grpc": {"port": 2333}}, {"grpc": {"port": 5000}}))
    pods.until("probed", lambda pod: main(pod)["restartCount"] > 0)


@case("Pod readiness probe, with initial delay")
def test_a_pod_is_not_ready_before_the_initial_delay(pods):
    started = pods.start(pod("probed", WEB, {"readinessProbe": OFTEN | HTTP | {"initialDelaySeconds": 3}}))
    times = [main(started)["state"]["running"]["startedAt"], condition(started, "Ready")["lastTransitionTime"]]
    began, became_ready = map(datetime.fromisoformat, times)
    assert (became_ready - began).total_seconds() >= 3
    assert main(started)["restartCount"] == 0


@case("Pod readiness probe, failure")
def test_a_pod_whose_readiness_probe_fails_is_never_ready(pods):
    versions = changes(
        pods, pods.create(pod("probed", SLEEP, {"readinessProbe": OFTEN | EXEC}, restartPolicy="Always"))
    )
    pods.until("probed", lambda pod: main(pod)["state"]["running"])
    wait_for_probes(pods, 8)
    last = pods.patch("probed", {"metadata": {"labels": {"last": "true"}}})
    assert not any(map(ready, itertools.takewhile(lambda pod: pod != last, versions)))
    assert not ready(last) and main(last)["restartCount"] == 0


@pytest.mark.parametrize(
    "hook, action",
    [
        pytest.param("preStop", "exec", marks=case("Pod Lifecycle, prestop exec hook")),
        pytest.param("preStop", "httpGet", marks=case("Pod Lifecycle, prestop http hook")),
        ("postStart", "exec"),
        ("postStart", "httpGet"),
    ],
)
def test_a_hook_reaches_another_pod(pods, hook, action):
    server = pods.start(pod("server", WEB, {"readinessProbe": OFTEN | TCP}))
    ip = server["status"]["podIP"]
    actions = {
        "exec": {"command": ["wget", "-O-", f"http://{ip}:8080/healthz?from=hook"]},
        "httpGet": {"host": ip, "port": 8080, "path": "/healthz?from=hook"},
    }
    lifecycle = {"lifecycle": {hook: {action: actions[action]}}}
    pods.start(pod("hooked", SLEEP, lifecycle, nodeName=server["spec"]["nodeName"], terminationGracePeriodSeconds=15))
    if hook == "preStop":
        assert "/healthz" not in pods.exec("server", "cat /tmp/probes")
        pods.delete("hooked")
        pods.until_gone("hooked")
    eventually(lambda: "/healthz" in pods.exec("server", "cat /tmp/probes"))
