"""Environment variables from ConfigMaps, Secrets, the downward API and Services, and their expansion."""

import ipaddress
import re

import pytest

from harness import SLEEP, case, pod, ready, refused
from node.states import container, main

DATA = {"data-1": "value-1", "data-2": "value-2"}
CONFIG_MAP = ("configmaps", "data", "configMap")
SECRET = ("secrets", "stringData", "secret")


def environment(pods, fields, **spec):
    log = pods.run(pod("env", container={"command": ["env"], **fields}, **spec))
    return dict(line.split("=", 1) for line in log.splitlines())


def field(name, path):
    return {"name": name, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": path}}}


def resource(name):
    return {"name": name, "valueFrom": {"resourceFieldRef": {"resource": name, "divisor": "0"}}}


@pytest.mark.parametrize(
    "source",
    [
        pytest.param(CONFIG_MAP, marks=case("ConfigMap, from environment field"), id="configmap"),
        pytest.param(SECRET, marks=case("Secrets, pod environment field"), id="secret"),
    ],
)
def test_a_variable_has_the_value_of_a_key(api, ns, pods, source):
    plural, data, prefix = source
    api("v1", plural, ns).create({"metadata": {"name": "source"}, data: DATA})
    variable = {"name": "ONE", "valueFrom": {f"{prefix}KeyRef": {"name": "source", "key": "data-1"}}}
    assert environment(pods, {"env": [variable]})["ONE"] == "value-1"


@pytest.mark.parametrize(
    "source",
    [
        pytest.param(CONFIG_MAP, marks=case("ConfigMap, from environment field with various prefixes"), id="configmap"),
        pytest.param(SECRET, marks=case("Secrets, pod environment from source"), id="secret"),
    ],
)
def test_all_keys_become_variables_with_any_prefix(api, ns, pods, source):
    plural, data, kind = source
    api("v1", plural, ns).create({"metadata": {"name": "source"}, data: DATA})
    prefixes = ["", "p_", "1-", "$_-", "ABC_-", "#@!"]
    found = environment(
        pods, {"envFrom": [{"prefix": prefix, f"{kind}Ref": {"name": "source"}} for prefix in prefixes]}
    )
    assert {prefix + key: value for prefix in prefixes for key, value in DATA.items()}.items() <= found.items()


@case("DownwardAPI, environment for host ip")
@case("DownwardAPI, environment for hostIPs")
@case("DownwardAPI, environment for Pod UID")
def test_variables_have_the_fields_of_the_pod(api, ns, pods):
    paths = ["metadata.name", "metadata.namespace", "metadata.uid", "status.hostIP", "status.hostIPs", "status.podIP"]
    found = environment(pods, {"env": [field(path, path) for path in paths]})
    ended = pods.get("env")
    addresses = api("v1", "nodes").get(ended["spec"]["nodeName"])["status"]["addresses"]
    host = next(address["address"] for address in addresses if address["type"] == "InternalIP")
    assert [found[path] for path in paths[:5]] == ["env", ns, ended["metadata"]["uid"], host, host]
    assert re.fullmatch("[a-f0-9]{8}(-[a-f0-9]{4}){3}-[a-f0-9]{12}", found["metadata.uid"])
    ipaddress.ip_address(found["status.podIP"])


@case("DownwardAPI, environment for default CPU and memory limits and requests")
def test_missing_limits_are_those_of_the_node(pods):
    found = environment(pods, {"env": [resource("limits.cpu"), resource("limits.memory")]})
    assert int(found["limits.cpu"]) >= 1 and int(found["limits.memory"]) > 100 << 20


def test_variables_have_the_resources_of_the_container(pods):
    resources = {"requests": {"cpu": "25m", "memory": "32Mi"}, "limits": {"cpu": "1250m", "memory": "64Mi"}}
    expected = {"requests.cpu": "1", "limits.cpu": "2", "requests.memory": "33554432", "limits.memory": "67108864"}
    found = environment(pods, {"env": [resource(name) for name in expected], "resources": resources})
    assert expected.items() <= found.items()


@case("Pods, service environment variables")
def test_a_new_pod_has_the_variables_of_services(api, ns, pods):
    spec = {"selector": {"name": "server"}, "ports": [{"port": 8765, "targetPort": 8080}]}
    ip = api("v1", "services", ns).create({"metadata": {"name": "fooservice"}, "spec": spec})["spec"]["clusterIP"]
    expected = {
        "FOOSERVICE_SERVICE_HOST": ip,
        "FOOSERVICE_SERVICE_PORT": "8765",
        "FOOSERVICE_PORT": f"tcp://{ip}:8765",
        "FOOSERVICE_PORT_8765_TCP": f"tcp://{ip}:8765",
        "FOOSERVICE_PORT_8765_TCP_PORT": "8765",
        "FOOSERVICE_PORT_8765_TCP_PROTO": "tcp",
        "FOOSERVICE_PORT_8765_TCP_ADDR": ip,
    }
    assert expected.items() <= environment(pods, {}).items()


@case("Environment variables, expansion")
def test_a_variable_is_composed_of_earlier_ones(pods):
    values = {"FOO": "foo-value", "BAR": "bar-value", "BOTH": "$(FOO);;$(BAR)"}
    found = environment(pods, {"env": [{"name": name, "value": value} for name, value in values.items()]})
    assert found["BOTH"] == "foo-value;;bar-value"


@case("Environment variables, command expansion")
def test_variables_are_expanded_in_command_and_arguments(pods):
    fields = {"command": ["echo", "$(ONE)"], "args": ["$(ONE)", "$$(ONE)"], "env": [{"name": "ONE", "value": "1"}]}
    assert pods.run(pod("expand", container=fields)) == "1 1 $(ONE)\n"


def with_subpath(script, variable, **mount):
    """Returns a pod with one volume at /whole, and a part of it at /part."""
    mounts = [{"name": "work", "mountPath": "/part", **mount}, {"name": "work", "mountPath": "/whole"}]
    return pod(
        "subpath", script, {"env": [variable], "volumeMounts": mounts}, volumes=[{"name": "work", "emptyDir": {}}]
    )


def cannot_start(pod):
    return main(pod)["state"]["waiting"]["reason"] == "CreateContainerConfigError"


@case("VolumeSubpathEnvExpansion, subpath expansion")
@pytest.mark.parametrize("value", ["foo", "./foo"])
def test_variables_are_expanded_in_a_subpath(pods, value):
    script = "echo hello >/part/file; cat /whole/foo/file"
    assert pods.run(with_subpath(script, {"name": "DIR", "value": value}, subPathExpr="$(DIR)")) == "hello\n"


@pytest.mark.parametrize(
    "value", [pytest.param("..", marks=case("VolumeSubpathEnvExpansion, subpath with backticks")), "/tmp"]
)
def test_an_expanded_subpath_stays_in_its_volume(pods, value):
    pods.create(with_subpath(SLEEP, {"name": "DIR", "value": value}, subPathExpr="$(DIR)"))
    pods.until("subpath", cannot_start)


@pytest.mark.parametrize("name", ["subPath", "subPathExpr"])
def test_a_subpath_that_leaves_its_volume_is_refused(pods, name):
    for path, why in [("a/../..", "must not contain '..'"), ("/etc", "must be a relative path")]:
        with refused(422) as status:
            pods.create(with_subpath(SLEEP, {"name": "DIR"}, **{name: path}))
        assert f'spec.containers[0].volumeMounts[0].{name}: Invalid value: "{path}": {why}' in status["message"]


@case("VolumeSubpathEnvExpansion, subpath ready from failed state")
def test_a_container_starts_once_its_subpath_is_valid(pods):
    pods.create(with_subpath(SLEEP, field("DIR", "metadata.annotations['dir']"), subPathExpr="$(DIR)/foo"))
    pods.until("subpath", cannot_start)
    pods.patch("subpath", {"metadata": {"annotations": {"dir": "mine"}}})
    pods.until("subpath", ready)
    pods.exec("subpath", "touch /whole/mine/foo/file && test -f /part/file")
    pods.patch("subpath", {"metadata": {"annotations": {"dir": "other"}}})
    pods.delete("subpath")
    pods.until_gone("subpath")


@pytest.mark.parametrize("host_network", [False, True])
def test_the_hosts_file_is_managed_unless_a_volume_replaces_it(pods, host_network):
    own = container("own", "cat /etc/hosts", volumeMounts=[{"name": "hosts", "mountPath": "/etc/hosts"}])
    manifest = pod(
        "hosts",
        "cat /etc/hosts",
        hostNetwork=host_network,
        hostAliases=[{"ip": "192.0.2.1", "hostnames": ["foo", "bar"]}],
        volumes=[{"name": "hosts", "hostPath": {"path": "/etc/hosts"}}],
    )
    manifest["spec"]["containers"].append(own)
    hosts = pods.run(manifest)
    assert hosts.startswith("# Kubernetes-managed hosts file.") != host_network
    assert "192.0.2.1\tfoo\tbar" in hosts
    with open("/etc/hosts") as file:
        assert pods.logs("hosts", "own") == file.read()
