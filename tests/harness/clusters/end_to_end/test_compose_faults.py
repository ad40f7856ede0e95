"""The program in a Compose service sees each fault as its name says."""

import pytest

from tests.harness.clusters.end_to_end.test_compose_keys import DESCRIPTION, shell
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.slow, pytest.mark.docker]

FILE = """
services:
  app:
    image: rashomon-replica
    entrypoint: [sh, /app.sh]
    stop_signal: SIGUSR1
    volumes: ['./app.sh:/app.sh:ro', 'data:/data']
volumes: {data: {}}
"""
PROGRAM = """
trap 'echo stopped >> /data/events; exit' USR1
echo started >> /data/events
python -S -m http.server 8000 &
wait
"""
COMMANDS = [
    "up app.yaml",
    "fault pause --target n1",
    "heal",
    "fault kill --target n1",
    "heal",
    "fault restart --target n1",
    "heal",
]


def test_only_a_restart_sends_the_stop_signal_and_the_volume_is_kept(tmp_path):
    require_networks()
    for name, text in {"compose.yml": FILE, "app.sh": PROGRAM, "app.yaml": DESCRIPTION}.items():
        (tmp_path / name).write_text(text)
    trial = Trial(tmp_path)
    trial.place = tmp_path
    try:
        for command in COMMANDS:
            code, output = trial.run(*command.split())
            assert code == 0, output
        assert shell(trial, "cat /data/events").split() == ["started", "started", "stopped", "started"]
    finally:
        trial.run("down")
