"""Filter out our own looped-back multicast packets in the kernel.

A server receives a copy of every datagram that it multicasts. On Linux, a short classic BPF program
(SO_ATTACH_FILTER in `socket(7)`) avoids waking the process for each one.
"""

import ctypes
import socket
import struct
import sys
from collections.abc import Sequence

_SO_ATTACH_FILTER = 26
_STEP = struct.Struct("=HBBI")
_LOAD_WORD, _LOAD_HALF, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x28, 0x15, 0x06
_SOURCE_HOST = {socket.AF_INET: 0xFFF0_0000 + 12, socket.AF_INET6: 0xFFF0_0000 + 8}
"""Offset of the source address in the IP header (relative to SKF_NET_OFF)."""
_SOURCE_PORT = 0
"""Offset of the source port in the UDP header, which is where the filter's input starts."""
_ALL, _NOTHING = 0xFFFF_FFFF, 0
_HOSTS_MAX = 64


def drop_from(listener: socket.socket, hosts: Sequence[str], port: int) -> bool:
    """Attach a filter that drops datagrams from these hosts and port. Return False on failure."""
    if sys.platform != "linux" or len(hosts) > _HOSTS_MAX:
        return False
    accept, drop = (_RETURN, 0, 0, _ALL), (_RETURN, 0, 0, _NOTHING)
    steps = [(_LOAD_HALF, 0, 0, _SOURCE_PORT), (_JUMP_IF_EQUAL, 1, 0, port), accept]
    for host in hosts:
        packed = socket.inet_pton(listener.family, host.partition("%")[0])
        words = struct.unpack(f"!{len(packed) // 4}I", packed)
        for number, word in enumerate(words):
            to_next_host = 2 * (len(words) - number) - 1
            steps.append((_LOAD_WORD, 0, 0, _SOURCE_HOST[listener.family] + 4 * number))
            steps.append((_JUMP_IF_EQUAL, 0, to_next_host, word))
        steps.append(drop)
    steps.append(accept)
    code = ctypes.create_string_buffer(b"".join([_STEP.pack(*step) for step in steps]))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    try:
        listener.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)
    except OSError:
        return False
    return True
