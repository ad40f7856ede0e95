"""The built-in faults that need a special system or network, and that many tests therefore leave out."""

from __future__ import annotations

from rashomon.common.fault_catalog import FAULTS, builtin_faults, fault_traits

MEMBERSHIP_FAULTS = builtin_faults("membership")
RESTART_FAULTS = builtin_faults("restart")
PACKET_FAULTS = builtin_faults("packet")
FILE_FAULTS = [name for name in FAULTS.paths if fault_traits(name).damages_files]
CLIENT_FAULTS = builtin_faults("client")
SCRIPT_FAULTS = [*(name for name in FAULTS.paths if fault_traits(name).script_options), *builtin_faults("promotion")]
"""These run a command of the user."""
