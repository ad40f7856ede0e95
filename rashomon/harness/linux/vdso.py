"""Finds and redirects the functions of the vDSO in another process.

The vDSO is a small shared library that the kernel maps into every process, so that reading a clock needs no system call; see
vdso(7). A seccomp filter therefore never sees these readings. Even statically linked programs, such as those of Go, call the
vDSO, which makes it the one place where the clocks of any program can be replaced. Writing to the vDSO through /proc/PID/mem
gives the process a private copy of the page, so no other process is affected.

This module knows nothing of virtual time: the caller supplies the code that replaces the functions.
"""

from __future__ import annotations

import functools
import struct
from collections.abc import Mapping
from pathlib import Path

from rashomon.harness.linux.tracing import PAGE_SIZE, TraceeMemory
from rashomon.harness.linux.x86_64 import SYSCALL_INSTRUCTION, jump_to

# Keys of the auxiliary vector; see getauxval(3).
AT_RANDOM = 25
AT_SYSINFO_EHDR = 33

# The parts of ELF's structures that are needed here; see elf(5).
_ELF_HEADER = "<40xQ12xH"  # e_shoff, e_shnum
_SECTION_HEADER = struct.Struct("<4xI16xQQI20x")  # sh_type, sh_offset, sh_size, sh_link
_SYMBOL = struct.Struct("<I4xQ8x")  # st_name, st_value
_SHT_DYNSYM = 11
_PREFIX = "__vdso_"


def auxiliary_vector(pid: int) -> dict[int, int]:
    """Return the values that the kernel passed to a process at its last exec."""
    return dict(struct.iter_unpack("QQ", Path(f"/proc/{pid}/auxv").read_bytes()))


class Vdso:
    """The vDSO of a process, at the address that AT_SYSINFO_EHDR gives."""

    def __init__(self, memory: TraceeMemory, address: int) -> None:
        self._memory = memory
        self._address = address
        sections_offset, section_count = memory.unpack(_ELF_HEADER, address)
        self._image = memory.read(address, sections_offset + section_count * _SECTION_HEADER.size)

    def syscall_instruction(self) -> int:
        """Return the address of a `syscall` instruction, for `Tracee.inject_call`.

        The vDSO always contains one, for the clocks that it cannot read by itself. The search runs backwards from the end of
        the image, whose pages are all executable, and `redirect` overwrites only the first bytes of functions.
        """
        return self._address + self._image.rindex(SYSCALL_INSTRUCTION)

    def spare_address(self, size: int) -> int:
        """Return the address of up to 512 executable bytes that the process does not use.

        These are the last bytes of the last page. They hold padding, or else section headers, which loaders ignore.
        """
        return self._address + len(self._image) + -len(self._image) % PAGE_SIZE - size

    def redirect(self, addresses_by_name: Mapping[str, int]) -> None:
        """Make functions such as "clock_gettime" jump to other addresses. Names that this kernel lacks are ignored.

        The jump takes at most 7 bytes. It fits even into a shorter function, because functions are aligned to 16 bytes.
        No thread may be executing the functions meanwhile.
        """
        for name, offset in _function_offsets(self._image).items():
            if name in addresses_by_name:
                entry = self._address + offset
                self._memory.write(entry, jump_to(addresses_by_name[name], entry))


@functools.lru_cache(maxsize=1)
def _function_offsets(image: bytes) -> dict[str, int]:
    """Read the symbol table. The vDSO is linked at address 0, so a symbol's value is its offset."""
    sections_offset, _ = struct.unpack_from(_ELF_HEADER, image)
    sections = list(_SECTION_HEADER.iter_unpack(image[sections_offset:]))
    _, offset, size, strings_index = next(section for section in sections if section[0] == _SHT_DYNSYM)
    strings = image[sections[strings_index][1] :]
    offsets_by_name = {}
    for name_offset, value in _SYMBOL.iter_unpack(image[offset : offset + size]):
        name = strings[name_offset : strings.index(0, name_offset)].decode()
        if name.startswith(_PREFIX):
            offsets_by_name[name.removeprefix(_PREFIX)] = value
    return offsets_by_name
