"""Choose four bytes of a message so that it has a given CRC-32."""

from __future__ import annotations

from zlib import crc32

_MASK = 0xFFFFFFFF
_TERMS = [crc32(bytes([index]), _MASK) ^ _MASK for index in range(256)]
"""The usual lookup table. The top byte of a term identifies it, so each step can be undone."""
_INVERSE_TERMS = {term >> 24: (term << 8) ^ index for index, term in enumerate(_TERMS)}


def crc_filler(start: int, suffix: bytes, wanted: int) -> bytes:
    """Return the four bytes for which `crc32(filler + suffix, start) == wanted`."""
    register = wanted ^ _MASK
    for byte in reversed(bytes(4) + suffix):
        register = (register << 8) ^ _INVERSE_TERMS[register >> 24] ^ byte
    return (register ^ start ^ _MASK).to_bytes(4, "little")
