"""Seeded bugs: classic protocol bugs that can be enabled to see why a rule exists, and which checker detects the
violation.

A seeded bug is a class that overrides one or two small methods of a correct protocol. The protocol's own code knows
nothing about it. Several bugs can be enabled together. The generic bugs in `rashomon.node.bugs.host` apply to every
protocol. They break a guarantee of the runtime, for example by releasing replies before the journal is synced. In a
campaign::

    systems:
      - multi-paxos: {bugs: [promise-not-persisted]}

`with_bugs` creates the class that the replica runs::

    with_bugs("multi-paxos", ["promise-not-persisted", "replies-before-sync"])

To add a seeded bug, subclass both `Bug` and the protocol that it changes, and name the class as `package.module:Class`.

For maintainers: adding a built-in seeded bug

1. Write a subclass of `Bug` and of its protocol in `node/bugs/`, override the methods that go wrong, and register it in
   this file. `shows_under` names the faults that expose the bug, and `needs_options` the options without which its code
   never runs.
2. `rashomon selftest --bug NAME` shows whether the bug is found. Give it a hint (`shows_at` or `shows_with`, with a
   `hint_reason`) only if 200 runs miss it.
3. Store the result, which a test requires, and run `make reference`:

    .venv/bin/python -m tests.support.selftest_results results/selftest/DIRECTORY/selftest.json
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry, UnknownName, unknown_name


class Bug(Protocol):
    """The base class of seeded bugs. A subclass overrides protocol methods with faulty versions, and describes the bug."""

    mistake: ClassVar[str]
    """One sentence that says what a replica with this bug does wrong."""
    rule: ClassVar[str]
    """One sentence that states the protocol rule that this bug breaks."""
    shows_under: ClassVar[tuple[str, ...]] = ()
    """The names of the faults that expose this bug. If it is empty, client operations alone expose the bug."""
    needs_options: ClassVar[dict[str, Any]] = {}
    """The protocol options that must be set for the faulty code to run at all."""
    shows_at: ClassVar[dict[str, tuple[str, ...]]] = {}
    """A hint for the self-test. Maps each fault to the triggers that expose the bug soonest, written as in the options
    of `rashomon explore`. For example, `{"kill": ("send voted",)}` kills a replica just after it sends a `voted`
    message.
    """
    shows_with: ClassVar[dict[str, Any]] = {}
    """A hint for the self-test: protocol options that expose the bug sooner, if it is rare with the defaults."""
    hint_reason: ClassVar[str | None] = None
    """The reason why the self-test cannot find this bug in 200 runs without a hint. If neither `shows_at` nor
    `shows_with` is set, the faults in `shows_under` serve as the hint.
    """
    harmless: ClassVar[str | None] = None
    """For the few bugs that a correct protocol survives, the reason why. Checkers must not report a violation for such
    a bug.
    """

    @classmethod
    def has_hint(cls) -> bool:
        """Return whether the self-test uses a hint to guide its search for this bug."""
        return bool(cls.hint_reason or cls.shows_at or cls.shows_with)

    @classmethod
    def summary(cls) -> str:
        """Return a description of the bug for users, with one sentence per line."""
        lines = [cls.mistake, f"The rule: {cls.rule[0].lower()}{cls.rule[1:]}"]
        if cls.harmless:
            lines.append(f"Harmless: {cls.harmless}.")
        else:
            lines.append(
                f"Exposed by {' and '.join(cls.shows_under)}." if cls.shows_under else "Occurs without faults."
            )
        if cls.needs_options:
            lines.append(f"Needs {_describe_options(cls.needs_options)}.")
        if cls.shows_at:
            triggers = [f"{fault} at {trigger!r}" for fault, triggers in cls.shows_at.items() for trigger in triggers]
            lines.append(f"In a simulation, best exposed by {' and '.join(triggers)}.")
        if cls.shows_with:
            lines.append(f"Occurs sooner with {_describe_options(cls.shows_with)}.")
        if cls.hint_reason:
            lines.append(f"The self-test needs a hint: {cls.hint_reason}.")
        return "\n".join(lines)


def _describe_options(options: dict[str, Any]) -> str:
    return ", ".join(f"{name}: {value}" for name, value in options.items())


HOST_BUGS = {
    "replies-before-sync": "rashomon.node.bugs.host:RepliesBeforeSync",
    "sync-skipped": "rashomon.node.bugs.host:SyncSkipped",
    "handled-twice": "rashomon.node.bugs.host:HandledTwice",
    "retried-under-new-name": "rashomon.node.bugs.host:RetriedUnderNewName",
}
"""The generic seeded bugs, which apply to every protocol. Maps each bug's name to the path of its class."""

BUGS: dict[str, dict[str, str]] = {
    "multi-paxos": {
        "promise-not-persisted": "rashomon.node.bugs.multi_paxos:PromiseNotPersisted",
        "accepted-not-persisted": "rashomon.node.bugs.multi_paxos:AcceptedNotPersisted",
        "majority-off-by-one": "rashomon.node.bugs.multi_paxos:MajorityOffByOne",
        "new-leader-ignores-accepted": "rashomon.node.bugs.multi_paxos:NewLeaderIgnoresAccepted",
        "lowest-ballot-wins": "rashomon.node.bugs.multi_paxos:LowestBallotWins",
        "same-ballot-twice": "rashomon.node.bugs.multi_paxos:SameBallotTwice",
        "replies-before-commit": "rashomon.node.bugs.multi_paxos:RepliesBeforeCommit",
        "local-reads": "rashomon.node.bugs.multi_paxos:LocalReads",
        "leader-reads-locally": "rashomon.node.bugs.multi_paxos:LeaderReadsLocally",
        "retries-applied-twice": "rashomon.node.bugs.multi_paxos:RetriesAppliedTwice",
        "gap-skipped": "rashomon.node.bugs.multi_paxos:GapSkipped",
        "snapshot-without-clients": "rashomon.node.bugs.multi_paxos:SnapshotWithoutClients",
    },
    "primary-backup": {
        "acknowledges-before-backups": "rashomon.node.bugs.primary_backup:AcknowledgesBeforeBackups",
        "stale-backup-promoted": "rashomon.node.bugs.primary_backup:StaleBackupPromoted",
        "returns-without-state": "rashomon.node.bugs.primary_backup:ReturnsWithoutState",
        "no-idempotence": "rashomon.node.bugs.primary_backup:NoIdempotence",
        "applies-out-of-order": "rashomon.node.bugs.primary_backup:AppliesOutOfOrder",
    },
    "log-shipping": {
        "promoted-without-replay": "rashomon.node.bugs.log_shipping:PromotedWithoutReplay",
        "log-cut-too-early": "rashomon.node.bugs.log_shipping:LogCutTooEarly",
        "acknowledges-before-backups": "rashomon.node.bugs.primary_backup:AcknowledgesBeforeBackups",
        "stale-backup-promoted": "rashomon.node.bugs.primary_backup:StaleBackupPromoted",
        "returns-without-state": "rashomon.node.bugs.primary_backup:ReturnsWithoutState",
        "no-idempotence": "rashomon.node.bugs.primary_backup:NoIdempotence",
        "applies-out-of-order": "rashomon.node.bugs.primary_backup:AppliesOutOfOrder",
    },
    "raft": {
        "votes-twice": "rashomon.node.bugs.raft:VotesTwice",
        "commits-by-counting": "rashomon.node.bugs.raft:CommitsByCounting",
        "no-log-matching": "rashomon.node.bugs.raft:NoLogMatching",
        "short-log-wins": "rashomon.node.bugs.raft:ShortLogWins",
        "stale-reads": "rashomon.node.bugs.raft:StaleReads",
        "reads-before-its-first-commit": "rashomon.node.bugs.raft:ReadsBeforeItsFirstCommit",
        "cuts-what-matches": "rashomon.node.bugs.raft:CutsWhatMatches",
        "majority-off-by-one": "rashomon.node.bugs.raft:MajorityOffByOne",
        "snapshot-without-clients": "rashomon.node.bugs.raft:SnapshotWithoutClients",
        "retries-applied-twice": "rashomon.node.bugs.raft:RetriesAppliedTwice",
        "changes-members-too-early": "rashomon.node.bugs.raft_members:ChangesMembersTooEarly",
        "two-changes-at-once": "rashomon.node.bugs.raft_members:TwoChangesAtOnce",
        "counts-newcomers-at-once": "rashomon.node.bugs.raft_members:CountsNewcomersAtOnce",
        "disturbs-after-leaving": "rashomon.node.bugs.raft_members:DisturbsAfterLeaving",
        "votes-without-its-disk": "rashomon.node.bugs.raft_members:VotesWithoutItsDisk",
    },
    "paxos": {
        "promise-not-persisted": "rashomon.node.bugs.paxos:PromiseNotPersisted",
        "accepted-not-persisted": "rashomon.node.bugs.paxos:AcceptedNotPersisted",
        "majority-off-by-one": "rashomon.node.bugs.paxos:MajorityOffByOne",
        "ignores-accepted": "rashomon.node.bugs.paxos:IgnoresAccepted",
        "lowest-accepted-wins": "rashomon.node.bugs.paxos:LowestAcceptedWins",
        "same-number-twice": "rashomon.node.bugs.paxos:SameNumberTwice",
        "accepts-below-promise": "rashomon.node.bugs.paxos:AcceptsBelowPromise",
        "answers-before-majority": "rashomon.node.bugs.paxos:AnswersBeforeMajority",
        "local-reads": "rashomon.node.bugs.paxos:LocalReads",
    },
    "quorum": {
        "no-write-back": "rashomon.node.bugs.quorum:NoWriteBack",
        "versions-by-clock": "rashomon.node.bugs.quorum:VersionsByClock",
        "quorums-do-not-overlap": "rashomon.node.bugs.quorum:QuorumsDoNotOverlap",
        "retries-written-twice": "rashomon.node.bugs.quorum:RetriesWrittenTwice",
    },
    "leased-primary": {
        "new-primary-does-not-wait": "rashomon.node.bugs.leased_primary:DoesNotWait",
        "ignores-drift": "rashomon.node.bugs.leased_primary:IgnoresDrift",
        "serves-after-expiry": "rashomon.node.bugs.leased_primary:ServesAfterExpiry",
        "no-fencing": "rashomon.node.bugs.leased_primary:NoFencing",
        "forgets-grants": "rashomon.node.bugs.leased_primary:ForgetsGrants",
    },
    "causal": {
        "ignores-causes": "rashomon.node.bugs.causal:IgnoresCauses",
        "forgets-what-was-read": "rashomon.node.bugs.causal:ForgetsWhatWasRead",
        "skips-updates": "rashomon.node.bugs.causal:SkipsUpdates",
        "last-to-arrive-wins": "rashomon.node.bugs.causal:LastToArriveWins",
        "counts-only-its-own": "rashomon.node.bugs.causal:CountsOnlyItsOwn",
    },
    "read-only-replicas": {
        "time-to-live-never-ends": "rashomon.node.bugs.read_only_replicas:TimeToLiveNeverEnds",
        "copies-skip-gaps": "rashomon.node.bugs.read_only_replicas:CopiesSkipGaps",
        "copies-take-writes": "rashomon.node.bugs.read_only_replicas:CopiesTakeWrites",
        "no-idempotence": "rashomon.node.bugs.read_only_replicas:NoIdempotence",
    },
    "partitioned": {
        "told-before-decided": "rashomon.node.bugs.partitioned:ToldBeforeDecided",
        "prepared-forgotten": "rashomon.node.bugs.partitioned:PreparedForgotten",
        "abort-presumed": "rashomon.node.bugs.partitioned:AbortPresumed",
        "locks-released-by-new-leader": "rashomon.node.bugs.partitioned:LocksReleasedByNewLeader",
        "reads-between-commits": "rashomon.node.bugs.partitioned:ReadsBetweenCommits",
        "moved-while-prepared": "rashomon.node.bugs.partitioned:MovedWhilePrepared",
        "named-too-early": "rashomon.node.bugs.partitioned:NamedTooEarly",
    },
    "cached": {
        "validates-only-writes": "rashomon.node.bugs.cached:ValidatesOnlyWrites",
        "validated-then-overtaken": "rashomon.node.bugs.cached:ValidatedThenOvertaken",
        "versions-by-clock": "rashomon.node.bugs.cached:VersionsByClock",
        "commit-repeated": "rashomon.node.bugs.cached:CommitRepeated",
        "locks-released-early": "rashomon.node.bugs.cached:LocksReleasedEarly",
        "callback-while-read-locked": "rashomon.node.bugs.cached:CallbackWhileReadLocked",
        "upgrades-without-asking": "rashomon.node.bugs.cached:UpgradesWithoutAsking",
        "lock-order-ignored": "rashomon.node.bugs.cached:LockOrderIgnored",
        "commits-before-invalidated": "rashomon.node.bugs.cached:CommitsBeforeInvalidated",
        "late-fill": "rashomon.node.bugs.cached:LateFill",
        "invalid-copy-commits": "rashomon.node.bugs.cached:InvalidCopyCommits",
        "taken-over-too-early": "rashomon.node.bugs.cached:TakenOverTooEarly",
        "replayed-over-newer": "rashomon.node.bugs.cached:ReplayedOverNewer",
        "two-owners": "rashomon.node.bugs.cached:TwoOwners",
        "committed-before-copied": "rashomon.node.bugs.cached:CommittedBeforeCopied",
        "serves-during-poll": "rashomon.node.bugs.cached:ServesDuringPoll",
        "forgets-silent-caches": "rashomon.node.bugs.cached:ForgetsSilentCaches",
    },
    "two-phase-commit": {
        "commits-without-all": "rashomon.node.bugs.two_phase_commit:CommitsWithoutAll",
        "forgets-prepared": "rashomon.node.bugs.two_phase_commit:ForgetsPrepared",
        "decides-alone": "rashomon.node.bugs.two_phase_commit:DecidesAlone",
        "reads-in-doubt": "rashomon.node.bugs.two_phase_commit:ReadsInDoubt",
        "no-idempotence": "rashomon.node.bugs.two_phase_commit:NoIdempotence",
    },
}
"""The protocol-specific seeded bugs. Maps a protocol's name and then a bug's name to the path of the bug's class."""


EVERY_PROTOCOL = "every protocol"


def all_bugs() -> Iterator[tuple[str, str, type[Bug]]]:
    """Yield (protocol name, bug name, class) for every seeded bug. Generic bugs have the protocol name `every protocol`."""
    for protocol, paths in [*BUGS.items(), (EVERY_PROTOCOL, HOST_BUGS)]:
        registry = Registry(f"bug of {protocol}", paths)
        for name in registry:
            yield protocol, name, registry[name]


def bugs_of(protocol: str) -> Registry:
    """Return a registry of the seeded bugs that apply to this protocol. Protocol-specific bugs come before generic bugs."""
    return Registry(f"bug of {protocol}", {**BUGS.get(protocol, {}), **HOST_BUGS})


def with_bugs(protocol: str, bugs: Sequence[str]) -> type[Protocol]:
    """Return a subclass of the protocol with these seeded bugs enabled, or the protocol's own class if `bugs` is empty.

    Raises `UnknownName` if a name is unknown, or if a bug belongs to another protocol.
    """
    correct: type[Protocol] = PROTOCOLS[protocol]
    if not bugs:
        return correct
    known = bugs_of(protocol)
    mixins = []
    for name in bugs:
        if name not in known and ":" not in name:
            raise unknown_name(known.kind, name, known)
        bug = known[name]
        if not (isinstance(bug, type) and issubclass(bug, Bug)):
            raise UnknownName(f"{name!r} is not a bug: it has to be a subclass of rashomon.node.bugs.Bug")
        changed = next(base for base in bug.__mro__ if issubclass(base, Protocol) and not issubclass(base, Bug))
        if not issubclass(correct, changed):
            raise UnknownName(f"{name!r} is a bug of {changed.__name__} and not of {protocol}")
        if bug not in mixins:
            mixins.append(bug)
    return type(correct.__name__, (*mixins, correct), {"__module__": correct.__module__})
