"""Pebble, behind a proxy that records the requests, causes faults, and adds the renewal information that Pebble 2.4 lacks."""

import asyncio
import base64
import contextlib
import http.client
import json
import os
import ssl
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from chaos.machine import GATEWAY
from chaos.system import run, until

PROXY_PORT, PEBBLE_PORT, MANAGEMENT_PORT = 14443, 14000, 15000
DIRECTORY = f"https://{GATEWAY}:{PROXY_PORT}/dir"

# The percentage of good nonces that Pebble refuses, as by its default.
BAD_NONCES = 5


@dataclass
class Answer:
    status: int
    headers: dict[str, str]
    body: bytes


@dataclass
class Order:
    time: float
    status: int
    hosts: list[str]
    replaces: str | None


def rfc3339(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def payload_of(body: bytes) -> Any:
    return json.loads(base64.urlsafe_b64decode(json.loads(body)["payload"] + "=="))


class Authority:
    def __init__(self, scratch: Path, logs: Path) -> None:
        self.scratch, self.logs = scratch, logs
        self.ca_file, self.key_file = scratch / "directory.crt", scratch / "directory.key"
        # The root of the certificates that it issues.
        self.root = ""
        self.orders: list[Order] = []
        self.is_away = False
        # The seconds of `Retry-After` with which the next order is refused.
        self.next_delay: int | None = None
        # None: it has no renewal information. Otherwise the times at which the next certificates are to be renewed.
        self.windows: list[float] | None = None
        # The certificates whose renewal information was read.
        self.asked: list[str] = []
        # Called when Pebble has taken a signing request, before the client hears of it.
        self.on_finalize: Callable[[], None] = lambda: None
        self._pebble: asyncio.subprocess.Process | None = None

    async def start(self) -> None:
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", str(self.key_file)]
        names = ["-subj", "/CN=directory", "-addext", f"subjectAltName=IP:{GATEWAY}"]
        await run("openssl", "req", "-x509", *key, *names, "-out", self.ca_file)
        await self.start_pebble()

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.ca_file, self.key_file)
        server = ThreadingHTTPServer((GATEWAY, PROXY_PORT), handler_of(self))
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    async def start_pebble(self, lifetime: int = 90 * 24 * 3600) -> None:
        """Pebble forgets all accounts, and makes a new root. `lifetime` is that of its certificates, in seconds."""
        await self.stop()
        settings = {
            "listenAddress": f"{GATEWAY}:{PEBBLE_PORT}",
            "managementListenAddress": f"{GATEWAY}:{MANAGEMENT_PORT}",
            "certificate": str(self.ca_file),
            "privateKey": str(self.key_file),
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": lifetime,
        }
        config = self.scratch / "pebble.json"
        config.write_text(json.dumps({"pebble": settings}))
        variables = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": str(BAD_NONCES), "PEBBLE_AUTHZREUSE": "0"}
        with (self.logs / "pebble.log").open("ab") as log:
            command = ["setpriv", "--pdeathsig", "KILL", "pebble", "-config", str(config)]
            self._pebble = await asyncio.create_subprocess_exec(
                *command, env=os.environ | variables, stdout=log, stderr=log
            )

        async def missing() -> list[str]:
            try:
                self.request(PEBBLE_PORT, "GET", "/dir", {}, b"")
                self.root = self.request(MANAGEMENT_PORT, "GET", "/roots/0", {}, b"").body.decode()
            except OSError as error:
                return [str(error)]
            return []

        await until("Pebble answers", missing, 60)

    async def stop(self) -> None:
        if pebble := self._pebble:
            self._pebble = None
            pebble.kill()
            await pebble.wait()

    def request(self, port: int, method: str, path: str, headers: dict[str, str], body: bytes) -> Answer:
        context = ssl.create_default_context(cafile=self.ca_file)
        connection = http.client.HTTPSConnection(GATEWAY, port, context=context, timeout=60)
        try:
            connection.request(method, path, body or None, headers)
            response = connection.getresponse()
            return Answer(response.status, dict(response.getheaders()), response.read())
        finally:
            connection.close()

    def answer(self, method: str, path: str, headers: dict[str, str], body: bytes) -> Answer:
        if self.is_away:
            return Answer(502, {}, b"<html>Bad Gateway</html>")
        if path.startswith("/renewal-info/"):
            return self.advise(path.rpartition("/")[2])
        if path == "/order-plz":
            return self.order(headers, body)

        answer = self.request(PEBBLE_PORT, method, path, headers, body)
        if path == "/dir" and self.windows is not None:
            added = {"renewalInfo": DIRECTORY.replace("/dir", "/renewal-info")}
            answer.body = json.dumps(json.loads(answer.body) | added).encode()
        if path.startswith("/finalize-order/") and answer.status == 200:
            self.on_finalize()
        return answer

    def advise(self, certificate: str) -> Answer:
        self.asked.append(certificate)
        start = self.windows.pop(0) if self.windows else time.time() + 24 * 3600
        window = {"suggestedWindow": {"start": rfc3339(start), "end": rfc3339(start + 1)}}
        return Answer(200, {"Retry-After": "21600"}, json.dumps(window).encode())

    def order(self, headers: dict[str, str], body: bytes) -> Answer:
        wanted = payload_of(body)
        delay, self.next_delay = self.next_delay, None
        if delay is None:
            answer = self.request(PEBBLE_PORT, "POST", "/order-plz", headers, body)
        else:
            problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates"}
            answer = Answer(429, {"Retry-After": str(delay)}, json.dumps(problem).encode())

        if answer.status == 201 and "replaces" in wanted:
            answer.body = json.dumps(json.loads(answer.body) | {"replaces": wanted["replaces"]}).encode()
        if answer.status in (201, 429):
            hosts = sorted(identifier["value"] for identifier in wanted["identifiers"])
            self.orders.append(Order(time.time(), answer.status, hosts, wanted.get("replaces")))
        return answer


def handler_of(authority: Authority) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def pass_on(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            answer = authority.answer(self.command, self.path, dict(self.headers.items()), body)

            self.send_response_only(answer.status)
            for name, value in answer.headers.items():
                if name not in ("Content-Length", "Transfer-Encoding"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(answer.body)))
            # The client may have been killed.
            with contextlib.suppress(OSError):
                self.end_headers()
                self.wfile.write(answer.body)

        do_GET = do_HEAD = do_POST = pass_on

    return Handler
