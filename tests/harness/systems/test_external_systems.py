"""System descriptions, especially of clusters that are already running, are validated before anything starts."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.common.errors import EXIT_BAD_INPUT, BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.death import describe_death
from rashomon.harness.systems.executables.http_operations import HttpOperations
from rashomon.harness.systems.executables.http_requests import NotDone
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.system import Place
from rashomon.secrets.redact import reread_environment
from tests.support.manual import example
from tests.support.snapshots import message_contains, message_matches, wording

ADDRESSES = "addresses: ['10.0.0.1:80', db2, '[::1]:80']"
READ, WRITE = 'read: {request: "GET /{key}", result: ""}', 'write: {request: "PUT /{key}", body: "{value}"}'


def case_of(directory: Path, campaign: str, description: str = ADDRESSES, read: str = READ) -> RunSpec:
    (directory / "mine.yaml").write_text(f"{description}\nhttp: {{port: 80, operations: {{{read}, {WRITE}}}}}\n")
    (directory / "campaign.yaml").write_text(f"systems: mine.yaml\n{campaign}\n")
    (case,) = load_campaign(directory / "campaign.yaml")
    return case


@pytest.mark.slow
def test_there_are_as_many_replicas_as_addresses(tmp_path: Path) -> None:
    assert case_of(tmp_path, "").replicas == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault",
    [
        "partition: {shape: clients}",
        *(f"{name}: {{links: clients}}" for name in ("latency", "slow", "reset", "packet-loss")),
    ],
)
def test_links_with_clients_can_be_impaired(tmp_path: Path, fault: str) -> None:
    case_of(tmp_path, f"faults: {{{fault}}}")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("campaign", "sentence"),
    [
        ("faults: partition", snapshot("can only affect their links with clients: use `shape: clients`")),
        ("faults: latency", snapshot("can only affect their links with clients: add `links: clients`")),
        ("faults: packet-loss", snapshot("can only affect their links with clients: add `links: clients`")),
        (
            "faults: kill",
            snapshot("so it will not stop them: use a fault on the clients' links, or a system description with `run`"),
        ),
        ("faults: pause", snapshot("were not started by Rashomon, so it will not stop them")),
        ("faults: wipe", snapshot("were not started by Rashomon, so it will not stop them")),
        ("faults: clock", snapshot("the clocks of mine can't be set")),
        ("replicas: 5", snapshot("mine has 3 replicas, not 5")),
    ],
)
def test_the_replicas_themselves_are_left_alone(tmp_path: Path, campaign: str, sentence: str) -> None:
    with pytest.raises(BadInput) as error:
        case_of(tmp_path, campaign)
    assert sentence in wording(str(error.value))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("description", "read", "sentence"),
    [
        (f"{ADDRESSES}\nrun: sleep 9", READ, snapshot("a system needs exactly one of `run`")),
        ("ready_seconds: 5", READ, snapshot("a system needs exactly one of `run`")),
        (f"{ADDRESSES}\nprepare: ls", READ, snapshot("`prepare` is for replicas that Rashomon starts")),
        ("addresses: ['http://db1']", READ, snapshot("'http://db1' is not a valid address: write host:port")),
        (ADDRESSES, 'read: {request: "GET /value", result: ""}', snapshot("'read' has no {key}")),
        (ADDRESSES, 'generate: {request: "POST /id"}', snapshot("'generate' has no `result`")),
        (
            "run: ls",
            'read: {request: "GET /{kye}", result: ""}',
            snapshot("unknown placeholder {kye}: use one of {key}, {value}"),
        ),
        (
            "run: ls",
            'read: {request: "GET /", body: [{x: "{amount}"}]}',
            snapshot("unknown placeholder {amount}: use one of {key}"),
        ),
        (
            "run: ls",
            'append: {request: "PUT /{key}"}, ' + READ,
            snapshot("'append' has no {value}: add it to `request` or `body`"),
        ),
        (
            "run: ls",
            'read: {request: "GET /{key}", reslt: ""}',
            snapshot("mine.yaml:2: unknown key 'reslt': did you mean 'result'?"),
        ),
        ("run: ls", 'read: {request: "/{key}"}', snapshot("mine.yaml:2: '/{key}' is not a valid request")),
        ("systems: raft", READ, snapshot("is a campaign, not a system description: use `rashomon run mine.yaml`")),
        (
            "cases: [{systems: raft}]",
            READ,
            snapshot("is a campaign, not a system description: use `rashomon run mine.yaml`"),
        ),
        ("services: {}", READ, snapshot("a compose file, not a system description: run `rashomon init mine.yaml`")),
        (
            "run: ls",
            'add: {request: "POST /{key}", body: {amount: {value}}}, ' + READ,
            snapshot('write "{value}" in quotes'),
        ),
        ("run: ls", "add: {request: POST /{key}}, " + READ, snapshot("a string that contains braces needs quotes")),
        ("run: ls\nleader_role: leader", READ, snapshot("mine.yaml:2: `leader_role` needs an operation `role`")),
        ("run: ls", 'read: {request: "GET /{key}"}', snapshot("'read' has no `result`")),
        ("run: ls", 'read: {request: "GET /{key}", results: {404: null}}', snapshot("'read' has no `result`")),
        ("run: ls", 'read: {request: "GET /{key}", results: {200: 1, 404: null}}', snapshot("'read' has no `result`")),
        (
            "run: ls",
            READ + ', cas: {request: "POST /{key}/{old}/{new}", results: {412: false}}',
            snapshot("'cas' has no `result` for a success"),
        ),
        (
            "run: ls",
            READ + ', cas: {request: "POST /{key}", body: "{new}", result: ""}',
            snapshot("'cas' has no {old}"),
        ),
        (
            "run: ls",
            READ + ', append: {request: "POST /{key}", body: "v=1"}',
            snapshot("'append' has no {value}: add it to `request` or `body`"),
        ),
        (
            "run: ls",
            'read: {request: "GET /{key}", result: "", results: {9999: 1}}',
            snapshot("9999 is not an HTTP status code"),
        ),
        (
            "run: ls",
            'read: {request: "GET /{key}", result: "", results: {4:04: 1}}',
            snapshot("a key must be a plain word"),
        ),
        (
            "run: ls",
            'read: {request: "GET /{key}", result: "", headers: {"a b": c}}',
            snapshot("is not a valid header name"),
        ),
        (
            "run: ls",
            'read: {request: "GET /{key}", result: "", headers: {A: "{id}"}}',
            snapshot("unknown placeholder {id}: use one of {key}"),
        ),
        ("run: node mine.py", READ, snapshot("which has no mine.py. Did you mean $HERE/mine.py?")),
    ],
)
def test_a_description_that_contradicts_itself_is_rejected(
    tmp_path: Path, description: str, read: str, sentence: str
) -> None:
    (tmp_path / "mine.py").touch()
    with pytest.raises(BadInput) as error:
        case_of(tmp_path, "", description, read)
    assert sentence in wording(str(error.value))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("functions", "workload"),
    [("read", "counter"), ("read contains remove", "set"), ("write read", "register")],
)
def test_the_usual_workload_is_one_that_the_client_can_serve(tmp_path: Path, functions: str, workload: str) -> None:
    operations = ", ".join(
        f'{f}: {{request: "GET /{{key}}/{{value}}", result: ""}}' for f in [*functions.split(), "add"]
    )
    (tmp_path / "mine.yaml").write_text(f"run: ls\nhttp: {{port: 80, operations: {{{operations}}}}}\n")
    (tmp_path / "campaign.yaml").write_text("systems: mine.yaml\n")
    (case,) = load_campaign(tmp_path / "campaign.yaml")
    assert case.workload.name == workload


@pytest.mark.slow
def test_a_description_is_no_campaign(tmp_path: Path) -> None:
    case_of(tmp_path, "")
    with pytest.raises(BadInput, check=message_contains(snapshot("this file describes a system"))):
        load_campaign(tmp_path / "mine.yaml")


@pytest.mark.slow
@pytest.mark.parametrize("command", ["up", "check-client"])
@pytest.mark.parametrize("file", ["campaign.yaml", "none.yaml"])
def test_commands_reject_a_file_that_is_not_a_description(tmp_path: Path, command: str, file: str) -> None:
    case_of(tmp_path, "")
    result = CliRunner().invoke(main, [command, str(tmp_path / file)])
    assert result.exit_code == EXIT_BAD_INPUT, result.output
    assert ("is a campaign" if file == "campaign.yaml" else snapshot("cannot read the system")) in wording(
        result.output
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "run",
    [
        "exec python3 $HERE/mine.py",
        "cp /opt/mine.py .; exec python3 mine.py",
        "exec uwsgi --chdir /opt mine.py",
        "exec python3 /opt/mine.py",
        "exec python3 other.py",
        "exec store --data mine.db",
    ],
)
def test_files_that_replicas_may_have_are_not_missed(tmp_path: Path, run: str) -> None:
    (tmp_path / "mine.py").touch()
    (tmp_path / "mine.db").touch()
    case_of(tmp_path, "", f"run: {run}")


def class_case(directory: Path, code: str, campaign: str = "", description: str = "") -> RunSpec:
    """The case of a client with a class of this code."""
    (directory / "client.py").write_text(code)
    (directory / "mine.yaml").write_text(f"run: ls\nclient: client.py:Wallet\n{description}\n")
    (directory / "campaign.yaml").write_text(f"systems: mine.yaml\n{campaign}\n")
    (case,) = load_campaign(directory / "campaign.yaml")
    return case


WALLET = "class Wallet:\n    def connect(self, host, timeout): pass\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("code", "more", "sentence"),
    [
        (
            WALLET + "    def read(self): pass\n    def write(self, key, value): pass",
            "",
            snapshot("client.py:3: clients call read(key), but it is defined as read(self)"),
        ),
        (
            WALLET + "    def read(self, key): pass\n    async def write(self, key): pass",
            "",
            snapshot("client.py:4: clients call write(key, value), but it is defined as write(self, key)"),
        ),
        (
            WALLET + "    def read(self, key): pass\n    def write(self, key, *, value): pass",
            "",
            snapshot("clients call write(key, value), but it is defined as write(self, key, *, value)"),
        ),
        (
            WALLET + "    def read(self, k): pass\n    def write(self, k, v): pass\n    def cas(self, k, pair): pass",
            "",
            snapshot("clients call cas(key, old, new), but it is defined as cas(self, k, pair)"),
        ),
        ("class Wallet:\n    def connect(self, host): pass", "", snapshot("clients call connect(host, timeout)")),
        (
            WALLET + "    def role(self, host): pass",
            "",
            snapshot("clients call role(), but it is defined as role(self, host)"),
        ),
        (
            WALLET + "    def deposit(self, key, n): pass\n    def read(self, key): pass",
            "",
            snapshot(
                "Wallet has deposit and read; the workload register needs read and write, counter needs add and read"
            ),
        ),
        (
            WALLET + "    def deposit(self, key, n): pass\n    def read(self, key): pass",
            "workloads: counter",
            snapshot("Wallet has deposit and read; the workload counter needs add and read"),
        ),
        (WALLET, "", snapshot("Wallet has no operation; the workload register needs read and write")),
        (
            WALLET + "    def write(self, key, value): pass",
            "",
            snapshot("Wallet has write; the workload register needs read"),
        ),
    ],
)
def test_a_class_that_clients_cannot_use_is_rejected(tmp_path: Path, code: str, more: str, sentence: str) -> None:
    with pytest.raises(BadInput) as error:
        class_case(tmp_path, code, more)
    assert sentence in wording(str(error.value))


@pytest.mark.slow
def test_a_leader_is_found_only_by_its_role(tmp_path: Path) -> None:
    code = WALLET + "    def read(self, key): pass\n    def write(self, key, value): pass\n"
    with pytest.raises(BadInput, check=message_matches(snapshot(r"mine.yaml:3: `leader_role` needs a method `role`"))):
        class_case(tmp_path, code, description="leader_role: leader")
    class_case(tmp_path, code + "    def role(self): pass", description="leader_role: leader")


OPERATIONS = "    def read(self, key): pass\n    def write(self, key, value): pass\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    "code",
    [
        WALLET + "    def read(self, *args): pass\n    def write(self, key, value, ttl=None, **more): pass",
        WALLET + "    @retry\n    def read(self): pass\n    @staticmethod\n    def write(key, value): pass",
        WALLET + "    read = make('GET')\n    write = lambda self, key, value: None",
        WALLET + "    if old:\n        def read(self): pass\n    else:\n        def read(self, key): pass\n"
        "    def write(self, key, value): pass",
        WALLET + "    async def read(self, key, /): pass\n    def write(self, key, value, *, ttl=3): pass",
        WALLET + "    def __getattr__(self, name): pass",
        WALLET + "    def read(self, key): pass\nWallet.write = lambda self, key, value: None",
        WALLET + "for name in 'read', 'write':\n    setattr(Wallet, name, make(name))",
        "@with_operations\n" + WALLET,
        "from base import Base\nclass Wallet(Base): pass",
        "from base import Wallet",
        "from base import *",
        "from base import Wallet\nclass Wallet(Wallet):\n    def cas(self, key, old, new): pass",
        "import base\nclass Wallet(base.Client):\n    def read(self, *key): pass",
        "try:\n    import redis\nexcept ImportError:\n    redis = None\nelse:\n    class Wallet(redis.Redis): pass",
        "class Base(object):\n    def connect(self, host, timeout): pass\n" + OPERATIONS + "class Wallet(Base): pass",
        "class A:\n    def connect(self, host, timeout): pass\n    def read(self): pass\n"
        "class B(A): pass\nclass C(A):\n" + OPERATIONS + "class Wallet(B, C): pass",
        "\ufeff" + WALLET + OPERATIONS,
    ],
)
def test_a_class_that_may_be_right_is_accepted(tmp_path: Path, code: str) -> None:
    assert class_case(tmp_path, code).workload.name == "register"


@pytest.mark.slow
def test_final_reads_skip_methods_that_the_class_lacks(tmp_path: Path) -> None:
    workload = class_case(tmp_path, WALLET + "    def append(self, key, value): pass\n").workload
    assert (workload.name, workload.options["read"], workload.options["final_reads_per_key"]) == ("log", 0, 0)


class Store(BaseHTTPRequestHandler):
    """Closes connections after a short idle time, and requires a token."""

    protocol_version = "HTTP/1.1"
    timeout = 0.05
    values: dict[str, Any] = {}
    seen: list[str] = []

    def do_GET(self) -> None:
        self.respond(200 if self.path in self.values else 404, self.values.get(self.path))

    def do_PUT(self) -> None:
        self.seen.append(f"{self.headers['X-Request']} {self.headers['Content-Type']}")
        self.values[self.path] = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.respond(200, None)

    def respond(self, status: int, value: Any) -> None:
        is_known = self.headers["Authorization"] == "Bearer correct horse"
        text = json.dumps(value).encode() if is_known else str(self.headers).encode()
        self.send_response(status if is_known else 401)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_: object) -> None:
        pass


HEADERS = """
options: {mode: "stale&wait=1 s", level: 3}
http:
  port: 80
  headers: {Authorization: "Bearer $API_TOKEN"}
  operations:
    read: {request: "GET /{key}?{mode}", result: "", results: {404: null}}
    write: {request: "PUT /{key}?{mode}", body: ["{value}", "{level}"], headers: {X-Request: "${API_TOKEN}/{key}-{value}"}}
"""


@pytest.fixture
def secret(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.setenv("API_TOKEN", "correct horse")
    reread_environment()
    yield monkeypatch
    reread_environment()


def system_with_headers(directory: Path, text: str = HEADERS) -> ExternalSystem:
    (directory / "mine.yaml").write_text(f"run: ls\n{text}")
    system = make_system(str(directory / "mine.yaml"), {"level": 4})
    assert isinstance(system, ExternalSystem)
    return system


@pytest.mark.long
def test_requests_have_headers_options_and_results_of_statuses(tmp_path: Path, secret: pytest.MonkeyPatch) -> None:
    system = system_with_headers(tmp_path)
    assert "correct horse" not in " ".join(system.client_command)
    with served() as port:
        client = HttpOperations()
        client.options = {**json.loads(system.client_command[-1]), "port": port}
        client.connect("127.0.0.1", 5)
        assert client.perform("read", {"key": "x"}) is None
        client.perform("write", {"key": "x", "value": 5})
        assert client.perform("read", {"key": "x"}) == [5, 4]
        assert Store.values == {"/x?stale&wait=1%20s": [5, 4]}
        assert Store.seen == ["correct horse/x-5 application/json"]

        # A connection that the service has closed is noticed before anything is sent.
        wait_until_closed(client)
        client.perform("write", {"key": "x", "value": 6})
        assert client.perform("read", {"key": "x"}) == [6, 4]
        wait_until_closed(client)
    with pytest.raises(NotDone, check=message_contains(snapshot("cannot connect: ConnectionRefusedError"))):
        client.perform("write", {"key": "x", "value": 7})
    client.close()


@contextmanager
def served() -> Iterator[int]:
    """Serve the store. Yields its port."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Store) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@pytest.mark.slow
def test_the_requests_of_the_manual_are_a_description(tmp_path: Path, secret: pytest.MonkeyPatch) -> None:
    description = example("how-to/describe-a-service.md", "api.yaml")
    (tmp_path / "mine.yaml").write_text(description)
    (tmp_path / "campaign.yaml").write_text("systems: [{mine.yaml: {mode: stale}}]\n")
    (case,) = load_campaign(tmp_path / "campaign.yaml")
    assert case.workload.options["cas"] > 0


@pytest.mark.slow
@pytest.mark.parametrize(("title", "workload"), [("bodies.yaml", "register"), ("orders.yaml", "records")])
def test_the_other_descriptions_of_the_manual_get_their_workloads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, title: str, workload: str
) -> None:
    monkeypatch.setenv("ADMIN_PASSWORD", "correct-horse")
    (tmp_path / title).write_text(example("how-to/describe-a-service.md", title))
    (tmp_path / "campaign.yaml").write_text(f"systems: {title}\n")
    (case,) = load_campaign(tmp_path / "campaign.yaml")
    assert case.workload.name == workload


def wait_until_closed(client: HttpOperations) -> None:
    client.sender.connection.sock.setblocking(False)
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        try:
            assert client.sender.connection.sock.recv(1) == b""
            return
        except BlockingIOError:
            time.sleep(0.01)
    raise AssertionError("the service keeps the connection open")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "value", "sentence"),
    [
        (
            "API_TOKEN",
            None,
            snapshot("the header Authorization needs the environment variable API_TOKEN, which is not set"),
        ),
        ("API_TOKEN", "correct horse\n", snapshot("which contains a line break")),
        ("API_TOKEN", "", snapshot("which is empty")),
    ],
)
def test_a_variable_that_a_header_cannot_have_is_named_before_the_start(
    tmp_path: Path, secret: pytest.MonkeyPatch, name: str, value: str | None, sentence: str
) -> None:
    secret.delenv("API_TOKEN")
    if value is not None:
        secret.setenv(name, value)
    system_with_headers(tmp_path, HEADERS.replace("API_TOKEN", name))  # its reports can be read without it
    (tmp_path / "campaign.yaml").write_text("systems: mine.yaml\n")
    with pytest.raises(BadInput) as error:
        load_campaign(tmp_path / "campaign.yaml")
    assert sentence in wording(str(error.value))
    assert not value or value not in str(error.value)


NODE = """node:internal/modules/cjs/loader:1210
  throw err;
  ^

Error: Cannot find module '/data/n1/wallet.js'
    at Module._resolveFilename (node:internal/modules/cjs/loader:1207:15)
    at node:internal/main/run_main_module:28:49 {
  code: 'MODULE_NOT_FOUND',
  requireStack: []
}

Node.js v20.20.2
"""
FRAME = "\tat org.example.ErrorHandler.run(ErrorHandler.java:5)\n"
JAVA = (
    'Exception in thread "main" java.lang.IllegalStateException: cannot bind\n'
    f"{9 * FRAME}Caused by: java.net.BindException: port 80 is taken\n{200 * FRAME}\t... 12 more\n"
)
GO = "panic: no quorum: 1 of 3\n\ngoroutine 1 [running]:\n" + 9 * "main.main()\n\t/src/main.go:5\n" + "exit status 2\n"


@pytest.mark.parametrize(
    ("log", "words"),
    [
        (
            NODE,
            snapshot("Error: Cannot find module '/data/n1/wallet.js' / ... / requireStack: [] / } / Node.js v20.20.2"),
        ),
        (JAVA, snapshot("Caused by: java.net.BindException: port 80 is taken / at org.example")),
        (GO, snapshot("panic: no quorum: 1 of 3 / main.main() /src/main.go:5 / ")),
        (
            "fatal error: concurrent map writes\n\ngoroutine 7 [running]:\nruntime.throw({0x4a, 0x15})\n\t/go/panic.go:1 +0x5d\n"
            + "".join(f"main.f{depth}(...)\n\t/src/a b.go:{depth} +0x35\n" for depth in range(9)),
            snapshot(
                "writes / main.f0(...) /src/a b.go:0 / main.f1(...) /src/a b.go:1 / main.f2(...) /src/a b.go:2 / ..."
            ),
        ),
        (
            "TypeError: x is null\n    at store (/n.js:3:1)\n"
            + 9 * "    at emit (node:internal/events:5:2)\n"
            + "bye\n",
            snapshot("TypeError: x is null / at store (/n.js:3:1) / ... / bye"),
        ),
        (
            "ValueError: old\nTraceback:\n  File\nValueError: no disk\n",
            snapshot("last output: Traceback: / File / ValueError"),
        ),
        ("one\ntwo\n", snapshot("last output: one / two")),
    ],
    ids=["node", "java", "go", "go runtime", "node runtime", "python", "no error"],
)
def test_the_log_excerpt_of_a_replica_contains_its_error(log: str, words: str) -> None:
    assert words in wording(describe_death("n1", 1, log, {}, lines=3).reason)


def test_the_log_excerpt_leaves_out_lines_from_long_before_the_error() -> None:
    log = "16:01:09.9 STATEMENT: UPDATE\n16:01:14.9 starting\n16:01:15.2 FATAL: lock file is empty\n"
    assert "last output: 16:01:14.9 starting / 16:01:15.2 FATAL" in describe_death("n1", 1, log, {}, lines=3).reason


def test_an_early_shortage_does_not_excuse_a_late_crash() -> None:
    log = "No space left on device\n" + "fine\n" * 2000 + "panic: lost\n"
    assert describe_death("n1", 1, log, {}).doubt is None


def test_a_replica_that_is_no_member_is_idle_until_it_joins(tmp_path: Path) -> None:
    system = load_external_system(str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml"))
    assert system.changes_members
    system.parts = {"n1": "server", "n2": "server", "n3": "spare"}
    places = [
        Place(name, name, 1, 2, tmp_path, dict.fromkeys({"n1", "n2", "n3"} - {name}, "")) for name in ("n1", "n3")
    ]

    def seen(place: Place) -> tuple[bool, str, str]:
        variables = system.environment(place)
        return "etcd" in str(system.programs_at(place).commands), variables["MEMBERS"], variables["STATE"]

    assert [seen(place) for place in places] == [(True, "n1 n2", "new"), (False, "n1 n2", "new")]
    assert not system.starts_anew("n1", ["n1", "n2"]), "it is a member already"
    assert system.starts_anew("n3", ["n1", "n2", "n3"])
    assert seen(places[1]) == (True, "n1 n2 n3", "existing")
    assert system.starts_anew("n1", ()) and not system.starts_anew("n1", ())
    assert not seen(places[0])[0]
    system.found_again()
    assert [seen(place) for place in places] == [(True, "n1 n2", "new"), (False, "n1 n2", "new")]
