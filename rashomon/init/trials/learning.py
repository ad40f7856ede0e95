"""Runs the experiments on a cluster, and writes what they have shown as keys of a description."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import compress
from typing import Any

from rashomon.checking.history.response_forms import as_flow_yaml
from rashomon.common.errors import BadInput
from rashomon.common.text import shorten, visible
from rashomon.faults import timing
from rashomon.faults.cluster import Mode
from rashomon.faults.parallel import in_parallel
from rashomon.harness.mappings import without_keys
from rashomon.init.trials.candidates import GuessedLines
from rashomon.init.trials.changes import LearnedChanges, learn_changes
from rashomon.init.trials.command_sender import ClosedPort, CommandExampleSender
from rashomon.init.trials.credentials import Credentials
from rashomon.init.trials.example import CommandExample
from rashomon.init.trials.fault_trials import FaultTrials
from rashomon.init.trials.forms import LearnedOperation, quote, without_zeros
from rashomon.init.trials.key_probe import KeyProbe
from rashomon.init.trials.labelled_file import LabelledRequest, best_guesses, format_file
from rashomon.init.trials.lines import Candidate, LabelledLines, request_of
from rashomon.init.trials.queues import DELIVERY_LINE, as_queue
from rashomon.init.trials.requests_search import RequestSearch, complete_write
from rashomon.init.trials.responses import FaultResponses, ResponseMeanings, survey_until_settled
from rashomon.init.trials.roles import LearnedRole, RoleSearch
from rashomon.init.trials.sender import ExampleSender
from rashomon.init.trials.variations import OMITTED, amount_of, other_fields, with_amount
from rashomon.init.trials.vocabulary import TIME_TO_LIVE
from rashomon.init.trials.working_requests import WorkingRequests
from rashomon.secrets.redact import learn_secrets, redact

_MAX_QUOTED = 3
_NO_CLIENTS = "they served nothing, even after a failover, and get only faults"

_EXPIRY_SECONDS = 2.5
_LONG_TIMES = (100_000_000, 86_400, 3_600)
_MAX_READS = 4


@dataclass
class Lesson:
    """What the experiments need. It can be sent to the runner container."""

    draft: str
    """The path of a description that starts the cluster."""
    lines: LabelledLines | GuessedLines
    likely_ports: list[list[int]]
    """The candidates for each replica, or one list for all."""
    may_use_any_port: bool
    host_names: list[str]
    """The service of each replica in a Compose project."""
    credentials: Credentials = field(default_factory=Credentials)
    outcome_lines: list[str] = field(default_factory=list)
    """The lines of a command's output that looked like a log, until an experiment showed that they report a success."""
    leader_port: int | None = None
    """The port that the line `leader:` names, as the replicas see it."""


@dataclass
class LearnedDescription:
    text: str
    """The keys `leader_role`, and `http` or `command`, as YAML."""
    summary: list[str]
    """A line for each thing that was learned."""
    problems: list[str]
    """A sentence for each thing that could not be learned."""
    has_delete: bool = False
    sent: str = ""
    """A sentence that lists the requests of the experiments."""
    guesses: str = ""
    """The text of a file with the labelled lines, if they were guessed."""
    ports: list[int] = field(default_factory=list)
    """The port of each replica's clients."""
    failure: str = ""
    """Why no example works. There is no description then."""


class _OutcomeIgnored(Exception):
    """The experiments must be repeated, because the lines in the arguments were ignored although they carry the outcome."""


def learn(lesson: Lesson) -> LearnedDescription:
    """Start the cluster, and learn its API. Raises `ClusterError`."""
    learn_secrets(credential.value for credential in lesson.credentials.known)
    if isinstance(lesson.lines.examples[0], CommandExample):
        sender: ExampleSender = CommandExampleSender(
            lesson.draft, lesson.likely_ports, lesson.may_use_any_port, lesson.lines, lesson.outcome_lines
        )
    else:
        sender = ExampleSender(lesson.draft, lesson.likely_ports, lesson.may_use_any_port)
    sender.forms.names.update(lesson.host_names)
    repetition = replace(lesson, lines=lesson.lines.with_all_servers())
    has_lists = repetition.lines != lesson.lines
    learned = unreplicated = None
    with sender.started():
        try:
            requests = _find_requests(sender, lesson.lines)
            if not (has_lists and sender.waits_for_leader):
                learned, unreplicated = _experiment(sender, lesson, requests)
        except _OutcomeIgnored as ignored:
            repetition = replace(lesson, outcome_lines=[*lesson.outcome_lines, *ignored.args])
        except BadInput as error:
            return _failure(sender, lesson, error)
    if learned is None or (learned.problems and has_lists):
        # With its list of servers, the program may itself look for the leader, or replicate or distribute the keys.
        return learn(repetition)
    if unreplicated and (others := lesson.lines.without_route(unreplicated)):
        # The examples may also show the requests that a coordinator sends to a single replica.
        other = learn(replace(lesson, lines=others))
        return learned if other.problems or other.failure else other
    return learned


def _failure(sender: ExampleSender, lesson: Lesson, error: BadInput) -> LearnedDescription:
    setup = [f"The setup {step} got {sender.response_by_request[request_of(step.operation)]}" for step in sender.setup]
    sentences = [str(error), *setup, *([_describe_sent(sender)] if sender.sent else [])]
    guesses = ""
    if lesson.lines.are_guessed and not isinstance(error, ClosedPort):
        guesses = format_file(best_guesses(lesson.lines), lesson.credentials, sender.response_by_request)
    return LearnedDescription("", [], [], guesses=guesses, failure=redact(". ".join(sentences)))


def _find_requests(sender: ExampleSender, lines: LabelledLines) -> WorkingRequests:
    requests = RequestSearch(sender, lines).run()
    sender.is_set_up = True
    sender.await_late_ports(requests.writer)
    if sender.examine_client(requests.section, requests.writer, requests.reader):
        return RequestSearch(sender, lines).run()
    return requests


def _experiment(
    sender: ExampleSender, lesson: Lesson, requests: WorkingRequests
) -> tuple[LearnedDescription, Candidate | None]:
    """Return what was learned, and its write if that reaches only one replica."""
    forms = sender.forms
    if lesson.lines.are_guessed:
        requests = without_expiry(sender, requests)
    requests = with_strongest_read(sender, requests, lesson.lines)
    survey = survey_until_settled(sender, requests.section, requests.is_queue)
    meanings = ResponseMeanings(forms, requests.section, survey, FaultResponses(), requests.is_queue)
    probe = KeyProbe(sender, meanings.section, survey.writers)
    changes = learn_changes(None if meanings.problems else probe, requests, lesson.lines)
    for f, change in changes.by_function.items():
        probe = probe.describing(f, change.operation(forms).keys, change.candidate.needs_strings)
    roles = RoleSearch(sender, lesson.host_names, requests.creation)
    if len(sender.replicas) > 1:
        roles.examine(lesson.lines, meanings, survey, lesson.leader_port)
    trials = FaultTrials(probe, survey, requests.is_queue)
    if sender.can_inject_faults and not meanings.problems:
        trials.crash(roles.leader or survey.writers[0], roles.examine_failover, roles.needs_failover)
        if len(sender.replicas) > 1:
            roles.examine_isolation(trials.isolate())
            sender.examine_fallback(probe.section)

    auxiliaries = trials.auxiliaries()
    faults = trials.responses.without(auxiliaries)
    survey = survey.without_failures_of(auxiliaries)
    for change in changes.by_function.values():
        change.ineffective = [response for response in change.ineffective if response.replica not in auxiliaries]
    meanings = ResponseMeanings(forms, requests.section, survey, faults, requests.is_queue)
    for change in changes.by_function.values():
        meanings.read.lists["missing"] += forms.entries(change.deleted)
    operations = {
        "write": meanings.write,
        "read": meanings.read,
        **changes.operations(forms, meanings, faults),
    }
    if outcome_lines := sender.ignored_outcomes(operations):
        raise _OutcomeIgnored(*outcome_lines)
    acknowledged = meanings.write.lists["acknowledged"]
    meanings.write.lists["acknowledged"] = [without_zeros(entry, survey.acknowledgments) for entry in acknowledged]
    if requests.creation:
        meanings.problems += complete_write(meanings.write, requests.creation, forms, meanings.unacknowledged)
    if requests.is_queue:
        operations = as_queue(operations)
    role = roles.choose(auxiliaries)
    described = operations | ({"role": role.operation} if role else {})
    as_variables = partial(lesson.credentials.as_variables, is_command=isinstance(sender, CommandExampleSender))
    for operation in described.values():
        operation.request = as_variables(operation.request)
    general = {**sender.settings, **probe.section}
    del general["operations"]
    if sender.setup:
        general["setup"] = [as_variables(step.operation) for step in sender.setup]
    lines = [
        *([DELIVERY_LINE] if requests.is_queue else []),
        *([_line(0, "without_clients", auxiliaries, _NO_CLIENTS)] if auxiliaries else []),
        *_description_lines(sender.section_name, general, described, role),
        *(_comment(problem).lstrip() for problem in meanings.problems),
    ]
    summary = [
        *_setup_summary(sender),
        *_summary(operations, changes.left_out, meanings, role),
        *_unused_lines(lesson.lines, requests, role, roles.problem),
        *sender.summary(),
    ]
    learned = LearnedDescription(
        "".join(f"{line}\n" for line in lines),
        [f"{name:<13}{redact(text)}" for name, text in summary],
        meanings.problems,
        has_delete="delete" in operations,
        ports=sender.ports,
        sent=redact(_describe_sent(sender)),
    )
    if lesson.lines.are_guessed:
        learned.guesses = format_file(_confirmed(sender, lesson.lines, requests, changes, role), lesson.credentials, {})
    if sender.can_inject_faults and not meanings.problems:
        sender.keep_cluster(len(survey.readers))
    return learned, requests.write if meanings.problems and not survey.is_replicated else None


def _confirmed(
    sender: ExampleSender,
    lines: LabelledLines,
    requests: WorkingRequests,
    changes: LearnedChanges,
    role: LearnedRole | None,
) -> Iterator[LabelledRequest]:
    """Yield the requests that the experiments have chosen."""
    yield from (("setup", step) for step in sender.setup)
    by_label = {
        "create": requests.creation.create if requests.creation else None,
        "enqueue" if requests.is_queue else "write": requests.write,
        "dequeue" if requests.is_queue else "read": requests.read,
    }
    yield from ((label, requests.variation.apply(request)) for label, request in by_label.items() if request)
    yield from ((f, change.candidate) for f, change in changes.by_function.items())
    yield from (("leader", request) for request in _used_for_role(lines, role))


def _used_for_role(lines: LabelledLines, role: LearnedRole | None) -> list[Candidate]:
    sent = role and request_of(role.operation.request)
    return [request for request in lines.candidates("leader") if request_of(request.operation) == sent][:1]


def _setup_summary(sender: ExampleSender) -> Iterator[tuple[str, str]]:
    for step in sender.setup:
        yield "setup", f"{_describe_request(step.operation)} ({sender.response_by_request[request_of(step.operation)]})"


def _unused_lines(
    lines: LabelledLines, requests: WorkingRequests, role: LearnedRole | None, role_problem: str
) -> Iterator[tuple[str, str]]:
    """Yield the title and the text of a line for each labelled request that has turned out to be of no use."""
    if lines.shown("create") and lines.shown("write") and not requests.creation:
        unused = "write" if requests.write.example.label == "create" else "create"
        yield unused, f"left out: line {requests.write.example.line} both creates and changes a key"
    if lines.shown("leader") and not _used_for_role(lines, role):
        reason = "singles out no replica" if len(lines.candidates("leader")) != 1 else role_problem
        yield "leader", f"left out: line {lines.shown('leader')[0].line} {reason}"


def _describe_sent(sender: ExampleSender) -> str:
    return "Sent " + ", ".join(f"{_in_one_line(request)} ({count}x)" for request, count in sender.sent.items())


def _description_lines(
    section: str, general: dict[str, Any], operations: dict[str, LearnedOperation], role: LearnedRole | None
) -> Iterator[str]:
    if role:
        yield from (
            _line(0, key, value, role.evidence if key == "leader_role" else "") for key, value in role.keys.items()
        )
    yield f"{section}:"
    yield from (_line(1, name, value) for name, value in general.items())
    yield "  operations:"
    for f, operation in operations.items():
        yield f"    {f}:"
        yield from (_line(3, name, value) for name, value in operation.request.items())
        for name, entries in operation.lists.items():
            sample_by_pattern = {as_flow_yaml(entry.pattern): entry.sample for entry in entries}
            if entries:
                yield f"      {name}:"
            yield from (
                f"        - {pattern}{_comment(quote(sample))}" for pattern, sample in sample_by_pattern.items()
            )


def _summary(
    operations: dict[str, LearnedOperation],
    left_out: dict[str, str],
    meanings: ResponseMeanings,
    role: LearnedRole | None,
) -> Iterator[tuple[str, str]]:
    """Yield the title and the text of each line."""
    if create := meanings.write.request.get("create"):
        yield "create", _describe_request(create)
    yield from ((f, _describe_request(operation.request)) for f, operation in operations.items())
    yield from ((f, f"left out: {reason}") for f, reason in left_out.items())
    is_queue = "dequeue" in operations
    absence = "empty queue" if is_queue else "missing key"
    yield from ((absence, quote(entry.sample)) for entry in meanings.read.lists["missing"][:_MAX_QUOTED])
    refusals = [entry for operation in (meanings.read, meanings.write) for entry in operation.lists["refused"]]
    distinct = {entry.sample.form().shape: entry.sample for entry in refusals}
    yield from (("refusal", quote(sample)) for sample in list(distinct.values())[:_MAX_QUOTED])
    names = {"write": "an enqueue", "read": "a dequeue"} if is_queue else {}
    for f, operation in (operations | {"write": meanings.write, "read": meanings.read}).items():
        for response in meanings.undecided(f, operation)[:1]:
            yield "undecided", f"{quote(response)} to {names.get(f, f'a {f}')}; runs try both meanings"
    for response in meanings.lost[:1]:
        yield "no effect", f"{quote(response)} to {names.get('write', 'a write')}, which may be lost"
    yield "leader", role.evidence if role else "not found, so faults cannot target it"


def _describe_request(request: dict[str, Any]) -> str:
    headers = without_keys(request.get("headers", {}), ["Content-Type"])
    others = {name: request[name] for name in ("session", "input") if name in request}
    parts = filter(None, [request.get("body"), request.get("form"), headers, others])
    return " ".join([_in_one_line(request["request"]), *(shorten(as_flow_yaml(part), 120) for part in parts)])


def _in_one_line(request: str) -> str:
    return request.replace("\n", "\\n")


def _line(depth: int, name: str, value: Any, evidence: str = "") -> str:
    return f"{'  ' * depth}{name}: {as_flow_yaml(value)}{_comment(evidence)}"


def _comment(text: str) -> str:
    return f"  # {visible(' '.join(redact(text).split()))}" if text else ""


def without_expiry(sender: ExampleSender, requests: WorkingRequests) -> WorkingRequests:
    """Make each time to live of the write large, or else omit it. A number that the read has too selects the data."""
    in_read = other_fields(requests.read)
    fields = other_fields(requests.variation.apply(requests.write))
    numbers = {name: value for name, value in fields.items() if amount_of(value) and name not in in_read}

    def is_time_to_live(name: str) -> bool:
        is_named_so = TIME_TO_LIVE.search(f"{name} {numbers[name]}") is not None
        return is_named_so or _expires(sender, _with_field(requests, name, with_amount(numbers[name], 1)))

    for name in compress(numbers, in_parallel(is_time_to_live, list(numbers))):
        long_times = [
            with_amount(numbers[name], time) for time in _LONG_TIMES if time > (amount_of(numbers[name]) or 0)
        ]
        replacements = [*long_times, OMITTED]  # the store may have an upper limit, and a default
        trials = (_with_field(requests, name, replacement) for replacement in replacements)
        requests = next((trial for trial in trials if not trial.problem_as_register(sender)), requests)
    return requests


def _with_field(requests: WorkingRequests, name: str, value: Any) -> WorkingRequests:
    return replace(requests, variation=requests.variation.replacing(name, value))


def _expires(sender: ExampleSender, requests: WorkingRequests) -> bool:
    key = sender.new_key()
    value = sender.new_value()
    if sender.send(requests.writer, requests.section, "write", key, value).outcome.type != "ok":
        return False
    timing.sleep(_EXPIRY_SECONDS)
    return bool(sender.send(requests.reader, requests.section, "read", key).outcome.result != value)


def with_strongest_read(sender: ExampleSender, requests: WorkingRequests, lines: LabelledLines) -> WorkingRequests:
    """Of several working reads, prefer one that a replica does not serve while it is cut off."""
    reads = lines.alternative_reads(requests.write)
    best_by_line = {read.example.line: read for read in reversed(reads)}
    choices = [replace(requests, read=read) for read in reads if read in (requests.read, *best_by_line.values())]
    others = [replica for replica in sender.replicas if replica != requests.writer]
    if len(choices) < 2 or requests.is_queue or not others or not sender.can_inject_faults:
        return requests
    key = sender.new_key()
    value = sender.new_value()
    sender.send(requests.writer, requests.section, "write", key, value)
    replace(requests, reader=others[-1]).await_value(sender, key, value)

    def serves(replica: str, choice: WorkingRequests) -> bool:
        return bool(sender.send(replica, choice.section, "read", key).outcome.result == value)

    choices = [choice for choice in choices if choice == requests or not choice.consumes(sender)]
    choices = [choice for choice in choices if serves(requests.writer, choice)][:_MAX_READS]
    if len(choices) < 2:
        return requests
    with sender.cut_off(others[-1:], Mode.REFUSE):
        are_local = in_parallel(lambda choice: serves(others[-1], choice), choices)
    return choices[are_local.index(min(are_local))]
