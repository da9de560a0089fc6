"""An extension API server in the test's process, with the resource `flunders`, as Kubernetes' sample server has it."""
import contextlib
import json
import queue
import ssl
from http.server import BaseHTTPRequestHandler
from urllib.parse import unquote

from api_machinery.webhook_server import SERVICE_PORT, WebhookServer

VERBS = ["create", "delete", "deletecollection", "get", "list", "watch"]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def user(self):
        """Returns the user that the headers name, by the rules of the ConfigMap. TLS has verified the certificate."""
        rules = self.server.rules
        assert dict(name for (name,) in self.connection.getpeercert()["subject"])["commonName"] in rules("allowed-names")
        prefix = rules("extra-headers-prefix")[0].lower()
        return {
            "names": self.headers.get_all(rules("username-headers")[0]),
            "groups": self.headers.get_all(rules("group-headers")[0]),
            "extra": {unquote(k[len(prefix) :]): v for k, v in self.headers.items() if k.startswith(prefix)},
            "other": [name for name in self.headers if name.startswith(("authorization", "impersonate-"))],
        }

    def serve(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        server, (path, _, query) = self.server, self.path.partition("?")
        if server.hangs:
            server.closing.wait()
            return
        server.users[path] = self.user()
        match self.command, path.split("/")[4:]:
            case "GET", _ if path.startswith("/openapi/"):
                self.answer(200, {"openapi": "3.0.0", "info": {"title": "wardle"}, "paths": {}})
            case "GET", []:
                flunders = {"name": "flunders", "singularName": "", "kind": "Flunder", "namespaced": True, "verbs": VERBS}
                resources = [flunders | {"name": "flunders/status", "verbs": ["get"]}, flunders]
                self.answer(200, {"kind": "APIResourceList", "groupVersion": server.version, "resources": resources})
            case "GET", ["redirect"]:
                self.answer(302, {}, Location="https://example.com/")
            case "GET", ["namespaces", _, "flunders"] if "watch=true" in query:
                self.watch()
            case _, ["namespaces", ns, "flunders", *name]:
                self.flunders(server.objects.setdefault(ns, {}), name, body)
            case _:
                self.answer(404, {"kind": "Status", "code": 404})

    do_GET = do_POST = do_DELETE = serve

    def flunders(self, objects, name, body):
        match self.command, name:
            case "POST", []:
                made = json.loads(body)
                objects[made["metadata"]["name"]] = made
                self.server.events.put({"type": "ADDED", "object": made})
                self.answer(201, made, Warning='299 - "flunders are samples"')
            case "GET", []:
                self.answer(200, {"apiVersion": self.server.version, "kind": "FlunderList", "items": [*objects.values()]})
            case "DELETE", []:
                objects.clear()
                self.answer(200, {})
            case method, [name] if name in objects:
                self.answer(200, objects.pop(name) if method == "DELETE" else objects[name])
            case _:
                self.answer(404, {"kind": "Status", "code": 404})

    def watch(self):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.close_connection = True
        with contextlib.suppress(OSError):
            while event := self.server.events.get():
                self.wfile.write(json.dumps(event).encode() + b"\n")

    def answer(self, code, document, **headers):
        body = json.dumps(document).encode()
        with contextlib.suppress(OSError):
            self.send_response(code)
            for name, value in {"Content-Type": "application/json", "Content-Length": len(body), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *args):
        pass


class ExtensionServer(WebhookServer):
    """Accepts only clients with a certificate of the front proxy. `users` has the last user of each path."""

    def __init__(self, api, ns, directory):
        super().__init__(api, ns, directory)
        self.RequestHandlerClass = Handler
        self.group = f"wardle.{ns}.example.com"
        self.version, self.name = f"{self.group}/v1alpha1", f"v1alpha1.{self.group}"
        self.objects, self.users, self.events, self.hangs = {}, {}, queue.Queue(), False
        data = api("v1", "configmaps", "kube-system").get("extension-apiserver-authentication")["data"]
        assert data["requestheader-client-ca-file"] != data["client-ca-file"]
        self.rules = lambda name: json.loads(data[f"requestheader-{name}"])
        self.socket.context.load_verify_locations(cadata=data["requestheader-client-ca-file"])
        self.socket.context.verify_mode = ssl.CERT_REQUIRED

    def api_service(self, **spec):
        """Returns the manifest of its APIService, with other fields of the spec."""
        service = {"namespace": self.ns, "name": "webhook", "port": SERVICE_PORT}
        own = {"group": self.group, "version": "v1alpha1", "groupPriorityMinimum": 2000, "versionPriority": 200}
        spec = own | {"service": service, "caBundle": self.ca_bundle} | spec
        return {"metadata": {"name": f"{spec['version']}.{spec['group']}"}, "spec": spec}

    def close(self):
        self.events.put(None)
        super().close()
