"""Tracks the newest protocol version that each peer supports.

Followers track versions too, so that a new leader already knows the version of a server that is
down. Versions are not saved to disk, because they could be out of date after a restart: a peer may
have been downgraded in the meantime.
"""

from collections.abc import Container
from typing import NamedTuple

from distinv.entry import NodeId


class ReportedVersion(NamedTuple):
    protocol: int
    name: str
    """The server's name; empty until a beacon from it has arrived."""
    at: int


class Holdout(NamedTuple):
    """A member that has not confirmed that it supports this server's protocol version."""

    name: str
    protocol: int
    """The member's protocol version, or 0 if it is unknown."""
    reached: bool
    """Whether the member counts as reachable. It does if it responded recently, or if it is too
    early to expect a response.
    """


class Protocols:
    def __init__(self, servers_max: int) -> None:
        self._servers_max = servers_max
        self.heard: dict[NodeId, ReportedVersion] = {}

    def of(self, server: NodeId) -> ReportedVersion:
        """Return the server's last report, with protocol 0 if there has been none."""
        return self.heard.get(server, _NOTHING)

    def note(self, server: NodeId, reported: ReportedVersion, voters: Container[NodeId]) -> None:
        heard = self.heard
        heard[server] = reported
        if len(heard) > self._servers_max:
            del heard[min(heard, key=lambda each: (each in voters, heard[each].at))]


_NOTHING = ReportedVersion(0, "", 0)
