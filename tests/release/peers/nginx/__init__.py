"""Compares what a client and a backend get through Sampan and through nginx with the settings of ingress-nginx."""

import os
import re
import shutil
import zlib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from urllib.parse import unquote

from peers.nginx import proxies
from peers.nginx.grammar import Generator
from peers.nginx.wire import Case, Ends, Message, Outcome
from peers.trial import Differences, Options, Processes

COUNT = 6000


def compare(processes: Processes, options: Options) -> int:
    """Returns the number of differences without a reason."""
    program = shutil.which("nginx", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
    if not program or os.geteuid() != 0:
        print("SKIPPED peers: needs nginx, which .ci/packages installs, and root for a network namespace")
        return 0
    proxies.isolate(processes.stack)
    proxies.make_certificate(processes.directory)
    ends = Ends(processes.stack, proxies.BACKEND, proxies.SERVICES, proxies.SHOP, processes.directory / "tls.crt")
    proxies.start_nginx(processes, Path(program))
    proxies.start_sampan(processes, options)
    for name, ports in (("nginx", proxies.NGINX), ("Sampan's proxy", proxies.SAMPAN)):
        while not serves_all_rules(ends, ports):
            processes.pause(name)
    differences, generator = Differences("nginx", options), Generator(options.seed)
    count, forwarded, equal = options.count or COUNT, 0, 0
    for _ in range(count):
        case = generator.case()
        ours, theirs = ends.exchange(case, proxies.SAMPAN), ends.exchange(case, proxies.NGINX)
        found = list(compared(ours, theirs))
        forwarded += bool(theirs.service)
        equal += not found
        for kind, difference in found:
            heads = f"\n    > {shown(case.request_head)}\n    < {shown(case.response_head)}"
            differences.add(kind, f"{difference}{' (HTTPS)' * case.is_https}{' (cut off)' * case.is_cut}{heads}")
    return differences.finish(
        f"nginx forwards {forwarded} of {count} requests. Equal exchanges: {100 * equal / count:.2f} %."
    )


def serves_all_rules(ends: Ends, ports: tuple[int, int]) -> bool:
    def is_served(rule: proxies.Rule) -> bool:
        request = f"GET {rule.path.partition('(')[0]} HTTP/1.1\r\nHost: {rule.host.replace('*', 'a')}\r\n\r\n"
        case = Case(request, b"", "HTTP/1.1 204 \r\n\r\n", b"", False, is_https=rule.host == proxies.SHOP)
        return ends.exchange(case, ports).service == rule.service

    with suppress(OSError):
        return all(map(is_served, proxies.RULES))
    return False


def shown(text: str) -> str:
    """Returns one short line of ASCII, in which ` | ` stands for the end of a line."""
    text = re.sub(r"(.)\1{99,}", lambda run: f"<{len(run[0])} bytes>", text)
    return text.removesuffix("\r\n\r\n").replace("\r\n", " | ").encode("unicode_escape").decode()


def compared(ours: Outcome, theirs: Outcome) -> Iterator[tuple[str, str]]:
    """Yields the kind and the text of each difference."""
    own, other = (f"{one.status} from {one.service or 'the proxy'}" for one in (ours, theirs))
    if own != other:
        yield "answer", f"Sampan: {own}, nginx: {other}"
    elif ours.service:
        # No backend answers 502, so that is a proxy's own page.
        views = [("request", request_parts)] + [("response", response_parts)] * (ours.status != "502")
        for kind, parts in views:
            our_parts, their_parts = parts(ours), parts(theirs)
            for name in sorted(our_parts | their_parts):
                own, other = (one.get(name, "none") for one in (our_parts, their_parts))
                if own != other:
                    yield kind, f"{shown(name)} of the {kind}: Sampan: {shown(own)}, nginx: {shown(other)}"


def message_parts(message: Message) -> dict[str, str]:
    """Leaves out the case of names and the order of different names, to which HTTP gives no meaning."""
    parts = {f"header {name}": f"[{']['.join(values)}]" for name, values in message.headers.items()}
    parts |= {f"trailer {name}": f"[{']['.join(values)}]" for name, values in message.trailers.items()}
    parts["body"] = f"{len(message.body)} bytes ({zlib.crc32(message.body):08x})" if message.is_complete else "cut off"
    return parts


def request_parts(outcome: Outcome) -> dict[str, str]:
    parts = message_parts(outcome.request) | {"line": outcome.request.start}
    # The proxies spell a rewritten path differently, which must not hide that they mean different paths.
    parts["decoded line"] = re.sub("/+", "/", unquote(outcome.request.start, "latin-1"))
    if re.fullmatch(r"\[[0-9a-f]{32}\]", parts.get("header x-request-id", "")):
        parts["header x-request-id"] = "random"
    return parts


def response_parts(outcome: Outcome) -> dict[str, str]:
    parts = message_parts(outcome.response) | {"interim": " ".join(outcome.interim) or "none"}
    # Each proxy has its own clock, and its own way to keep the client's connection.
    for name in ("date", "connection", "transfer-encoding"):
        parts.pop(f"header {name}", None)
    # ingress-nginx removes this header with a module that Debian's nginx lacks.
    if parts.get("header server") == "[nginx]":
        del parts["header server"]
    return parts
