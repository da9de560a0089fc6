"""Lines for `sampan plugin logs`, and the report of exceptions."""

import functools
import inspect
import traceback
from collections.abc import Callable
from typing import TypeVar

from componentize_py_types import Err
from wit.imports.sampan.controller_v0_2 import logging

T = TypeVar("T")


def debug(message: str) -> None:
    logging.log(logging.Level.DEBUG, message)


def info(message: str) -> None:
    logging.log(logging.Level.INFO, message)


def warn(message: str) -> None:
    logging.log(logging.Level.WARN, message)


def error(message: str) -> None:
    logging.log(logging.Level.ERROR, message)


def exceptions(exported: type[T]) -> type[T]:
    """Makes the methods of a class log their exceptions. The server reports that line as the cause of the failure."""
    for name, method in inspect.getmembers(exported, inspect.isfunction):
        if not name.startswith("_"):
            setattr(exported, name, _logging(method))
    return exported


def _logging(method: Callable[..., T]) -> Callable[..., T]:
    @functools.wraps(method)
    def call(*arguments: object) -> T:
        try:
            return method(*arguments)
        except Err:
            raise
        except Exception as exception:
            # `traceback.format_exc` would open the source files.
            frames = list(traceback.walk_tb(exception.__traceback__))[1:]
            places = [f"{frame.f_code.co_filename.rpartition('/')[2]}:{line}" for frame, line in reversed(frames)]
            error(f"{type(exception).__name__}: {exception} (at {', '.join(places)})")
            raise

    return call
