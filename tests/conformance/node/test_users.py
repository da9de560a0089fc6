"""User namespaces, and the users and mounts in the status of a pod."""

from harness import IMAGE, SLEEP, Api, Pods, eventually, pod
from node.states import container, main


def test_a_pod_has_users_of_its_own(api: Api, ns: str, pods: Pods) -> None:
    api("v1", "secrets", ns).create({"metadata": {"name": "key"}, "stringData": {"file": "x"}})
    sources = {
        "disk": {"emptyDir": {}},
        "memory": {"emptyDir": {"medium": "Memory"}},
        "secret": {"secret": {"secretName": "key", "defaultMode": 0o400}},
        "image": {"image": {"reference": IMAGE}},
    }
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in sources]
    fields = {
        "volumeMounts": [*mounts, {"name": "memory", "mountPath": "/disk/part", "subPath": "new"}],
        "securityContext": {"procMount": "Unmasked"},
        "startupProbe": {"exec": {"command": ["grep", "-w", "65536", "/proc/self/uid_map"]}, "failureThreshold": 99, "periodSeconds": 1},
        "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1},
    }
    context = {"fsGroup": 200, "sysctls": [{"name": "net.ipv4.ping_group_range", "value": "5 10"}]}
    volumes = [{"name": name, **source} for name, source in sources.items()]
    started = pods.start(pod("own", "httpd -f", fields, hostUsers=False, volumes=volumes, securityContext=context))

    files = "/new /dev/shm/new /disk/new /secret/file /image/bin/busybox /etc/hosts"
    owners = pods.exec("own", f"touch /new /dev/shm/new /disk/new; stat -Lc %u:%g {files}; stat -c %a /disk/part")
    assert owners.split() == ["0:0", "0:0", "0:200", "0:200", "0:0", "0:0", "3777"]
    facts = pods.exec("own", "hostname; cat /proc/sys/net/ipv4/ping_group_range; grep -c ' /proc' /proc/mounts")
    assert facts.split() == ["own", "5", "10", "1"]

    ids = pods.exec("own", "cat /proc/1/uid_map")
    debugger = container("debugger", "ls /proc/1/root/new >/dev/null && cat /proc/self/gid_map", targetContainerName="main")
    pods.patch("own", {"spec": {"ephemeralContainers": [debugger]}}, sub="ephemeralcontainers", kind="strategic")
    pods.until("own", lambda now: now["status"]["ephemeralContainerStatuses"][0]["state"]["terminated"])
    assert eventually(lambda: pods.logs("own", "debugger")) == ids
    node = started["spec"]["nodeName"]
    other = pods.run(pod("other", "cat /proc/self/uid_map", hostUsers=False, shareProcessNamespace=True, nodeName=node))
    assert other != ids and other.split()[2] == "65536"
    handler = api("v1", "nodes").get(node)["status"]["runtimeHandlers"][0]
    assert handler["features"] == {"recursiveReadOnlyMounts": True, "userNamespaces": True}


def test_strict_leaves_out_the_groups_of_the_image(api: Api, pods: Pods) -> None:
    mount = {"name": "v", "mountPath": "/v", "readOnly": True, "recursiveReadOnly": "IfPossible"}
    for policy, groups in [("Merge", [4000, 50000, 60000]), ("Strict", [4000, 60000])]:
        context = {"runAsUser": 4000, "supplementalGroups": [60000], "supplementalGroupsPolicy": policy}
        name, volumes = policy.lower(), [{"name": "v", "emptyDir": {}}]
        started = pods.start(pod(name, SLEEP, {"volumeMounts": [mount]}, securityContext=context, volumes=volumes))
        assert [int(group) for group in pods.exec(name, "id -G").split()] == groups
        assert main(started)["user"] == {"linux": {"uid": 4000, "gid": 4000, "supplementalGroups": groups}}
        assert main(started)["volumeMounts"][0] == {**mount, "recursiveReadOnly": "Enabled"}
        assert api("v1", "nodes").get(started["spec"]["nodeName"])["status"]["features"]["supplementalGroupsPolicy"]
