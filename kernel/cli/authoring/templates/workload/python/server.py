"""Serves `app.respond` through wasi:http. Import modules at the top of a file: the build includes only those."""

from componentize_py_types import Ok
from wit.exports.wasi import http_v0_2 as exports
from wit.imports.wasi.http_v0_2.types import Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam

from app import respond

# The most that one call may write.
CHUNK = 4096


@exports.incoming_handler.guest
class IncomingHandler(exports.IncomingHandler):
    def handle(self, request: IncomingRequest, response_out: ResponseOutparam) -> None:
        path = (request.path_with_query() or "/").partition("?")[0]
        print(type(request.method()).__name__.removeprefix("Method_").upper(), path, flush=True)
        status, text = respond(path)
        response = OutgoingResponse(Fields.from_list([("content-type", b"text/plain; charset=utf-8")]))
        response.set_status_code(status)
        body, content = response.body(), text.encode()
        ResponseOutparam.set(response_out, Ok(response))
        with body.write() as stream:
            for start in range(0, len(content), CHUNK):
                stream.blocking_write_and_flush(content[start : start + CHUNK])
        OutgoingBody.finish(body, None)
