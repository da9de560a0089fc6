"""Generates single edits of a valid object from the OpenAPI schema of its kind."""

import copy
import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

Json = Any
Steps = tuple[str | int, ...]

# An edit with this value removes its field.
ABSENT = object()

TEXTS = (
    *("", "a", "A", "1", "a b", "a.b", "a_b", "a,b", "a=b", "-a", "*", "/a", "../a", "a/b/c", "example.com/a"),
    *("192.0.2.9", "127.0.0.1", "fd00::1", "5%", "a" * 64, "a" * 254),
)
NUMBERS = (-1, 0, 1, 2, 101, 65536, 2**31 - 1)
QUANTITIES = ("-1", "0", 0.5, 1, "1m", "900Gi", "1GB", "")
RESOURCES = ("cpu", "CPU", "gpu", "storage", "example.com/a", "kubernetes.io/a", "a/b/c")

# The server sets these fields.
UNEDITED = {"status", "managedFields", "resourceVersion", "uid", "selfLink", "generation", "creationTimestamp"}
UNEDITED |= {"deletionTimestamp", "deletionGracePeriodSeconds"}

# These fields say where a request goes.
ADDRESSING: dict[Steps, set[str]] = {(): {"apiVersion", "kind"}, ("metadata",): {"namespace"}}


@dataclass
class Position:
    """A field or item of an object, which the object may lack."""

    steps: Steps
    schema: Json
    value: Json


@dataclass
class Edit:
    position: Position
    value: Json

    def applied_to(self, valid: Json) -> Json:
        edited = parent = copy.deepcopy(valid)
        *before, last = self.position.steps
        for step in before:
            parent = parent[step]
        if self.value is ABSENT:
            del parent[last]
        else:
            parent[last] = self.value
        return edited

    def as_patch(self) -> list[Json]:
        path = "".join("/" + str(step).replace("~", "~0").replace("/", "~1") for step in self.position.steps)
        if self.value is ABSENT:
            return [{"op": "remove", "path": path}]
        return [
            {"op": "replace" if isinstance(self.position.steps[-1], int) else "add", "path": path, "value": self.value}
        ]

    @property
    def field(self) -> str:
        return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in self.position.steps)[1:]


class Schemas:
    """The types of one group and version."""

    def __init__(self, document: Json) -> None:
        self.types = document["components"]["schemas"]

    def of_kind(self, kind: str) -> Json:
        return next(
            schema
            for schema in self.types.values()
            if any(known["kind"] == kind for known in schema.get("x-kubernetes-group-version-kind", []))
        )

    def resolve(self, schema: Json) -> Json:
        reference = schema.get("allOf", [schema])[0].get("$ref")
        if not reference:
            return schema
        name = reference.rsplit("/", 1)[1]
        return {**self.types[name], "name": name.rsplit(".", 1)[1]}

    def positions(self, schema: Json, value: Json, steps: Steps = ()) -> Iterator[Position]:
        """Yields all that lies within a value, and the fields that its objects lack."""
        inner: list[tuple[str | int, Json, Json]] = []
        if isinstance(value, list):
            inner = [(at, schema["items"], item) for at, item in enumerate(value)]
        elif isinstance(value, dict) and "additionalProperties" in schema:
            inner = [(key, schema["additionalProperties"], item) for key, item in value.items()]
        elif isinstance(value, dict):
            unedited = UNEDITED if not steps or steps[-1] == "metadata" else set()
            unedited = unedited | ADDRESSING.get(steps, set())
            fields = schema["properties"].items()
            inner = [(name, field, value.get(name, ABSENT)) for name, field in fields if name not in unedited]
        for step, field, item in inner:
            position = Position((*steps, step), self.resolve(field), item)
            yield position
            yield from self.positions(position.schema, item, position.steps)

    def edit(self, position: Position, seeded: random.Random) -> Edit:
        if position.value is not ABSENT and seeded.random() < 0.2:
            return Edit(position, seeded.choice((ABSENT, ABSENT, ABSENT, None, None, True, "a", [])))
        return Edit(position, self.value(position.schema, position.value, seeded))

    def value(self, schema: Json, old: Json, seeded: random.Random) -> Json:
        """Returns a value of the schema's type, which may be derived from the old one."""
        schema = self.resolve(schema)
        match schema.get("name"), schema.get("type"):
            case "Quantity", _:
                return seeded.choice(QUANTITIES)
            case "IntOrString", _:
                return seeded.choice((*NUMBERS, *TEXTS, "101%"))
            case _, "boolean":
                return not old if isinstance(old, bool) else seeded.random() < 0.7
            case _, "integer":
                return seeded.choice(NUMBERS)
            case _, "string":
                return text(schema, old, seeded)
            case _, "array":
                items = old if isinstance(old, list) else []
                new = self.value(schema["items"], ABSENT, seeded)
                return seeded.choice(([*items, new], [*items, *(items[:1] or [new, new])], [*items, None], []))
            case _ if "additionalProperties" in schema:
                entries = old if isinstance(old, dict) else {}
                of_values = self.resolve(schema["additionalProperties"])
                key = seeded.choice(RESOURCES if of_values.get("name") == "Quantity" else TEXTS)
                return {**entries, key: next(iter(entries.values()), "1")}
        required = [] if seeded.random() < 0.3 else schema.get("required", [])
        return {name: self.value(schema["properties"][name], ABSENT, seeded) for name in required}


def text(schema: Json, old: Json, seeded: random.Random) -> str:
    if "enum" in schema and seeded.random() < 0.7:
        return str(seeded.choice([*schema["enum"], "", schema["enum"][0].lower()]))
    if isinstance(old, str) and seeded.random() < 0.4:
        return seeded.choice((old.upper(), old.capitalize(), old.lower(), old + " ", old + ".", old + "x", old[:-1]))
    if seeded.random() < 0.1:
        return "".join(seeded.choices("aZ09-._/: ", k=seeded.randint(1, 6)))
    return seeded.choice(TEXTS)
