"""One missed write, for the tests of single rules about its path. Times are in milliseconds."""

from __future__ import annotations

from rashomon.harness.diagnosis.explanation.write_path import WritePath
from rashomon.harness.diagnosis.explanation.written_values import MissedWrite
from tests.support.packet_runs import KEY, NEW, OLD, PacketRun, ms, operation_at

READ_AT = 5000


class MissedRun(PacketRun):
    """All replicas have `OLD`. `writer` gets `NEW` at 1000, and `reader` misses it at 5000. Each operation takes 10 ms.

    `NEW` reaches only the replicas in `copies`, at 1002. n1 leads, unless `has_roles` is false.
    """

    def __init__(
        self, reader="n3", copies=(), *, writer="n1", has_roles=True, result=OLD, f="read", value=None, **fields
    ):
        super().__init__()
        self.reader = reader
        self.leaders = self.leaders if has_roles else []
        self.operation(100, 110, "n1", "write", KEY, OLD)
        for follower in ("n2", "n3"):
            self.copy(102, "n1", follower, OLD)
        self.operation(1000, 1010, writer, "write", KEY, NEW)
        for replica in copies:
            self.copy(1002, writer, replica)
        self.operation(READ_AT, READ_AT + 10, reader, f, KEY, value, result=result, **fields)

    def copy(self, at, source, target, value=NEW, arrival=None, **options):
        self.send(at, source, target, b"append k0.0 %d" % value, arrival_ns=arrival and ms(arrival), **options)

    def shows(self, at, replica, result=NEW):
        self.operation(at, at + 10, replica, "read", KEY, None, result=result)

    def consult(self, node, body=b"%d" % OLD, at=READ_AT + 1, status=200, reader=None, response_at=None):
        """Let the reader request the key from a node. `body=None` stands for no response."""
        request = b"GET /kv/k0.0 HTTP/1.1\r\n\r\n"
        if body is None:
            self.send(at, reader or self.reader, node, request)
        else:
            response = b"HTTP/1.1 %d Status\r\n\r\n%b" % (status, body)
            self.exchange(at, reader or self.reader, node, request, response, response_at)

    def heartbeat(self, source, at=READ_AT + 5):
        self.send(at, source, self.reader, b"beat")

    def restart(self, *replicas, at=2000, back=None):
        self.fault("kill", at, back or at + 100, *replicas)

    def path(self, is_lost=False, may_lag=False, anomaly="stale read", witness_at=1000, is_plain=True, **options):
        recorded = self.recorded(is_plain, **options)
        write, witness, read = (operation_at(recorded, at) for at in (1000, witness_at, READ_AT))
        older = str(OLD) if read.result == OLD else None
        missed = MissedWrite(write, str(NEW), witness, read, older)
        return WritePath(recorded, missed, recorded.follow(str(NEW)), self.reader, may_lag, is_lost, anomaly)
