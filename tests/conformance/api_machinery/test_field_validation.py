"""Strict validation: unknown and repeated fields are refused."""
import json

import pytest

from api_machinery.objects import OPEN, workload
from harness import case, refused

STRICT = {"fieldValidation": "Strict", "fieldManager": "test"}
TEXT = {"type": "string"}

EMBEDDED = {
    "type": "object",
    "x-kubernetes-embedded-resource": True,
    "properties": {"metadata": {"type": "object", "properties": {"name": TEXT}}, "spec": {"type": "object"}},
}
SPEC = {"type": "object", "properties": {"color": TEXT | {"pattern": r"^(\w+|\*)(\s+\d+){0,4}$"}, "template": EMBEDDED}}
CLOSED = {"type": "object", "properties": {"spec": SPEC}}
OPEN_SPEC = {"type": "object", "properties": {"spec": SPEC | OPEN}}


@case("Server side field validation, typed object")
def test_unknown_and_repeated_fields_are_named_together(api, ns):
    body = json.dumps(workload("Deployment", "a", 0)).replace('"replicas": 0', '"odd": 1, "replicas": 2, "replicas": 0')
    with refused(400) as status:
        api("apps/v1", "deployments", ns).create(body, **STRICT)
    assert 'strict decoding error: unknown field "spec.odd", duplicate field "spec.replicas"' in status["message"]


@case("Server side field validation, typed unknown metadata")
def test_unknown_metadata_is_refused(api, ns):
    body = workload("Deployment", "a", 0)
    body["metadata"]["odd"] = "x"
    with refused(400) as status:
        api("apps/v1", "deployments", ns).create(body, **STRICT)
    assert 'strict decoding error: unknown field "metadata.odd"' in status["message"]


def apply(kind, rest):
    """Applies YAML whose fifth line is the first of `rest`."""
    head = f"apiVersion: {kind.group}/v1\nkind: {kind.kind}\nmetadata:\n  name: a\n"
    return kind.objects().patch("a", head + rest, kind="apply", **STRICT)


@pytest.mark.parametrize(
    "schema, field",
    [
        (CLOSED, "color"),
        pytest.param(OPEN, "odd", marks=case("Server side field validation, unknown fields CR no validation schema")),
    ],
)
def test_fields_that_the_schema_allows_are_applied(define, schema, field):
    assert apply(define(schema, scope="Cluster"), f"spec:\n  {field}: red 1")["spec"] == {field: "red 1"}


METADATA = case("Server side field validation, unknown metadata")


@pytest.mark.parametrize(
    "schema, rest, path",
    [
        pytest.param(CLOSED, "odd: x", ".odd", marks=case("Server side field validation, unknown fields CR fails validation")),
        pytest.param(OPEN_SPEC, "  odd: x", ".metadata.odd", marks=METADATA),
        pytest.param(
            OPEN_SPEC,
            "spec:\n  template: {apiVersion: a/v1, kind: B, metadata: {name: c, odd: x}}",
            ".spec.template.metadata.odd",
            marks=METADATA,
        ),
    ],
)
def test_undeclared_fields_are_not_applied(define, schema, rest, path):
    kind = define(schema, scope="Cluster")
    with refused(422) as status:
        apply(kind, rest)
    assert f"{path}: field not declared in schema" in status["message"]


@case("Server side field validation, CR duplicates")
def test_repeated_keys_are_not_applied(define):
    kind = define(OPEN_SPEC, scope="Cluster")
    with refused(400) as status:
        apply(kind, "spec:\n  odd: x\n  color: red\n  color: blue")
    assert 'line 8: key "color" already set in map' in status["message"]
