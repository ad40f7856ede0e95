"""The words by which requests are guessed from a text without labels. None of them says what a response means.

Do not add a word for a new README: its user can correct the labelled lines instead.
"""

from __future__ import annotations

import re

# ---- Safety. These words keep harmful requests and credentials back, so a word stays even if no known example has it.

ACTIONS = re.compile(
    r"(un|re)?join\w*|leave|shutdown|halt|kill|crash|stop|start|restart|exit|quit|pause|resume|suspend|init\w*|bootstrap|"
    r"delete\w*|remove\w*|drop\w*|reset\w*|flush\w*|purge\w*|clear\w*|wipe\w*|destroy|truncate|snapshot|backup|restore|"
    r"compact\w*|defrag\w*|transfer\w*|stepdown|promote|demote|elect|failover|partition|isolate|reshard|rebalance|migrate|"
    r"erase\w*|terminate|alter|add(voter|node|peer|member|learner|server)|log(in|out)|signin"
)
DELETING = {"del", "delete", "remove", "rm", "erase", "unset"}
"""The verbs that may delete a single key."""
SEVERAL_KEYS = re.compile(r"all|recurs\w*|prefix\w*|range\w*|pattern|glob|dir|from|depth")
CLUSTER_PARTS = re.compile(
    r"admin|members?(hip)?|peers?|nodes?|voters?|learners?|config\w*|conf|debug|maintenance|auth"
)
"""Matches the words of a path under which only a GET is harmless."""
COMMAND_FIELDS = ("op", "operation", "action", "cmd", "command", "method", "type")
"""The fields and options whose value may be a verb."""

# ---- Against false alarms. An experiment may be too short to show what these words ask for.

STRONG = re.compile(r"consistent|lineari[sz]able|strong|quorum")
WEAK = {"stale", "local", "weak", "eventual", "relaxed", "none", "watch", "wait"}
REQUEST_ID = re.compile(r"(?i)(req(uest)?|client).?id|idempoten")
"""Matches the usual names, because a store may drop duplicates only later, as when it replays its log."""
TIME_TO_LIVE = re.compile(r"(?i)ttl|expir|max.?age")

# ---- Ranking. `tests/init/trials/corpus.txt` has the forms of examples that these words must cover.

WRITING = {"set", "put", "write", "insert", "update", "propose", "create"}
READING = {"get", "read", "query", "fetch", "lookup", "select"}
SWAPPING = {"cas", "swap"}
DATA = {"kv", "store", "key", "keys", "data", "db"}
ROUTE = re.compile(r"api|v\d+")
STATUS = re.compile(r"stat\w+|\w*leader|role|info|health\w*|raft|cluster|metrics|nodes?")
QUESTIONS = {"get", "is"}
KEY_FIELD = re.compile(r"(?i)k|\w*key|name|id")
VALUE_FIELD = re.compile(r"(?i)v|val|\w*value|data")
SAMPLE_KEY = re.compile(r"(?i)foo|[akx]\d*|.+key.*|key.+")
COMPARING = re.compile(r"old\w*|prev\w*|expect\w*|match")
