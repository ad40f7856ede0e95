"""The built-in faults that need a special system or network, and that many tests therefore leave out."""

from __future__ import annotations

from rashomon.harness.fault_catalogue import built_in_faults

MEMBERSHIP_FAULTS = built_in_faults("membership")
PACKET_FAULTS = built_in_faults("packet")
