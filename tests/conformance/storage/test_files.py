"""Volumes with the keys of ConfigMaps and Secrets, plain and projected: content, modes, updates and subPaths."""
import base64

import pytest

from harness import case, eventually, pod, refused

NON_ROOT = {"runAsUser": 1000}
WITH_GROUP = {"runAsUser": 1000, "fsGroup": 1001}
KINDS = {"configMap": ("ConfigMap", "configmaps"), "secret": ("Secret", "secrets")}


def objects(api, ns, source):
    return api("v1", KINDS[source][1], ns)


def data(source, values):
    """Returns texts as the field `data` of a ConfigMap or Secret holds them."""
    return values if source == "configMap" else {k: base64.b64encode(v.encode()).decode() for k, v in values.items()}


def store(api, ns, source, name, values, **fields):
    body = {"apiVersion": "v1", "kind": KINDS[source][0], "metadata": {"name": name}, "data": data(source, values)}
    return objects(api, ns, source).create(body | fields)


def volume(source, name, projected=False, mode=None, **fields):
    """Returns a volume with the name of its object."""
    if projected:
        return {"name": name, "projected": {"defaultMode": mode, "sources": [{source: {"name": name, **fields}}]}}
    return {"name": name, source: {"name" if source == "configMap" else "secretName": name, "defaultMode": mode, **fields}}


def reader(script, volumes, **spec):
    """Returns a pod that has each volume at /mnt/NAME."""
    mounts = [{"name": one["name"], "mountPath": f"/mnt/{one['name']}", "readOnly": True} for one in volumes]
    return pod("reader", script, {"volumeMounts": mounts}, volumes=volumes, **spec)


def variant(name, source, expected, projected=False, mode=None, item=None, context=None):
    return pytest.param(source, projected, mode, item, context, expected, marks=case(name), id=name)


@pytest.mark.parametrize(
    "source, projected, mode, item, context, expected",
    [
        variant("ConfigMap Volume, with mapping, volume mode set", "configMap", "-r--------", item={"mode": 0o400}),
        variant("ConfigMap Volume, with mapping, non-root user", "configMap", "-rw-r--r--", item={}, context=NON_ROOT),
        variant("Projected Volume, ConfigMap, volume mode default", "configMap", "-rw-r--r--", True),
        variant("Projected Volume, ConfigMap, volume mode 0400", "configMap", "-r--------", True, 0o400),
        variant("Projected Volume, ConfigMap, mapped", "configMap", "-rw-r--r--", True, item={}),
        variant("Projected Volume, ConfigMap, mapped, non-root user", "configMap", "-r--r--r--", True, 0o444, {}, NON_ROOT),
        variant("Project Volume, Secrets, non-root, custom fsGroup", "secret", "-r--r-----", True, 0o440, None, WITH_GROUP),
        variant("Projected Volume, Secrets, volume mode 0400", "secret", "-r--------", True, 0o400),
        variant("Projected Volume, Secrets, mapped, volume mode 0400", "secret", "-r--------", True, item={"mode": 0o400}),
        variant("Secrets Volume, default", "secret", "-rw-r--r--"),
        variant("Secrets Volume, volume mode 0400", "secret", "-r--------", mode=0o400),
    ],
)
def test_a_key_is_a_file_with_its_mode(api, ns, pods, source, projected, mode, item, context, expected):
    store(api, ns, source, "files", {"one": "first", "two": "second"})
    path, fields = "one", {}
    if item is not None:
        path, fields = "in/a/folder", {"items": [{"key": "one", "path": "in/a/folder", **item}]}
    script = f"cd /mnt/files; stat -Lc %A {path}; cat {path}; echo; id -u; ls"
    log = pods.run(reader(script, [volume(source, "files", projected, mode, **fields)], securityContext=context))
    assert log.split() == [expected, "first", "1000" if context else "0", *(["in"] if fields else ["one", "two"])]


@pytest.mark.parametrize(
    "source, projected",
    [
        pytest.param("configMap", False, marks=case("ConfigMap Volume, multiple volume maps")),
        pytest.param("configMap", True, marks=case("Projected Volume, ConfigMap, multiple volume paths")),
        pytest.param("secret", False, marks=case("Secrets Volume, mapping multiple volume paths")),
        pytest.param("secret", True, marks=case("Projected Volume, Secrets, mapped, multiple paths")),
    ],
)
def test_one_object_fills_several_volumes_and_paths(api, ns, pods, source, projected):
    store(api, ns, source, "files", {"key": "value"})
    twice = [{"key": "key", "path": path} for path in "ab"]
    volumes = [volume(source, "files", projected), volume(source, "files", projected, 0o400, items=twice) | {"name": "more"}]
    script = "cd /mnt; for file in files/key more/a more/b; do stat -Lc %A $file; cat $file; echo; done"
    assert pods.run(reader(script, volumes)).split() == ["-rw-r--r--", "value"] + ["-r--------", "value"] * 2


@case("ConfigMap Volume, text data, binary data")
def test_binary_data_arrives_unchanged(api, ns, pods):
    binary = {"bytes": base64.b64encode(bytes.fromhex("00ff80c328")).decode()}
    store(api, ns, "configMap", "files", {"text": "words"}, binaryData=binary)
    log = pods.run(reader("cd /mnt/files; cat text; od -An -tx1 bytes", [volume("configMap", "files")]))
    assert log.split() == ["words", "00", "ff", "80", "c3", "28"]


@case("Secrets Volume, volume mode default, secret with same name in different namespace")
def test_a_pod_gets_the_secret_of_its_own_namespace(api, ns, pods):
    store(api, "default", "secret", ns, {"key": "theirs", "other": "theirs"})
    try:
        store(api, ns, "secret", ns, {"key": "ours"})
        log = pods.run(reader(f"cd /mnt/{ns}; ls; stat -Lc %A key; cat key", [volume("secret", ns)]))
        assert log.split() == ["key", "-rw-r--r--", "ours"]
    finally:
        objects(api, "default", "secret").delete(ns)


@pytest.mark.parametrize(
    "source, projected",
    [
        pytest.param("configMap", False, marks=case("ConfigMap Volume, create, update and delete")),
        pytest.param("configMap", True, marks=case("Projected Volume, ConfigMap, create, update and delete")),
        pytest.param("secret", False, marks=case("Secrets Volume, create, update and delete")),
        pytest.param("secret", True, marks=case("Projected Volume, Secrets, create, update delete")),
    ],
)
def test_optional_volumes_follow_their_objects(api, ns, pods, source, projected):
    names = ["created", "deleted", "updated"]
    for name in names[1:]:
        store(api, ns, source, name, {"old": "1"})
    manifest = reader("sleep 600", [volume(source, name, projected, optional=True) for name in names])
    main = manifest["spec"]["containers"][0]
    manifest["spec"]["containers"] = [main | {"name": one["name"], "volumeMounts": [one]} for one in main["volumeMounts"]]
    pods.start(manifest)

    def files(name):
        return pods.exec("reader", f"cd /mnt/{name}; grep -sH . *; true", name).split()

    assert [files(name) for name in names] == [[], ["old:1"], ["old:1"]]
    store(api, ns, source, "created", {"new": "2"})
    objects(api, ns, source).delete("deleted")
    objects(api, ns, source).update("updated", lambda body: body.update(data=data(source, {"new": "3"})))
    for name, expected in zip(names, [["new:2"], [], ["new:3"]]):
        eventually(lambda: files(name) == expected)


@pytest.mark.parametrize(
    "source",
    [
        pytest.param("configMap", marks=case("ConfigMap Volume, immutability")),
        pytest.param("secret", marks=case("Secrets Volume, immutability")),
    ],
)
def test_an_immutable_object_changes_only_its_metadata(api, ns, source):
    resource = objects(api, ns, source)
    body = store(api, ns, source, "fixed", {"key": "1"})
    body = resource.replace(body | {"data": data(source, {"key": "2"})})
    body = resource.replace(body | {"immutable": True})
    for change in [{"data": data(source, {"key": "3"})}, {"immutable": False}]:
        with refused(422) as status:
            resource.replace(body | change)
        assert status["reason"] == "Invalid"
    body["metadata"]["labels"] = {"still": "editable"}
    assert resource.replace(body)["data"] == data(source, {"key": "2"})
    resource.delete("fixed")
    with refused(404):
        resource.get("fixed")


CONFIG_MAP_SUBPATH = case("SubPath: Reading content from a configmap volume.")
OWN_NAME = {"name": "files", "downwardAPI": {"items": [{"path": "key", "fieldRef": {"fieldPath": "metadata.name"}}]}}


@pytest.mark.parametrize(
    "files, path",
    [
        pytest.param(volume("configMap", "files"), "/new-file", marks=CONFIG_MAP_SUBPATH),
        pytest.param(volume("configMap", "files"), "/etc/resolv.conf", marks=CONFIG_MAP_SUBPATH),
        pytest.param(volume("secret", "files"), "/new-file", marks=case("SubPath: Reading content from a secret volume.")),
        pytest.param(OWN_NAME, "/new-file", marks=case("SubPath: Reading content from a downwardAPI volume.")),
        pytest.param(
            volume("configMap", "files", projected=True),
            "/new-file",
            marks=case("SubPath: Reading content from a projected volume."),
        ),
    ],
)
def test_a_sub_path_mounts_one_file(api, ns, pods, files, path):
    for source in KINDS:
        store(api, ns, source, "files", {"key": "reader"})
    container = {"volumeMounts": [{"name": "files", "mountPath": path, "subPath": "key"}]}
    assert pods.run(pod("reader", f"cat {path}", container, volumes=[files])) == "reader"


@case("EmptyDir Wrapper Volume, Secret and ConfigMap volumes, no conflict")
def test_a_pod_has_a_secret_beside_a_config_map(api, ns, pods):
    for source in KINDS:
        store(api, ns, source, source.lower(), {"key": source})
    volumes = [volume(source, source.lower()) for source in KINDS]
    assert pods.run(reader("cat /mnt/configmap/key /mnt/secret/key", volumes)) == "configMapsecret"


def test_a_projected_volume_joins_its_sources(api, ns, pods):
    for source in KINDS:
        store(api, ns, source, "files", {source: source})
    sources = [{source: {"name": "files"}} for source in KINDS] + [{"downwardAPI": OWN_NAME["downwardAPI"]}]
    log = pods.run(reader("cd /mnt/all; grep . *", [{"name": "all", "projected": {"sources": sources}}]))
    assert log.split() == ["configMap:configMap", "key:reader", "secret:secret"]


@case("EmptyDir Wrapper Volume, ConfigMap volumes, no race")
def test_five_pods_on_one_node_start_with_fifty_volumes_each(api, ns, pods, nodes):
    names = [f"map-{number}" for number in range(50)]
    for name in names:
        store(api, ns, "configMap", name, {"key": name})
    volumes = [volume("configMap", name) for name in names]
    spec = reader("sleep 600", volumes, restartPolicy="Always", nodeSelector={"kubernetes.io/hostname": nodes[1]})["spec"]
    template = {"metadata": {"labels": {"app": "reader"}}, "spec": spec}
    body = {"apiVersion": "v1", "kind": "ReplicationController", "metadata": {"name": "readers"}}
    api("v1", "replicationcontrollers", ns).create(body | {"spec": {"replicas": 5, "template": template}})
    running = pods.until_list(lambda items: [item["status"]["phase"] for item in items] == ["Running"] * 5)
    assert pods.exec(running[0]["metadata"]["name"], "grep -h . /mnt/*/key | sort").split() == sorted(names)
    assert not api("v1", "events", ns).list(fieldSelector="reason=FailedMount")["items"]
