"""The payload of a `COMMANDS` log entry: an ordered batch of client commands.

These structs are the form that requests take in the log; they are not network messages. Tags are
append-only.
"""

from typing import ClassVar, TypeAlias
from zlib import crc32

import msgspec

from distinv.wire.shared_limits import Limit


class OpenCommand(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Opens a session.

    The session's id is computed by `unique_session_id`. Protocols 1 and 2 use `session_id` instead.
    """

    nonce: int
    name: str


class SessionCommand(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A client command, numbered within its session.

    Each command takes effect once, and the commands of a session take effect in order without gaps.
    """

    session: int
    number: int
    lowest: int
    command: bytes
    """The encoded command, or empty if it was cancelled. A cancelled command has no effect."""

    has_credential: ClassVar[bool] = False
    knows_kits: ClassVar[bool] = True
    books_once: ClassVar[bool] = False


class CredentialCommand(SessionCommand, frozen=True, tag=9):
    """A command from the holder of a credential, whose name is that of the session.

    Sessions outlive upgrades, so the mark is on the command, and not on the opening of its session.
    """

    has_credential: ClassVar[bool] = True


class OlderClientCommand(SessionCommand, frozen=True, tag=10):
    """A command from a client before protocol 10, which is rejected if a line names a kit.

    Only logs of release 2.0 have it.
    """

    knows_kits: ClassVar[bool] = False


class OlderCredentialCommand(OlderClientCommand, frozen=True, tag=11):
    """An `OlderClientCommand` from the holder of a credential."""

    has_credential: ClassVar[bool] = True


class CheckedCommand(SessionCommand, frozen=True, tag=12):
    """A command whose client can answer the refusals of `Since.BOOKED_ONCE`, unlike one of 3.0."""

    books_once: ClassVar[bool] = True


class CheckedCredentialCommand(CheckedCommand, frozen=True, tag=13):
    """A `CheckedCommand` from the holder of a credential."""

    has_credential: ClassVar[bool] = True


class CloseSession(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Close a session. Any of its commands that has not been applied yet never will be."""

    session: int


class ClusterSettings(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Sets the protocol version and the limits that apply to all later commands.

    Because the settings are in the log, all servers switch to them at the same point. Until the
    first such entry, each server uses protocol 1 and its own limits.
    """

    protocol: int
    limits: tuple[Limit, ...] = ()


class Revocation(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Revoke all credentials issued to a name, or reinstate them if `revoked` is false."""

    name: str
    revoked: bool
    by: str
    """Name of the requester."""


class Revoked(msgspec.Struct, frozen=True, array_like=True):
    """Stored record of when and by whom a name was revoked."""

    since_us: int
    by: str


class KeyDrop(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Make all servers reject a cluster key and the credentials issued under it."""

    fingerprint: bytes


class PluginSwitch(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Select the election and the multicast of all servers. An empty name keeps the current one."""

    election: str = ""
    multicast: str = ""


class LimitChange(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Set some shared limits. From then on, only another `LimitChange` can change them."""

    limits: tuple[Limit, ...]


class Chosen(msgspec.Struct, frozen=True, array_like=True):
    """The cluster's choice for one kind of plugin."""

    name: str = ""
    """Name of the plugin, or empty if each server uses the one that it was started with."""
    count: int = 0
    """Number of switches of this kind so far. Each one makes the servers create a new instance."""

    def switched(self, name: str) -> Chosen:
        return Chosen(name, self.count + 1) if name else self


class ChosenPlugins(msgspec.Struct, frozen=True, array_like=True):
    """Stored result of all `PluginSwitch` commands."""

    election: Chosen = Chosen()
    multicast: Chosen = Chosen()

    def after(self, switch: PluginSwitch) -> ChosenPlugins:
        return ChosenPlugins(
            self.election.switched(switch.election), self.multicast.switched(switch.multicast)
        )


NO_PLUGINS = ChosenPlugins()

LogCommand: TypeAlias = (
    OpenCommand
    | SessionCommand
    | CredentialCommand
    | OlderClientCommand
    | OlderCredentialCommand
    | CheckedCommand
    | CheckedCredentialCommand
    | CloseSession
    | ClusterSettings
    | Revocation
    | KeyDrop
    | PluginSwitch
    | LimitChange
)

OFFSET_BITS = 12
"""Bits reserved for a command's offset in its batch; see `Limits.batch_commands`."""


def command_hash(command: bytes) -> int | None:
    """Return the hash of an encoded command, or None for a cancellation, which has no content.

    The hash only detects accidents within one client's session, so a CRC is enough.
    """
    return crc32(command) if command else None


def session_id(index: int, offset: int) -> int:
    """Pack an entry's index and a command's offset in that entry into one number."""
    return (index << OFFSET_BITS) | offset


_UNIQUE = 1 << 62
_HASH_BITS = 20


def unique_session_id(index: int, entry_hash: bytes, offset: int) -> int:
    """Return a session id derived from the log entry that opens the session.

    The id includes part of the entry's hash. Two copies of a cluster that have diverged are
    therefore unlikely to issue the same id.
    """
    salt = (int.from_bytes(entry_hash[:4], "big") + offset) % (1 << _HASH_BITS)
    return _UNIQUE | (index << _HASH_BITS) % _UNIQUE | salt


def opened_at(session: int) -> int:
    """Return the index of the log entry that opened a session.

    This works for ids from both `session_id` and `unique_session_id`.
    """
    return (session - _UNIQUE) >> _HASH_BITS if session >= _UNIQUE else session >> OFFSET_BITS


_batch_encoder = msgspec.msgpack.Encoder()
_batch_decoder = msgspec.msgpack.Decoder(tuple[LogCommand, ...])


def encode_batch(commands: list[LogCommand]) -> bytes:
    return _batch_encoder.encode(commands)


def decode_batch(payload: bytes) -> tuple[LogCommand, ...]:
    """Decode the payload of a committed `COMMANDS` entry."""
    return _batch_decoder.decode(payload)
