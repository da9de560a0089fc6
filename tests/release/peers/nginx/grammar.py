"""Generates requests and responses from the grammar of HTTP/1.1 (RFC 9110 and 9112) and of URLs (RFC 3986).

A case is ordinary but for at most one part, so that one refusal does not hide the treatment of another part.
"""

import random
import string
from http import HTTPStatus
from itertools import pairwise

from peers.nginx.proxies import SHOP
from peers.nginx.wire import Case, has_body

ALPHANUMERIC = string.ascii_letters + string.digits
TOKEN = ALPHANUMERIC + "!#$%&'*+-.^_`|~"
PATH = ALPHANUMERIC + "-._~!$&'()*+,;=:@"
VISIBLE = "".join(map(chr, range(0x21, 0x7F)))
HIGH = "".join(map(chr, range(0x80, 0x100)))

METHODS = "GET GET GET GET POST POST POST PUT PATCH DELETE HEAD OPTIONS PROPFIND MKCOL QUERY"
HOSTS = [SHOP] * 12 + ["a.wild.test", "a.wild.test", "a.b.wild.test", "other.test"] + ["rewrite.test"] * 4

# The beginnings of the paths for each host.
PATHS = {SHOP: "/ / /api /api /api/v1 /static /healthz", "rewrite.test": "/app", "other.test": "/ /healthz"}

# The proxy has no business with these headers. If-Match and If-None-Match are absent, since nginx applies them to its own pages.
REQUEST_HEADERS = (
    "Accept Accept-Encoding Accept-Language Authorization Cache-Control Content-Encoding Content-Type Cookie "
    "If-Modified-Since If-Range Max-Forwards Origin Range Referer User-Agent Via"
)
RESPONSE_HEADERS = (
    "Accept-Ranges Age Allow Cache-Control Content-Disposition Content-Encoding Content-Language Content-Range "
    "Content-Type ETag Expires Last-Modified Link Location Refresh Retry-After Set-Cookie Vary Via WWW-Authenticate"
)

# A proxy sets, reads or removes these headers.
PROXY_REQUEST_HEADERS = (
    "Forwarded HTTP2-Settings Keep-Alive Proxy Proxy-Authorization Proxy-Connection SSL-Client-Verify TE Upgrade "
    "X-Forwarded-For X-Forwarded-Host X-Forwarded-Port X-Forwarded-Prefix X-Forwarded-Proto X-Forwarded-Scheme "
    "X-Forwarded-User X-Original-Forwarded-For X-Original-Forwarded-Host X-Real-IP X-Request-ID X-Scheme"
)
PROXY_RESPONSE_HEADERS = (
    "Keep-Alive Proxy-Authenticate Proxy-Connection Server Strict-Transport-Security Upgrade X-Accel-Buffering "
    "X-Accel-Expires X-Accel-Redirect"
)

# 502 is left to the proxies, so that their answer cannot be taken for the backend's.
STATUSES = [status for status in range(200, 1000) if status != HTTPStatus.BAD_GATEWAY]
KNOWN_STATUSES = [one.value for one in HTTPStatus if one in STATUSES]

# The most bytes that TLS sends at once.
TLS_RECORD = 16384

PARTS = "method target path query version host"
MESSAGE_PARTS = "name value line size proxy-header framing"


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        # The part of the current case that need not be ordinary.
        self.odd = ""

    def one(self, *choices: str) -> str:
        return self.random.choice(choices)

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def text(self, alphabet: str, least: int = 1, most: int = 8) -> str:
        return "".join(self.random.choices(alphabet, k=self.random.randint(least, most)))

    def escape(self, character: str) -> str:
        return self.one("%{:02x}", "%{:02X}").format(ord(character))

    def outside_of_urls(self) -> str:
        """Returns what clients write into a URL although its grammar forbids it."""
        others = [one for one in VISIBLE if one not in PATH + "/?"]
        return self.one(*others, self.one(*HIGH), "ä".encode().decode("latin-1"), " ", "\t", "\x7f", "%00", "%a")

    def segment(self) -> str:
        escaped = "".join(map(self.escape, self.text(VISIBLE.replace(".", "") + HIGH + " ", 1, 2)))
        return self.text(ALPHANUMERIC) + self.one("", "", "", self.text(PATH), escaped)

    def path(self, host: str) -> str:
        path = self.one(*PATHS.get(host, "/api").split()) + self.one(*[""] * 8, "/", self.segment())
        path = self.one(*[path] * 9, path.upper())
        for _ in range(self.random.choice([0, 0, 1, 1, 2, 4])):
            path = f"{path.rstrip('/')}/{self.segment()}"
        if self.odd != "path":
            return path
        at = self.random.randrange(1, len(path) + 1)
        slash = self.random.choice([index for index, one in enumerate(path) if one == "/"])
        dots = self.one(".", "..", "...", "%2e", ".%2E", "..;")
        return self.one(
            path[:at] + self.outside_of_urls() + path[at:],
            path[:slash] + self.one("/", "//", f"/{dots}") + path[slash:],
            "/"
            + "".join(self.escape(one) if one in ALPHANUMERIC + "/" and self.chance(0.3) else one for one in path[1:])
            if "%" not in path
            else path,
        )

    def query(self) -> str:
        if self.odd == "query":
            return f"?{self.segment()}={self.outside_of_urls()}{self.text(PATH, 0)}"
        pairs = "&".join(f"{self.segment()}={self.segment()}" for _ in range(self.random.randint(1, 3)))
        return self.one("", "", "", f"?{pairs}", f"?{pairs}", f"?{self.text(PATH + '/?', 0, 20)}")

    def headers(self, side: str, ordinary: str, of_proxies: str) -> list[str]:
        names = self.random.sample(ordinary.split(), self.random.randint(0, 4))
        names += [f"X-{self.text(ALPHANUMERIC + '-', 6)}"] * self.random.choice([0, 1, 1, 2])
        lines = [f"{self.one(name, name.lower(), name.upper())}: {self.text(VISIBLE, 1, 30)}" for name in names]
        word, name = self.text(ALPHANUMERIC), f"X-{self.text(ALPHANUMERIC, 6)}"
        match self.odd.removeprefix(side):
            case "name":
                lines.append(f"{name}{self.one(*TOKEN[-15:], *VISIBLE.replace(':', ''), self.one(*HIGH))}a: {word}")
            case "value":
                inner = self.one(" ", "\t", self.text(HIGH), chr(self.random.randrange(0x20)).strip("\n"), "\x7f")
                lines.append(name + self.one(":", f":{word}", f":\t {word} \t", *[f": a{inner}b"] * 4))
            case "line":
                twice = f"{self.one(*ordinary.split())}: {word}"
                odd = [f"{name} : {word}", f"{name}: a\r\n {word}", name, f": {word}", f"{name}: a\n{name}: b"]
                lines.append(self.one(*odd, *[f"{twice}\r\n{twice}2"] * 3, f"Connection: {name}\r\n{name}: {word}"))
            case "size":
                count, size = self.random.choice(
                    [(1, 3000), (1, 7000), (3, 7000), (1, 20000), (6, 7000), (60, 1), (150, 1)]
                )
                lines += [f"X-Many-{number}: {'v' * size}" for number in range(count)]
            case "proxy-header":
                name = self.one(*of_proxies.split())
                lines.append(f"{name}: {'/' * (name == 'X-Accel-Redirect')}{self.one(word, '192.0.2.7', 'trailers')}")
        return lines

    def body(self) -> bytes:
        limit = self.random.choices([1, 100, 10_000, 200_000, 2_000_000], [10, 60, 25, 4, 1])[0]
        return self.random.randbytes(self.random.randrange(limit))

    def chunks(self, body: bytes, extension: str = "", trailers: str = "") -> bytes:
        cuts = sorted({0, len(body), *(self.random.randint(0, len(body)) for _ in range(self.random.randint(0, 4)))})
        size = self.one("{:x}", "{:X}", "{:06x}") + extension + "\r\n"
        pieces = (size.format(end - start).encode() + body[start:end] + b"\r\n" for start, end in pairwise(cuts))
        return b"".join(pieces) + f"0\r\n{trailers}\r\n".encode()

    def framed(self, side: str, may_chunk: bool) -> tuple[list[str], bytes]:
        """Returns the headers that frame a new body, and its bytes."""
        body = self.body()
        length, chunked = f"Content-Length: {len(body)}", "Transfer-Encoding: chunked"
        if self.odd != f"{side}framing":
            return ([chunked], self.chunks(body)) if may_chunk and self.chance(0.4) else ([length], body)
        return self.random.choice(
            [
                ([length, length], body),
                ([length, f"{length}1"], body),
                ([length.replace(" ", self.one(" 00", " +", " -", " 0x"))], body),
                ([f"{length}, {len(body)}"], body),
                ([chunked, self.one(length, chunked)], self.chunks(body)),
                ([chunked.replace("chunked", self.one("Chunked", "gzip, chunked"))], self.chunks(body)),
                (["Transfer-Encoding: identity", length], body),
                ([chunked], self.chunks(body, extension=self.one(";a", ";a=b", ';a="b c"', " "))),
                ([chunked, "Trailer: X-Sum"], self.chunks(body, trailers="X-Sum: 1\r\n")),
            ]
        )

    def request(self, method: str, host: str) -> tuple[str, bytes]:
        target, version = self.path(host) + self.query(), self.one(*["HTTP/1.1"] * 9, "HTTP/1.0")
        hosts = [self.one(*[host] * 5, host.upper(), f"{host}.", f"{host}:{self.random.randrange(1, 65536)}")]
        match self.odd:
            case "target":
                long = f"/{'a' * self.random.choice([4000, 20000, 70000])}"
                target = self.one(f"http://{hosts[0]}{target}", f"http://other.test{target}", "*", f"a{target}", long)
            case "version":
                version = self.one("HTTP/1.0", "HTTP/1.2", "HTTP/2.0", "http/1.1", " HTTP/1.1", "HTTP/1.1 ")
            case "end":
                # A client of HTTP/1.0 cannot tell that a body without a length is cut off.
                version = "HTTP/1.1"
            case "host":
                hosts = self.random.choice([[], [""], [host, host], ["[::1]"], [host + self.one(*VISIBLE) + "a"]])
        lines = [f"Host: {one}" for one in hosts] + self.headers("request-", REQUEST_HEADERS, PROXY_REQUEST_HEADERS)
        lines += self.random.choice([[], [], ["Connection: close"], ["Connection: keep-alive"]])
        body = b""
        if self.odd == "request-framing" or self.chance(0.9 if method.startswith("P") else 0.05):
            framing, body = self.framed("request-", may_chunk=version == "HTTP/1.1")
            lines += framing + ["Expect: 100-continue"] * self.chance(0.1)
        self.random.shuffle(lines)
        return "\r\n".join([f"{method} {target} {version}", *lines, "", ""]), body

    def response(self, method: str) -> tuple[str, bytes, bool, bool]:
        """The last results say whether the backend closes the connection, and whether the body is cut off.

        There are no interim responses, because nginx 1.22 takes them for final ones.
        """
        status = self.random.choice([200, self.random.choice(KNOWN_STATUSES)])
        version, reason = self.one(*["HTTP/1.1"] * 9, "HTTP/1.0"), f" {self.text(ALPHANUMERIC + ' ', 0)}"
        if self.odd == "status":
            status, reason = self.random.choice(STATUSES), self.one("", reason, f" {self.text(HIGH)}")
        lines = self.headers("response-", RESPONSE_HEADERS, PROXY_RESPONSE_HEADERS)
        framing, body = self.framed("response-", may_chunk=version == "HTTP/1.1")
        # A proxy that takes a body for longer than it is must not wait for the rest.
        closes = version == "HTTP/1.0" or self.odd in ("response-framing", "end") or self.chance(0.1)
        is_cut = self.odd == "end" and has_body(method, status) and len(body) > 0
        if is_cut:
            body = body[: self.random.randrange(len(body))]
        elif closes and self.odd != "response-framing" and self.chance(0.5):
            framing, body = [], self.body()
        lines += framing + ["Connection: close"] * closes
        self.random.shuffle(lines)
        head = "\r\n".join([f"{version} {status}{reason}", *lines, "", ""])
        return head, body if has_body(method, status) else b"", closes, is_cut

    def case(self) -> Case:
        parts = [f"{side}-{part}" for side in ("request", "response") for part in MESSAGE_PARTS.split()]
        self.odd = self.one(*PARTS.split(), "path", "path", *parts, "status", "end") * self.chance(0.5)
        method, host = self.one(*METHODS.split()), self.one(*HOSTS)
        if self.odd == "method":
            method = self.one("TRACE", "CONNECT", method.lower(), self.text(TOKEN), self.text(string.ascii_uppercase))
        head, body = self.request(method, host)
        # nginx resets the connection after some refusals, and TLS then loses the answer to a request that is still being sent.
        may_be_lost = self.odd != "" and len(head) + len(body) > TLS_RECORD
        is_https = host == SHOP and self.odd not in ("host", "target") and not may_be_lost and self.chance(0.1)
        return Case(head, body, *self.response(method), is_https=is_https)
