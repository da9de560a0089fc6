"""The schemas of custom kinds in the OpenAPI documents, and in kubectl's validation and explanations."""
import json
import re

import pytest

from api_machinery.objects import DEFINITIONS, OPEN
from harness import case

PRESERVE = "x-kubernetes-preserve-unknown-fields"


def described(description, **properties):
    return {"type": "object", "description": description, "properties": properties}


WHEEL = described(
    "A wheel.",
    name={"type": "string", "description": "The name of the wheel."},
    marks={"type": "array", "items": {"type": "string"}, "description": "The marks on it."},
    side={"type": "string", "enum": ["Left", "Right"]},
) | {"required": ["name"]}
CART = described(
    "A cart for tests.",
    spec=described("The parts of the cart.", wheels={"type": "array", "items": WHEEL, "description": "Its wheels."}),
    status=described("The state of the cart.", place={"type": "string", "pattern": "inside|outside"}),
)
BOX = described("A box for tests.", spec=described("The parts of the box.", lid={"type": "object"}))


def published(api, kind, version=None):
    """Returns the definition of a kind in the document of version 2, without what the server adds; None if it is absent."""
    name = ".".join([*reversed(kind.group.split(".")), version or kind.version, kind.kind])
    schema = api.request("GET", "/openapi/v2").json()["definitions"].get(name)
    if schema:
        expected = {"group": kind.group, "version": version or kind.version, "kind": kind.kind}
        assert schema.pop("x-kubernetes-group-version-kind") == [expected]
        for field in ("apiVersion", "kind", "metadata"):
            schema.get("properties", {}).pop(field, None)
    return schema


def create_and_apply(kubectl, kind, **fields):
    for verb in ("create", "apply"):
        kubectl(verb, "-f", "-", stdin=json.dumps(kind.manifest("a", **fields)))
        kind.objects().delete("a")


def explains(kubectl, subject, *parts):
    """Checks that the explanation of a kind or a field has these texts in this order."""
    text = kubectl("explain", subject).stdout
    assert re.search(".*".join(map(re.escape, parts)), text, re.DOTALL), text


@pytest.fixture
def kubectl(kubectl, tmp_path):
    """kubectl with a cache of its own, so that it sees the test's kinds."""
    return lambda *args, **options: kubectl(f"--cache-dir={tmp_path}", *args, **options)


@case("Custom Resource OpenAPI Publish, with validation schema")
def test_kubectl_validates_by_the_schema(api, kubectl, define):
    kind = define(CART)
    assert published(api, kind) == CART
    create_and_apply(kubectl, kind, spec={"wheels": [{"name": "front"}]})
    for spec, message in [
        ({"wheels": [{"name": "front", "side": "Top"}]}, 'Unsupported value: "Top"'),
        ({"sail": True}, 'unknown field "spec.sail"'),
        ({"wheels": [{"side": "Left"}]}, "spec.wheels[0].name: Required value"),
    ]:
        for verb in ("create", "apply"):
            done = kubectl(verb, "-f", "-", stdin=json.dumps(kind.manifest("a", spec=spec)), check=False)
            assert done.returncode != 0 and message in done.stderr, done


@case("Custom Resource OpenAPI Publish, with validation schema")
def test_kubectl_explains_the_schema(ns, kubectl, define):
    # `explain` takes a name without its group.
    name = define(CART, kind=f"Cart-{ns}").plural
    header = ["FIELDS:", "apiVersion", "<string>", "APIVersion defines"]
    explains(kubectl, name, "DESCRIPTION:", "A cart for tests.", *header, "spec", "<Object>", "The parts of the cart.")
    created = ["creationTimestamp", "<string>", "CreationTimestamp is a timestamp"]
    explains(kubectl, f"{name}.metadata", "DESCRIPTION:", "Standard object's metadata", "FIELDS:", *created)
    explains(kubectl, f"{name}.spec", "DESCRIPTION:", "The parts of the cart.", "FIELDS:", "wheels", "<[]Object>", "Its wheels.")
    explains(kubectl, f"{name}.spec.wheels", "FIELD:", "<[]Object>", "Its wheels.", "marks", "<[]string>", "The marks on it.")
    assert 'field "sails" does not exist' in kubectl("explain", f"{name}.spec.sails", check=False).stderr


AT_ROOT = "Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields at root"
EMBEDDED = "Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields in embedded object"
OPEN_SPEC = described("A box with any parts.", spec=BOX["properties"]["spec"] | {PRESERVE: True})


@pytest.mark.parametrize(
    "schema, fields, description",
    [
        (OPEN, {"a": {"b": [{"c": "d"}]}}, "<empty>"),
        pytest.param(BOX | {PRESERVE: True}, {"a": {"b": [{"c": "d"}]}}, "A box for tests.", marks=case(AT_ROOT)),
        pytest.param(OPEN_SPEC, {"spec": {"a": None, "b": [{"c": "d"}]}}, "A box with any parts.", marks=case(EMBEDDED)),
    ],
)
def test_kubectl_accepts_preserved_fields(api, ns, kubectl, define, schema, fields, description):
    kind = define(schema, kind=f"Box-{ns}")
    assert published(api, kind)["type"] == "object"
    create_and_apply(kubectl, kind, **fields)
    explains(kubectl, kind.plural, "KIND:", kind.kind, "DESCRIPTION:", description)


@pytest.mark.parametrize(
    "other",
    [
        pytest.param({"group": "b", "versions": ["v1beta1"]}, marks=case("Custom Resource OpenAPI Publish, varying groups")),
        pytest.param({"kind": "Box"}, marks=case("Custom Resource OpenAPI Publish, varying kinds")),
        {"kind": "Box", "versions": ["v2"]},
    ],
)
def test_several_kinds_are_published_until_they_are_deleted(api, define, other):
    cart, box = define(CART), define(BOX, **other)
    assert (published(api, cart), published(api, box)) == (CART, BOX)
    api(*DEFINITIONS).delete(cart.name)
    assert (published(api, cart), published(api, box)) == (None, BOX)


def test_only_served_versions_are_published(api, define):
    kind = define(CART, versions=["v1", "v2", "v3"])
    assert published(api, kind, "v2") == CART
    kind.change(
        {"op": "replace", "path": "/spec/versions/1/name", "value": "v4"},
        {"op": "replace", "path": "/spec/versions/2/served", "value": False},
    )
    assert [published(api, kind, f"v{number}") for number in (1, 2, 3, 4)] == [CART, None, None, CART]
