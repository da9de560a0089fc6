"""Runs a command of kubectl that does not end by itself."""
import contextlib
import os
import subprocess


@contextlib.contextmanager
def running(*args):
    """Yields the command's standard output, and kills the command afterwards."""
    with subprocess.Popen([os.environ["KUBECTL"], *args], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout
        finally:
            process.kill()
