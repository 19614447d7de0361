"""What the payload of a COMMANDS entry holds: a batch of what clients want, in order.

Not a message, but what requests become in the log. Tags are append-only.
"""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from distinv.wire.shared_limits import Limit


class OpenCommand(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Opens a session. Its id is `unique_session_id`, or `session_id` before protocol 3."""

    nonce: int
    name: str


class SessionCommand(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Command `number` of a session: takes effect once, right after `number - 1`."""

    session: int
    number: int
    lowest: int
    command: bytes
    """Empty for a void: the number takes no effect."""


class CloseSession(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Decides every number of the session that was not applied before: it never will be."""

    session: int


class Agreement(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """From here on all servers carry commands out by this protocol, and these limits.

    So a cluster whose servers are upgraded, or configured anew, one after the other changes its
    ways at one place in the log. Without one it is protocol 1, and each server's own limits.
    """

    protocol: int
    limits: tuple[Limit, ...] = ()


class Revocation(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """From here on nothing is signed by a name any more; or, if it is not `revoked`, again."""

    name: str
    revoked: bool
    by: str
    """Who wanted it."""


class Revoked(msgspec.Struct, frozen=True, array_like=True):
    """What is kept of a name that is revoked."""

    since_us: int
    by: str


class KeyDrop(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """From here on no server accepts this cluster key, or the credentials made with it."""

    fingerprint: bytes


KEY_DROPS_SINCE = 3

LogCommand: TypeAlias = (
    OpenCommand | SessionCommand | CloseSession | Agreement | Revocation | KeyDrop
)

OFFSET_BITS = 12
"""Room for the offset of a command in its batch; see `Limits.batch_commands`."""


def session_id(index: int, offset: int) -> int:
    """The position of command `offset` of entry `index` as one number."""
    return (index << OFFSET_BITS) | offset


UNIQUE_SESSIONS_SINCE = 3
_UNIQUE = 1 << 62
_HASH_BITS = 20


def unique_session_id(index: int, entry_hash: bytes, offset: int) -> int:
    """A session id that another history is unlikely to issue, although it reuses the index."""
    salt = (int.from_bytes(entry_hash[:4], "big") + offset) % (1 << _HASH_BITS)
    return _UNIQUE | (index << _HASH_BITS) % _UNIQUE | salt


def opened_at(session: int) -> int:
    """The index of the entry that opens a session, for either form of id."""
    return (session - _UNIQUE) >> _HASH_BITS if session >= _UNIQUE else session >> OFFSET_BITS


_batch_encoder = msgspec.msgpack.Encoder()
_batch_decoder = msgspec.msgpack.Decoder(tuple[LogCommand, ...])


def encode_batch(commands: list[LogCommand]) -> bytes:
    return _batch_encoder.encode(commands)


def decode_batch(payload: bytes) -> tuple[LogCommand, ...]:
    """Decode the payload of a committed `COMMANDS` entry."""
    return _batch_decoder.decode(payload)
