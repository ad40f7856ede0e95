"""The built-in faults that need a special system or network, and that many tests therefore leave out."""

from __future__ import annotations

from rashomon.harness.fault_catalog import builtin_faults

MEMBERSHIP_FAULTS = builtin_faults("membership")
RESTART_FAULTS = builtin_faults("restart")
PACKET_FAULTS = builtin_faults("packet")
CLIENT_FAULTS = builtin_faults("client")
