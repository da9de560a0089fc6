"""Writes edited manifests to both servers as dry runs."""

import json
import random
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import yaml  # type: ignore[import-untyped]

from peers.apiserver.edits import ABSENT, Edit, Json, Position, Schemas
from peers.apiserver.servers import Server

DRY_RUN = "?dryRun=All&fieldValidation=Strict"

# The share of the inputs that change a stored object.
UPDATES = 0.25


@dataclass
class Valid:
    """A valid object, the URL of its collection, and the URL of its stored copy."""

    manifest: Json
    schemas: Schemas
    collection: str
    stored: str


@dataclass
class Input:
    valid: Valid
    edit: Edit
    is_update: bool

    def __str__(self) -> str:
        value = "is left out" if self.edit.value is ABSENT else f"= {json.dumps(self.edit.value):.200}"
        name = f"{self.valid.manifest['kind']} {self.valid.manifest['metadata']['name']}"
        return f"{'update' if self.is_update else 'create'} {name}: {self.edit.field} {value}"

    def refusal(self, server: Server) -> str:
        """Returns the server's message, or an empty text if it accepts the input."""
        if self.is_update:
            answer = server.send("PATCH", self.valid.stored + DRY_RUN, self.edit.as_patch())
        else:
            answer = server.send("POST", self.valid.collection + DRY_RUN, self.edit.applied_to(self.valid.manifest))
        return "" if answer.is_accepted else f"{answer.status} {answer.message}"


def add_namespace(server: Server, name: str) -> None:
    server.require("POST", "/api/v1/namespaces", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    # Sampan refuses the externalIPs that a namespace is not allowed.
    allowed = {"sampan.dev/allowed-external-ips": "0.0.0.0/0,::/0"}
    patch = [{"op": "add", "path": "/metadata/annotations", "value": allowed}]
    server.require("PATCH", f"/api/v1/namespaces/{name}", patch)
    # No controller runs beside kube-apiserver, which admits no pod without its account.
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}
    server.require("POST", f"/api/v1/namespaces/{name}/serviceaccounts", account)


def store(kubernetes: Server, servers: list[Server]) -> list[Valid]:
    """Stores a copy of each valid object in a namespace of its own, so that quotas and limits concern no other input."""
    result: list[Valid] = []
    groups: dict[str, Schemas] = {}
    for server in servers:
        add_namespace(server, "default")
    for number, manifest in enumerate(yaml.safe_load_all(Path(__file__).with_name("objects.yaml").read_text())):
        version = manifest["apiVersion"]
        group = f"/apis/{version}" if "/" in version else f"/api/{version}"
        if group not in groups:
            groups[group] = Schemas(kubernetes.require("GET", f"/openapi/v3{group}"))
        resources = kubernetes.require("GET", group)["resources"]
        resource = next(one for one in resources if one["kind"] == manifest["kind"] and "/" not in one["name"])
        namespace, name = f"stored-{number}", f"stored-{manifest['metadata']['name']}"
        collection, of_copy = (
            f"{group}/namespaces/{within}/{resource['name']}"
            if resource["namespaced"]
            else f"{group}/{resource['name']}"
            for within in ("default", namespace)
        )
        for server in servers:
            add_namespace(server, namespace)
            server.require("POST", collection + DRY_RUN, manifest)
            server.require("POST", of_copy, {**manifest, "metadata": {**manifest["metadata"], "name": name}})
        result.append(Valid(manifest, groups[group], collection, f"{of_copy}/{name}"))
    return result


def inputs(objects: list[Valid], seed: int, count: int) -> Iterator[Input]:
    """Yields different inputs. Half of them change a value that the object has, and half add a field."""
    seeded = random.Random(seed)
    seen: set[str] = set()
    pools: dict[bool, list[tuple[Valid, Position]]] = {False: [], True: []}
    for valid in objects:
        for position in valid.schemas.positions(valid.schemas.of_kind(valid.manifest["kind"]), valid.manifest):
            pools[position.value is ABSENT].append((valid, position))
    while len(seen) < count:
        valid, position = seeded.choice(pools[seeded.random() < 0.5])
        one = Input(valid, valid.schemas.edit(position, seeded), seeded.random() < UPDATES)
        if one.edit.value != position.value and str(one) not in seen:
            seen.add(str(one))
            yield one
