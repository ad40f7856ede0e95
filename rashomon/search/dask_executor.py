"""A `concurrent.futures.Executor` that executes calls on the workers of a Dask cluster.

    with DaskExecutor("tcp://scheduler:8786") as executor:
        future = executor.submit(function, argument)

    DaskExecutor --- batches of calls --- scheduler --- worker: execute_batch --- LocalExecutor --- processes on that machine

Each task costs the scheduler several milliseconds, so calls are sent in batches that take about half a second to
execute. A worker executes them just as this machine would: in separate processes, with the same time limits. Any user
modules that this process has imported are sent along. If a worker dies, Dask reassigns its batches to another worker.

A long call, such as a run on a real cluster, is a separate task. Its reports and the requests to stop it pass through the
scheduler.

A search in a real system runs one whole cluster on each thread of a worker. Its description needs `run` or `start`, and
all machines need network namespaces. Environment variables are not sent. Checksums cover the description, its client, its
programs and their libraries, so all machines should use one image.
"""

from __future__ import annotations

import hashlib
import logging
import multiprocessing.process
import os
import pickle
import queue
import shlex
import shutil
import site
import sys
import sysconfig
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import takewhile
from pathlib import Path
from typing import Any, NamedTuple, ParamSpec, TypeVar, cast

from pebble import ProcessExpired

from rashomon.common.errors import BadInput, RashomonError
from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.harness.dask_variables import without_variables_of_dask
from rashomon.harness.sources import files_of_system, hash_command
from rashomon.harness.spec.run import RunSpec
from rashomon.search.executor import (
    POLL_SECONDS,
    Caller,
    LocalExecutor,
    RemoteCallFailed,
    RemoteExecutor,
    WorkersLost,
    describe_error,
    is_call_timeout,
)
from rashomon.search.worker_processes import WorkerProcesses

CONNECT_SECONDS = 10.0
WORKER_SECONDS = 60.0  # how long to wait for the first worker: some clusters start workers only when they are needed
CANCEL_SECONDS = 30.0  # how long a cancelled call may take to stop its cluster and return its files
BATCH_SECONDS = 0.5
MAX_BATCH = 50  # calls
GATHER_SECONDS = 0.005  # how long a batch waits for more calls
IDLE_SECONDS = 60.0  # After this idle time a worker stops its processes, in case the submitting machine has gone away.
_CLUSTER_LOST = "the Dask cluster was lost"

P = ParamSpec("P")
T = TypeVar("T")
Call = bytes
"""A pickled function with its arguments. It is unpickled only in a process that can import the user's modules."""
Results = list[tuple[Any, BaseException | None]]


def _needed_files(spec: RunSpec) -> list[str]:
    """Return the command line of a run's program, or the files of its system description."""
    if spec.cluster_kind.runs_servers:
        return [str(path) for path in files_of_system(Path(spec.system.name))]
    return spec.system.command


class DaskExecutor(RemoteExecutor):
    """Executes calls on a running Dask cluster. Unfinished calls are abandoned at the end of the `with` block.

    A future raises `WorkersLost` if the connection to the cluster is lost, and `RemoteCallFailed` if the call raised an
    exception other than a `RashomonError`. Other errors are the same as for `LocalExecutor`.
    """

    timeout_seconds = 60.0

    def __init__(self, address: str) -> None:
        """Connect to the scheduler at `address` (`tcp://host:8786`).

        Raises `BadInput` if the scheduler does not respond, if no worker joins in time, or if a worker has a different
        version of Rashomon.
        """
        try:
            from distributed import Client
        except ImportError:
            raise BadInput("the package `distributed` is missing: pip install distributed") from None
        for name in ("distributed", "distributed.client"):  # they would print tracebacks when the connection is lost
            logging.getLogger(name).setLevel(logging.CRITICAL)
        try:
            self._client = Client(address, timeout=CONNECT_SECONDS, set_as_default=False)
        except (OSError, ValueError) as error:
            raise BadInput(f"no Dask scheduler responds at {address}: start one with `dask scheduler`") from error
        try:
            self._client.wait_for_workers(1, timeout=WORKER_SECONDS)
            digests = self._client.run(code_digest, on_error="return")
        except TimeoutError as error:
            self._client.close()
            raise BadInput(f"{address} has no workers: start some with `dask worker {address}`") from error
        if mismatched := [worker for worker, digest in digests.items() if digest != code_digest()]:
            self._client.close()
            raise BadInput(
                f"the Dask worker {mismatched[0]} has another version of Rashomon, or none: install the same one on all "
                "machines"
            )
        self._batches = self._client.get_executor(pure=False)
        self._token = uuid.uuid4().hex
        self._calls: queue.SimpleQueue[tuple[Call, Future[Any]] | None] = queue.SimpleQueue()
        self._seconds_per_call = BATCH_SECONDS
        self._jobs = 1
        self._jobs_known_until = 0.0
        self._addresses: set[str] = set()
        self._reports_by_call: dict[str, queue.SimpleQueue[bytes]] = {}
        self._client.subscribe_topic(self._token, self._receive_report)
        self._sender = threading.Thread(target=self._send_batches, daemon=True)
        self._sender.start()

    @property
    def jobs(self) -> int:
        self._update_workers()
        return self._jobs

    def _update_workers(self) -> None:
        if time.monotonic() > self._jobs_known_until:  # the value is cached, because querying the scheduler is slow
            threads: dict[str, int] = self._query_cluster(self._client.nthreads, {})
            self._jobs = max(1, sum(threads.values()))
            self._addresses = set(threads)
            self._jobs_known_until = time.monotonic() + 1

    @property
    def calls_ahead(self) -> int:
        return 2 * self.jobs * self._batch_size

    def check_programs(self, specs: Iterable[RunSpec]) -> None:
        """See `RemoteExecutor.check_programs`. Programs are not sent along, because they may need any other files."""
        for command in map(list, {tuple(files) for spec in specs if (files := _needed_files(spec))}):
            expected = hash_command(command)
            query = partial(self._client.run, hash_command, command, on_error="return")
            for worker, digest in self._query_cluster(query, dict[str, object]()).items():
                if digest != expected:
                    raise BadInput(
                        f"the Dask worker {worker} has another version of {shlex.join(command)}, or none: copy the "
                        "program to the same path on all machines"
                    )

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        future: Future[T] = Future()
        self._calls.put((pickle.dumps((fn, args, kwargs)), future))
        return future

    def call(self, function: Callable[[Caller], T], caller: Caller, worker: str | None = None) -> T:
        name = uuid.uuid4().hex
        session = ExecutorSession(self._token, code_digest(), self.timeout_seconds, _imported_from_user())
        task = pickle.dumps(_Task(execute_long_call, (session, name, pickle.dumps(function))))
        self._reports_by_call[name] = queue.SimpleQueue()
        submit = self._client.get_executor(pure=False, workers=worker).submit
        if (future := self._query_cluster(partial(submit, pickle.loads, task), None)) is None:
            raise WorkersLost(_CLUSTER_LOST)
        try:
            received = self._follow_call(name, future, caller, worker)
        finally:
            future.cancel()
            del self._reports_by_call[name]
        if future.cancelled():
            raise WorkersLost(_CLUSTER_LOST)
        if (error := future.exception()) is not None:
            raise _batch_error(error)
        value, failure, reports = future.result()
        for report in reports:
            if report not in received:  # the result has overtaken it
                caller.report(pickle.loads(report))
        if failure is not None:
            raise failure
        return cast(T, value)

    def call_everywhere(self, function: Callable[[Caller], object], caller: Caller) -> None:
        def call_on(worker: str) -> None:
            with suppress(WorkersLost):  # the worker has left
                self.call(function, caller, worker)

        self._update_workers()
        with ThreadPoolExecutor(self._jobs) as pool:
            list(pool.map(call_on, sorted(self._addresses)))

    def _follow_call(self, name: str, future: Future[Any], caller: Caller, worker: str | None) -> set[bytes]:
        """Pass on reports and requests to stop until a long call ends. Return the reports."""
        from distributed import Event

        received: set[bytes] = set()
        sent: set[str] = set()
        last_with_worker = last_wanted = time.monotonic()
        while not future.done():
            with suppress(queue.Empty):
                received.add(report := self._reports_by_call[name].get(timeout=POLL_SECONDS))
                caller.report(pickle.loads(report))
            for request in caller.stop_requests() - sent:
                self._query_cluster(Event(f"{name} {request}", self._client).set, None)
                sent.add(request)
            self._update_workers()
            now = time.monotonic()
            if worker in self._addresses or (self._addresses and not worker):
                last_with_worker = now
            elif worker or sent or now > last_with_worker + WORKER_SECONDS:
                raise WorkersLost("the Dask cluster has no workers left")
            if not caller.cancel_checks.is_set():
                last_wanted = now
            elif now > last_wanted + CANCEL_SECONDS:
                raise WorkersLost("a Dask worker does not respond")
        return received

    def _receive_report(self, event: tuple[float, tuple[str, bytes]]) -> None:
        name, report = event[1]
        if reports := self._reports_by_call.get(name):
            reports.put(report)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._calls.put(None)
        self._sender.join()
        self._batches.shutdown(wait=not cancel_futures)  # with `wait=False`, Dask cancels the pending batches
        self._query_cluster(partial(self._client.run, end_processes, self._token, on_error="ignore"), None)
        self._client.close()

    def __exit__(self, *error: object) -> None:
        self.shutdown(cancel_futures=True)

    def _query_cluster(self, query: Callable[[], T], default: T) -> T:
        """Return the result of `query`, or `default` if the cluster is unreachable. The futures report the lost
        connection.
        """
        try:
            return query() if self._client.status == "running" else default
        except (OSError, RuntimeError):  # the connection was lost during the query
            return default

    @property
    def _batch_size(self) -> int:
        return max(1, min(MAX_BATCH, round(BATCH_SECONDS / self._seconds_per_call)))

    def _send_batches(self) -> None:
        """Collect submitted calls into batches and send them to the cluster, until `shutdown` is called."""
        modules: Mapping[str, bytes] | None = None
        while (call := self._calls.get()) is not None:
            batch = [call]
            until = time.monotonic() + GATHER_SECONDS
            while len(batch) < self._batch_size and (left := until - time.monotonic()) > 0:
                try:
                    call = self._calls.get(timeout=left)
                except queue.Empty:
                    break
                if call is None:
                    self._calls.put(None)
                    break
                batch.append(call)
            modules = _imported_from_user() if modules is None else modules
            session = ExecutorSession(self._token, code_digest(), self.timeout_seconds, modules)
            self._send(session, [call for call, _ in batch], [future for _, future in batch])

    def _send(self, session: ExecutorSession, calls: Sequence[Call], futures: Sequence[Future[Any]]) -> None:
        def on_done(done: Future[tuple[float, Results]]) -> None:
            if done.cancelled():
                results: Results = [(None, WorkersLost(_CLUSTER_LOST))] * len(futures)
            elif (error := done.exception()) is not None:
                results = [(None, _batch_error(error))] * len(futures)
            else:
                self._seconds_per_call, results = done.result()
            for future, (value, failure) in zip(futures, results, strict=True):
                if failure is None:
                    future.set_result(value)
                else:
                    future.set_exception(failure)

        # The scheduler imports everything that a task refers to, but may not have Rashomon installed. The task is
        # therefore just `pickle.loads`, and unpickling the `_Task` on the worker executes the calls.
        task = pickle.dumps(_Task(execute_batch, (session, calls)))
        self._batches.submit(pickle.loads, task).add_done_callback(on_done)


def _batch_error(error: BaseException) -> Exception:
    """Convert the Dask error of a failed batch into the exception that each of its futures raises."""
    if type(error).__name__ == "KilledWorker":
        return RemoteCallFailed("every Dask worker that tried to execute this task died")
    return WorkersLost(f"a Dask worker cannot execute runs: {error}")


@lru_cache(maxsize=1)
def code_digest() -> str:
    """Return the SHA-256 of Rashomon's source code. Workers must have identical code to produce identical findings."""
    digest = hashlib.sha256()
    for path in sorted(PACKAGE_DIRECTORY.rglob("*.py")):
        digest.update(path.read_bytes())
    return digest.hexdigest()


def _imported_from_user() -> dict[str, bytes]:
    """Return the source of every imported module that is outside the standard library and installed packages.

    The keys are file paths relative to the import root, such as `package/module.py`.
    """
    installed = (sysconfig.get_path("stdlib"), *site.getsitepackages(), site.getusersitepackages())
    files = {}
    for name, module in list(sys.modules.items()):
        file = getattr(module, "__file__", None)
        if name.partition(".")[0] in ("__main__", "__mp_main__", "rashomon") or file is None:
            continue
        if file.endswith(".py") and not file.startswith(installed):
            path = name.replace(".", "/")
            files[f"{path}/__init__.py" if hasattr(module, "__path__") else f"{path}.py"] = Path(file).read_bytes()
    return files


# On the workers


@dataclass(frozen=True)
class ExecutorSession:
    """The settings that all calls of one `DaskExecutor` share. They are sent to the workers with each batch."""

    token: str
    code: str
    """The `code_digest` of Rashomon on the machine that submits the calls."""
    timeout_seconds: float
    modules: Mapping[str, bytes]
    """The contents of the user's Python modules, keyed by relative file path."""


class _Task(NamedTuple):
    """Unpickling a task calls its function, and yields the result."""

    function: Callable[..., Any]
    arguments: tuple[Any, ...]

    def __reduce__(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
        return self.function, self.arguments


class _Processes:
    """The process pool that a Dask worker uses to execute the calls of one session."""

    def __init__(self, session: ExecutorSession) -> None:
        from distributed import get_worker

        # Dask workers are daemonic, and Python does not let daemonic processes have children. Lifting that restriction
        # is safe, because these children exit by themselves when their parent does.
        multiprocessing.process.current_process()._config["daemon"] = False  # type: ignore[attr-defined]
        self.module_directory = tempfile.mkdtemp(prefix="rashomon-modules-")
        for name, content in session.modules.items():
            path = Path(self.module_directory, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        self.executor = LocalExecutor(
            get_worker().state.nthreads, session.timeout_seconds, _call, self.module_directory
        )
        self.for_long_calls = WorkerProcesses(self.module_directory, without_variables_of_dask(os.environ))
        self.batches = 0
        self.timer: threading.Timer | None = None

    def end(self) -> None:
        self.executor.shutdown(cancel_futures=True)
        self.for_long_calls.close()
        shutil.rmtree(self.module_directory, ignore_errors=True)


_processes: dict[tuple[str, float], _Processes] = {}
"""The process pools of this worker, keyed by session token and time limit."""
_lock = threading.Lock()


def execute_batch(session: ExecutorSession, calls: Sequence[Call]) -> tuple[float, Results]:
    """Execute a batch of calls on this worker. Return the average seconds per call, and the result or error of each call."""
    with _using_processes(session) as processes:
        began = time.monotonic()
        futures = [processes.executor.submit(_call, call) for call in calls]
        results = [_result(future) for future in futures]
        return (time.monotonic() - began) / len(calls), results


def execute_long_call(session: ExecutorSession, name: str, function: Call) -> tuple[Any, Exception | None, list[bytes]]:
    """Execute a long call on this worker. Return its result, its error and its reports."""
    from distributed import get_worker

    worker = get_worker()
    reports: list[bytes] = []

    def report(message: object) -> None:
        reports.append(pickle.dumps(message))
        worker.log_event(session.token, (name, reports[-1]))

    with _using_processes(session) as processes:
        try:
            value = processes.for_long_calls.call(partial(_long_call, function), _RemoteCaller(report, name=name))
        except RashomonError as error:
            return None, BadInput(f"the Dask worker {worker.address} cannot be used: {error}"), reports
        except (ProcessExpired, RemoteCallFailed) as error:
            return None, RemoteCallFailed(describe_error(error)), reports
        return value, None, reports


@dataclass(frozen=True)
class _RemoteCaller(Caller):
    name: str = field(kw_only=True)

    def stop_requests(self) -> set[str]:
        from distributed import Event, get_worker

        worker = get_worker()
        task = worker.state.tasks.get(worker.get_current_task())
        if task is None or task.state == "cancelled":  # the caller is gone
            return set(self.stop_events)
        return set(takewhile(lambda request: Event(f"{self.name} {request}").is_set(), self.stop_events))


def _long_call(function: Call, caller: Caller) -> Any:
    return pickle.loads(function)(caller)


@contextmanager
def _using_processes(session: ExecutorSession) -> Iterator[_Processes]:
    if session.code != code_digest():  # a worker that joined later
        raise RuntimeError("it has a different version of Rashomon")
    key = session.token, session.timeout_seconds
    with _lock:
        if key not in _processes:
            _processes[key] = _Processes(session)
        processes = _processes[key]
        processes.batches += 1
        if processes.timer is not None:
            processes.timer.cancel()
    try:
        yield processes
    finally:
        with _lock:
            processes.batches -= 1
            if processes.batches == 0:
                processes.timer = threading.Timer(IDLE_SECONDS, end_processes, (session.token, True))
                processes.timer.daemon = True
                processes.timer.start()


def _call(call: Call) -> Any:
    function, args, kwargs = pickle.loads(call)
    return function(*args, **kwargs)


def _result(future: Future[Any]) -> tuple[Any, BaseException | None]:
    error = future.exception()
    if error is None:
        return future.result(), None
    # A traceback does not survive pickling, so other exceptions are sent as formatted text.
    can_send_as_is = isinstance(error, ProcessExpired | RashomonError) or is_call_timeout(error)
    return None, error if can_send_as_is else RemoteCallFailed(describe_error(error))


def end_processes(token: str, only_idle: bool = False) -> None:
    """Stop this worker's processes for a session, aborting their calls. With `only_idle`, busy pools are left running."""
    with _lock:
        keys = [key for key, pool in _processes.items() if key[0] == token and not (only_idle and pool.batches)]
        ended = [_processes.pop(key) for key in keys]
    for processes in ended:
        processes.end()
