"""Who serves this client, or why nobody does: in a line of the log, and in the errors it raises."""

from __future__ import annotations

import logging
from typing import NamedTuple

from distinv.client.servers import Server
from distinv.errors import (
    DistinvError,
    HistoryMismatch,
    LeaderUnreachable,
    NoLeader,
    NoQuorum,
    NoServer,
    Overloaded,
    PermissionDenied,
    TimedOut,
    VersionMismatch,
)
from distinv.transport.api import Address
from distinv.wire.endpoint import Notice

TROUBLE_AFTER_US = 2_000_000
"""What is over within that time, as an election is, is no trouble."""

LOOK_AGAIN_US = 100_000
"""Between two looks at what has been told: it changes rarely."""

RETRY_AFTER = 0.1
"""Seconds; what a caller is told who met with overload."""


class Refusals:
    """What was noticed while no server was connected, and the error that follows from it."""

    def __init__(self, cluster_name: str, *, sealed: bool) -> None:
        """`sealed`: this client has a key or a credential."""
        self._cluster_name = cluster_name
        self._sealed = sealed
        self._denied: Notice | None = None
        self._foreign: str = ""
        self.other_history: Address | None = None
        """A server of this name that lacks what the client has seen, while no other answers."""
        self.denied_since: int | None = None
        """When a server first refused the key or the version."""

    def note(self, notice: Notice, now: int) -> None:
        if notice.kind not in ("wrong_key", "version_mismatch"):
            return
        if notice.kind == "wrong_key" and not notice.refused:
            return  # perhaps a late answer to the client that had this address before
        self._denied = notice
        if self.denied_since is None:
            self.denied_since = now

    def foreign(self, address: Address, cluster_id: int) -> None:
        """A cluster of the same name, and not the one this client has joined."""
        self._foreign = (
            f" Another cluster of this name ({cluster_id:016x}) answers at {place(address)}."
        )

    def clear(self) -> None:
        """A server let this client in after all."""
        self._denied = None
        self._foreign = ""
        self.denied_since = None

    def unavailable(self, reason: str, *, connected: bool) -> DistinvError:
        """The error for a call of which certainly no copy was taken."""
        if self.other_history is not None and not (connected and reason):
            return HistoryMismatch(
                f"The cluster {self._cluster_name!r} at {place(self.other_history)} lacks what "
                "this client has seen: it was restored from a backup, or is a copy. No server with "
                f"the client's history answers.{self._foreign} If the restore was intended, "
                "restart this client, and check the orders confirmed since the backup."
            )
        if connected:
            return self._not_served(reason)
        if self._denied is None:
            return NoServer(
                f"No server of the cluster {self._cluster_name!r} answers.{self._foreign}"
            )
        return self._refused(self._denied)

    def by(self, address: Address | None) -> DistinvError | None:
        """Why the server at this address refuses this client, if it was the last to do so."""
        denied = self._denied
        return None if denied is None or denied.address != address else self._refused(denied)

    def _refused(self, denied: Notice) -> DistinvError:
        where = place(denied.address)
        detail = f" ({denied.detail})" if denied.detail else ""
        if denied.kind == "version_mismatch":
            return VersionMismatch(
                f"The server at {where} speaks another version of the protocol{detail}."
            )
        if not self._sealed:
            return PermissionDenied(
                f"The server at {where} has a cluster key, and this client has none: give it the "
                "key or a credential (`key=`, `--key FILE` or the environment's DISTINV_KEY)."
            )
        return PermissionDenied(
            f"The server at {where} has another cluster key{detail}. Was the key changed, or is "
            "this file for another cluster? Then ask for a new one."
        )

    def _not_served(self, reason: str) -> DistinvError:
        if reason in ("no_leader", "not_leader"):
            return NoLeader()
        if reason == "overloaded":
            return Overloaded(retry_after=RETRY_AFTER)
        return NoQuorum() if reason == "no_quorum" else TimedOut()


def unreachable(leader: Server, home: Server | None) -> DistinvError:
    """The error for a call that only the leader could have taken."""
    at = "" if leader.address is None else f" at {place(leader.address)}"
    other = "other servers do" if home is None else f"{_name(home)} does"
    return LeaderUnreachable(
        f"{_name(leader)} leads, and does not answer this client{at}, while {other}: does a "
        "firewall or a route keep the two apart?"
    )


class Standing(NamedTuple):
    """How a client stands with its cluster; equal for as long as there is nothing new to say."""

    home: Server | None
    """Who answers."""
    leader: Server | None
    """Who leads, as far as anybody says."""
    reached: bool
    """The leader answers this client."""
    shared_log: bool = False
    """Nobody leads: `leader` is the home, while that serves."""


class StandingLog:
    """Turns what the standing is now into a line of the log for each change."""

    def __init__(self, cluster_name: str) -> None:
        self.look_at = 0
        """When to look at it again."""
        self._cluster = f"the cluster {cluster_name!r}"
        self._now: Standing | None = None
        self._since = 0
        self._told = False
        self._said = ""

    def look(self, standing: Standing, now: int) -> tuple[int, str] | None:
        """The level and the line to write, if there is one."""
        if standing != self._now:
            self._now, self._since, self._told = standing, now, False
        if not self._told and not standing.reached and now - self._since < TROUBLE_AFTER_US:
            return None
        self.look_at = now + LOOK_AGAIN_US
        if self._told:
            return None
        self._told = True
        level, line = self._describe(standing)
        if line == self._said:
            return None
        self._said = line
        return level, line

    def _describe(self, standing: Standing) -> tuple[int, str]:
        home, leader, reached, shared_log = standing
        if shared_log and home is not None:
            if reached:
                return logging.INFO, f"{_named(home)} serves {self._cluster}"
            return logging.WARNING, f"{_named(home)} waits for the shared log of {self._cluster}"
        if reached and leader is not None:
            return logging.INFO, f"{_named(leader)} leads {self._cluster}, and answers"
        if home is None:
            return logging.WARNING, f"no server of {self._cluster} answers"
        if leader is None:
            return logging.WARNING, f"{self._cluster} has no leader; {_named(home)} answers"
        return logging.WARNING, (
            f"{_named(leader)} leads {self._cluster}, and does not answer this client; "
            f"{_named(home)} does"
        )


def _named(server: Server) -> str:
    name = _name(server)
    return name if server.address is None else f"{name} at {place(server.address)}"


def _name(server: Server) -> str:
    return server.name or f"{server.node:016x}"


def place(address: Address) -> str:
    return f"{address[0]}:{address[1]}"
