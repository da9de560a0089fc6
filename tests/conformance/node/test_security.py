"""Security contexts and sysctls."""

import pytest

from harness import case, pod, refused

IDS = {"runAsUser": 1001, "runAsGroup": 2002}
WRITE = "echo written 2>&1 >/file && cat /file; true"
LINK = "ip link set lo mtu 1500 2>&1 && echo changed; true"


@pytest.mark.parametrize(
    "context, script, expected",
    [
        pytest.param(
            {"privileged": False}, LINK, "Operation not permitted", marks=case("Security Context, privileged=false.")
        ),
        ({"privileged": True}, LINK, "changed"),
        pytest.param(
            {"readOnlyRootFilesystem": False},
            WRITE,
            "written",
            marks=case("Security Context, readOnlyRootFilesystem=false."),
        ),
        pytest.param(
            {"readOnlyRootFilesystem": True},
            WRITE,
            "/file: Read-only file system",
            marks=case("Kubelet, pod with read only root file system"),
        ),
        pytest.param(
            {"allowPrivilegeEscalation": False, "runAsUser": 1000},
            "echo `id -u` `grep NoNewPrivs /proc/self/status`",
            "1000 NoNewPrivs: 1",
            marks=case("Security Context, allowPrivilegeEscalation=false."),
        ),
        ({"runAsUser": 65534}, "id", "uid=65534 gid=0"),
    ],
)
def test_the_context_of_a_container(pods, context, script, expected):
    assert expected in pods.run(pod("secure", script, {"securityContext": context}))


@pytest.mark.parametrize(
    "of_pod, of_container",
    [
        pytest.param(IDS, {}, marks=case("Security Context, test RunAsGroup at pod level")),
        pytest.param(
            {"runAsUser": 1, "runAsGroup": 2}, IDS, marks=case("Security Context, test RunAsGroup at container level")
        ),
    ],
)
def test_user_and_group(pods, of_pod, of_container):
    manifest = pod("ids", "id", {"securityContext": of_container}, securityContext=of_pod, hostPID=True, hostIPC=True)
    assert pods.run(manifest).startswith("uid=1001 gid=2002")


def with_sysctls(*names):
    return pod(
        "sysctl",
        "sysctl kernel.shm_rmid_forced",
        securityContext={"sysctls": [{"name": n, "value": "1"} for n in names]},
    )


@case("Sysctl, test sysctls")
@pytest.mark.parametrize("name", ["kernel.shm_rmid_forced", "kernel/shm_rmid_forced"])
def test_a_sysctl_is_set(pods, name):
    assert pods.run(with_sysctls(name)) == "kernel.shm_rmid_forced = 1\n"


@case("Sysctls, reject invalid sysctls")
def test_invalid_names_of_sysctls_are_refused(pods):
    with refused(422) as status:
        pods.create(with_sysctls("foo-", "kernel.shmmax", "safe-and-unsafe", "bar.."))
    message = status["message"]
    assert 'Invalid value: "foo-"' in message and 'Invalid value: "bar.."' in message
    assert "safe-and-unsafe" not in message and "kernel.shmmax" not in message
