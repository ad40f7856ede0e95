"""Encodes a function call on the host, executes it in the runner, and decodes its outcome on the host.

Only the host names a function. The runner's reply is a value of that function's return type, or one of `_ERRORS`.
"""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable, Sequence
from importlib import import_module
from typing import Any, TypeVar, cast, get_type_hints

from rashomon.common.errors import (
    BadInput,
    MissingAbility,
    OperationFailed,
    RashomonError,
    RunFailed,
    UnexpectedVerdict,
)
from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.runner.codec import Codec, MalformedData

_EXPECTED_ERRORS = (
    BadInput,
    MissingAbility,
    RunFailed,
    RashomonError,
    OperationFailed,
    UnexpectedVerdict,
    ClusterError,
    NetworkError,
    OSError,
    KeyboardInterrupt,
    SystemExit,
)
_BUGS = (
    ArithmeticError,
    AssertionError,
    AttributeError,
    ImportError,
    IndexError,
    KeyError,
    LookupError,
    MemoryError,
    NameError,
    RuntimeError,
    TypeError,
    ValueError,
    Exception,
    BaseException,
)
_ERRORS: dict[str, type[BaseException]] = {error.__name__: error for error in (*_EXPECTED_ERRORS, *_BUGS)}
"""The exceptions that a call can raise on the host. Any other exception arrives as its nearest base class in this table."""
_Value = TypeVar("_Value")


def encode_call(function: Callable[..., object], arguments: Sequence[object]) -> bytes:
    """Encode a call as two lines: `module:function`, and the arguments."""
    module = sys.modules[function.__module__].__spec__  # under `python -m`, only the spec has the importable name
    assert module is not None
    return f"{module.name}:{function.__name__}\n".encode() + _arguments_codec(function).encode(arguments)


def execute_call(call: bytes) -> bytes:
    """Execute an encoded call, and return its encoded outcome. Only the runner does this."""
    target, _, encoded_arguments = call.partition(b"\n")
    module, _, name = target.decode().partition(":")
    try:
        function = getattr(import_module(module), name)
        arguments = _arguments_codec(function).decode(encoded_arguments)
        result = function(*arguments)
        return Codec(_result_type(function)).encode({"result": result})
    except BaseException as error:
        return Codec().encode(_describe_error(error))


def decode_outcome(function: Callable[..., _Value], outcome: bytes) -> _Value:
    """Return the result of a call of `function`. Raises the call's exception, or `MalformedData`."""
    result_type = _result_type(function)
    match Codec(result_type).decode(outcome):
        case {"result": result} if isinstance(result, result_type):
            return cast(_Value, result)
        case {"error": str(name), "arguments": list(arguments), "traceback": str(trace)} if name in _ERRORS:
            try:
                error = _ERRORS[name](*arguments)
            except (TypeError, ValueError):
                raise MalformedData(f"wrong arguments for {name}") from None
            if trace:
                error.add_note(f"In the runner container:\n{trace}")
            raise error
    raise MalformedData("neither the function's result nor a known exception")


def _arguments_codec(function: Callable[..., object]) -> Codec:
    return Codec(*get_type_hints(function).values())


def _result_type(function: Callable[..., object]) -> Any:
    return get_type_hints(function)["return"]


def _describe_error(error: BaseException) -> dict[str, object]:
    known_class = next(base for base in type(error).__mro__ if base in _ERRORS.values())
    arguments: list[object]
    if isinstance(error, OSError) and error.errno is not None:
        arguments = [error.errno, error.strerror, error.filename]
    elif type(error) is known_class:
        arguments = list(error.args)
    else:
        arguments = [str(error)]
    trace = "".join(traceback.format_exception(error)) if known_class in _BUGS else ""
    return {"error": known_class.__name__, "arguments": arguments, "traceback": trace}
