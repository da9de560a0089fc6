"""Fixtures for objects outside of namespaces, for custom kinds and for webhooks."""
import pytest

from api_machinery.objects import DEFINITIONS, OPEN, CustomKind, definition
from api_machinery.webhook_server import WebhookServer


@pytest.fixture
def create(api):
    """A function that creates an object in a `Resource`, and deletes it after the test."""
    created = []

    def create(resource, body):
        made = resource.create(body)
        created.append(f"{resource.path}/{made['metadata']['name']}")
        return made

    yield create
    for path in reversed(created):
        api.request("DELETE", path)


@pytest.fixture
def define(api, ns, create):
    """A function that takes the arguments of `definition` after the first, and returns an established `CustomKind`."""

    def define(schema=OPEN, **options):
        made = create(api(*DEFINITIONS), definition(ns, schema, **options))
        api(*DEFINITIONS).until(
            made["metadata"]["name"],
            lambda crd: any((c["type"], c["status"]) == ("Established", "True") for c in crd["status"]["conditions"]),
        )
        return CustomKind(api, ns, made)

    return define


@pytest.fixture
def server(api, ns, tmp_path):
    """An HTTPS server behind the Service `webhook` of `ns`."""
    server = WebhookServer(api, ns, tmp_path)
    yield server
    server.close()
