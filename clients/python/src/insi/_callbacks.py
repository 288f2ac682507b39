"""The user's functions: their form and their end."""

import concurrent.futures
import inspect
import sys
from collections.abc import Callable
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from ._net.runtime import Runtime

EXITS = (SystemExit, KeyboardInterrupt)
"""These end a background task. Any other exception of the user's code fails only that call."""

_AS_TEXT: dict[str, Any] = {}  # an annotation may name what only a type checker imports
if sys.version_info >= (3, 14):
    from annotationlib import Format

    _AS_TEXT["annotation_format"] = Format.STRING


def check_callback(name: str, function: Callable[..., object], *parameters: str) -> None:
    """Refuses a function that could never do its work, before it costs any job an attempt."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name} must not be a generator function: calling it runs nothing")
    if not callable(function):
        raise TypeError(f"{name} is not a callable: {function!r}")
    try:
        signature = inspect.signature(function, follow_wrapped=False, **_AS_TEXT)
    except (TypeError, ValueError):  # some built-in functions and mocks have none
        return
    try:
        signature.bind(*parameters)
    except TypeError as error:
        raise TypeError(f"cannot call {name}({', '.join(parameters)}): {error}") from None


async def run_callback(runtime: Runtime, function: Callable[..., object], *arguments: Any) -> Any:
    """The function's result, once it has done its work, which may be after it has returned."""
    result, last = function(*arguments), None
    while result is not None and result is not last:  # awaiting a client gives that client
        last = result
        if isinstance(result, concurrent.futures.Future):
            result = await runtime.offload(result.result)
        elif inspect.isawaitable(result):
            result = await runtime.resolve(result)
        elif _is_lazy(result):
            kind = type(result).__name__
            raise TypeError(f"the function has returned a lazy {kind}, whose code has not run")
    return result


def _is_lazy(result: object) -> bool:
    """Other iterators pass: a database's cursor is one, but its statement has run."""
    return (
        isinstance(result, GeneratorType | AsyncGeneratorType | map | filter | zip | enumerate)
        or type(result).__module__ == "itertools"
    )
