"""Filter out our own looped-back multicast packets in the kernel.

A server receives a copy of every datagram that it multicasts. On Linux, a short classic BPF program
(SO_ATTACH_FILTER in `socket(7)`) avoids waking the process for each one.
"""

from __future__ import annotations

import ctypes
import socket
import struct
import sys
from collections.abc import Sequence

_SO_ATTACH_FILTER = 26
_STEP = struct.Struct("=HBBI")
_LOAD_WORD, _LOAD_HALF, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x28, 0x15, 0x06
_SOURCE_HOST = 0xFFF0_0000 + 12
"""Offset of the source address in the IP header (relative to SKF_NET_OFF)."""
_SOURCE_PORT = 0
"""Offset of the source port in the UDP header, which is where the filter's input starts."""
_ALL, _NOTHING = 0xFFFF_FFFF, 0
_HOSTS_MAX = 64


def drop_from(listener: socket.socket, hosts: Sequence[str], port: int) -> bool:
    """Attach a filter that drops datagrams from these hosts and port. Return False on failure."""
    if sys.platform != "linux" or len(hosts) > _HOSTS_MAX:
        return False
    steps = [(_LOAD_HALF, 0, 0, _SOURCE_PORT), (_JUMP_IF_EQUAL, 0, len(hosts) + 1, port)]
    steps.append((_LOAD_WORD, 0, 0, _SOURCE_HOST))
    for number, host in enumerate(hosts):
        address = int.from_bytes(socket.inet_aton(host), "big")
        steps.append((_JUMP_IF_EQUAL, len(hosts) - number, 0, address))
    steps += [(_RETURN, 0, 0, _ALL), (_RETURN, 0, 0, _NOTHING)]
    code = ctypes.create_string_buffer(b"".join([_STEP.pack(*step) for step in steps]))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    try:
        listener.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)
    except OSError:
        return False
    return True
