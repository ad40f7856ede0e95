"""Loads a user's own model, and guards against bugs in it.

If the model raises an exception or returns a malformed result, that is reported as an error in the model, not as a
verdict.
"""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.isolation import MODEL_NAMES
from rashomon.checking.checkers.limits import Budget, out_of_memory
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import show
from rashomon.common.errors import BadInput
from rashomon.node.registry import UnknownName, unknown_name

AT_LEAST_ONCE_LIMIT = (
    "At-least-once delivery can be checked only in Rashomon's own runs, whose description has `delivery: at-least-once`"
)
_MODEL_EXCEPTIONS = (Exception, SystemExit)
"""The exceptions that are caught from a user's model. `SystemExit` is included because the model may call `sys.exit`."""
_UNHASHABLE = "which is not hashable; use tuples and frozensets instead of lists, dicts and sets"


class ModelError(BadInput):
    """A user's model violated the `Model` interface. The message names the model, the problem and the operation."""


def model_by_name(name: str, initial: Any = None) -> Model:
    """Create a model from a registered name, from `package.module:Class`, or from `file.py:Class`.

    Modules are also looked up in the working directory. `initial` is the initial value, for models that accept one.
    Raises `BadInput` if the model does not exist or does not accept `initial`.
    """
    if name not in MODELS and name.lower().replace("_", "-") in ("at-least-once", "total-queue"):
        raise BadInput(f"there is no model {name}. {AT_LEAST_ONCE_LIMIT}")
    if ":" not in name and name not in MODELS:
        unknown = unknown_name("model", name, [*MODELS, *MODEL_NAMES])
        raise BadInput(f"{unknown}; specify your own model as package.module:Class or file.py:Class")
    name = _make_importable(name)
    model_class: Any
    try:
        model_class = MODELS[name]
    except UnknownName as error:
        raise BadInput(str(error)) from error
    except _MODEL_EXCEPTIONS as error:  # importing runs the user's code
        raise BadInput(f"cannot import model {name!r} ({type(error).__name__}: {error})") from error
    return model_from_class(model_class, name, initial)


def model_from_class(model_class: object, name: str, initial: Any = None) -> Model:
    """Instantiate a model class. `name` is used in error messages.

    Raises `BadInput` if the class is not a `Model`, or if its constructor fails.
    """
    if not (isinstance(model_class, type) and issubclass(model_class, Model)):
        raise BadInput(f"{name} is not a model: derive the class from rashomon.checking.checkers.models.model.Model")
    make: Callable[..., Model] = model_class
    try:
        return make() if initial is None else make(initial)
    except _MODEL_EXCEPTIONS as error:
        problem = "cannot be created without arguments" if initial is None else "takes no initial value"
        if initial is not None and isinstance(error, ValueError):
            problem = "rejects the initial value"
        raise BadInput(f"the model {name} {problem} ({_error_text(error)})") from error


def _make_importable(name: str) -> str:
    """Turn `directory/file.py:Class` into `file:Class`, and extend `sys.path` so that this and child processes can
    import it.
    """
    location, _, class_name = name.rpartition(":")
    if not location.endswith(".py"):
        _add_to_path(Path.cwd())
        return name
    file = Path(location).resolve()
    if not file.is_file():
        raise BadInput(f"{location}: no such file; specify your model as file.py:Class or package.module:Class")
    _add_to_path(file.parent)
    spec = importlib.util.find_spec(file.stem) if file.stem.isidentifier() else None
    if spec is None or spec.origin is None or Path(spec.origin).resolve() != file:
        raise BadInput(
            f"{location}: {file.stem!r} is not a valid module name, or another module has that name; rename the file"
        )
    return f"{file.stem}:{class_name}"


def _add_to_path(directory: Path) -> None:
    """Add the directory to the end of `sys.path`, so that a file such as `queue.py` does not shadow a standard module."""
    if str(directory) not in sys.path:
        sys.path.append(str(directory))


def guard_model(model: Model) -> Model:
    """Wrap a user's model in a `GuardedModel`. Built-in and already guarded models are returned unchanged."""
    is_builtin = type(model).__module__.startswith(f"{__package__}.")
    return model if is_builtin or isinstance(model, GuardedModel) else GuardedModel(model)


def limit_guarded_model(model: Model, budget: Budget) -> Model:
    """Make a guarded model check the budget after each step, since a user's `step` may be slow. Other models are
    unchanged.
    """
    return GuardedModel(model.model, budget) if isinstance(model, GuardedModel) else model


class GuardedModel(Model):
    """Wraps a user's model and validates everything that it returns.

    Raises `ModelError` if the model violates the `Model` interface. If a budget is given, raises `Stopped` after the
    step that exceeds it.
    """

    name = "guarded"
    functions = {}

    def __init__(self, model: Model, budget: Budget | None = None) -> None:
        self.model = model
        self._budget = budget
        self.name = getattr(model, "name", type(model).__qualname__)  # type: ignore[misc]

    def initial(self) -> State:
        try:
            state = self.model.initial()
        except _MODEL_EXCEPTIONS as error:
            raise self._broken(f"initial() raised {_error_text(error)}") from error
        if not _is_hashable(state):
            raise self._broken(f"initial() returned the state {state!r:.80}, {_UNHASHABLE}")
        return state

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        try:
            outcome = self.model.step(state, operation)
        except MemoryError as error:
            if self._budget is None:
                raise
            raise out_of_memory(self._budget.limits) from error
        except _MODEL_EXCEPTIONS as error:
            raise self._broken(f"{_describe_step(operation, state)} raised {_error_text(error)}") from error
        if self._budget is not None:
            self._budget.check()
        if isinstance(outcome, str):
            return outcome
        if not isinstance(outcome, list | tuple | set | frozenset) or not outcome:
            raise self._broken(
                f"{_describe_step(operation, state)} returned {outcome!r:.80}; "
                "it must return a non-empty list of states, or a string that says why the operation is impossible"
            )
        for after in outcome:
            if not _is_hashable(after):
                raise self._broken(
                    f"{_describe_step(operation, state)} returned the state {after!r:.80}, {_UNHASHABLE}"
                )
        return list(outcome)

    def pure(self, operation: HistoryOperation) -> bool:
        try:
            return bool(self.model.pure(operation))
        except _MODEL_EXCEPTIONS as error:
            raise self._broken(f"pure() for {_describe(operation)} raised {_error_text(error)}") from error

    def partition(self, operation: HistoryOperation) -> str:
        try:
            key = self.model.partition(operation)
        except _MODEL_EXCEPTIONS as error:
            raise self._broken(f"partition() for {_describe(operation)} raised {_error_text(error)}") from error
        if not isinstance(key, str):
            raise self._broken(f"partition() for {_describe(operation)} returned {key!r:.80}, which is not a string")
        return key

    def problem(self, operation: HistoryOperation) -> str | None:
        try:
            return self.model.problem(operation)
        except _MODEL_EXCEPTIONS as error:
            raise self._broken(f"problem() for {_describe(operation)} raised {_error_text(error)}") from error

    def _broken(self, problem: str) -> ModelError:
        return ModelError(f"the model {self.name} has a bug: {problem}")


def _is_hashable(state: object) -> bool:
    try:
        hash(state)
    except TypeError:
        return False
    return True


def _describe_step(operation: HistoryOperation, state: State) -> str:
    return f"step() for {_describe(operation)} in the state {state!r:.80}"


def _error_text(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}" if str(error) else type(error).__name__


def _describe(operation: HistoryOperation) -> str:
    result = f" = {show(operation.result)}" if operation.type == "ok" else ""
    return f"{operation.f}({show(operation.value)}){result} (event {operation.index})"
