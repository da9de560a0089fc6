"""The command, output, restarts and termination message of containers, and the order of init containers."""

import json
import os
import shutil
import subprocess

import pytest

from harness import SLEEP, case, pod, ready
from node.states import RestartTrigger, changes, condition, container, main, phase

FALLBACK = {"terminationMessagePolicy": "FallbackToLogsOnError"}


def has_ended(pod):
    return pod["status"]["phase"] in ("Succeeded", "Failed")


@case("Containers, with arguments")
@case("Containers, with command and arguments")
def test_command_and_arguments_override_those_of_the_image(ns, pods, tmp_path):
    shutil.copy(shutil.which("busybox"), tmp_path / "echo")
    image = f"{ns}:1"
    build = [
        "image",
        "build",
        tmp_path,
        "-t",
        image,
        "--entrypoint",
        json.dumps(["/echo", "entrypoint"]),
        "--cmd",
        "cmd",
    ]
    subprocess.run([os.environ["SAMPAN"], *build], check=True, capture_output=True)
    expected = [
        ({}, "entrypoint cmd\n"),
        ({"args": ["args"]}, "entrypoint args\n"),
        ({"command": ["/echo", "command"]}, "command\n"),
        ({"command": ["/echo", "command"], "args": ["args"]}, "command args\n"),
    ]
    pods.run(
        pod("echo", containers=[{"name": f"c{n}", "image": image, **fields} for n, (fields, _) in enumerate(expected)])
    )
    assert [pods.logs("echo", f"c{n}") for n in range(4)] == [output for _, output in expected]


@case("Kubelet, log output, default")
def test_the_log_has_both_streams(pods):
    assert sorted(pods.run(pod("log", "echo out; echo err >&2")).splitlines()) == ["err", "out"]


@case("Kubelet, failed pod, terminated reason")
@case("Kubelet, failed pod, delete")
def test_a_failed_pod_has_a_reason_and_is_deleted(pods):
    pods.create(pod("fail", "false"))
    [status] = pods.until("fail", phase("Failed"))["status"]["containerStatuses"]
    assert (status["state"]["terminated"]["reason"], status["state"]["terminated"]["exitCode"]) == ("Error", 1)
    pods.delete("fail")
    pods.until_gone("fail")


@pytest.mark.parametrize(
    "script, fields, message",
    [
        pytest.param(
            "printf DONE",
            FALLBACK,
            "",
            marks=case("Container Runtime, TerminationMessage, from log output of succeeding container"),
        ),
        pytest.param(
            "printf log; printf OK >/dev/termination-log",
            FALLBACK,
            "OK",
            marks=case("Container Runtime, TerminationMessage, from file of succeeding container"),
        ),
        pytest.param(
            "printf DONE; false",
            FALLBACK,
            "DONE",
            marks=case("Container Runtime, TerminationMessage, from container's log output of failing container"),
        ),
        pytest.param(
            "printf DONE >/dev/custom-log",
            {"terminationMessagePath": "/dev/custom-log", "securityContext": {"runAsUser": 10000}},
            "DONE",
            marks=case("Container Runtime, TerminationMessagePath, non-root user and non-default path"),
        ),
    ],
)
def test_the_termination_message(pods, script, fields, message):
    pods.create(pod("end", script, fields))
    ended = pods.until("end", has_ended)
    assert ended["status"]["phase"] == ("Failed" if script.endswith("false") else "Succeeded")
    assert main(ended)["state"]["terminated"].get("message", "") == message


@case("Container Runtime, Restart Policy, Pod Phases")
@pytest.mark.parametrize(
    "policy, restarts, end, state",
    [
        ("Always", 2, "Running", "running"),
        ("OnFailure", 1, "Succeeded", "terminated"),
        ("Never", 0, "Failed", "terminated"),
    ],
)
def test_restarts_follow_the_policy(api, ns, pods, policy, restarts, end, state):
    # The first run fails, the second succeeds, and the third goes on.
    script = f"echo >>/work/runs; case `wc -l </work/runs` in 1) exit 1;; 2) exit 0;; esac; {SLEEP}"
    trigger = RestartTrigger(api, ns)
    fields = {"envFrom": trigger.env_from, "volumeMounts": [{"name": "work", "mountPath": "/work"}]}
    manifest = pod(
        "restart", script, fields, restartPolicy=policy, volumes=[{"name": "work", "emptyDir": {"medium": "Memory"}}]
    )
    for now in changes(pods, pods.create(manifest)):
        if "containerStatuses" in now["status"]:
            trigger.fire_if_delayed(main(now))
            if has_ended(now) or main(now)["restartCount"] == 2 and ready(now):
                break
    assert (main(now)["restartCount"], now["status"]["phase"], *main(now)["state"]) == (restarts, end, state)
    assert ready(now) == (policy == "Always")


def check_order(pod):
    """Checks that a container waits until all init containers before it have succeeded."""
    inits = pod["status"].get("initContainerStatuses", [])
    for number, status in enumerate(inits):
        if status["state"].get("terminated", {}).get("exitCode") != 0:
            assert not status["ready"] and condition(pod, "Initialized")["status"] == "False"
            for later in inits[number + 1 :] + pod["status"]["containerStatuses"]:
                assert (later["state"]["waiting"]["reason"], later["restartCount"]) == ("PodInitializing", 0)
            return


@pytest.mark.parametrize(
    "policy, script, end",
    [
        pytest.param("Never", "true", "Succeeded", marks=case("init-container-starts-app-restartnever-pod")),
        ("Always", SLEEP, "Running"),
    ],
)
def test_init_containers_run_in_order(pods, policy, script, end):
    inits = [container("init1", "true"), container("init2", "true")]
    for now in changes(pods, pods.create(pod("init", script, restartPolicy=policy, initContainers=inits))):
        check_order(now)
        if now["status"]["phase"] == end:
            break
    assert condition(now, "Initialized")["status"] == "True"
    statuses = now["status"]["initContainerStatuses"]
    assert [(s["ready"], s["restartCount"], s["state"]["terminated"]["exitCode"]) for s in statuses] == [
        (True, 0, 0)
    ] * 2


@case("init-container-fails-stops-app-restartalways-pod")
def test_a_failing_init_container_is_restarted_and_holds_back_the_others(api, ns, pods):
    trigger = RestartTrigger(api, ns)
    inits = [container("init1", "false", envFrom=trigger.env_from), container("init2", "true")]
    for now in changes(pods, pods.create(pod("init", restartPolicy="Always", initContainers=inits))):
        check_order(now)
        if statuses := now["status"].get("initContainerStatuses"):
            trigger.fire_if_delayed(statuses[0])
            if statuses[0]["restartCount"] >= 3:
                break
    assert now["status"]["phase"] == "Pending" and statuses[0]["lastState"]["terminated"]["exitCode"] == 1
    initialized = condition(now, "Initialized")
    assert initialized["reason"] == "ContainersNotInitialized"
    assert initialized["message"] == "containers with incomplete status: [init1 init2]"


def test_a_failing_init_container_fails_a_pod_that_is_not_restarted(pods):
    inits = [container("init1", "true"), container("init2", "false")]
    for now in changes(pods, pods.create(pod("init", initContainers=inits))):
        check_order(now)
        if has_ended(now):
            break
    assert now["status"]["phase"] == "Failed"
    assert condition(now, "Initialized")["message"] == "containers with incomplete status: [init2]"
