"""The text of the files that `rashomon init` writes."""

from __future__ import annotations

import tempfile
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

HEADING = '# All keys: see "System description keys" in the manual.\n'
_END = "\n..."  # PyYAML appends this end marker to a document that is a single scalar
_COMMENT_BY_KEY = {
    "version": "names the product in the analysis of a search",
    "open_input": "the replicas' standard input stays open, as in a terminal",
    "data_paths": "every run begins without these files",
}

DELETES = "workloads: {register: {delete: 1}}  # also deletes keys\n"
OPTIONAL_DELETES = "# workloads: {register: {delete: 1}}  # once the client has `delete`\n"

FLOW = """\
  # login:  # runs before a client's first request
  #   - {{request: POST /login, form: {{user: admin, password: $ADMIN_PASSWORD}}, save: {{token: access_token}}}}
  # headers: {{Authorization: "Bearer {{token}}"}}
  # flows:  # `rashomon explore` searches these for races, and then needs no `operations`
  #   coupons:
  #     setup:  # creates fresh data for each trial
  #       - {{request: POST /coupons, body: {{code: "SALE-{{unique}}", uses: 1}}, save: {{coupon: id}}}}
  #     actions:  # the requests that compete for that data
  #       redeem: {{request: "POST /coupons/{{coupon}}/redeem"}}
  #       withdraw: {{request: "DELETE /coupons/{{coupon}}"}}
"""
OBSERVE = """\
  #     observe:  # must show everything that the actions change
  #       coupon: {{request: "GET /coupons/{{coupon}}"}}
"""
OBSERVE_DATABASE = """\
  #     # The rows that change in the database are compared. Any other state needs `observe`.
  #     ignore: []  # tables and columns that do not matter, such as [audit_log, users.last_seen]
"""

HTTP = """\
http:
{server}
  operations:
    # `result` is the path to the value in the JSON response, such as `data.value`. If it is empty, the whole body is the value.
    # If your service responds with status 404 for a missing key, add `results: {{404: null}}`.
    read: {{request: {read}, result: ""}}
    # `body` is sent as JSON. It can also be an object, such as {{value: "{{value}}"}}.
    write: {{request: {write}, body: "{{value}}"}}
    # delete: {{request: "DELETE /kv/{{key}}", results: {{404: null}}}}
"""

APPLICATION = """\
# Migrations go into `assemble`, unless the compose file runs them. It runs in a container of {application} after the start.
# assemble: python manage.py migrate
http:
{server}
  operations:
    # Creates a record with a unique value. A request that is sent again has the same `request_id`.
    create: {{request: {create}, body: {{item: "{{value}}"}}, headers: {{Idempotency-Key: "{{request_id}}"}}}}
    # `result` is the path to all values in the JSON response, such as `orders.*.item`.
    list: {{request: {list}, result: "*.item"}}
"""

ASSERTION = """\
# assertions:  # commands that must print this output after the faults
#   every order is paid:
#     service: {service}
#     run: |
#       {run}
#     output: "0"
"""

APPLICATION_CAMPAIGN = """\
workloads: records
# clients: {{resend: true}}  # if the service recognizes a request that is sent again
duration_seconds: 10
faults:
  - kill: {{target: {database}}}
  - lose-response: {{from: {application}, to: {database}}}
  - lose-response: {{from: client, to: {application}}}
"""

CLIENT = '''\
"""The client of {name}. Each instance connects to one replica, and performs one operation at a time."""

import socket


class Client:
    not_done = ()  # errors that prove that the operation had no effect; after any other error, its outcome is unknown

    def connect(self, host, timeout):
        """Connect to `host`, which is n1, n2, ... No call may block for much longer than `timeout` seconds."""
        self.connection = socket.create_connection((host, {port}), timeout)

    def read(self, key):
        """Return the value of the key, or None if it has none."""
        raise NotImplementedError("implement `read` in {name}_client.py")

    def write(self, key, value):
        """Set the key to the value, which is an integer."""
        raise NotImplementedError("implement `write` in {name}_client.py")

    # def delete(self, key):
    #     """Remove the key, so that `read` returns None. A missing key is no error."""

    # def cas(self, key, old, new):
    #     """Atomically set the key to `new` if its value is `old`. Return whether the value was `old`."""

    # def role(self):
    #     """Return the role of this replica. With `leader_role: leader` in {name}.yaml, faults can target the leader."""

    def close(self):
        self.connection.close()
'''


@contextmanager
def draft_description(keys: Mapping[str, Any]) -> Iterator[str]:
    """Yield the path of a temporary description. It is in the working directory, to which its paths are relative."""
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", dir=".", prefix="draft-", suffix=".yaml") as draft:
        draft.write(as_yaml(dict(keys)))
        draft.flush()
        yield str(Path(draft.name).resolve())


def as_yaml(keys: Mapping[str, Any]) -> str:
    """Format a mapping as YAML with one line for each key, and for each entry of a list of mappings."""
    lines = []
    for key, value in keys.items():
        if isinstance(value, list) and any(isinstance(entry, dict) for entry in value):
            entries = yaml.safe_dump(value, default_flow_style=None, sort_keys=False, width=10_000, allow_unicode=True)
            lines.append(f"{key}:\n{textwrap.indent(entries, '  ')}")
            continue
        text = yaml.safe_dump(value, default_flow_style=True, sort_keys=False, width=10_000)
        comment = f"  # {_COMMENT_BY_KEY[key]}" if key in _COMMENT_BY_KEY else ""
        lines.append(f"{key}: {text.partition(_END)[0].strip()}{comment}\n")
    return "".join(lines)
