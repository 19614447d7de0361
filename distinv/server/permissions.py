"""Who among the clients may do what, before anything of it is in the log.

A client with the cluster key may do everything. What the holder of a credential may do stands in
that, and came with its datagrams; nothing is kept here but who is connected. A revoked name signs
nothing any more, whoever uses it.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from datetime import UTC, datetime

from distinv.credentials import Claims, decode_claims
from distinv.entry import NodeId
from distinv.server.machine import Machine
from distinv.wire.batch import opened_at
from distinv.wire.frame import SPEAKS
from distinv.wire.messages import Request

SECOND_US = 1_000_000
CLAIMS_SINCE = 2
"""The protocol since which servers look at `Request.claims`."""

_UNKNOWN_CLAIMS = Claims("?", 0, 0, ())
"""A later release may write them in another way: they allow nothing here."""

_LAST_S = int(datetime(9999, 12, 31, tzinfo=UTC).timestamp())


def _in_words(time_us: int) -> str:
    moment = datetime.fromtimestamp(min(time_us // SECOND_US, _LAST_S), UTC)
    return f"{moment:%Y-%m-%d at %H:%M} UTC"


class Permissions:
    def __init__(
        self,
        machine: Machine,
        log_time_us: Callable[[], int],
        protocol_of: Callable[[NodeId], int] = lambda server: SPEAKS[1],
    ) -> None:
        """`protocol_of`: the newest that another server and this one speak."""
        self.machine = machine
        self._log_time_us = log_time_us
        self._protocol_of = protocol_of
        self.holders: dict[NodeId, Claims] = {}
        """The connected clients that have a credential: an id is theirs alone."""
        self.revoking: dict[str, None] = {}
        """Names whose revocation this leader has submitted: what comes later would be behind it."""

    @property
    def needed(self) -> bool:
        """There is something to look for, also for who has the cluster key."""
        return bool(self.holders or self.revoking or self.machine.revoked)

    def keep(self, clients: Container[NodeId]) -> None:
        """The others have gone."""
        self.holders = {peer: each for peer, each in self.holders.items() if peer in clients}

    def knows_claims(self, server: NodeId) -> bool:
        """A leader of an earlier release would let everything pass that it is told to pass on."""
        return self._protocol_of(server) >= CLAIMS_SINCE

    def claims_of(self, client: NodeId, passed_on: bytes) -> Claims | None:
        """What a client may do. `passed_on`: what another server says of whom it speaks for."""
        found = self.holders.get(client)
        if found is not None or not passed_on:
            return found
        return decode_claims(passed_on) or _UNKNOWN_CLAIMS

    def why_not(self, name: str, claims: Claims | None) -> str:
        """Why nothing is taken of this name, or of this credential; empty when it is."""
        if name in self.machine.revoked or name in self.revoking:
            return f"{name} was revoked: who has it now needs a credential of another name"
        end_us = 0 if claims is None else claims.expires_s * SECOND_US
        if end_us and (now_us := self._log_time_us()) >= end_us:
            return (
                f"the credential of {name} has expired, on {_in_words(end_us)}, and by the "
                f"servers' clocks it is {_in_words(now_us)}: make another one with `distinv "
                "credential`"
            )
        return ""

    def why_not_session(self, session: int, claims: Claims | None) -> str:
        """Why this client may neither use nor end a session: it belongs to who opened it."""
        owner = self.machine.session_name(session)
        if claims is None or owner in (None, claims.name):
            return ""
        return f"the session {session} is not one of {claims.name}"

    def is_ahead(self, session: int) -> bool:
        """Whether the log opens it, if at all, in an entry that is not applied here yet."""
        known = self.machine.session_name(session) is not None
        return not known and opened_at(session) > self.machine.position.index

    def why_not_request(self, message: Request, claims: Claims | None) -> tuple[str, str] | None:
        """Whether the sender of a command is revoked or has expired: the reason, or None.

        For a leader that serves: who follows may be behind. With `claims` the caller has checked
        the session already.
        """
        session, command = message.session, message.command
        if claims is None and self.is_ahead(session):
            return "overloaded", ""
        name = self.machine.session_name(session) if claims is None else claims.name
        if not command:
            # That only fills a gap; and to revoke a name closes its sessions.
            return ("session_expired", "") if name in self.machine.revoked else None
        denied = "" if name is None else self.why_not(name, claims)
        return ("permission_denied", denied) if denied else None
