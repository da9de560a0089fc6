"""Admission webhooks that refuse or change requests, and their configurations."""
import base64
import json

import pytest

from api_machinery.objects import ADMISSION, DEFINITIONS, NOWHERE, config_map, definition, in_namespace, names
from harness import IMAGE, TIMEOUT, case, pod, refused

ALLOWED = {"allowed": True}
BOTH_TYPES = ["Validating", "Mutating"]


def deny(_request):
    return {"allowed": False, "status": {"reason": "not wanted here"}}


def add(path, value):
    patch = json.dumps([{"op": "add", "path": path, "value": value}]).encode()
    return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch).decode()}


def add_after(earlier, key):
    """Returns a webhook that adds a key to the field `data` if that has the earlier one."""
    return lambda request: add(f"/data/{key}", "yes") if earlier in request["object"]["data"] else ALLOWED


def configurations(api, of_type):
    return api(ADMISSION, f"{of_type.lower()}webhookconfigurations")


@pytest.fixture
def hook(server, ns):
    """A function that returns a webhook for requests in `ns`."""

    def hook(function, resources=("configmaps",), operations=("CREATE",), group="", **fields):
        return {
            "clientConfig": server.client_config(function),
            "name": f"hook-{len(server.functions)}.example.com",
            "rules": [{"apiGroups": [group], "apiVersions": ["*"], "resources": resources, "operations": operations}],
            "namespaceSelector": in_namespace(ns),
            "sideEffects": "None",
            "admissionReviewVersions": ["v1", "v1beta1"],
            **fields,
        }

    return hook


@pytest.fixture
def register(api, ns, create):
    """A function that creates a configuration with these webhooks, and returns its name."""

    def register(of_type, *hooks):
        body = {"metadata": {"generateName": f"{ns}-", "labels": {"test": ns}}, "webhooks": hooks}
        return create(configurations(api, of_type), body)["metadata"]["name"]

    return register


@pytest.fixture
def maps(api, ns):
    return api("v1", "configmaps", ns)


def is_admitted(maps, of_type, name):
    """Creates a ConfigMap, and returns whether it was stored as it was sent."""
    response = maps.api.request("POST", maps.path, config_map(name, {"start": "yes"}))
    if of_type == "Validating":
        assert response.status == 201 or "denied the request: not wanted here" in response.json()["message"]
        return response.status == 201
    assert response.json()["data"] in ({"start": "yes"}, {"start": "yes", "first": "yes"})
    return "first" not in response.json()["data"]


INTERFERING = {"Validating": deny, "Mutating": add_after("start", "first")}


@pytest.mark.parametrize(
    "of_type", ["Validating", pytest.param("Mutating", marks=case("Admission webhook, list mutating webhooks"))]
)
def test_configurations_are_listed_and_deleted_by_label(api, ns, hook, register, maps, of_type):
    made = [register(of_type, hook(INTERFERING[of_type])) for _ in range(10)]
    assert names(configurations(api, of_type).list(labelSelector=f"test={ns}")["items"]) == sorted(made)
    assert not is_admitted(maps, of_type, "before")
    configurations(api, of_type).delete_collection(labelSelector=f"test={ns}")
    assert configurations(api, of_type).list(labelSelector=f"test={ns}")["items"] == []
    assert is_admitted(maps, of_type, "after")


@pytest.mark.parametrize(
    "of_type",
    [
        pytest.param("Validating", marks=case("Admission webhook, update validating webhook")),
        pytest.param("Mutating", marks=case("Admission webhook, update mutating webhook")),
    ],
)
def test_changed_rules_take_effect(api, hook, register, maps, of_type):
    name = register(of_type, hook(INTERFERING[of_type]))
    assert not is_admitted(maps, of_type, "first")
    configurations(api, of_type).update(name, lambda c: c["webhooks"][0]["rules"][0].update(operations=["UPDATE"]))
    assert is_admitted(maps, of_type, "second")
    patch = [{"op": "replace", "path": "/webhooks/0/rules/0/operations", "value": ["CREATE"]}]
    configurations(api, of_type).patch(name, patch, kind="json")
    assert not is_admitted(maps, of_type, "third")


UPDATED_CONDITIONS = "Validating Admission webhook, create and update validating webhook configuration with matchConditions"


@pytest.mark.parametrize("of_type", [pytest.param("Validating", marks=case(UPDATED_CONDITIONS)), "Mutating"])
def test_match_conditions_are_stored_and_select_requests(api, hook, register, maps, of_type):
    conditions = [{"name": "not-a", "expression": "object.metadata.name != 'a'"}]
    name = register(of_type, hook(INTERFERING[of_type], matchConditions=conditions))
    assert configurations(api, of_type).get(name)["webhooks"][0]["matchConditions"] == conditions
    conditions.append({"name": "not-b", "expression": "object.metadata.name != 'b'"})
    configurations(api, of_type).update(name, lambda c: c["webhooks"][0].update(matchConditions=conditions))
    assert configurations(api, of_type).get(name)["webhooks"][0]["matchConditions"] == conditions
    assert [is_admitted(maps, of_type, name) for name in "abc"] == [True, True, False]


@pytest.mark.parametrize(
    "of_type",
    [
        pytest.param(
            "Validating",
            marks=case("Validing Admission webhook, reject validating webhook configurations with invalid matchConditions"),
        ),
        pytest.param(
            "Mutating",
            marks=case("Mutating Admission webhook, reject mutating webhook configurations with invalid matchConditions"),
        ),
    ],
)
def test_match_conditions_must_compile(hook, register, of_type):
    with refused(422) as status:
        register(of_type, hook(deny, matchConditions=[{"name": "wrong", "expression": "... [] no expression"}]))
    assert "compilation failed" in status["message"]


@case("Admission webhook, deny attach")
def test_attaching_is_denied(hook, register, pods, kubectl):
    def deny_input(request):
        assert (request["name"], request["subResource"], request["object"]["kind"]) == ("p", "attach", "PodAttachOptions")
        return deny(request) if request["object"].get("stdin") and request["object"]["container"] == "main" else ALLOWED

    register("Validating", hook(deny_input, ["pods/attach"], ["CONNECT"]))
    pods.start(pod("p"))
    done = kubectl("attach", "p", "-i", "-c=main", check=False)
    assert done.returncode != 0 and "not wanted here" in done.stderr, done


def test_creations_and_updates_are_denied(hook, register, maps):
    def deny_bad(request):
        return deny(request) if "bad" in request["object"]["data"] else ALLOWED

    unreachable = hook(deny, failurePolicy="Ignore")
    del unreachable["clientConfig"]["caBundle"]
    register("Validating", hook(deny_bad, operations=["CREATE", "UPDATE"]), unreachable)
    maps.create(config_map("good", {"good": "yes"}))
    for write in (
        lambda: maps.create(config_map("bad", {"bad": "yes"})),
        lambda: maps.replace(config_map("good", {"bad": "yes"})),
        lambda: maps.patch("good", {"data": {"bad": "yes"}}, kind="strategic"),
    ):
        with refused(400) as status:
            write()
        assert "not wanted here" in status["message"]


@case("Admission webhook, deny custom resource create and delete")
def test_writes_of_custom_objects_are_denied(hook, register, define):
    def deny_marked(request):
        field, mark = ("oldObject", "delete") if request["operation"] == "DELETE" else ("object", "write")
        return deny(request) if request[field]["data"]["deny"] == mark else ALLOWED

    kind = define()
    register("Validating", hook(deny_marked, [kind.plural], ["CREATE", "UPDATE", "DELETE"], kind.group))
    objects = kind.objects()
    objects.create(kind.manifest("kept", data={"deny": "delete"}))
    for write in (
        lambda: objects.create(kind.manifest("new", data={"deny": "write"})),
        lambda: objects.update("kept", lambda kept: kept["data"].update(deny="write")),
        lambda: objects.delete("kept"),
    ):
        with refused(400) as status:
            write()
        assert "not wanted here" in status["message"]
    objects.update("kept", lambda kept: kept["data"].update(deny="nothing"))
    objects.delete("kept")


@case("Admission webhook, deny custom resource definition")
def test_a_definition_is_denied(api, ns, hook, register, create):
    selector = {"matchLabels": {"test": ns}}
    register("Validating", hook(deny, [DEFINITIONS[1]], group="apiextensions.k8s.io", objectSelector=selector))
    with refused(400) as status:
        create(api(*DEFINITIONS), definition(ns, labels={"test": ns}))
    assert "not wanted here" in status["message"]


@case("Admission webhook, ordered mutation")
def test_mutations_see_the_earlier_ones(hook, register, maps):
    register("Mutating", hook(add_after("start", "first")), hook(add_after("first", "second")))
    assert maps.create(config_map("a", {"start": "yes"}))["data"] == {"start": "yes", "first": "yes", "second": "yes"}


def test_a_mutated_pod_gets_its_defaults(hook, register, pods):
    register("Mutating", hook(lambda _: add("/spec/initContainers", [{"name": "added", "image": IMAGE}]), ["pods"]))
    (added,) = pods.create(pod("p", **NOWHERE))["spec"]["initContainers"]
    assert (added["name"], added["terminationMessagePolicy"]) == ("added", "File")


ONLY_FIRST = {
    "type": "object",
    "properties": {"data": {"type": "object", "properties": {"start": {"type": "string"}, "first": {"type": "string"}}}},
}


@pytest.mark.parametrize(
    "options, keys",
    [
        pytest.param({}, {"start", "first", "second"}, marks=case("Admission webhook, mutate custom resource")),
        pytest.param(
            {"schema": ONLY_FIRST}, {"start", "first"}, marks=case("Admission webhook, mutate custom resource with pruning")
        ),
    ],
)
def test_custom_objects_are_mutated(hook, register, define, options, keys):
    kind = define(**options)
    steps = [add_after("start", "first"), add_after("first", "second")]
    register("Mutating", *[hook(step, [kind.plural], group=kind.group) for step in steps])
    assert set(kind.objects().create(kind.manifest("a", data={"start": "yes"}))["data"]) == keys


def test_a_custom_object_is_mutated_after_its_storage_version_has_changed(hook, register, define):
    kind = define(versions=["v1", "v2"])
    kind.objects().create(kind.manifest("a", data={"start": "yes"}))
    register("Mutating", hook(add_after("start", "first"), [kind.plural], ["UPDATE"], kind.group))
    kind.change(*[{"op": "replace", "path": f"/spec/versions/{at}/storage", "value": at == 1} for at in (0, 1)])
    patched = kind.objects("v2").patch("a", [{"op": "add", "path": "/other", "value": "x"}], kind="json")
    assert (patched["data"], patched["other"]) == ({"start": "yes", "first": "yes"}, "x")


@case("Admission webhook, admission control not allowed on webhook configuration objects")
def test_configurations_are_not_reviewed(api, ns, hook, register):
    scope = {
        "resources": [f"{of_type.lower()}webhookconfigurations" for of_type in BOTH_TYPES],
        "group": "admissionregistration.k8s.io",
        "objectSelector": {"matchLabels": {"test": ns}},
    }
    register("Validating", hook(deny, operations=["DELETE"], **scope))
    register("Mutating", hook(lambda _: add("/metadata/labels/added", "yes"), **scope))
    for of_type in BOTH_TYPES:
        idle = hook(deny, ["absent"], failurePolicy="Ignore")
        idle["clientConfig"]["service"]["path"] = ""
        name = register(of_type, idle)
        assert configurations(api, of_type).get(name)["metadata"]["labels"] == {"test": ns}
        configurations(api, of_type).delete(name)


@case("Admission webhook, fail closed")
def test_a_webhook_that_cannot_be_called_refuses_everything(hook, register, maps):
    untrusted = hook(lambda _: ALLOWED, failurePolicy="Fail")
    del untrusted["clientConfig"]["caBundle"]
    register("Validating", untrusted)
    with refused(500) as status:
        maps.create(config_map("a"))
    assert status["reason"] == "InternalError"


def test_a_slow_webhook_fails_after_its_timeout(api, server, hook, register, maps):
    name = register("Validating", hook(lambda _: server.closing.wait(TIMEOUT) and ALLOWED, timeoutSeconds=1))
    with refused(500) as status:
        maps.create(config_map("a"))
    assert all(part in status["message"] for part in ("webhook", "/hook-0?timeout=1s", "context deadline exceeded"))
    configurations(api, "Validating").update(name, lambda c: c["webhooks"][0].update(failurePolicy="Ignore"))
    maps.create(config_map("a"))
