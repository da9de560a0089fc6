"""Reads, writes and watches objects as plain dicts through the official client, and makes manifests of pods."""

import contextlib
import json
import os
import time
from typing import NamedTuple
from urllib.parse import urlencode

import pytest
from kubernetes.client import ApiException
from kubernetes.stream.ws_client import WSClient

case = pytest.mark.case

# An image with all programs of busybox, which both nodes have.
IMAGE = "busybox:1"
# The address at which nodes and pods reach the test's process.
OUR_IP = os.environ.get("OUR_IP")
# A script that ends at once on SIGTERM.
SLEEP = "trap 'exit 0' TERM; sleep 600 & wait"
# The limit in seconds of everything that a test waits for.
TIMEOUT = 60

PATCH_TYPES = {
    "merge": "application/merge-patch+json",
    "json": "application/json-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "apply": "application/apply-patch+yaml",
}


class Response(NamedTuple):
    """An HTTP response, with the body as bytes."""

    status: int
    headers: dict
    data: bytes

    def json(self):
        return json.loads(self.data)


class Api:
    """The REST API of a cluster. Calling it returns a `Resource`."""

    def __init__(self, client):
        self.client = client

    def __call__(self, group_version, plural, ns=None):
        return Resource(self, group_version, plural, ns)

    def url(self, path, **query):
        pairs = {k: str(v).lower() if isinstance(v, bool) else v for k, v in query.items() if v is not None}
        return self.client.configuration.host + path + ("?" + urlencode(pairs, doseq=True) if pairs else "")

    def open(self, method, path, body=None, headers=None, **query):
        """Sends a request and returns the response unread. A body other than text or bytes is sent as JSON."""
        defaults = {"Accept": "application/json, */*", **self.client.default_headers}
        self.client.update_params_for_auth(defaults, [], ["BearerToken"], path, method, body)
        if body is not None:
            defaults["Content-Type"] = "application/json"
            body = body if isinstance(body, (str, bytes)) else json.dumps(body)
        return self.client.rest_client.pool_manager.request(
            method,
            self.url(path, **query),
            body=body,
            headers=defaults | (headers or {}),
            preload_content=False,
            redirect=False,
            timeout=TIMEOUT + 5,
        )

    def request(self, method, path, body=None, headers=None, **query):
        """Sends a request and returns the `Response`, whatever its status."""
        response = self.open(method, path, body, headers, **query)
        return Response(response.status, response.headers, response.data)


class Resource:
    """The objects of one kind, in one namespace or in the cluster. Errors raise `ApiException`."""

    def __init__(self, api, group_version, plural, ns=None):
        self.api, self.ns = api, ns
        root = "/apis" if "/" in group_version else "/api"
        self.path = f"{root}/{group_version}" + (f"/namespaces/{ns}" if ns else "") + f"/{plural}"

    def _open(self, method, parts=(), body=None, headers=None, **query):
        response = self.api.open(method, "/".join([self.path, *filter(None, parts)]), body, headers, **query)
        if response.status >= 300:
            raise ApiException(http_resp=response)
        return response

    def _call(self, method, parts=(), body=None, headers=None, **query):
        return json.loads(self._open(method, parts, body, headers, **query).data)

    def create(self, body, **query):
        return self._call("POST", (), body, **query)

    def get(self, name, sub=None, **query):
        return self._call("GET", (name, sub), **query)

    def list(self, **query):
        """Returns the list object, with `items` and `metadata`. The items get their type, as in client-go's dynamic client."""
        found = self._call("GET", **query)
        for item in found.get("items", []):
            item.setdefault("apiVersion", found["apiVersion"])
            item.setdefault("kind", found["kind"].removesuffix("List"))
        return found

    def replace(self, body, sub=None, **query):
        return self._call("PUT", (body["metadata"]["name"], sub), body, **query)

    def update(self, name, change, sub=None):
        """Gets an object, lets `change` alter it in place and replaces it; again after a conflict."""
        end = time.monotonic() + TIMEOUT
        while True:
            body = self.get(name, sub)
            change(body)
            try:
                return self.replace(body, sub)
            except ApiException as error:
                if error.status != 409 or time.monotonic() > end:
                    raise

    def patch(self, name, body, sub=None, kind="merge", **query):
        if kind == "apply":
            query.setdefault("fieldManager", "conformance")
        return self._call("PATCH", (name, sub), body, {"Content-Type": PATCH_TYPES[kind]}, **query)

    def delete(self, name, body=None, **query):
        return self._call("DELETE", (name,), body, **query)

    def delete_collection(self, body=None, **query):
        return self._call("DELETE", (), body, **query)

    def watch(self, **query):
        """Opens a watch at once, and returns an iterator of `(type, object)`.

        Without `timeoutSeconds` in the query, the end of the watch raises `TimeoutError`.
        """
        response = self._open("GET", **{"watch": True, "timeoutSeconds": TIMEOUT, **query})

        def events():
            with contextlib.closing(response):
                for line in response:
                    event = json.loads(line)
                    yield event["type"], event["object"]
            if "timeoutSeconds" not in query:
                raise TimeoutError(f"the watch of {self.path} has ended")

        return events()

    def until_list(self, predicate, **query):
        """Waits until the list of objects satisfies `predicate`, and returns it. A missing field counts as false."""
        first = self.list(**query)
        known = {item["metadata"]["uid"]: item for item in first["items"]}
        if _holds(predicate, [*known.values()]):
            return [*known.values()]
        for kind, item in self.watch(
            resourceVersion=first["metadata"]["resourceVersion"], timeoutSeconds=TIMEOUT, **query
        ):
            assert kind != "ERROR", item
            if kind == "DELETED":
                known.pop(item["metadata"]["uid"], None)
            else:
                known[item["metadata"]["uid"]] = item
            if _holds(predicate, [*known.values()]):
                return [*known.values()]
        states = {item["metadata"]["name"]: item.get("status") for item in known.values()}
        raise TimeoutError(f"{self.path} {query} did not reach the expected state: {json.dumps(states)[:3000]}")

    def until(self, name, predicate):
        """Waits until an object exists and satisfies `predicate`, and returns it."""
        return self.until_list(lambda items: items and predicate(items[0]), fieldSelector=f"metadata.name={name}")[0]

    def until_gone(self, name):
        self.until_list(lambda items: not items, fieldSelector=f"metadata.name={name}")


class Pods(Resource):
    """The pods of a namespace."""

    def __init__(self, api, ns):
        super().__init__(api, "v1", "pods", ns)

    def run(self, manifest):
        """Creates a pod, waits until it has succeeded, and returns the log of its first container."""
        name = self.create(manifest)["metadata"]["name"]
        status = self.until(name, _ended)["status"]
        log = self.logs(name, manifest["spec"]["containers"][0]["name"])
        assert status["phase"] == "Succeeded", f"{log}\n{status}"
        return log

    def start(self, manifest):
        """Creates a pod, and returns it once it is ready."""
        name = self.create(manifest)["metadata"]["name"]
        started = self.until(name, lambda pod: ready(pod) or _ended(pod))
        assert ready(started), started["status"]
        return started

    def logs(self, name, container=None, **query):
        return self._open("GET", (name, "log"), container=container, **query).data.decode()

    def exec(self, name, script, container=None):
        """Runs a script that must succeed, and returns its standard output."""
        query = {"command": ["sh", "-c", script], "container": container, "stdout": True, "stderr": True}
        url = self.api.url(f"{self.path}/{name}/exec", **query).replace("https", "wss", 1)
        with contextlib.closing(WSClient(self.api.client.configuration, url, None, capture_all=False)) as session:
            session.run_forever(timeout=TIMEOUT)
            out, err = session.read_stdout(timeout=0), session.read_stderr(timeout=0)
            assert session.returncode == 0, f"{script}: {out}{err}"
        return out


def _holds(predicate, value):
    try:
        return predicate(value)
    except LookupError:
        return False


def _ended(pod):
    return pod["status"]["phase"] in ("Succeeded", "Failed")


def ready(pod):
    conditions = pod.get("status", {}).get("conditions", [])
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)


def template(labels, script=SLEEP, container=None, **spec):
    """Returns a pod template whose container `main` runs a script; `container` has further fields of it."""
    main = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script], **(container or {})}
    return {
        "metadata": {"labels": dict(labels)},
        "spec": {"containers": [main], "terminationGracePeriodSeconds": 0, **spec},
    }


def pod(name, script=SLEEP, container=None, labels=None, **spec):
    """Returns the manifest of a pod like `template`, which by default is not restarted."""
    manifest = template(labels or {}, script, container, **{"restartPolicy": "Never", **spec})
    manifest["metadata"]["name"] = name
    return {"apiVersion": "v1", "kind": "Pod", **manifest}


def eventually(function, timeout=TIMEOUT):
    """Calls a function until it returns a true value, and returns that. Failed assertions and requests are repeated."""
    end = time.monotonic() + timeout
    while True:
        try:
            result = function()
            assert result, f"still {result!r} after {timeout} s"
            return result
        except (AssertionError, ApiException, LookupError):
            if time.monotonic() > end:
                raise
        time.sleep(0.2)


@contextlib.contextmanager
def refused(code):
    """Expects the block to fail with this HTTP status. Yields a dict that holds the Status afterwards."""
    status = {}
    with pytest.raises(ApiException) as caught:
        yield status
    assert caught.value.status == code, caught.value.body
    status.update(json.loads(caught.value.body))
