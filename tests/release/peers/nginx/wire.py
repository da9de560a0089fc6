"""The two ends of an exchange: a client that sends given bytes, and a backend that records requests."""

import socket
import ssl
import threading
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from io import BufferedReader
from pathlib import Path

# Only a proxy that hangs needs this long, in seconds.
TIMEOUT = 30


@dataclass
class Message:
    """Text has one character for each byte."""

    start: str = ""
    # The values of each name, which is in lower case.
    headers: dict[str, list[str]] = field(default_factory=dict)
    trailers: dict[str, list[str]] = field(default_factory=dict)
    body: bytes = b""
    is_complete: bool = False


@dataclass
class Case:
    """A request, and the response that the backend gives to whatever arrives."""

    request_head: str
    request_body: bytes
    response_head: str
    response_body: bytes
    backend_closes: bool
    # The backend sends less of the body than its head announces.
    is_cut: bool = False
    is_https: bool = False


@dataclass
class Outcome:
    response: Message
    # The statuses of the responses before the final one.
    interim: list[str]
    # The Service that has got the request, if one has.
    service: str
    request: Message

    @property
    def status(self) -> str:
        return self.response.start[9:12] or "none"


def read_line(stream: BufferedReader) -> str:
    line = stream.readline()
    if not line.endswith(b"\n"):
        raise EOFError
    return line.decode("latin-1").rstrip("\r\n")


def read_exactly(stream: BufferedReader, size: int) -> bytes:
    data = stream.read(size)
    if len(data) < size:
        raise EOFError
    return data


def read_fields(stream: BufferedReader) -> dict[str, list[str]]:
    fields: dict[str, list[str]] = {}
    while line := read_line(stream):
        name, _, value = line.partition(":")
        fields.setdefault(name.lower(), []).append(value.strip(" \t"))
    return fields


def read_message(stream: BufferedReader, method: str | None = None) -> Message:
    """Reads the response to a request with this method, or else a request (RFC 9112, 6.3)."""
    message = Message()
    with suppress(EOFError, ConnectionError, ValueError, ssl.SSLError, TimeoutError):
        message.start = read_line(stream)
        message.headers = read_fields(stream)
        if method and not has_body(method, int(message.start[9:12])):
            pass
        elif "transfer-encoding" in message.headers:
            chunks = []
            while size := int(read_line(stream).partition(";")[0], 16):
                chunks.append(read_exactly(stream, size + 2)[:-2])
            message.body, message.trailers = b"".join(chunks), read_fields(stream)
        elif "content-length" in message.headers:
            message.body = read_exactly(stream, int(message.headers["content-length"][0]))
        elif method:
            message.body = stream.read()
        message.is_complete = True
    return message


def has_body(method: str, status: int) -> bool:
    return method != "HEAD" and status >= 200 and status not in (204, 304)


class Ends:
    """Makes one exchange at a time, so that the backend knows which case a request belongs to."""

    def __init__(
        self, stack: ExitStack, address: str, ports: dict[str, int], server_name: str, certificate: Path
    ) -> None:
        self.case = Case("", b"", "", b"", backend_closes=True)
        self.seen = "", Message()
        self.server_name = server_name
        # A proxy that still has its fallback certificate fails the handshake, and so is not taken for ready.
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.load_verify_locations(certificate)
        for service, port in ports.items():
            listener = stack.enter_context(socket.create_server((address, port)))
            stack.callback(listener.shutdown, socket.SHUT_RDWR)
            threading.Thread(target=self.accept, args=(listener, service), daemon=True).start()

    def accept(self, listener: socket.socket, service: str) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(listener.accept()[0], service), daemon=True).start()

    def serve(self, connection: socket.socket, service: str) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(OSError), connection, connection.makefile("rb") as stream:
            while (request := read_message(stream)).is_complete:
                case, self.seen = self.case, (service, request)
                connection.sendall(case.response_head.encode("latin-1") + case.response_body)
                if case.backend_closes:
                    return

    def exchange(self, case: Case, ports: tuple[int, int]) -> Outcome:
        """`ports` are a proxy's for HTTP and HTTPS."""
        self.case, self.seen = case, ("", Message())
        method, interim = case.request_head.split()[0], []
        connection = socket.create_connection(("127.0.0.1", ports[case.is_https]), TIMEOUT)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if case.is_https:
            connection = self.tls.wrap_socket(connection, server_hostname=self.server_name)
        with connection, connection.makefile("rb") as stream:
            # Whether an early answer interrupts the sending is a matter of timing.
            with suppress(OSError):
                connection.sendall(case.request_head.encode("latin-1") + case.request_body)
            while (response := read_message(stream, method)).start[9:10] == "1":
                interim.append(response.start[9:12])
        return Outcome(response, interim, *self.seen)
