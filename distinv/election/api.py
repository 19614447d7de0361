"""The "election" extension point, which chooses the server that should lead next.

An election only *nominates*. The core prepares a ballot for the nominee and a quorum decides, so a
faulty election can only cause delay. If no leader emerges, the core's watchdog starts a campaign
itself.

The core calls the election between other events, passing the current time in microseconds. Methods
must be deterministic: no clock, no I/O, and no randomness other than `ElectionContext.random`. If a
method raises an exception, the core logs it and does not call the election again for that event.

An election may also have a method `describe_message(body, name_of) -> str`, which names one of its
own messages for the debug log and for diagrams. `name_of` returns the name of a server id. The
method must not change any state. If it is missing or fails, the log shows the bytes.
"""

from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import Protocol, TypeAlias

from attrs import field, frozen

from distinv.config import Timing
from distinv.entry import Ballot, NodeId


@frozen
class SendElection:
    """Action: send `body` to one peer. The message may be lost.

    The peer passes the message to its own election plugin, if that plugin has the same name.
    """

    to: NodeId
    body: bytes


@frozen
class Nominate:
    """Action: ask `node` to campaign. The local server starts a campaign; any other server is sent
    a hint.

    `node` must be among the voters of the latest `on_members` call. A server ignores any other
    nomination, and the conformance suite rejects it.
    """

    node: NodeId


ElectionAction: TypeAlias = SendElection | Nominate


def _format_id(node: NodeId) -> str:
    return f"{node:016x}"


@frozen
class ElectionContext:
    """The argument passed to an election factory."""

    self_id: NodeId
    random: Random
    timing: Timing
    name_of: Callable[[NodeId], str] = field(default=_format_id, kw_only=True)
    """Returns the name of a voter or of this server, and the hexadecimal id of an unknown server.

    A voter's name comes from the log, and is known by the time that `on_members` lists the voter.
    Names need not be unique.
    """


class Election(Protocol):
    """One server's part of an election algorithm."""

    def on_suspect(self, leader: NodeId | None, now: int) -> Iterable[ElectionAction]:
        """Handle the suspicion that the leader is late or gone. May be called repeatedly.

        Args:
            leader: The suspected leader, or None if there was no leader.
            now: Current time in microseconds.
        """
        ...

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
        """Handle a message from a peer's election.

        Args:
            source: The sender, which is always a voter.
            body: The body of the peer's `SendElection`. It must be treated as untrusted.
            now: Current time in microseconds.
        """
        ...

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Iterable[ElectionAction]:
        """Handle the news that `leader` leads in `ballot`, which ends the election."""
        ...

    def on_members(self, voters: Sequence[NodeId], now: int) -> Iterable[ElectionAction]:
        """Handle a change of the voters.

        Args:
            voters: The servers that may be nominated from now on, in ascending order. May include
                this server.
            now: Current time in microseconds.
        """
        ...

    def on_deadline(self, now: int) -> Iterable[ElectionAction]:
        """Handle the expiry of the time returned by `deadline`.

        This method is optional if `deadline` always returns None.
        """
        ...

    def deadline(self) -> int | None:
        """Return the time in microseconds at which to call `on_deadline`, or None."""
        ...


class ElectionFactory(Protocol):
    def __call__(self, context: ElectionContext) -> Election: ...
