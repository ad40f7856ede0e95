"""The directory of a search is complete without the run directories next to it."""

import shutil
from pathlib import Path

import pytest

from rashomon.cli.output.analysis_files import write_analysis
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.report.job_summary import JobSummary
from rashomon.search.analysis.analysis import analyze_search
from rashomon.search.analysis.kept_runs import keep_runs
from rashomon.search.real.resume import find_resumption, save_state
from rashomon.search.real.search import Search
from rashomon.search.real.subject import make_subjects
from tests.support.search_runs import capable_machine  # noqa: F401
from tests.support.staged_search import SECRETS, StagedSearch, summary_of

pytestmark = pytest.mark.long

SYNCREPL = (
    'syncrepl rid=002 provider=ldap://127.0.0.1:13892 binddn="cn=Manager,dc=example" credentials=%s\n  retry="1 +"'
)


@pytest.fixture
def staged(tmp_path):
    staged = StagedSearch(tmp_path)
    staged.add_valid_run()
    return staged


def write(search, directory):
    """Write the analysis, and return the Markdown of its findings, without the command that repeats them."""
    written = write_analysis(search, summary_of(search), directory, Path("store.yaml"), JobSummary("title"))
    assert written.page
    return [
        (section.title, [part for part in section.parts if part.label != "Recurrence"])
        for section in written.markdown.sections
    ]


def next_night(staged, directory=None):
    """Delete all that the manual's workflow does not cache, and return the search with which the next night begins."""
    for run in staged.directory.parent.glob("run-*"):
        shutil.rmtree(run)
    subjects = make_subjects([subject.entry for subject in staged.search.subjects])
    resumption = find_resumption(subjects, staged.results)
    assert (resumption.directory is None) == (directory is not None)
    save_state(directory or staged.directory, resumption.state, subjects)
    return Search(subjects, resumption.state)


def test_a_finding_reads_the_same_in_the_next_night(staged):
    staged.add_stale_read()
    staged.search.state.findings[0].best.tried = 1
    explained = staged.add_stale_read(cause="n2 answered from its own copy")
    first = write(staged.search, staged.directory)
    assert "n2 answered from its own copy" in first[0][0] and "Store 1.2.3" in str(first)
    assert write(next_night(staged), staged.directory) == first
    assert f'href="runs/{explained.name}/report.html#proof-0"' in (staged.directory / "report.html").read_text()


def test_a_finding_from_before_a_change_takes_its_run_along(staged, tmp_path):
    run = staged.add_stale_read(cause="n2 answered from its own copy")
    write(staged.search, staged.directory)
    (tmp_path / "store.yaml").write_text((tmp_path / "store.yaml").read_text().replace("1.2.3", "1.3.0"))
    (tmp_path / "tuning.conf").write_text("fsync always\n")
    later = staged.directory.with_name("20270102T000000-explore")
    search = next_night(staged, later)
    write(search, later)
    shutil.rmtree(staged.directory)
    (finding,) = analyze_search(search, summary_of(search), later).findings
    assert finding.headline.endswith("own copy") and finding.stored.version == "Store 1.2.3 build 7"
    assert "fsync never" in (later / "runs" / run.name / "system/tuning.conf").read_text()


def test_the_copy_has_the_set_up_without_secrets_and_loads_anywhere(staged, tmp_path, tmp_path_factory):
    run = staged.add_stale_read()
    (run / "data").mkdir()
    for name in ("crashes.tar.gz", "traffic.pcap", "data/log"):
        (run / name).write_text(SECRETS[0])
    write(staged.search, staged.directory)
    sent = shutil.copytree(staged.directory, tmp_path_factory.mktemp("elsewhere") / "search")
    system = sent / "runs" / run.name / "system"
    names = {"store.yaml", "store.py", "store.conf", "tuning.conf", "finding-1.yaml"}
    assert {path.name for path in system.iterdir()} == names
    assert (system / "store.conf").read_text() == "port 8001\nmasterauth ***\n"
    files = [path for path in sent.rglob("*") if path.is_file()]
    assert not [(path, secret) for path in files for secret in SECRETS if secret.encode() in path.read_bytes()]
    description = system / "store.yaml"
    description.write_text(description.read_text().replace("***", "other").replace("env_file: .env\n", ""))
    assert {case.system.name for case in load_campaign(system / "finding-1.yaml")} == {str(description)}


def test_the_copy_hides_the_settings_that_the_page_hides(staged, tmp_path):
    (tmp_path / "store.conf").write_text("port 8001  # of clients\n# login bob tulip\nlogin ann sesame\n")
    run = staged.add_stale_read()
    write(staged.search, staged.directory)
    copy = staged.directory / "runs" / run.name / "system/store.conf"
    assert copy.read_text() == "port 8001  # of clients\nlogin ***\n"


@pytest.mark.parametrize(
    ("line", "hidden"),
    [
        ("login ann sesame", "login ***"),
        ('login="ann sesame"', "login=***"),
        ("user ann sesame", "user ***"),
        ("stats auth bob:tulip", "stats ***"),
        ("peer bob:tulip@n2", "peer ***"),
    ],
)
def test_a_credential_is_also_hidden_in_a_file_that_the_run_has_copied(staged, tmp_path, line, hidden):
    (tmp_path / "store.conf").write_text(f"{line}\n")
    run = staged.add_stale_read()
    shutil.copy(tmp_path / "store.conf", run / "system")
    (run / "system/store.conf").chmod(0o400)
    keep_runs(staged.analyze())
    copy = staged.directory / "runs" / run.name / "system/store.conf"
    assert (copy.read_text(), copy.stat().st_mode & 0o777) == (f"{hidden}\n", 0o600)


def test_the_copy_keeps_the_settings_that_cannot_be_credentials(staged, tmp_path):
    settings = [
        "maxmemory-policy allkeys-lru",
        "notify-keyspace-events KEA",
        "include valkey.conf other",
        "key_buffer_size = 16M",
        "max_user_connections=100",
        "auth_enabled: false  # for tests",
        "user = shop",
        "primary_conninfo = 'host=n1 user=standby application_name=n2'",
        "proxy_pass http://backend;",
        "admin_listen = 127.0.0.1:9000",
        "bypass_cache = sometimes",
    ]
    content = "\r\n".join(settings).encode()
    (tmp_path / "store.conf").write_bytes(content)
    run = staged.add_stale_read()
    keep_runs(staged.analyze())
    assert (staged.directory / "runs" / run.name / "system/store.conf").read_bytes() == content


@pytest.mark.parametrize(
    ("text", "hidden"),
    [
        ("services:\n  kv: {}\nlogin: ann sesame\n", "services:\n  kv: {}\nlogin: ***\n"),
        ("admin:\n  sesame\nport: 80\n", "admin: ***\nport: 80\n"),
        ("logins:\n- ann sesame\n- bob:tulip\nport: 80\n", "logins: ***\nport: 80\n"),
        ("admin:\n  east:\n    ann: sesame\n  open: true\n", "admin:\n  east:\n    ann: ***\n  open: true\n"),
        ("nodes:\n  - admin: |\n      sesame\n    port: 80\n", "nodes:\n  - admin: ***\n    port: 80\n"),
        ("admin:\n  - 4711\n", "admin: ***\n"),
        ("admin:\n  ann b: ${X:-sesame}\n", "admin:\n  ann b: ***\n"),
        ("tokens:\n  a8f3k2Lq9x: ann\n", "tokens:\n  ***\n"),
        ("key_value_store:\n  engine: rocksdb\n", "key_value_store:\n  engine: rocksdb\n"),
        ("admins:\n  east: &east\n    ann: sesame\n", "admins:\n  east: &east\n    ann: ***\n"),
        ("admin: 2024abc\n", "admin: ***\n"),
    ],
)
def test_a_credential_in_yaml_is_hidden_in_the_copy_and_on_the_page(staged, tmp_path, text, hidden):
    (tmp_path / "node.yaml").write_text(text)
    (tmp_path / "store.conf").write_text("include node.yaml\n")
    run = staged.add_stale_read()
    analysis = staged.analyze()
    keep_runs(analysis)
    assert (staged.directory / "runs" / run.name / "system/node.yaml").read_text() == hidden.replace("***", '"***"')
    assert hidden.strip() in [file.text for file in analysis.systems[0].setup.files]


def test_the_value_in_a_pair_of_name_and_value_is_hidden(staged, tmp_path):
    (tmp_path / "node.yaml").write_text("env:\n- name: DB_PASSWORD\n  value: sesame\n- name: MODE\n  value: fast\n")
    (tmp_path / "store.conf").write_text("include node.yaml\n")
    run = staged.add_stale_read()
    analysis = staged.analyze()
    keep_runs(analysis)
    copy = (staged.directory / "runs" / run.name / "system/node.yaml").read_text()
    assert copy == 'env:\n- name: DB_PASSWORD\n  value: "***"\n- name: MODE\n  value: fast\n'
    assert not any("sesame" in file.text for file in analysis.systems[0].setup.files)


def test_a_file_outside_the_project_is_not_changed(staged, tmp_path, tmp_path_factory):
    outside = tmp_path_factory.mktemp("outside") / "other.conf"
    outside.write_text("login ann sesame\n")
    (tmp_path / "store.conf").write_text(f"include {outside}\n")
    staged.add_stale_read()
    analysis = staged.analyze()
    assert str(outside) in [file.name for file in analysis.systems[0].setup.files]
    keep_runs(analysis)
    assert outside.read_text() == "login ann sesame\n"


@pytest.mark.parametrize("password", ["secret", "swordfish"])
def test_replication_settings_are_shown_without_their_password(staged, tmp_path, password):
    (tmp_path / "store.conf").write_text(f"rootpw {password}\n{SYNCREPL % password}\n")
    run = staged.add_stale_read()
    ((_, parts),) = write(staged.search, staged.directory)
    hidden = f"rootpw ***\n{SYNCREPL % '***'}"
    assert [part.code for part in parts if part.text == "`store.conf`"] == [hidden.splitlines()]
    assert "credentials=***" in (staged.directory / "report.html").read_text()
    assert (staged.directory / "runs" / run.name / "system/store.conf").read_text() == f"{hidden}\n"


def test_only_the_current_run_of_a_finding_stays(staged):
    staged.add_stale_read()
    keep_runs(staged.analyze())
    (staged.directory / "runs/notes.txt").touch()
    better = staged.add_stale_read(cause="n2 answered from its own copy")
    keep_runs(staged.analyze())
    assert {path.name for path in (staged.directory / "runs").iterdir()} == {better.name, "notes.txt"}


def test_nothing_is_deleted_through_a_link(staged):
    run = staged.add_stale_read()
    (staged.directory / "runs").symlink_to(run.parent)
    with pytest.raises(BadInput, match="is a link"):
        keep_runs(staged.analyze())
    assert run.with_name("run-1").is_dir()


def test_the_copy_has_the_findings_that_its_description_accepts(staged, tmp_path):
    staged.add_crash()
    (tmp_path / "findings").mkdir()
    known = (staged.directory / "finding-1.yaml").read_text().replace("register", "register: {mixed_keys: true}", 1)
    (tmp_path / "findings/crash.yaml").write_text(known.replace("workloads: ", "workloads:\n  "))
    with (tmp_path / "store.yaml").open("a") as description:
        description.write("accept: [{finding: findings/crash.yaml, reason: Ticket 17.}]\n")
    staged.search = Search(make_subjects([staged.search.subjects[0].entry]), staged.search.state)
    run = staged.add_stale_read()
    sections = write(staged.search, staged.directory)
    assert "`findings/crash.yaml`" not in [part.text for _, parts in sections for part in parts]
    copy = staged.directory / "runs" / run.name / "system/findings/crash.yaml"
    assert copy.read_text() == (tmp_path / "findings/crash.yaml").read_text()
