"""Requests about the cluster itself: who votes, who leads, who leaves, whose credentials end. Only
a leader grants them.

What is so already is done, so a request may be sent again, to whoever leads then.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from contextlib import suppress

from distinv.config import Limits
from distinv.core import events
from distinv.credentials import SEEN, encode_claims, encode_revoked
from distinv.entry import NodeId
from distinv.server.context import Situation
from distinv.server.permissions import Permissions
from distinv.wire.batch import KEY_DROPS_SINCE, KeyDrop, Revocation
from distinv.wire.messages import AdminRequest, Answer, Message, QueryFailed
from distinv.wire.seal import FINGERPRINT_BYTES

ASK_AGAIN = ("not_leader", "no_leader", "not_yet", "overloaded")
"""Reasons after which the client asks again; any other one is for people to read."""

UNKNOWN = "unknown_server"

_NEED_NO_RIGHT = ("whoami", "check")

REVOCATIONS_SINCE = 2
"""The protocol since which a log may hold one."""


class AdminRequests:
    """Who waits for which request. Volatile: a new leader is asked anew."""

    def __init__(
        self, limits: Limits, permissions: Permissions, key_print: Callable[[], bytes] = bytes
    ) -> None:
        """`key_print` gives the fingerprint of the cluster key that this server seals with."""
        self._key_print = key_print
        self._limit = limits.servers_max
        self._revoked_max = limits.revoked_max
        self._name_chars = limits.name_chars
        self._permissions = permissions
        self._waiting: dict[int, tuple[NodeId, AdminRequest]] = {}
        self._next_ticket = 1
        self._answer_from_term = 0
        self.naming: list[tuple[NodeId, AdminRequest, bytes]] = []
        """Who waits for a name to be revoked, or allowed again, and what to answer."""
        self.outbox: list[tuple[NodeId, Message]] = []

    def take_messages(self) -> list[tuple[NodeId, Message]]:
        out, self.outbox = self.outbox, []
        return out

    def denies(self, client: NodeId, request: AdminRequest, situation: Situation) -> bool:
        """Whether the client's credential forbids the request; if so, send the denial."""
        claims = self._permissions.holders.get(client)
        if claims is None:
            return False
        denied = self._permissions.why_not(claims.name, claims)
        if not denied and request.what not in _NEED_NO_RIGHT and not claims.may("operate"):
            denied = claims.lacks("operate")
        if denied:
            self._deny(client, request, denied, situation, "permission_denied")
        return bool(denied)

    def on_request(
        self, client: NodeId, request: AdminRequest, situation: Situation, term: int | None = None
    ) -> events.VoteChange | events.TransferLeadership | Revocation | KeyDrop | None:
        """What the core is to be asked or the log is to hold, if anything.

        `term`: of a shared log. A revocation ends it even if it changes nothing, so that no
        earlier request takes effect afterwards through another server.
        """
        if self.denies(client, request, situation):
            return None
        if request.what == "whoami":
            claims = self._permissions.holders.get(client)
            known = b"" if claims is None else encode_claims(claims)
            self.outbox.append((client, Answer(request.number, known)))
            return None
        if not situation.serving:
            reason = "no_leader" if situation.leader is None else "not_leader"
            self._deny(client, request, reason, situation)
            return None
        if len(self._waiting) + len(self.naming) >= self._limit:
            self._deny(client, request, "overloaded", situation)
            return None
        if request.what == "revoked":
            names = self._permissions.machine.revoked.items()
            found = encode_revoked([(name, each.since_us, each.by) for name, each in names])
            self.outbox.append((client, Answer(request.number, found)))
            return None
        if request.what in ("revoke", "allow"):
            return self._on_name(client, request, situation, term)
        if request.what == "drop_key":
            return self._on_key_drop(client, request, situation)
        server = NodeId(request.server)
        ticket = self._next_ticket
        wish: events.VoteChange | events.TransferLeadership
        if request.what == "transfer":
            wish = events.TransferLeadership(server or None, ticket)
        elif request.what in ("promote", "remove", "leave"):
            wish = events.VoteChange(
                ticket,
                server,
                votes=request.what == "promote",
                stop=request.what == "leave",
                confirmed=request.confirmed,
            )
        else:
            self._deny(client, request, f"there is no request {request.what[:20]!r}", situation)
            return None
        self._waiting[ticket] = (client, request)
        self._next_ticket += 1
        return wish

    def _on_key_drop(
        self, client: NodeId, request: AdminRequest, situation: Situation
    ) -> KeyDrop | None:
        """The client asks until the drop is applied. A second copy in the log changes nothing."""
        machine, fingerprint = self._permissions.machine, b""
        with suppress(ValueError):
            fingerprint = bytes.fromhex(request.name)
        if client in self._permissions.holders:
            denied = "dropping a key needs the cluster key"
            self._deny(client, request, denied, situation, "permission_denied")
        elif fingerprint in machine.dropped_keys:
            self.outbox.append((client, Answer(request.number, b"")))
        elif len(fingerprint) != FINGERPRINT_BYTES or self._key_print() in (b"", fingerprint):
            self._deny(client, request, "name a key that the server does not seal with", situation)
        elif max(situation.protocol, machine.agreement.protocol) < KEY_DROPS_SINCE:
            refusal = situation.explain_protocol("dropping a key", KEY_DROPS_SINCE)
            self._deny(client, request, refusal or "not_yet", situation)
        else:
            self._deny(client, request, "not_yet", situation)
            return KeyDrop(fingerprint)
        return None

    # --- names --------------------------------------------------------------------------------

    def _on_name(
        self, client: NodeId, request: AdminRequest, situation: Situation, term: int | None
    ) -> Revocation | None:
        permissions, revoke = self._permissions, request.what == "revoke"
        revoked = permissions.machine.revoked
        # Who is down says nothing of itself; but the log may tell that everybody could once.
        protocol = max(situation.protocol, permissions.machine.agreement.protocol)
        refusal = ""
        if not request.name:
            refusal = "say whose credentials: a name is missing"
        elif len(request.name) > self._name_chars:
            refusal = f"nobody has so long a name: at most {self._name_chars} characters"
        elif protocol < REVOCATIONS_SINCE:
            refusal = situation.explain_protocol(request.what, REVOCATIONS_SINCE) or "not_yet"
        elif revoke and len(revoked) >= self._revoked_max and request.name not in revoked:
            refusal = (
                f"{len(revoked)} names are revoked already: change the cluster key, which ends all "
                "credentials, then allow old names again"
            )
        if refusal:
            self._deny(client, request, refusal, situation)
            return None
        connected = request.name in [each.name for each in permissions.holders.values()]
        known = connected or permissions.machine.has_session_of(request.name)
        seen = SEEN if known else b""
        under_way = [each.what for _, each, _ in self.naming if each.name == request.name]
        if under_way and request.what not in under_way:
            self._deny(client, request, "not_yet", situation)  # the other way round
            return None
        if term is None and not under_way and (request.name in revoked) is revoke:
            self.outbox.append((client, Answer(request.number, seen)))
            return None
        self.naming.append((client, request, seen))
        if term is not None:
            self._answer_from_term = term + 1
        elif under_way:
            return None
        if revoke:
            permissions.revoking[request.name] = None
        claims = permissions.holders.get(client)
        return Revocation(request.name, revoke, "" if claims is None else claims.name)

    def on_applied(self) -> None:
        """Something was applied: tell whoever has what was wished."""
        if self._permissions.machine.position.ballot.term < self._answer_from_term:
            return
        revoked, revoking = self._permissions.machine.revoked, self._permissions.revoking
        waiting, self.naming = self.naming, []
        for client, request, seen in waiting:
            if (request.name in revoked) is (request.what == "revoke"):
                revoking.pop(request.name, None)
                self.outbox.append((client, Answer(request.number, seen)))
            else:
                self.naming.append((client, request, seen))

    def on_not_appended(
        self, names: Container[str], situation: Situation, reason: str = "no_leader"
    ) -> None:
        """The log does not hold these names' revocations: ask again."""
        waiting, self.naming = self.naming, []
        for client, request, seen in waiting:
            if request.name in names:
                self._permissions.revoking.pop(request.name, None)
                self._deny(client, request, reason, situation)
            else:
                self.naming.append((client, request, seen))

    def on_leadership(self, situation: Situation) -> None:
        """The leader changed: whoever still waits asks the new one, which knows what the log holds
        in the end."""
        self.on_not_appended([request.name for _, request, _ in self.naming], situation, "not_yet")

    def ask_again(self, client: NodeId, request: AdminRequest, situation: Situation) -> None:
        """The client takes it for possible that the request has had its effect."""
        self._deny(client, request, "not_yet", situation)

    # --- answers ------------------------------------------------------------------------------

    def on_answered(self, answered: events.RequestAnswered, situation: Situation) -> None:
        found = self._waiting.pop(answered.ticket, None)
        if found is None:
            return
        client, request = found
        if answered.done:
            self.outbox.append((client, Answer(request.number, b"")))
        else:
            self._deny(client, request, answered.detail, situation)

    def _deny(
        self,
        client: NodeId,
        request: AdminRequest,
        detail: str,
        situation: Situation,
        reason: str = "invalid_request",
    ) -> None:
        if detail == UNKNOWN:
            reason, detail = UNKNOWN, "the leader knows no such server: see distinv status"
        elif detail in ASK_AGAIN:
            reason = detail
        leader, address = situation.leader or 0, situation.leader_address
        self.outbox.append((client, QueryFailed(request.number, reason, detail, leader, address)))
