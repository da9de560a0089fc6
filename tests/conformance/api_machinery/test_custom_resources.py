"""CustomResourceDefinitions, and the defaults, conversions and watches of their objects."""
import pytest

from api_machinery.objects import DEFINITIONS, names, revision
from harness import case, refused

TEXT = {"type": "string"}


@case("Custom Resource Definition, create")
def test_a_definition_is_created_and_deleted(api, define):
    kind = define(kind="lower", scope="Cluster")
    kind.objects().create(kind.manifest("a"))
    api(*DEFINITIONS).delete(kind.name)
    api(*DEFINITIONS).until_gone(kind.name)
    assert api.request("GET", f"/apis/{kind.group}/v1").status == 404


@case("Custom Resource Definition, list")
def test_definitions_are_listed_and_deleted_by_label(api, ns, define):
    labelled = [define(kind=f"Kind{number}", labels={"test": ns}).name for number in range(10)]
    other, definitions = define(), api(*DEFINITIONS)
    assert names(definitions.list(labelSelector=f"test={ns}")["items"]) == labelled
    definitions.delete_collection(labelSelector=f"test={ns}")
    definitions.until_list(lambda items: not items, labelSelector=f"test={ns}")
    assert "deletionTimestamp" not in definitions.get(other.name)["metadata"]


@case("Custom Resource Definition, status sub-resource")
def test_the_status_of_a_definition_is_written(api, define):
    name, definitions = define().name, api(*DEFINITIONS)
    assert definitions.get(name, "status")["spec"] == definitions.get(name)["spec"]
    # Clients write conditions without a type, too.
    updated = {"type": "", "status": "", "message": "updated"}
    written = definitions.update(name, lambda crd: crd["status"]["conditions"].append(updated), "status")
    assert updated in written["status"]["conditions"] and updated in definitions.get(name)["status"]["conditions"]
    patched = {"message": "patched"}
    written = definitions.patch(name, [{"op": "add", "path": "/status/conditions", "value": [patched]}], "status", "json")
    assert patched in written["status"]["conditions"] and patched in definitions.get(name)["status"]["conditions"]


@case("Custom Resource Definition, defaulting")
def test_defaults_apply_to_requests_and_to_stored_objects(define):
    kind = define({"type": "object", "properties": {"a": TEXT, "b": TEXT}}, scope="Cluster")
    objects, fields = kind.objects(), "/spec/versions/0/schema/openAPIV3Schema/properties"
    assert "a" not in objects.create(kind.manifest("first"))
    kind.change({"op": "add", "path": f"{fields}/a/default", "value": "A"})
    assert objects.get("first")["a"] == "A"
    assert objects.create(kind.manifest("second"))["a"] == "A"
    kind.change({"op": "remove", "path": f"{fields}/a/default"}, {"op": "add", "path": f"{fields}/b/default", "value": "B"})
    assert [objects.get("second")[field] for field in "ab"] == ["A", "B"]
    assert "a" not in objects.get("first")


def test_custom_objects_are_watched_by_name(define):
    kind = define(scope="Cluster")
    objects = kind.objects()
    watches = {name: objects.watch(fieldSelector=f"metadata.name={name}") for name in "ab"}
    for name, events in watches.items():
        created = objects.create(kind.manifest(name, content={"key": name}))
        assert next(events) == ("ADDED", created)
    for name, events in watches.items():
        patched = objects.patch(name, [{"op": "add", "path": "/other", "value": "x"}], kind="json")
        objects.delete(name)
        assert (next(events), next(events)[0]) == (("MODIFIED", patched), "DELETED")


def convert(request):
    """Converts between v1 with `hostPort`, and v2 with `host` and `port`."""
    for item in request["objects"]:
        assert item["apiVersion"] != request["desiredAPIVersion"]
        item["apiVersion"] = request["desiredAPIVersion"]
        if "hostPort" in item:
            item["host"], item["port"] = item.pop("hostPort").split(":")
        else:
            item["hostPort"] = f"{item.pop('host')}:{item.pop('port')}"
    return {"convertedObjects": request["objects"], "result": {"status": "Success"}}


@pytest.fixture
def converted(define, server):
    """A kind whose versions `convert` converts. Objects can be selected by all of their fields."""
    webhook = {"clientConfig": server.client_config(convert), "conversionReviewVersions": ["v1", "v1beta1"]}
    kind = define(versions=["v1", "v2"], conversion={"strategy": "Webhook", "webhook": webhook})
    for at, fields in enumerate([["hostPort"], ["host", "port"]]):
        schema = {"openAPIV3Schema": {"type": "object", "properties": dict.fromkeys(fields, TEXT)}}
        selectable = [{"jsonPath": f".{field}"} for field in fields]
        kind.change(
            {"op": "add", "path": f"/spec/versions/{at}/schema", "value": schema},
            {"op": "add", "path": f"/spec/versions/{at}/selectableFields", "value": selectable},
        )
    return kind


@case("Custom Resource Definition Conversion Webhook, conversion custom resource")
def test_an_object_is_read_in_another_version(converted):
    converted.objects().create(converted.manifest("a", hostPort="localhost:80"))
    read = converted.objects("v2").get("a")
    assert (read["apiVersion"], read["host"], read["port"]) == (f"{converted.group}/v2", "localhost", "80")
    assert "hostPort" not in read


def test_a_list_converts_objects_of_several_stored_versions(converted):
    converted.objects().create(converted.manifest("a", hostPort="a:1"))
    converted.change(*[{"op": "replace", "path": f"/spec/versions/{at}/storage", "value": at == 1} for at in (0, 1)])
    converted.objects().create(converted.manifest("b", hostPort="b:2"))
    assert [item["hostPort"] for item in converted.objects("v1").list()["items"]] == ["a:1", "b:2"]
    assert [item["port"] for item in converted.objects("v2").list()["items"]] == ["1", "2"]


def test_field_selectors_name_the_fields_of_their_version(converted):
    first, second = converted.objects("v1"), converted.objects("v2")
    events = second.watch(fieldSelector="host=one", resourceVersion=revision(second.list()))
    for name, host, port in [("a", "one", "80"), ("b", "one", "81"), ("c", "two", "80")]:
        second.create(converted.manifest(name, "v2", host=host, port=port))
    assert names(second.list(fieldSelector="host=one,port=80")["items"]) == ["a"]
    assert names(first.list(fieldSelector="hostPort=one:81")["items"]) == ["b"]
    with refused(400):
        first.list(fieldSelector="host=one")
    second.delete_collection(fieldSelector="host=one,port=80")
    second.patch("b", {"host": "two"})
    seen = [(kind, item["metadata"]["name"]) for kind, item in (next(events) for _ in range(4))]
    assert seen == [("ADDED", "a"), ("ADDED", "b"), ("DELETED", "a"), ("DELETED", "b")]
    assert names(first.list()["items"]) == ["b", "c"]


def test_the_work_of_a_validation_has_a_limit(define):
    kind = define({"type": "object", "properties": {"text": {"type": "string", "pattern": "^([ab]{1,100}c?){1,50}$"}}})
    kind.objects().create(kind.manifest("short", text="ab"))
    with refused(422) as status:
        kind.objects().create(kind.manifest("long", text="ab" * 50_000))
    assert "the validation takes more than" in status["message"]
