"""Serves webhooks from the test's process, behind a Service without a selector."""
import base64
import contextlib
import json
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import OUR_IP

SERVICE_PORT = 8443


def issue(directory, host):
    """Writes an authority to ca.crt, and a certificate for a host with its key to tls.crt and tls.key."""
    common = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1"]
    authority = ["-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.crt"]
    leaf = ["-subj", "/CN=webhook", "-keyout", "tls.key", "-out", "tls.crt", "-CA", "ca.crt", "-CAkey", "ca.key"]
    extensions = ["-addext", f"subjectAltName=DNS:{host}", "-addext", "basicConstraints=CA:FALSE"]
    for args in (authority, leaf + extensions):
        subprocess.run(common + args, cwd=directory, check=True, capture_output=True)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        answer = self.server.functions[self.path.partition("?")[0]](request)
        body = json.dumps(review | {"response": {"uid": request["uid"], **answer}}).encode()
        # The client may have given up.
        with contextlib.suppress(OSError):
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *args):
        pass


class WebhookServer(ThreadingHTTPServer):
    """Answers each review with a function from its `request` to the fields of its `response`."""

    def __init__(self, api, ns, directory):
        super().__init__((OUR_IP, 0), Handler)
        self.ns, self.functions, self.closing = ns, {}, threading.Event()
        issue(directory, f"webhook.{ns}.svc")
        self.ca_bundle = base64.b64encode((directory / "ca.crt").read_bytes()).decode()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        api("v1", "services", ns).create({"metadata": {"name": "webhook"}, "spec": {"ports": [{"port": SERVICE_PORT}]}})
        api("discovery.k8s.io/v1", "endpointslices", ns).create(
            {
                "metadata": {"name": "webhook", "labels": {"kubernetes.io/service-name": "webhook"}},
                "addressType": "IPv4",
                "endpoints": [{"addresses": [OUR_IP]}],
                "ports": [{"port": self.server_port}],
            }
        )

    def server_bind(self):
        # HTTPServer would look up the name of its address.
        self.socket.bind(self.server_address)
        self.server_port = self.socket.getsockname()[1]

    def client_config(self, function):
        """Serves a function at a path of its own, and returns the `clientConfig` that reaches it."""
        path = f"/hook-{len(self.functions)}"
        self.functions[path] = function
        service = {"namespace": self.ns, "name": "webhook", "port": SERVICE_PORT, "path": path}
        return {"service": service, "caBundle": self.ca_bundle}

    def close(self):
        self.closing.set()
        self.shutdown()
        self.server_close()
