"""Tests the cases that campaign files define, and the error message for each kind of invalid campaign."""

from __future__ import annotations

import pickle
import textwrap
import time
from contextlib import nullcontext
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.campaign import validate
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from tests.support import ROOT
from tests.support.snapshots import message_contains, message_matches, wording

BUILTIN_CAMPAIGNS = sorted((ROOT / "campaigns").glob("*.yaml"))


def load(tmp_path: Path, text: str, overrides: Overrides | None = None) -> list[RunSpec]:
    file = tmp_path / "trial.yaml"
    file.write_text(textwrap.dedent(text))
    return load_campaign(file, overrides)


@pytest.mark.long
@pytest.mark.parametrize("path", BUILTIN_CAMPAIGNS, ids=lambda path: path.stem)
def test_cases_of_builtin_campaigns_can_be_saved_and_loaded(path: Path, tmp_path: Path) -> None:
    specs = load_campaign(path)
    assert specs
    for spec in specs:
        assert spec.campaign == path.stem
        spec.save(tmp_path / "run.yaml")
        assert read_spec(tmp_path).model_copy(update={"code": {}}) == spec


def test_the_campaigns_of_the_manual_exist() -> None:
    assert {path.stem for path in BUILTIN_CAMPAIGNS} >= {"quickstart", "primary-backup", "multi-paxos", "smoke"}


@pytest.mark.slow
def test_one_line_is_a_campaign(tmp_path: Path) -> None:
    (spec,) = load(tmp_path, "systems: multi-paxos")
    assert spec.campaign == "trial"
    assert spec.system.name == "multi-paxos"
    assert spec.workload.name == "register"
    assert spec.machine == "kv"
    assert spec.nemesis.name == "none"
    assert spec.expect == "valid"


@pytest.mark.slow
def test_axes_multiply_in_the_order_of_the_file(tmp_path: Path) -> None:
    specs = load(
        tmp_path,
        """
        systems: [multi-paxos, primary-backup: {replication: async}]
        faults: [none, partition]
        seeds: [3, 4]
        """,
    )
    cases = [(spec.system.name, spec.nemesis.name, spec.seed) for spec in specs]
    assert cases[:4] == [
        ("multi-paxos", "none", 3),
        ("multi-paxos", "none", 4),
        ("multi-paxos", "partition", 3),
        ("multi-paxos", "partition", 4),
    ]
    assert len(cases) == 8
    assert len({spec.case for spec in specs}) == 8


@pytest.mark.slow
def test_defaults_are_filled_in(tmp_path: Path) -> None:
    (spec,) = load(tmp_path, "{systems: primary-backup, faults: kill}")
    assert spec.system.options["replication"] == "sync"
    assert "target" in spec.nemesis.streams[0].choices[0].options


@pytest.mark.slow
def test_clients_of_an_external_system_stay_with_their_replicas_and_keys(tmp_path: Path) -> None:
    external, stated, builtin = load(
        tmp_path,
        """
        cases:
          - systems: etcd
          - {systems: etcd, workloads: {register: {shared_keys: false}}, clients: {mode: leader}}
          - systems: raft
        """,
    )
    assert (external.clients.mode, external.workload.options["shared_keys"]) == ("pinned", True)
    assert (stated.clients.mode, stated.workload.options["shared_keys"]) == ("leader", False)
    assert (builtin.clients.mode, builtin.workload.options["shared_keys"]) == ("leader", False)


def test_cases_inherit_keys_from_the_top_of_the_file(tmp_path: Path) -> None:
    first, second = load(
        tmp_path,
        """
        replicas: 3
        systems: multi-paxos
        cases:
          - {faults: partition}
          - {systems: primary-backup, replicas: 4, expect: violation}
        """,
    )
    assert (first.system.name, first.replicas, first.nemesis.name) == ("multi-paxos", 3, "partition")
    assert (second.system.name, second.replicas, second.expect) == ("primary-backup", 4, "violation")


@pytest.mark.slow
def test_case_names_show_how_their_clients_differ(tmp_path: Path) -> None:
    specs = load(
        tmp_path,
        """
        systems: raft
        faults: kill
        cases:
          - clients: {concurrency: 5}
          - clients: {concurrency: 5, mode: n2}
          - clients: {concurrency: 5, mode: n2}
          - seeds: 2
        """,
    )
    assert [spec.case for spec in specs] == [
        snapshot("raft, register, kill, clients(mode=leader), seed 1"),
        snapshot("raft, register, kill, clients(mode=n2), seed 1"),
        snapshot("raft, register, kill, clients(mode=n2), seed 1 (2)"),
        snapshot("raft, register, kill, seed 2"),
    ]


@pytest.mark.slow
def test_clients_that_cannot_follow_a_leader_get_a_single_warning(tmp_path: Path, caplog) -> None:  # type: ignore[no-untyped-def]
    operations = '{read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}", body: "{value}"}}'
    (tmp_path / "store.yaml").write_text(f"run: exec store\nhttp: {{port: 80, operations: {operations}}}\n")
    load(tmp_path, "{systems: [etcd, store.yaml], clients: {mode: leader}, faults: [none, kill]}")
    (record,) = caplog.records
    assert snapshot("`mode: leader` cannot find the leader, because store has no `leader_role`.") in wording(
        record.message
    )
    caplog.clear()
    load(tmp_path, "{systems: [etcd, store.yaml]}")
    assert not caplog.records


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "mode", "is_ignored"),
    [
        ("read_replicas: true", "n1", True),
        ("read_replicas: true", "leader", False),
        ("read_replicas: false", "n1", False),
        ("", "n1", False),
    ],
)
def test_read_replicas_is_rejected_if_the_client_mode_ignores_it(tmp_path, options, mode, is_ignored):
    workloads = f"workloads: {{list-append: {{{options}}}}}"
    with pytest.raises(BadInput, match="`read_replicas` has no effect") if is_ignored else nullcontext():
        load(tmp_path, f"{{systems: partitioned, {workloads}, clients: {{mode: {mode}}}, faults: [none, kill]}}")


@pytest.mark.slow
def test_readers_are_not_shown_where_every_other_client_only_reads(tmp_path: Path) -> None:
    external, builtin = load(tmp_path, "{systems: [etcd, raft]}")
    assert external.workload.options["shared_keys"] and "readers" not in external.workload.options
    assert builtin.workload.options["readers"] == 0.0


@pytest.mark.slow
def test_schedules(tmp_path: Path) -> None:
    side, mixed, fixed = load(
        tmp_path,
        """
        systems: multi-paxos
        faults:
          - everything: [partition, kill: {target: leader, every_seconds: 9, for_seconds: 2}]
          - random: {mix: [partition, kill: {weight: 3}], every_seconds: 4}
          - pause: {at_seconds: [1, 5.5]}
        """,
    )
    assert [stream.choices[0].fault for stream in side.nemesis.streams] == ["partition", "kill"]
    assert side.nemesis.streams[0].first_seconds < side.nemesis.streams[1].first_seconds
    assert side.nemesis.streams[1].every_seconds == 9
    assert side.nemesis.streams[1].choices[0].for_seconds == 2
    (mix,) = mixed.nemesis.streams
    assert [(choice.fault, choice.weight) for choice in mix.choices] == [("partition", 1), ("kill", 3)]
    assert fixed.nemesis.streams[0].at_seconds == [1, 5.5]
    assert fixed.nemesis.streams[0].every_seconds is None


@pytest.mark.slow
def test_same_fault_with_other_options_gets_another_name(tmp_path: Path) -> None:
    specs = load(
        tmp_path,
        """
        systems: multi-paxos
        faults: [partition: {shape: ring}, partition: {shape: halves}]
        """,
    )
    assert [spec.nemesis.name for spec in specs] == ["partition(shape=ring)", "partition(shape=halves)"]


@pytest.mark.slow
def test_the_command_line_overrides_the_file(tmp_path: Path) -> None:
    overrides = Overrides(cluster="docker", seed=9, duration_seconds=3, replicas=3)
    (spec,) = load(tmp_path, "{systems: multi-paxos, seeds: [1, 2], cases: [{replicas: 5}]}", overrides)
    assert (spec.cluster, spec.seed, spec.duration_seconds, spec.replicas) == ("docker", 9, 3, 3)


FORMER_NAMES = [
    ("replicas: 3\nprotocols: raft", 2, "protocols"),
    ("systems: raft\ncells:\n  - {faults: kill}", 2, "cells"),
    ("systems: raft\nscript: {operations: []}", 2, "script"),
    ("systems:\n  - raft: {flaws: [sync-skipped]}", 2, "flaws"),
    ("systems:\n  - primary-backup:\n      acknowledge: none", 3, "acknowledge"),
    (
        "systems:\n  - raft\n  - primary-backup: {suspect_seconds: 1}",
        3,
        "suspect_seconds",
    ),
    ("systems: paxos\nworkloads: [once]", 2, "once"),
    ("systems: paxos\nmachine: register\nworkloads: write-once", 2, "register"),
    ("systems: causal\nworkloads: crossing", 2, "crossing"),
    ("systems: raft\nclients: {processes: 3}", 2, "processes"),
    ("systems: raft\nchecks: {checkers: [totals]}", 2, "totals"),
    ("systems: raft\nexplore: {weather: false}", 2, "weather"),
    ("systems: raft\nexplore: {triggers: {partition: [siege]}}", 2, "siege"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("text", "line", "name"), FORMER_NAMES, ids=[name for _, _, name in FORMER_NAMES])
def test_a_former_name_is_rejected_at_its_line(tmp_path: Path, text: str, line: int, name: str) -> None:
    with pytest.raises(BadInput, match=rf"\.yaml:{line}: .*'{name}'"):
        load(tmp_path, text)


def test_an_error_with_a_line_can_be_sent_to_another_process(tmp_path: Path) -> None:
    with pytest.raises(BadInput) as caught:
        load(tmp_path, "{name: once, systems: paxos, workloads: [once]}")
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


@pytest.mark.slow
def test_replicas_have_parts(tmp_path: Path) -> None:
    (spec,) = load(
        tmp_path, "{systems: tests.support.changing_members:ChangingMembers, replicas: {server: 3, spare: 2}}"
    )
    assert (spec.replicas, spec.parts, spec.initial_members) == (5, {"server": 3, "spare": 2}, ("n1", "n2", "n3"))
    assert list(spec.part_by_replica.values()) == ["server"] * 3 + ["spare"] * 2
    for text in ("replicas: 3", "replicas: {server: 3}"):
        (plain,) = load(tmp_path, f"{{systems: raft, {text}}}")
        assert (plain.replicas, plain.initial_members) == (3, ("n1", "n2", "n3"))
        assert "parts" not in plain.as_yaml(), "so older versions can read it"


BAD = [
    ("systems: [multi-paxso]", 1, snapshot("unknown system 'multi-paxso': did you mean 'multi-paxos'?")),
    ("\nsystems:\n  - primary-backup:\n      replication: most", 4, "replication"),
    ("systems:\n  - primary-backup: {replicaton: sync}", 2, snapshot("did you mean 'replication'?")),
    ("replcias: 3\nsystems: multi-paxos", 1, snapshot("did you mean 'replicas'?")),
    ("systems: multi-paxos\nreplicas: many", 2, "replicas 'many'"),
    ("systems: multi-paxos\nreplicas: 0", 2, "replicas 0"),
    (
        "systems: multi-paxos\nreplicas: '5'",
        2,
        snapshot("replicas '5': input should be a valid integer: remove the quotes"),
    ),
    ("systems: multi-paxos\nreplicas: [3, 2]", 2, snapshot("`replicas` must be a number, or a number per part,")),
    ("systems: multi-paxos\nreplicas: {}", 2, snapshot("the cluster has no initial members")),
    ("systems: multi-paxos\nreplicas: {spare: 2}", 2, snapshot("the cluster has no initial members")),
    ("systems: multi-paxos\nreplicas:\n  server: 3\n  cache: 0", 4, snapshot("part 'cache' has 0 replicas")),
    ("systems: multi-paxos\nreplicas: {server: many}", 2, snapshot("part 'server' has \"many\" replicas")),
    (
        "systems: multi-paxos\nreplicas: {group 1: 20, group 2: 6}",
        2,
        snapshot("26 replicas are too many: the limit is 25 in total"),
    ),
    ("systems: multi-paxos\nreplicas: {leader: 1, server: 2}", 2, snapshot("the name is reserved as a fault target")),
    ("systems: multi-paxos\nreplicas: {Server!: 1}", 2, snapshot("'Server!' can't name a group of replicas")),
    (
        "systems: paxos\nworkloads: write-once\nreplicas: {server: 3, spare: 1}",
        3,
        snapshot("paxos has no membership changes"),
    ),
    (
        "systems: multi-paxos\nduration_seconds: '5 s'",
        2,
        snapshot("duration_seconds '5 s': input should be a valid number"),
    ),
    ("systems: multi-paxos\ndescription:", 2, snapshot("description has no value")),
    ("systems: multi-paxos\nname:\xa0a", 2, snapshot("is a no-break space (U+00A0)")),
    ("name:\xa0a\nsystems: multi-paxos", 1, snapshot("is a no-break space (U+00A0): type")),
    ("systems: multi-paxos\nname:\xa0a: b", 2, snapshot("the space after a colon is a no-break space (U+00A0)")),
    ("```yaml\nsystems: multi-paxos\n```", 1, snapshot("if this is a Markdown code fence (```), remove the line")),
    ("systems: multi-paxos\nfaults: [partiton]", 2, snapshot("did you mean 'partition'?")),
    ("systems: multi-paxos\nfaults:\n  - partition: {shpae: ring}", 3, snapshot("did you mean 'shape'?")),
    ("systems: multi-paxos\nfaults:\n  - partition: {shape: round}", 3, "shape 'round'"),
    ("systems: multi-paxos\nfaults:\n  - kill: {target: n9}", 3, snapshot("did you mean")),
    ("systems: multi-paxos\nfaults:\n  - kill: {every_seconds: -1}", 3, "every_seconds -1"),
    ("systems: multi-paxos\nfaults:\n  - kill: {every_seconds: 3, at_seconds: [1]}", 3, snapshot("exclude each other")),
    ("systems: multi-paxos\nfaults:\n  - all: []", 3, snapshot("lists no fault")),
    ("systems: multi-paxos\nfaults:\n  - all: 7", 3, "'all'"),
    ("systems: multi-paxos\nfaults: 3", 2, "a nemesis is"),
    ("systems: multi-paxos\nexpect: fine", 2, "expect 'fine'"),
    ("systems: multi-paxos\nuntil_violation: true", 2, snapshot("needs `expect: violation`")),
    ("systems: multi-paxos\nseeds: [1, x]", 2, "seed 'x'"),
    ("systems: multi-paxos\nworkloads: regster", 2, snapshot("did you mean 'register'?")),
    ("systems: multi-paxos\nmachine: vk", 2, snapshot("did you mean 'kv'?")),
    ("systems: multi-paxos\nclients: {concurency: 3}", 2, snapshot("did you mean 'concurrency'?")),
    (
        "systems: multi-paxos\nclients: {mode: leadr}",
        2,
        snapshot("unknown mode of clients: 'leadr': did you mean 'leader'?"),
    ),
    ("systems: multi-paxos\nclients: {mode: n6}", 2, "unknown replica 'n6'"),
    ("systems: multi-paxos\nclients: {mode: 2}", 2, snapshot("mode 2: input should be a valid string")),
    ("systems: multi-paxos\nchecks: {checkers: [linearisable]}", 2, snapshot("did you mean 'linearizable'?")),
    ("systems: multi-paxos\ncases:\n  - {expct: valid}", 3, snapshot("did you mean 'expect'?")),
    ("systems: multi-paxos\nsystems: multi-paxos", 2, "given twice"),
    ("systems: []", 1, "no systems"),
    ("faults: kill", 1, "no systems"),
    ("- just\n- a list", 1, snapshot("a campaign must be a mapping,")),
    ("", 1, snapshot("a campaign must be a mapping,")),
    ("systems: [multi-paxos\nfaults: kill", 2, snapshot("not valid YAML")),
    ("systems: !!python/object:os.system x", 1, snapshot("not valid YAML")),
    ("systems: multi-paxos\nname: a\0b", 2, snapshot("not valid YAML: special characters")),
    ("systems: multi-paxos\nduration_seconds: 2001-13-01", 2, snapshot("can't be read: month")),
    ("systems: multi-paxos\nreplicas: " + "9" * 5000, 2, snapshot("can't be read")),
    ("http: {operations: {read: {results: {404: null}}}}", 1, snapshot("this file describes a system")),
    ("systems: multi-paxos\n3: x", 2, snapshot("a key must be a plain word")),
    ("systems: multi-paxos\nname: latest", 2, snapshot("give the campaign another `name`")),
    ("systems: multi-paxos\nduration_seconds: .nan", 2, "duration_seconds nan"),
    ("systems: multi-paxos\nfaults:\n  - kill: {for_seconds: .inf}", 3, "for_seconds inf"),
    ("systems: multi-paxos\nfaults:\n  - kill: {at_seconds: [1, .nan]}", 3, "item 2 nan"),
    ("systems: multi-paxos\nfaults:\n  - kill: {at_seconds: [-1]}", 3, "item 1 -1"),
    ("systems: multi-paxos\nfaults:\n  - kill: {at_seconds: []}", 3, "needs a schedule"),
    ("systems: multi-paxos\nduration: 5", 2, snapshot("unknown key 'duration': did you mean 'duration_seconds'?")),
    ("systems: multi-paxos\nfaults:\n  - kill: {every_seconds: 0.000000001}", 3, "every_seconds 1e-09"),
    ("systems: multi-paxos\nclients: {rate_per_second: .inf}", 2, "rate_per_second inf"),
    ("systems: multi-paxos\nclients: 3", 2, snapshot("should be a mapping")),
    (
        "systems: multi-paxos\nreplicas: 10\ncluster: docker",
        2,
        snapshot("the docker cluster has at most 9 replicas, not 10:"),
    ),
    ("systems: paxos", 1, snapshot("paxos can't replicate 'kv', only 'write-once': it chooses a single,")),
    ("systems: paxos", 1, snapshot("try the workload 'write-once'")),
    ("workloads: queue\nsystems:\n  - raft\n  - quorum", 4, snapshot("quorum can't replicate 'queue', only 'kv'")),
    (
        "systems: quorum",
        1,
        snapshot(
            "quorum does not support 'cas' on 'kv', only 'delete', 'read' and 'write': an operation that depends on the"
        ),
    ),
    ("systems: multi-paxos\nmachine: kvv", 2, snapshot("unknown machine 'kvv': did you mean 'kv'?")),
    ("systems: raft\nworkloads: pathlib:Path", 2, snapshot("derive the class from rashomon.Workload")),
    ("systems: raft\nchecks: {checkers: [pathlib:Path]}", 2, snapshot("derive the class from rashomon.Checker")),
    ("systems: raft\nmachine: pathlib:Path", 2, snapshot("derive the class from rashomon.Machine")),
    (
        "systems: raft\nchecks: {checkers: ['rashomon:Checker']}",
        2,
        snapshot("'rashomon:Checker' can't be used: it does not implement check"),
    ),
]


@pytest.mark.parametrize(("text", "line", "part"), BAD, ids=[text[-40:] for text, _, _ in BAD])
def test_an_invalid_campaign_gives_one_message_with_its_line(tmp_path: Path, text: str, line: int, part: str) -> None:
    file = tmp_path / "bad.yaml"
    file.write_text(text)
    with pytest.raises(BadInput) as raised:
        load_campaign(file)
    sentence = str(raised.value)
    assert sentence.startswith(f"{file}:{line}: "), sentence
    assert part in wording(sentence)
    assert "\n" not in sentence
    assert raised.value.exit_code == 3


@pytest.mark.long
@pytest.mark.parametrize(
    "text",
    [
        f"seeds: {list(range(200_000))}",
        f"faults: [none, kill]\nseeds: {list(range(6_000))}",
        f"seeds: {list(range(6_000))}\ncases: [{{faults: none}}, {{faults: kill}}]",
    ],
    ids=["seeds", "product", "cases"],
)
def test_too_many_cases_are_rejected_immediately(tmp_path: Path, text: str) -> None:
    (tmp_path / "many.yaml").write_text(f"systems: raft\n{text}\n")
    before = time.process_time()
    with pytest.raises(BadInput, check=message_matches(snapshot(r"many.yaml:\d: .*more than 10,000"))):
        load_campaign(tmp_path / "many.yaml")
    print(f"{time.process_time() - before:.1f} s")


@pytest.mark.long
def test_the_system_of_many_cases_is_made_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    made: list[str] = []
    monkeypatch.setattr(validate, "make_system", lambda name: made.append(name) or make_system(name))
    specs = load(tmp_path, f"{{systems: raft, faults: [none, kill], seeds: {list(range(1000))}}}")
    assert len(specs) == 2000
    assert [specs[999].seed, specs[1000].seed, specs[1000].case] == [999, 0, snapshot("raft, register, kill, seed 0")]
    assert made == ["raft"]


def test_a_description_is_recognized_by_any_of_its_keys(tmp_path: Path) -> None:
    with pytest.raises(BadInput, check=message_matches(snapshot(r"trial.yaml:2: this file describes a system"))):
        load(tmp_path, "leader_role: leader\nrun: exec store")


def test_a_system_description_is_not_a_campaign() -> None:
    for name in ("etcd", "paxos", "raft"):
        is_campaign_too = (BUILTIN_CAMPAIGNS[0].parent / f"{name}.yaml").exists()
        with nullcontext() if is_campaign_too else pytest.raises(BadInput, match=f"{name} is a system"):
            assert find_campaign(Path(name)).stem == name


def test_files_that_cannot_be_read(tmp_path: Path) -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("there is no such file"))):
        load_campaign(tmp_path / "none.yaml")
    with pytest.raises(BadInput, match="is a directory"):
        load_campaign(tmp_path)
    binary = tmp_path / "binary.yaml"
    binary.write_bytes(b"\xff\xfe\x00")
    with pytest.raises(BadInput, check=message_contains(snapshot("not UTF-8 text"))):
        load_campaign(binary)
