"""The clients. They run with the image's Python and libpq, in a pod's namespaces."""

import itertools
import sys
import time
from typing import NoReturn

import psycopg2  # type: ignore[import-untyped]

# The settings that the guide recommends.
TIMEOUTS = "connect_timeout=2 tcp_user_timeout=5000 keepalives_idle=2 keepalives_interval=1"


def write(name: str) -> NoReturn:
    """Inserts up to 20 rows a second, and prints each with its time once it is acknowledged."""
    rows = (f"{name}-{number}" for number in itertools.count())
    while True:
        try:
            connection = psycopg2.connect(TIMEOUTS)
            connection.autocommit = True
            for row in rows:
                connection.cursor().execute("insert into rows values (%s)", [row])
                print(row, time.monotonic(), flush=True)
                time.sleep(0.05)
        except psycopg2.Error as error:
            print(time.strftime("%T"), name, *str(error).split(), file=sys.stderr, flush=True)
            time.sleep(0.2)


def idle() -> None:
    """Uses a connection that has no timeouts when the input ends, as a pool does."""
    connection = psycopg2.connect("")
    print("connected", flush=True)
    sys.stdin.read()
    try:
        connection.cursor().execute("select")
    except psycopg2.OperationalError:
        print("closed")


if __name__ == "__main__":
    write(sys.argv[2]) if sys.argv[1] == "write" else idle()
