"""Counts the visits of each path in PostgreSQL, with pg8000 over wasi:sockets."""

import encodings.idna  # noqa: F401 (`socket` loads it late, and the build includes only what is imported)
import os
import sys

import no_ssl  # noqa: F401 (before pg8000)
from pg8000.native import Connection, Error

COUNT = """insert into visits values (:path, 1)
           on conflict (path) do update set count = visits.count + 1 returning count"""

# The connection of this instance, between its requests.
idle: list[Connection] = []


def respond(path: str) -> tuple[int, str]:
    try:
        return 200, f"{count(path)}\n"
    except (Error, OSError) as error:
        print(error, file=sys.stderr, flush=True)
        return 503, "the database is unavailable\n"


def count(path: str) -> int:
    """A failure drops the connection, so that the next request reaches the current primary. The statement is not
    repeated, since it may have been committed."""
    connection = idle.pop() if idle else connect()
    [[visits]] = connection.run(COUNT, path=path)
    idle.append(connection)
    return int(visits)


def connect() -> Connection:
    """Reads the variables only now: the top of a module runs during the build."""
    return Connection(
        os.environ["PGUSER"],
        host=os.environ["PGHOST"],
        database=os.environ["PGDATABASE"],
        password=os.environ["PGPASSWORD"],
        ssl_context=False,
    )
