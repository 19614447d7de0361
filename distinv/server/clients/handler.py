"""The client handler, which accepts commands from clients and replies with their results.

The handler keeps its state only in memory. Sessions and results must survive a crash, so they are
part of the replicated state. The handler tracks the waiting clients and each session's last command
number. It uses that number to append a session's commands once and in order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from attrs import define
from msgspec.structs import replace

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv.credentials import Claims, encode_claims
from distinv.entry import NodeId
from distinv.errors import InvalidRequest, StoreDamaged
from distinv.server.background_jobs import BackgroundJobs
from distinv.server.clients.forwarding import Forwardable, Forwarder
from distinv.server.clients.permissions import Permissions
from distinv.server.clients.reads import ClientReads
from distinv.server.context import Context
from distinv.server.store.machine import CommandResult, Machine
from distinv.wire.batch import CloseSession, LogCommand, OpenCommand, SessionCommand
from distinv.wire.messages import (
    Answer,
    EndSession,
    Message,
    OpenSession,
    Reply,
    Request,
    RequestNotAppended,
    SessionEnded,
    SessionOpened,
)
from distinv.wire.versions import Since

_DISSOLVING = "this cluster is dissolving in favor of another cluster with the same name"


@define
class _Waiter:
    client: NodeId
    copy: int
    request: Request | None = None
    """The request that was appended to the log. It arrived at time `taken_us`."""
    taken_us: int = 0


class ClientHandler:
    """Handles the sessions, commands and queries of one server's clients."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._check_command = context.check_command
        self._limits = limits = context.limits
        self.jobs = BackgroundJobs(limits.pending_reads)
        self.permissions = Permissions(context)
        self.clients: dict[NodeId, int] = {}
        """The connected clients, each with the time of its last message."""
        self._waiting: dict[tuple[int, int], _Waiter] = {}
        """Clients to reply to when a command is applied, by (session, number)."""
        self._opening: dict[int, _Waiter] = {}
        self._closing: dict[int, NodeId] = {}
        self.in_log: dict[int, int] = {}
        """Maps each session to the number of the last command that this leader has submitted for
        it.
        """
        self._last_owner = 0, ""
        """Cache of the last (session, owner) pair checked. A session never changes its owner."""
        self._forwarder = Forwarder(limits)
        self.reads = ClientReads(context, self.jobs, self.permissions, self._send)
        self.outbox: list[tuple[NodeId, Message]] = []
        """Outgoing messages, drained by `take_messages`."""
        self.submitted: list[LogCommand] = []
        self.wants_settings = False
        """Whether a command in this turn requires the cluster to switch to a newer protocol."""
        self.expects_damage = False
        """Whether some store is bad. A logged command stops each server that cannot apply it."""
        self.not_appended: dict[str, int] = {}
        """Number of rejected command attempts, by reason."""
        self.on_answered: Callable[[Request, int, bytes], None] | None = None
        """Observer callback that receives each accepted command, its arrival time and its
        result.
        """

    # --- output for the engine ----------------------------------------------------------------

    def take_messages(self) -> list[tuple[NodeId, Message]]:
        out, self.outbox = self.outbox, []
        return out

    def explained(self, client: NodeId, replies: tuple[Any, ...]) -> tuple[Any, ...]:
        """Add the machine's advice to the replies to a client whose claims are known."""
        if client not in self.clients:
            return replies
        explain, claims = self._context.machine.explained, self.permissions.holders.get(client)
        return tuple([replace(each, result=explain(each.result, claims)) for each in replies])

    def take_submissions(self) -> list[LogCommand]:
        commands, self.submitted = self.submitted, []
        self.wants_settings = False
        return commands

    def _send(self, client: NodeId, message: Message) -> None:
        self.outbox.append((client, message))

    @property
    def pending(self) -> int:
        """The number of commands in flight."""
        return (
            len(self._waiting)
            + len(self._opening)
            + len(self._closing)
            + len(self._forwarder.waiting)
        )

    # --- clients ------------------------------------------------------------------------------

    def record_activity(self, client: NodeId, now: int, claims: Claims | None = None) -> bool:
        """Record a message from a client. Return True if the client is new."""
        new = client not in self.clients
        if new and len(self.clients) >= self._limits.peers_max:
            oldest = min(self.clients, key=self.clients.__getitem__)
            del self.clients[oldest]
            self.permissions.holders.pop(oldest, None)
        if new and claims is not None:
            self.permissions.holders[client] = claims
        self.clients[client] = now
        return new

    def drop_idle_clients(self, before: int) -> None:
        self.clients = {peer: seen for peer, seen in self.clients.items() if seen >= before}
        self.permissions.keep(self.clients)
        self.reads.keep(self.clients)
        self._forwarder.keep(self.clients)

    # --- commands -----------------------------------------------------------------------------

    def _reject(
        self, client: NodeId, key: tuple[int, int], copy: int, reason: str, detail: str = ""
    ) -> None:
        view = self._context.view
        self.not_appended[reason] = self.not_appended.get(reason, 0) + 1
        if reason == "no_leader" and view.dissolving:
            detail = _DISSOLVING
        message = RequestNotAppended(
            *key, copy, reason, detail, view.leader or 0, view.leader_address
        )
        self.outbox.append((client, message))

    def _rejection_reason(self) -> str | None:
        """Return the reason why commands are currently rejected, or None."""
        view = self._context.view
        if not view.serving and view.leader is not None:
            return "not_leader"
        if not view.serving:
            return "no_leader" if view.quorum else "no_quorum"
        if view.transferring or view.dissolving:
            return "no_leader"
        return "overloaded" if self.pending >= self._limits.pending_commands else None

    def _try_forward(self, client: NodeId, message: Forwardable) -> bool:
        """Forward a message to the leader if the client asks for it. Return True if forwarded."""
        leader = self._context.view.leader
        if not message.pass_on or self._rejection_reason() != "not_leader" or leader is None:
            return False
        claims = self.permissions.holders.get(client)
        if claims is not None:
            if self._context.endpoint.protocol_of(leader) < Since.CLAIMS:
                return False  # The leader is too old to check the permissions.
            message = replace(message, claims=encode_claims(claims))
        passed = self._forwarder.pass_on(client, message)
        if passed is not None:
            self.outbox.append((leader, passed))
        return passed is not None

    def on_rejected(self, server: NodeId, message: RequestNotAppended) -> None:
        """Relay the leader's rejection of a forwarded attempt to the client."""
        client = (
            self._forwarder.on_rejected(message) if server == self._context.view.leader else None
        )
        if client is None:
            return
        # A redirect is useless to a client that cannot reach the leader, so make it retry here.
        reason = "no_leader" if message.reason == "not_leader" else message.reason
        key = (message.session, message.number)
        self._reject(client, key, message.copy, reason, message.detail)

    def on_decided(self, server: NodeId) -> None:
        """Handle the leader's reply to a forwarded attempt, by asking for the commit index.

        The client is answered from this server's log, which would otherwise wait for a heartbeat.
        """
        if (
            server == self._context.view.leader
            and self._forwarder.waiting
            and not self.reads.unsubmitted
        ):
            self.reads.after_barrier(None, 0, lambda: None)

    def on_open(self, client: NodeId, message: OpenSession) -> None:
        rejection = self._rejection_reason()
        key = (0, message.nonce)
        if self.permissions.needed or message.claims:
            claims = self.permissions.claims_of(client, message.claims)
            if claims is not None:
                message = replace(message, name=claims.name)
            denied = self.permissions.check_name(message.name, claims)
            # A follower may not know yet that a revocation was undone.
            if denied and self._context.view.serving:
                self._reject(client, key, message.copy, "permission_denied", denied)
                return
        known = self._context.machine.session_of_nonce(message.nonce)
        taken = message.nonce in self._opening
        if known is not None:
            self.outbox.append((client, SessionOpened(message.nonce, known)))
        elif self._try_forward(client, message):
            pass
        elif rejection is not None and not (taken and self._context.view.serving):
            # If a request to open a session was appended in an earlier leadership, its client keeps
            # waiting, because the request may still be applied.
            self._reject(client, key, message.copy, rejection)
        elif taken:
            self._opening[message.nonce] = _Waiter(client, message.copy)
        elif len(message.name) > self._context.machine.limits.name_chars:
            self._reject(
                client, key, message.copy, "invalid_request", "the client name is too long"
            )
        else:
            self._opening[message.nonce] = _Waiter(client, message.copy)
            self.submitted.append(OpenCommand(message.nonce, message.name))

    def on_end(self, client: NodeId, message: EndSession) -> None:
        """Close a session. Closing is idempotent, so only a permission error is ever reported."""
        if self.permissions.needed or message.claims:
            claims = self.permissions.claims_of(client, message.claims)
            denied = self.permissions.check_session(message.session, claims)
            if denied:
                self._reject(client, (message.session, 0), 0, "permission_denied", denied)
                return
            if claims is not None and self.permissions.is_ahead(message.session):
                return  # The session's owner is not known yet. The client will retry.
        if self._try_forward(client, message):
            return
        if message.session in self._closing:
            self._closing[message.session] = client
        elif self._rejection_reason() is None:
            self._closing[message.session] = client
            self.submitted.append(CloseSession(message.session))

    def on_request(self, client: NodeId, message: Request, now: int = 0) -> None:
        """Accept a command at most once, and only directly after the session's previous command."""
        session, number = message.session, message.number
        key = (session, number)
        permissions, machine = self.permissions, self._context.machine
        claims = permissions.holders.get(client) if permissions.holders else None
        if message.claims:
            claims = permissions.claims_of(client, message.claims)
        if claims is not None and self._last_owner != (session, claims.name):
            denied = permissions.check_session(session, claims)
            if denied:
                self._reject(client, key, message.copy, "permission_denied", denied)
                return
            if permissions.is_ahead(session):
                # The session's owner is not known yet.
                self._reject(client, key, message.copy, self._rejection_reason() or "overloaded")
                return
            self._last_owner = session, claims.name
        if message.key and message.key in machine.dropped_keys:
            denied = f"the cluster key {message.key.hex()} has been dropped; use the new key"
            self._reject(client, key, message.copy, "permission_denied", denied)
            return
        applied = machine.last_number(session)
        if applied is not None and number <= applied:
            result = machine.result(session, number)
            if result is not None:
                self.outbox.append((client, Reply(session, number, result)))
            # A result is discarded only after the client has confirmed that it no longer needs it.
            return
        serving = self._context.view.serving
        expires = claims is not None and claims.expires_s
        if serving and (expires or permissions.revoking or machine.revoked):
            denial = permissions.check_request(message, claims)
            if denial is not None:
                self._reject(client, key, message.copy, *denial)
                return
        rejection = self._rejection_reason()
        if not serving:
            assert rejection is not None
            if not self._try_forward(client, message):
                self._reject(client, key, message.copy, rejection)
            return
        if applied is None and self._may_be_opened_later(session):
            # The command might be skipped because of a gap in its session, and a delayed duplicate
            # of its log record might still take effect afterwards.
            self._reject(client, key, message.copy, "overloaded")
            return
        # A serving leader has applied everything from earlier leaderships, so a session's commands
        # in the log are those already applied plus those submitted here. An unknown session is
        # resolved at apply time, because only the log may declare it expired.
        before = self.in_log.get(session, applied if applied is not None else number - 1)
        if number <= before and (applied is not None or key in self._waiting):
            waiter = self._waiting.setdefault(key, _Waiter(client, message.copy))
            waiter.client, waiter.copy = client, message.copy
        elif rejection is not None:
            self._reject(client, key, message.copy, rejection)
        elif number != before + 1:
            self._reject(client, key, message.copy, "gap", f"expected {before + 1}")
        elif self._acceptable(client, message, claims):
            self.in_log[session] = number
            self._waiting[key] = _Waiter(client, message.copy, message, now)
            self.submitted.append(SessionCommand(session, number, message.lowest, message.command))

    def _may_be_opened_later(self, session: int) -> bool:
        """Return whether an unknown session might still be opened by an entry that is not applied
        yet.
        """
        return False  # A serving leader has applied everything that a client can know of.

    def _deny(self, client: NodeId, message: Request, claims: Claims, reason: str) -> None:
        key = (message.session, message.number)
        self._reject(client, key, message.copy, "permission_denied", reason)

    def _acceptable(self, client: NodeId, message: Request, claims: Claims | None) -> bool:
        if not message.command:
            return True  # An empty command is a cancellation.
        key = (message.session, message.number)
        machine = self._context.machine
        try:
            command = self._check_command(message.command)
            denied = "" if claims is None else machine.check_command_access(command, claims)
            if self.expects_damage and not denied:
                machine.check_rows_for(command)
        except InvalidRequest as problem:
            self._reject(client, key, message.copy, "invalid_request", str(problem))
            return False
        except StoreDamaged as damage:
            reason = "no_leader" if self.reads.has_intact_peer else damage.code
            self._reject(client, key, message.copy, reason, str(damage)[:TEXT_CHARS_MAX])
            return False
        if claims is not None and denied:
            self._deny(client, message, claims, denied)
            return False
        needed = command.protocol
        if needed > machine.cluster_settings.protocol:
            # A protocol version counts as enabled only once the log says so, because this server's
            # view of the cluster may change before the command is appended.
            detail = None
            if needed > self._context.view.protocol:
                detail = self._context.view.explain_protocol("the command", needed)
            else:
                self.wants_settings = True
            reason = "overloaded" if detail is None else "version_mismatch"
            self._reject(client, key, message.copy, reason, detail or "")
            return False
        return True

    def on_not_appended(self, commands: Iterable[LogCommand], reason: str) -> None:
        """Reject commands that were submitted but not appended to the log."""
        reason, _, detail = reason.partition(": ")
        for command in commands:
            if isinstance(command, SessionCommand):
                key = (command.session, command.number)
                waiter = self._waiting.pop(key, None)
                if waiter is not None:
                    self._reject(waiter.client, key, waiter.copy, reason, detail)
            elif isinstance(command, OpenCommand):
                waiter = self._opening.pop(command.nonce, None)
                if waiter is not None:
                    self._reject(waiter.client, (0, command.nonce), waiter.copy, reason, detail)
            elif isinstance(command, CloseSession):
                self._closing.pop(command.session, None)

    def on_leadership(self, serving: bool) -> None:
        """Handle a leader change, which may have dropped submitted commands from the log.

        If this server is not serving, clients keep waiting, because the new leader may still commit
        their commands. If it is serving, it has applied every entry that survived the change. Any
        command that is still waiting must have been dropped, so it is rejected.
        """
        self.in_log.clear()
        self.permissions.revoking.clear()
        self._closing.clear()
        self._forwarder.clear()
        if not serving:
            return
        waiting, self._waiting = self._waiting, {}
        for key, waiter in waiting.items():
            self._reject(waiter.client, key, waiter.copy, "no_leader")
        opening, self._opening = self._opening, {}
        for nonce, waiter in opening.items():
            self._reject(waiter.client, (0, nonce), waiter.copy, "no_leader")

    def on_applied(self, applied: Iterable[CommandResult]) -> None:
        """Reply to the clients that are waiting for the applied commands."""
        waiting, in_log, forwarder = self._waiting, self.in_log, self._forwarder
        for each in applied:
            if forwarder.waiting and (answer := forwarder.decided(each)) is not None:
                self.outbox.append(answer)
            if each.kind == "opened":
                waiter = self._opening.pop(each.nonce, None)
                if waiter is not None:
                    opened = SessionOpened(each.nonce, each.session)
                    self.outbox.append((waiter.client, opened))
                continue
            if each.kind == "closed":
                client = self._closing.pop(each.session, None)
                if client is not None:
                    self.outbox.append((client, SessionEnded(each.session)))
                continue
            if each.kind in ("gap", "expired") or in_log.get(each.session) == each.number:
                # Either the session has no more commands in flight, or it was unknown when its
                # command arrived and the log holds fewer of its commands than assumed.
                in_log.pop(each.session, None)
            key = (each.session, each.number)
            waiter = waiting.pop(key, None)
            if waiter is None:
                continue
            if each.kind == "result":
                self.outbox.append((waiter.client, Reply(*key, each.result)))
                if self.on_answered is not None and waiter.request is not None:
                    self.on_answered(waiter.request, waiter.taken_us, each.result)
            elif each.kind in ("expired", "gap"):
                reason = "session_expired" if each.kind == "expired" else "gap"
                self._reject(waiter.client, key, waiter.copy, reason)

    def withdraw(self, withdrawn: bool) -> None:
        """Stop or resume serving. Waiting clients get their results when they retry."""
        self._waiting.clear()
        self._opening.clear()
        self._forwarder.clear()
        self.reads.withdraw(withdrawn)

    def on_installed(self) -> None:
        """Reply to the waiting clients whose results are in a newly installed snapshot."""
        machine = self._context.machine
        for key, waiter in list(self._waiting.items()):
            result = machine.result(*key)
            if result is not None:
                del self._waiting[key]
                self.outbox.append((waiter.client, Reply(*key, result)))
        for nonce, waiter in list(self._opening.items()):
            session = machine.session_of_nonce(nonce)
            if session is not None:
                del self._opening[nonce]
                self.outbox.append((waiter.client, SessionOpened(nonce, session)))
        self.reads.serve()


# --- older clients ------------------------------------------------------------------------------
# Older clients receive responses in a format that they can read. Responses are converted as they
# are sent, so that the replicated state does not depend on the client's version.

_REASONS_SINCE = {"permission_denied": Since.CLAIMS, "store_damaged": Since.ROW_CHECKSUMS}


def for_protocol(protocol: int, message: Any, machine: Machine) -> Any:
    """Return the message, converted to a client's protocol version if necessary."""
    kind = type(message)
    if kind is RequestNotAppended and protocol < _REASONS_SINCE.get(message.reason, 0):
        return replace(message, reason="invalid_request")
    if kind is Reply and protocol < Since.MARKS:
        return replace(message, result=machine.result_for_protocol_2(message.result))
    if kind is Answer and protocol < Since.MARKS:
        return replace(message, result=machine.query_result_for_protocol_2(message.result))
    return message
