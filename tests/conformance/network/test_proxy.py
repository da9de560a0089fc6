"""The subresource `proxy` of pods and Services."""
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import case
from host_programs import PYTHON, host_pod
from network.servers import service

METHODS = ["DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT"]

# Answers with the port, the method and the path; at /page with a link. Port 8443 has TLS.
SERVER = """
import http.server, os, ssl, threading
class Echo(http.server.BaseHTTPRequestHandler):
    def answer(self):
        is_page = self.path == "/page"
        text = "<a href=\\"/next\\">next</a>" if is_page else f"{self.server.server_port} {self.command} {self.path}"
        self.send_response(200)
        self.send_header("Content-Type", "text/html" if is_page else "text/plain")
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else text.encode())
    do_DELETE = do_GET = do_HEAD = do_OPTIONS = do_PATCH = do_POST = do_PUT = answer
open("/tmp/pem", "w").write(os.environ["PEM"])
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("/tmp/pem")
for port in (8443, 8081, 8080):
    server = http.server.ThreadingHTTPServer(("", port), Echo)
    if port == 8443:
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever).start()
threading.Event().wait()
"""


@pytest.fixture
def root(api, ns, pods):
    """The path of a namespace with the pod and the Service `echo`."""
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout - -subj /CN=echo"
    pem = subprocess.run(command.split(), capture_output=True, text=True, check=True).stdout
    container = {
        "env": [{"name": "PEM", "value": pem}],
        "ports": [{"name": "first", "containerPort": 8080}, {"name": "secure", "containerPort": 8443}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
    }
    targets = {"one": (80, "first"), "two": (81, 8081), "tls": (443, "secure")}
    ports = [{"name": name, "port": port, "targetPort": target} for name, (port, target) in targets.items()]
    api("v1", "services", ns).create(service("echo", ports=ports))
    api("v1", "services", ns).create(service("unnamed", ports=[{"port": 80, "targetPort": 8080}]))
    pods.start(host_pod("echo", f"exec {PYTHON} -c '{SERVER}'", container, {"app": "web"}))
    for name in ("echo", "unnamed"):
        api("v1", "endpoints", ns).until(name, lambda body: body["subsets"][0]["addresses"])
    return f"/api/v1/namespaces/{ns}"


@case("Proxy, validate ProxyWithPath responses")
def test_all_methods_reach_a_pod_and_a_service(api, root):
    for target in ("pods/echo", "services/unnamed"):
        for method in METHODS:
            response = api.request(method, f"{root}/{target}/proxy/some/path")
            assert (response.status, response.data.decode()) == (200, "" if method == "HEAD" else f"8080 {method} /some/path")
            response = api.request(method, f"{root}/{target}/proxy", query="kept")
            if method in ("GET", "HEAD"):
                assert (response.status, response.headers["Location"]) == (301, f"{root}/{target}/proxy/?query=kept")
            else:
                assert (response.status, response.data.decode()) == (200, f"8080 {method} /?query=kept")


@case("Proxy through apiserver to a Service")
def test_the_name_selects_the_scheme_and_the_port(api, root):
    ports = {
        "services/echo:one": 8080,
        "services/echo:two": 8081,
        "services/http:echo:one": 8080,
        "services/http:echo:81": 8081,
        "services/https:echo:tls": 8443,
        "pods/echo": 8080,
        "pods/echo:8081": 8081,
        "pods/http:echo:8081": 8081,
        "pods/https:echo:8443": 8443,
    }

    def check(target):
        prefix = f"{root}/{target}/proxy"
        assert api.request("GET", f"{prefix}/").data.decode() == f"{ports[target]} GET /"
        assert api.request("GET", f"{prefix}/page").data.decode() == f'<a href="{prefix}/next">next</a>'

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(check, [*ports] * 2))
