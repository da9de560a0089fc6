"""Volumes of the type emptyDir, on disk and in memory."""
import pytest

from harness import SLEEP, case, eventually, pod

MOUNTS = {"volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}]}
PERMISSIONS = {"644": "-rw-r--r--", "666": "-rw-rw-rw-", "777": "-rwxrwxrwx"}


def variant(name, user, mode):
    medium = "Memory" if name.startswith("medium memory") else ""
    return pytest.param(medium, user, mode, marks=case(f"EmptyDir, {name}"), id=f"{medium}-{user}-{mode}")


@pytest.mark.parametrize(
    "medium, user, mode",
    [
        variant("medium default, volume mode default", 0, None),
        variant("medium default, volume mode 0644", 0, "644"),
        variant("medium default, volume mode 0777", 0, "777"),
        variant("medium default, volume mode 0666", 1001, "666"),
        variant("medium default, volume mode 0777", 1001, "777"),
        variant("medium memory, volume mode default", 0, None),
        variant("medium memory, volume mode 0644", 0, "644"),
        variant("medium memory, volume mode 0666", 0, "666"),
        variant("medium memory, volume mode 0644, non-root user", 1001, "644"),
        variant("medium memory, volume mode 0666,, non-root user", 1001, "666"),
    ],
)
def test_every_user_creates_files_of_any_mode(pods, medium, user, mode):
    script = "cd /scratch; stat -fc %T .; stat -c %A .; ls -A"
    if mode:
        script += f"; echo content > file; chmod {mode} file; stat -c '%A %u' file; cat file"
    volumes = [{"name": "scratch", "emptyDir": {"medium": medium}}]
    log = pods.run(pod("writer", script, MOUNTS, volumes=volumes, securityContext={"runAsUser": user}))
    file_system, *rest = log.split()
    # The default medium is whatever holds the node's data.
    assert file_system == "tmpfs" or not medium
    assert rest == ["drwxrwxrwt" if medium else "drwxrwxrwx", *([PERMISSIONS[mode], str(user), "content"] if mode else [])]


@case("EmptyDir, Shared volumes between containers")
def test_containers_share_a_volume(pods):
    manifest = pod("pair", SLEEP, MOUNTS, volumes=[{"name": "scratch", "emptyDir": {}}])
    containers = manifest["spec"]["containers"]
    containers.append(containers[0] | {"name": "writer", "command": ["sh", "-c", f"echo hello > /scratch/file; {SLEEP}"]})
    pods.start(manifest)
    eventually(lambda: pods.exec("pair", "cat /scratch/file", "main") == "hello\n")
