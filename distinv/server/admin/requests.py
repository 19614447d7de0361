"""Admin requests: voter changes, leadership transfers, departures, limits and revocations.

Only a leader grants these requests. A request whose effect is already in place succeeds, so a
client can safely retry it with any later leader.
"""

from __future__ import annotations

from collections.abc import Container
from contextlib import suppress

import msgspec

from distinv.core import events
from distinv.credentials import SEEN, encode_claims, encode_revoked
from distinv.entry import NodeId
from distinv.errors import ConfigError
from distinv.server.clients.permissions import Permissions
from distinv.server.context import Context
from distinv.wire.batch import KeyDrop, LimitChange, LogCommand, Revocation
from distinv.wire.messages import AdminRequest, Answer, Message, QueryFailed
from distinv.wire.seal import FINGERPRINT_BYTES
from distinv.wire.shared_limits import effective_limits, named_limits
from distinv.wire.versions import Since

RETRY_REASONS = ("not_leader", "no_leader", "not_yet", "overloaded")
"""Rejection reasons that make the client retry. Any other reason is shown to the user."""

UNKNOWN = "unknown_server"

_UNRESTRICTED_REQUESTS = ("whoami", "check")
_FORGETS_KEYS = (
    "lowering keys_kept_us from {} microseconds permanently forgets older idempotency keys, so a "
    "retried order may be sold twice; confirm with --yes (or confirmed=True)"
)


class AdminRequests:
    """Pending admin requests. They are kept only in memory; clients retry with a new leader."""

    def __init__(self, context: Context, permissions: Permissions) -> None:
        self._context = context
        self._limit = context.limits.servers_max
        self._revoked_max = context.limits.revoked_max
        self._permissions = permissions
        self._waiting: dict[int, tuple[NodeId, AdminRequest]] = {}
        self._next_request_id = 1
        self._answer_from_term = 0
        self.pending_revocations: list[tuple[NodeId, AdminRequest, bytes]] = []
        """Pending `revoke` and `allow` requests, each with its client and the reply to send."""
        self.outbox: list[tuple[NodeId, Message]] = []

    def take_messages(self) -> list[tuple[NodeId, Message]]:
        out, self.outbox = self.outbox, []
        return out

    def denies(self, client: NodeId, request: AdminRequest) -> bool:
        """Reject the request if the client's credential forbids it, and return True if so."""
        claims = self._permissions.holders.get(client)
        if claims is None:
            return False
        denied = self._permissions.check_name(claims.name, claims)
        if not denied and request.what not in _UNRESTRICTED_REQUESTS and not claims.may("operate"):
            denied = claims.lacks("operate")
        if request.what == "backup":
            denied = self._permissions.check_backup(claims)
        if denied:
            self.deny(client, request, denied, "permission_denied")
        return bool(denied)

    def on_request(
        self, client: NodeId, request: AdminRequest, term: int | None = None
    ) -> events.VoteChange | events.TransferLeadership | LogCommand | None:
        """Handle an admin request, and return the resulting core event or log command, if any.

        `term` is the current term if the cluster uses a shared log. In that case, even a revocation
        that changes nothing is appended, because it ends the term. Ending the term cancels any
        older request that is still pending on another server.
        """
        if self.denies(client, request):
            return None
        if request.what == "whoami":
            claims = self._permissions.holders.get(client)
            known = b"" if claims is None else encode_claims(claims)
            self.outbox.append((client, Answer(request.number, known)))
            return None
        if not self._context.view.serving:
            reason = "no_leader" if self._context.view.leader is None else "not_leader"
            self.deny(client, request, reason)
            return None
        if len(self._waiting) + len(self.pending_revocations) >= self._limit:
            self.deny(client, request, "overloaded")
            return None
        if request.what == "revoked":
            names = self._context.machine.revoked.items()
            found = encode_revoked([(name, each.since_us, each.by) for name, each in names])
            self.outbox.append((client, Answer(request.number, found)))
            return None
        if request.what in ("revoke", "allow"):
            return self._on_revocation(client, request, term)
        if request.what == "drop_key":
            return self._on_key_drop(client, request)
        if request.what == "limits":
            return self._on_limits(client, request)
        server = NodeId(request.server)
        request_id = self._next_request_id
        event: events.VoteChange | events.TransferLeadership
        if request.what == "transfer":
            event = events.TransferLeadership(server or None, request_id)
        elif request.what in ("promote", "remove", "leave"):
            event = events.VoteChange(
                request_id,
                server,
                votes=request.what == "promote",
                stop=request.what == "leave",
                confirmed=request.confirmed,
            )
        else:
            self.deny(client, request, f"unknown admin request {request.what[:20]!r}")
            return None
        self._waiting[request_id] = (client, request)
        self._next_request_id += 1
        return event

    def _on_key_drop(self, client: NodeId, request: AdminRequest) -> KeyDrop | None:
        """Handle a request to drop a cluster key.

        The client retries until the drop is applied. A duplicate in the log has no effect.
        """
        machine, fingerprint = self._context.machine, b""
        in_use = self._context.endpoint.key_prints[:1]
        with suppress(ValueError):
            fingerprint = bytes.fromhex(request.name)
        if client in self._permissions.holders:
            denied = "dropping a key requires the cluster key"
            self.deny(client, request, denied, "permission_denied")
        elif fingerprint in machine.dropped_keys:
            self.outbox.append((client, Answer(request.number, b"")))
        elif len(fingerprint) != FINGERPRINT_BYTES or in_use in ((), (fingerprint,)):
            self.deny(
                client,
                request,
                "cannot drop this key: the fingerprint is invalid, or the server is still using "
                "the key",
            )
        elif self._context.usable_protocol < Since.KEY_DROPS:
            rejection = self._context.view.explain_protocol("dropping a key", Since.KEY_DROPS)
            self.deny(client, request, rejection or "not_yet")
        else:
            self.deny(client, request, "not_yet")
            return KeyDrop(fingerprint)
        return None

    def _on_limits(self, client: NodeId, request: AdminRequest) -> LimitChange | None:
        """Answer with the shared limits if the changes are applied. Otherwise, ask for a retry."""
        machine = self._context.machine
        try:
            values = msgspec.json.decode(request.name, type=dict[str, int])
            changes = named_limits(values)
        except (msgspec.MsgspecError, ConfigError) as error:
            self.deny(client, request, f"invalid limits: {error}")
            return None
        kept_us = machine.limits.keys_kept_us
        if all(each in machine.chosen_limits for each in changes):
            limits = effective_limits(machine.limits)
            self.outbox.append((client, Answer(request.number, msgspec.json.encode(limits))))
        elif values.get("keys_kept_us", kept_us) < kept_us and not request.confirmed:
            self.deny(client, request, _FORGETS_KEYS.format(kept_us))
        elif self._context.usable_protocol < Since.LIMIT_CHANGES:
            rejection = self._context.view.explain_protocol("changing a limit", Since.LIMIT_CHANGES)
            self.deny(client, request, rejection or "overloaded")
        else:
            self.deny(client, request, "not_yet")
            return LimitChange(changes)
        return None

    # --- revocations --------------------------------------------------------------------------

    def _on_revocation(
        self, client: NodeId, request: AdminRequest, term: int | None
    ) -> Revocation | None:
        permissions, revoke = self._permissions, request.what == "revoke"
        revoked = self._context.machine.revoked
        rejection = ""
        if not request.name:
            rejection = "the name of the credential is required"
        elif len(request.name) > (longest := self._context.machine.limits.name_chars):
            rejection = f"the name exceeds {longest} characters"
        elif self._context.usable_protocol < Since.REVOCATIONS:
            rejection = (
                self._context.view.explain_protocol(request.what, Since.REVOCATIONS) or "not_yet"
            )
        elif revoke and len(revoked) >= self._revoked_max and request.name not in revoked:
            rejection = (
                f"cannot revoke more names: {len(revoked)} names are already revoked, which is "
                "the limit. Change the cluster key to invalidate all credentials, then remove "
                "the old revocations"
            )
        if rejection:
            self.deny(client, request, rejection)
            return None
        connected = request.name in [each.name for each in permissions.holders.values()]
        known = connected or self._context.machine.has_session_of(request.name)
        seen = SEEN if known else b""
        in_flight = [
            each.what for _, each, _ in self.pending_revocations if each.name == request.name
        ]
        if in_flight and request.what not in in_flight:
            # The opposite request is still pending.
            self.deny(client, request, "not_yet")
            return None
        if term is None and not in_flight and (request.name in revoked) is revoke:
            self.outbox.append((client, Answer(request.number, seen)))
            return None
        self.pending_revocations.append((client, request, seen))
        if term is not None:
            self._answer_from_term = term + 1
        elif in_flight:
            return None
        if revoke:
            permissions.revoking[request.name] = None
        claims = permissions.holders.get(client)
        return Revocation(request.name, revoke, "" if claims is None else claims.name)

    def on_applied(self) -> None:
        """Reply to the `revoke` and `allow` requests that have taken effect."""
        if self._context.machine.position.ballot.term < self._answer_from_term:
            return
        revoked, revoking = self._context.machine.revoked, self._permissions.revoking
        waiting, self.pending_revocations = self.pending_revocations, []
        for client, request, seen in waiting:
            if (request.name in revoked) is (request.what == "revoke"):
                revoking.pop(request.name, None)
                self.outbox.append((client, Answer(request.number, seen)))
            else:
                self.pending_revocations.append((client, request, seen))

    def on_not_appended(self, names: Container[str], reason: str = "no_leader") -> None:
        """Tell clients to retry, because the revocations of `names` were not appended."""
        waiting, self.pending_revocations = self.pending_revocations, []
        for client, request, seen in waiting:
            if request.name in names:
                self._permissions.revoking.pop(request.name, None)
                self.deny(client, request, reason)
            else:
                self.pending_revocations.append((client, request, seen))

    def on_leadership(self) -> None:
        """Tell the waiting clients to retry with the new leader. Only the new leader knows whether
        their requests took effect.
        """
        self.on_not_appended(
            [request.name for _, request, _ in self.pending_revocations], "not_yet"
        )

    # --- replies ------------------------------------------------------------------------------

    def on_answered(self, answered: events.AdminResult) -> None:
        found = self._waiting.pop(answered.request_id, None)
        if found is None:
            return
        client, request = found
        if answered.done:
            self.outbox.append((client, Answer(request.number, b"")))
        else:
            self.deny(client, request, answered.detail)

    def deny(
        self, client: NodeId, request: AdminRequest, detail: str, reason: str = "invalid_request"
    ) -> None:
        """Reject a request. The client retries if `detail` is one of the `RETRY_REASONS`."""
        if detail == UNKNOWN:
            reason, detail = (
                UNKNOWN,
                "the leader does not know this server; `distinv status` lists the servers",
            )
        elif detail in RETRY_REASONS:
            reason = detail
        leader, address = self._context.view.leader or 0, self._context.view.leader_address
        self.outbox.append((client, QueryFailed(request.number, reason, detail, leader, address)))
