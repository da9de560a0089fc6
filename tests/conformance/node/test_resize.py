"""Changes of the processor time and memory of running containers."""

import pytest

from harness import SLEEP, case, pod, ready
from node.states import container

# Prints the quota of processor time and the memory limit, with either version of cgroups.
LIMITS = """cd /sys/fs/cgroup
if [ -e cpu.max ]; then cut -d' ' -f1 cpu.max memory.max; else cat cpu/cpu.cfs_quota_us memory/memory.limit_in_bytes; fi"""
RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}, "runAsUser": 1000}


def amounts(cpu, memory):
    return {"cpu": f"{cpu}m", "memory": f"{memory}Mi"}


def guaranteed(cpu, memory):
    return {"requests": amounts(cpu, memory), "limits": amounts(cpu, memory)}


def burstable(cpu, memory):
    return {"requests": amounts(10, 10), "limits": amounts(cpu, memory)}


def start(pods, resources):
    containers = [
        container(f"c{n}", SLEEP, resources=one, securityContext=RESTRICTED) for n, one in enumerate(resources)
    ]
    return pods.start(pod("resize", containers=containers, restartPolicy="OnFailure", os={"name": "linux"}))


def until_resized(pods, resources):
    def is_done(pod):
        applied = [status["resources"] for status in pod["status"]["containerStatuses"]]
        return (
            applied == resources and ready(pod) and not any("Resize" in c["type"] for c in pod["status"]["conditions"])
        )

    resized = pods.until("resize", is_done)
    assert [entry["resources"] for entry in resized["spec"]["containers"]] == resources
    assert {status["restartCount"] for status in resized["status"]["containerStatuses"]} == {0}


def named(suffix):
    return case(f"In-place Pod Resize, guaranteed pods with multiple containers, {suffix}")


@pytest.mark.parametrize(
    "kind, sizes",
    [
        pytest.param(guaranteed, [(70, 45), (70, 45), (40, 30)], marks=named("net increase")),
        pytest.param(guaranteed, [(55, 40), (30, 25), (30, 25)], marks=named("net decrease")),
        pytest.param(guaranteed, [(70, 35), (40, 45), (70, 45)], marks=named("various operations")),
        (burstable, [(70, 35), (50, 45), (40, 30)]),
    ],
)
def test_containers_are_resized_and_rolled_back(pods, kind, sizes):
    original = [(50, 35)] * 3
    start(pods, [kind(*size) for size in original])
    for wanted in [sizes, original]:
        resources = [kind(*size) for size in wanted]
        patch = {"spec": {"containers": [{"name": f"c{n}", "resources": one} for n, one in enumerate(resources)]}}
        pods.patch("resize", patch, sub="resize", kind="strategic")
        until_resized(pods, resources)
        for number, (cpu, memory) in enumerate(wanted):
            assert pods.exec("resize", LIMITS, f"c{number}").split() == [str(cpu * 100), str(memory << 20)]


def test_a_limit_below_the_smallest_quota_is_raised_to_it(pods):
    start(pods, [{"requests": {"cpu": "2m"}, "limits": {"cpu": "100m"}}])
    resources = {"requests": {"cpu": "1m"}, "limits": {"cpu": "5m"}}
    pods.patch(
        "resize", {"spec": {"containers": [{"name": "c0", "resources": resources}]}}, sub="resize", kind="strategic"
    )
    until_resized(pods, [resources])
    assert pods.exec("resize", LIMITS).split()[0] == "1000"


@case("In-place Pod Resize, read and replace endpoints")
def test_a_pod_is_resized_by_replacing_the_subresource(pods):
    assert start(pods, [{"requests": amounts(20, 35)}])["metadata"]["generation"] == 1
    resources = {"requests": amounts(25, 40)}
    pods.update("resize", lambda pod: pod["spec"]["containers"][0].update(resources=resources), sub="resize")
    assert pods.get("resize")["metadata"]["generation"] == 2
    until_resized(pods, [resources])
    assert pods.get("resize", sub="resize") == pods.get("resize")
