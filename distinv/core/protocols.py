"""The protocol that each other server last said it speaks.

Every server keeps this in every role, so that a new leader knows the protocol of a server that is
down. It is not stored: while this server was down, the others may have been downgraded.
"""

from __future__ import annotations

from collections.abc import Container
from typing import NamedTuple

from distinv.entry import NodeId


class Spoken(NamedTuple):
    protocol: int
    name: str
    """Empty until a beacon of the server has arrived."""
    at: int


class Holdout(NamedTuple):
    """A member that is not known to speak this server's protocol."""

    name: str
    protocol: int
    """0 if it is unknown."""
    reached: bool
    """The member has answered lately, or has not had the time to answer yet."""


class Protocols:
    def __init__(self, servers_max: int) -> None:
        self._servers_max = servers_max
        self.heard: dict[NodeId, Spoken] = {}

    def of(self, server: NodeId) -> Spoken:
        """Return what a server said last; protocol 0 if it was never heard."""
        return self.heard.get(server, _NOTHING)

    def note(self, server: NodeId, spoken: Spoken, voters: Container[NodeId]) -> None:
        heard = self.heard
        heard[server] = spoken if spoken.name else spoken._replace(name=self.of(server).name)
        if len(heard) > self._servers_max:
            del heard[min(heard, key=lambda each: (each in voters, heard[each].at))]


_NOTHING = Spoken(0, "", 0)
