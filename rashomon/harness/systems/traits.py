"""The records in which a `System` declares facts about itself. Their defaults suit a user's subclass."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

from rashomon.harness.spec.run import MAX_REPLICAS
from rashomon.node.protocol import SERVER, SPARE


class SystemTraits(NamedTuple):
    """What a system can do. Campaigns are validated against these facts, and they select the cluster and the faults."""

    # What a campaign may state

    known_parts: tuple[str, ...] | None = (SERVER, SPARE)
    """The purposes, such as `server` and `spare`, that a campaign may assign to individual replicas with its `replicas`
    key. None allows any name.
    """
    max_replicas: int = MAX_REPLICAS
    """The largest number of replicas that a campaign may choose."""
    accepts_replica_names: bool = False
    """Whether a campaign may name the replicas with the key `names`."""
    accepts_seeded_bugs: bool = True
    """Whether a campaign may list `bugs` for the system. Each bug still decides which protocols it applies to."""
    needs_state_machine: bool = False
    """Whether the system can only run workloads that name a state machine."""

    # Where the replicas run

    is_attached: bool = False
    """Whether the replicas are already running and are not managed by Rashomon. Faults can then affect only the links
    between clients and replicas.
    """
    needs_docker: bool = False
    """Whether the replicas are containers even in a local cluster, like the services of a compose file."""
    network_namespaces: Literal["unused", "optional", "required"] = "unused"
    """Whether each replica of a local cluster gets its own network namespace. With `optional`, proxies are the fallback."""
    is_embedded: bool = False
    """Whether the system is a database that runs in the process of its client, so that replicas receive no requests."""
    runs_scripts: bool = False
    """Whether the replicas have a directory and a network namespace in which the user's shell scripts can run."""

    # What faults can do

    has_clocks: bool = False
    """Whether the system can set the clocks of its replicas, which clock skew faults need."""
    has_program_clocks: bool = False
    """Whether the cluster can instead shift the clocks of the replicas' programs, which must run in network namespaces."""
    records_syncs: bool = False
    """Whether Rashomon can find out which writes a local replica has synced, which `kill` with `power: true` requires.

    Each replica must either call `rashomon.node.synced.record_syncs` for its data directory at startup, or run
    under the call server.
    """
    can_be_watched: bool = True
    """Whether the replicas' log lines can trigger faults, and also their file changes unless they are containers."""
    has_local_files: bool = True
    """Whether the files of started replicas are in directories whose changes the harness can watch."""
    can_restore_members: bool = False
    """Whether only faults change the members, so that any difference from the initial members may be undone."""
    membership_requirements: str = ""
    """Describes, for error messages, what the user must provide to enable membership changes. Empty if they cannot be
    enabled.
    """
    sends_data_in_responses: bool = True
    """Whether a replica may send data over a connection that another replica has opened. If not, every message between
    replicas is a request, and faults leave the empty responses alone.
    """

    replicas_may_stay_away: bool = False
    """Whether a replica may serve nothing after the faults are healed, although it has served before."""

    # What clients do

    redirects_to_leader: bool = True
    """Whether clients can find the leader without help from the harness. If not, each client stays with one replica by
    default, and in `leader` mode the harness tells the clients which replica is the leader.
    """
    roles_come_from_client: bool = False
    """Whether the role in a replica's status comes from the `role` method of the system's client. That method may be
    wrong, so the harness checks the reported roles for plausibility.
    """
    needs_client_check: bool = True
    """Whether a client with a `client_interface` must pass `rashomon check-client` before its first campaign."""


class CaseDefaults(NamedTuple):
    """What a case or a search uses for the settings that its campaign leaves out."""

    default_workload: str = "register"
    """The workload of a campaign that names none."""
    workload_defaults: Mapping[str, Any] = {}
    """Other defaults for the options of workloads. Each applies to the workloads that have such an option."""
    can_delete: bool = False
    """Whether the system is known to support `delete`, so that a search may send it without being asked to."""
    takes_odd_values: bool = False
    """Whether clients may write any JSON value that the state machine accepts. If not, the built-in workloads use only
    small integers and short names, unless the campaign sets the workload option `odd_values`.
    """
    may_promise_less: bool = False
    """Whether the user has a description of the system that does not state its `consistency`."""
    default_parts: Mapping[str, int] = {}
    """The default number of replicas of each kind, if the system needs replicas of different kinds."""
    listed_replicas: int | None = None
    """The default number of replicas, if the system has a setting that lists a value for each."""
    explored_faults: tuple[str, ...] | None = None
    """The faults that `rashomon explore` tries if the campaign names none. None selects the default faults."""
    survived_faults: Sequence[tuple[str, Mapping[str, Any]]] = ()
    """Further faults that the system should survive, with their options. A search on real replicas tries them too."""


class ReplicaTraits(NamedTuple):
    """How the programs of a replica start, store their data and exit. Only a cluster needs these facts."""

    needs_others: bool = False
    """Whether a replica may be unable to respond until other replicas are up. If so, a restart waits only briefly for
    the replica to become ready.
    """
    begin_run_erases: bool = False
    """Whether `begin_run` discards the state of an earlier run. If not, the cluster first restarts the replicas with
    empty directories.
    """
    harness_files: tuple[str, ...] = ()
    """The entries of a replica's directory that hold evidence or settings of the harness. Disk faults spare them."""
    most_stored_bytes: int | None = None
    """An upper bound on the disk space that one replica uses, or None if unknown. With a small bound, the cluster may
    keep the data directories in memory.
    """
    harmless_exit_codes: Mapping[int, str] = {}
    """Maps exit codes that do not indicate a crash to their meaning, such as `{6: "its disk failed"}`. Any other
    non-zero exit code counts as a crash, which is a violation, unless an external signal or a shortage of resources may
    have caused the exit.
    """
    quoted_lines: int = 1
    """The number of lines from the end of a replica's log that are quoted when the replica exits unexpectedly."""
