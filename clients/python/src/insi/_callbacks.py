"""The user's functions: their form, their end, and their errors."""

import concurrent.futures
import inspect
import os
import traceback
from collections.abc import Callable
from typing import Any

from ._net.runtime import Runtime

EXITS = (SystemExit, KeyboardInterrupt)
"""These end a background task. Any other exception of the user's code fails only that call."""

_MAX_ERROR_BYTES = 1024
_LIBRARY = os.path.dirname(__file__) + os.sep


def check_callback(name: str, function: Callable[..., object], *parameters: str) -> None:
    """Refuses a function that could never do its work, before it costs any job an attempt."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name} must not be a generator function: calling it runs nothing")
    if not callable(function):
        raise TypeError(f"{name} is not a callable: {function!r}")
    try:
        signature = inspect.signature(function, follow_wrapped=False)
    except (TypeError, ValueError):  # some built-in functions and mocks have none
        return
    try:
        signature.bind(*parameters)
    except TypeError as error:
        raise TypeError(f"cannot call {name}({', '.join(parameters)}): {error}") from None


async def run_callback(runtime: Runtime, function: Callable[..., object], *arguments: Any) -> Any:
    """The function's result, once it has done its work, which may be after it has returned."""
    result, last = function(*arguments), None
    while result is not last:  # awaiting a client gives that client
        last = result
        if isinstance(result, concurrent.futures.Future):
            result = await runtime.offload(result.result)
        elif inspect.isawaitable(result):
            result = await runtime.resolve(result)
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the function has returned a generator, whose code has not run")
    return result


def describe_error(error: str | BaseException) -> str:
    """What a job keeps: the exception's own line, and the innermost frames that fit."""
    frames = []
    if isinstance(error, BaseException):
        frames = traceback.extract_tb(error.__traceback__)[:]
        error = "".join(traceback.format_exception_only(error)).strip()
    line, stack = error.encode(errors="replace")[:_MAX_ERROR_BYTES], b""
    for frame in reversed(frames):
        if not frame.filename.startswith(_LIBRARY):
            place = f'\n  File "{frame.filename}", line {frame.lineno}, in {frame.name}'
            text = (place + f"\n    {frame.line}"[:120].rstrip()).encode(errors="replace")
            if len(line) + len(text) + len(stack) > _MAX_ERROR_BYTES:
                break
            stack = text + stack
    return (line + stack).decode(errors="ignore")
