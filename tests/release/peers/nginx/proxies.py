"""Starts nginx and Sampan with the same rules, in a network namespace of their own."""

import base64
import json
import os
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from chaos.system import CLONE_NEWNET, check_errno, libc
from peers.trial import Options, Processes

# Sampan connects to no loopback address, and adds `CDN-Loop` for a backend outside the range of pods.
BACKEND = "10.42.9.1"
SERVICES = {"web": 8001, "api": 8002, "exact": 8003, "files": 8004}

# The ports for HTTP and HTTPS.
NGINX, SAMPAN = (8080, 8443), (9080, 9443)

# The one host with a certificate.
SHOP = "shop.test"


@dataclass
class Rule:
    host: str
    path: str
    path_type: str
    service: str
    rewrite_target: str = ""


RULES = [
    Rule(SHOP, "/", "Prefix", "web"),
    Rule(SHOP, "/api", "Prefix", "api"),
    Rule(SHOP, "/api/v1", "Exact", "exact"),
    Rule(SHOP, "/static", "ImplementationSpecific", "files"),
    Rule("*.wild.test", "/api", "Prefix", "api"),
    Rule("rewrite.test", "/app(/|$)(.*)", "ImplementationSpecific", "web", "/$2"),
]

# These are the settings of ingress-nginx that change an exchange, unless they are nginx' own defaults. ingress-nginx makes
# Strict-Transport-Security in Lua, and has the ports 80 and 443 in its pod.
CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    scgi_temp_path scgi;
    uwsgi_temp_path uwsgi;
    server_tokens off;
    ssl_certificate tls.crt;
    ssl_certificate_key tls.key;
    ssl_protocols TLSv1.2 TLSv1.3;

    client_body_buffer_size 8k;
    proxy_http_version 1.1;
    proxy_buffering off;
    proxy_buffer_size 4k;
    proxy_redirect off;

    map $http_host $named_host { "" $host; default $http_host; }
    map $http_upgrade $hop { "" ""; default upgrade; }
    map $http_x_request_id $id { "" $request_id; default $http_x_request_id; }
    map $scheme $port { http 80; https 443; }
    map $scheme $strict { http $upstream_http_strict_transport_security; https "max-age=31536000; includeSubDomains"; }

    proxy_set_header Host $named_host;
    proxy_set_header Connection $hop;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Proxy "";
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Host $named_host;
    proxy_set_header X-Forwarded-Port $port;
    proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Forwarded-Scheme $scheme;
    proxy_set_header X-Original-Forwarded-For $http_x_forwarded_for;
    proxy_set_header X-Original-Forwarded-Host $http_x_forwarded_host;
    proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Request-ID $id;
    proxy_set_header X-Scheme $scheme;
    proxy_hide_header Strict-Transport-Security;
    add_header Strict-Transport-Security $strict always;
"""


def isolate(stack: ExitStack) -> None:
    """Moves this thread into a network that leads nowhere, until the stack closes."""
    outer = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    stack.callback(os.close, outer)
    check_errno(libc.unshare(CLONE_NEWNET))
    stack.callback(lambda: check_errno(libc.setns(outer, CLONE_NEWNET)))
    subprocess.run(["ip", "-batch", "-"], input=f"link set lo up\naddress add {BACKEND} dev lo\n".encode(), check=True)


def make_certificate(directory: Path) -> None:
    command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={SHOP} "
    command += f"-addext subjectAltName=DNS:{SHOP} -keyout tls.key -out tls.crt"
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)


def locations(rule: Rule) -> list[str]:
    forward = f"proxy_pass http://{rule.service};"
    if rule.rewrite_target:
        return [f'location ~* "^{rule.path}" {{ rewrite "(?i){rule.path}" {rule.rewrite_target} break; {forward} }}']
    matches = [f"= {rule.path}"] if rule.path_type == "Exact" else [rule.path]
    if rule.path_type == "Prefix" and rule.path != "/":
        matches = [f"= {rule.path}", f"{rule.path}/"]
    return [f"location {match} {{ {forward} }}" for match in matches]


def start_nginx(processes: Processes, program: Path) -> None:
    listen, not_found = f"listen 127.0.0.1:{NGINX[0]}; listen 127.0.0.1:{NGINX[1]} ssl;", "location / { return 404; }"
    lines = [CONFIGURATION, f"server {{ {listen} server_name _; location /healthz {{ return 200; }} {not_found} }}"]
    lines += [f"upstream {name} {{ server {BACKEND}:{port}; keepalive 320; }}" for name, port in SERVICES.items()]
    for host in dict.fromkeys(rule.host for rule in RULES):
        rules = [rule for rule in RULES if rule.host == host]
        # A wildcard of an Ingress stands for one label, and one of nginx for many.
        name = "~^" + host.replace(".", r"\.").replace("*", r"[\w-]+") + "$"
        lines += [f"server {{ {listen} server_name {name};", *(line for rule in rules for line in locations(rule))]
        lines += ["}" if any(rule.path == "/" for rule in rules) else f"{not_found} }}"]
    (processes.directory / "nginx.conf").write_text("\n".join([*lines, "}"]))
    processes.start(program, ["-p", str(processes.directory), "-c", "nginx.conf", "-e", "stderr"])


def manifests(directory: Path) -> list[dict[str, object]]:
    def one(version: str, kind: str, metadata: dict[str, object], **fields: object) -> dict[str, object]:
        return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}

    keys = {name: base64.b64encode((directory / name).read_bytes()).decode() for name in ("tls.crt", "tls.key")}
    objects = [one("v1", "Secret", {"name": "shop"}, type="kubernetes.io/tls", data=keys)]
    for name, port in SERVICES.items():
        labels = {"kubernetes.io/service-name": name}
        endpoints = {"addressType": "IPv4", "ports": [{"port": port}], "endpoints": [{"addresses": [BACKEND]}]}
        objects.append(one("v1", "Service", {"name": name}, spec={"ports": [{"port": 80}]}))
        objects.append(one("discovery.k8s.io/v1", "EndpointSlice", {"name": name, "labels": labels}, **endpoints))
    for number, rule in enumerate(RULES):
        # With the redirect, most requests would reach no backend.
        settings = {"proxy-body-size": "1m", "ssl-redirect": "false", "rewrite-target": rule.rewrite_target}
        annotations = {f"nginx.ingress.kubernetes.io/{name}": value for name, value in settings.items() if value}
        backend = {"service": {"name": rule.service, "port": {"number": 80}}}
        paths = [{"path": rule.path, "pathType": rule.path_type, "backend": backend}]
        tls = [{"hosts": [SHOP], "secretName": "shop"}] if rule.host == SHOP else []
        spec = {"rules": [{"host": rule.host, "http": {"paths": paths}}], "tls": tls}
        metadata: dict[str, object] = {"name": f"rule-{number}", "annotations": annotations}
        objects.append(one("networking.k8s.io/v1", "Ingress", metadata, spec=spec))
    return objects


def start_sampan(processes: Processes, options: Options) -> None:
    """A rootless node leaves the machine's cgroups and mounts alone."""
    flags = f"up --rootless --name=node --data-dir=sampan --ingress-http={SAMPAN[0]} --ingress-https={SAMPAN[1]}"
    processes.start(options.binary, flags.split())
    objects = "\n---\n".join(map(json.dumps, manifests(processes.directory))).encode()
    apply: list[str | Path] = [options.binary, "apply", "-f", "-"]
    while (
        result := subprocess.run(apply, input=objects, env=processes.environment, capture_output=True, check=False)
    ).returncode:
        processes.pause(f"Sampan ({result.stderr.decode(errors='replace').strip()})")
