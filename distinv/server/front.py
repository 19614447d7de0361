"""Where clients meet the log: it takes their commands in and answers them.

The front is volatile. What must outlive a crash (sessions, results) is in the replicated state;
the front only remembers who waits for what, and which numbers of a session the log already
holds, so that a session's commands enter it once and in order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol

from attrs import define
from msgspec.structs import replace

from distinv.config import Limits
from distinv.credentials import Claims, encode_claims
from distinv.entry import NodeId
from distinv.errors import InvalidRequest
from distinv.server.background_jobs import BackgroundJobs
from distinv.server.client_reads import ClientReads
from distinv.server.context import Situation
from distinv.server.forwarding import Forwarder, Passed
from distinv.server.machine import CommandResult, Machine
from distinv.server.permissions import Permissions
from distinv.wire.batch import CloseSession, LogCommand, OpenCommand, SessionCommand
from distinv.wire.mark import MARKS_SINCE
from distinv.wire.messages import (
    Answer,
    EndSession,
    Message,
    NotTaken,
    OpenSession,
    Reply,
    Request,
    Servers,
    SessionEnded,
    SessionOpened,
)


class Checked(Protocol):
    """A command that may be taken."""

    @property
    def protocol(self) -> int:
        """The oldest in which a server can carry it out."""
        ...


CheckCommand = Callable[[bytes], Checked]
"""Decodes an untrusted command; raises InvalidRequest."""


_DISSOLVING = "this cluster is dissolving: another one of its name goes on"


@define
class _Waiter:
    client: NodeId
    copy: int
    request: Request | None = None
    """The copy that went into the log, and when it arrived."""
    taken_us: int = 0


class Front:
    """One server's dealings with its clients."""

    def __init__(
        self,
        machine: Machine,
        check_command: CheckCommand,
        limits: Limits,
        jobs: BackgroundJobs,
        permissions: Permissions,
    ) -> None:
        self._machine = machine
        self._check_command = check_command
        self._limits = limits
        self.jobs = jobs
        self.permissions = permissions
        self._clients: dict[NodeId, int] = {}
        self._waiting: dict[tuple[int, int], _Waiter] = {}
        """Who asked for (session, number): they are answered when it is applied."""
        self._opening: dict[int, _Waiter] = {}
        self._closing: dict[int, NodeId] = {}
        self.in_log: dict[int, int] = {}
        """While serving: the last number of each session that this leader has submitted."""
        self._last_owner = 0, ""
        """The last session that was checked, and for whom. A session never changes its owner."""
        self._forwarder = Forwarder(limits)
        self.reads = ClientReads(
            machine, limits, jobs, permissions, lambda: self.situation, self._send
        )
        self.outbox: list[tuple[NodeId, Message]] = []
        """What `take_messages` returns; likewise the next one."""
        self.submitted: list[LogCommand] = []
        self.wants_agreement = False
        """In this turn a command was delayed until the log has agreed on its protocol."""
        self.situation = Situation(False, False, False, None, None)
        self.not_taken: dict[str, int] = {}
        """How many copies of commands were turned away, by reason."""
        self.on_answered: Callable[[Request, int, bytes], None] | None = None
        """For observers: gets each command that was taken here, when that was, and its result."""

    # --- what the engine takes away -----------------------------------------------------------

    def take_messages(self) -> list[tuple[NodeId, Message]]:
        out, self.outbox = self.outbox, []
        return out

    def take_submissions(self) -> list[LogCommand]:
        commands, self.submitted = self.submitted, []
        self.wants_agreement = False
        return commands

    def _send(self, client: NodeId, message: Message) -> None:
        self.outbox.append((client, message))

    @property
    def clients(self) -> Mapping[NodeId, int]:
        """Who is connected, and when they last spoke."""
        return self._clients

    @property
    def holders(self) -> Mapping[NodeId, Claims]:
        """Those of them that have a credential."""
        return self.permissions.holders

    @property
    def pending(self) -> int:
        """Commands that are under way."""
        return (
            len(self._waiting)
            + len(self._opening)
            + len(self._closing)
            + len(self._forwarder.waiting)
        )

    # --- clients ------------------------------------------------------------------------------

    def heard(self, client: NodeId, now: int, claims: Claims | None = None) -> bool:
        """A client spoke; True when it is new here."""
        new = client not in self._clients
        if new and len(self._clients) >= self._limits.peers_max:
            oldest = min(self._clients, key=self._clients.__getitem__)
            del self._clients[oldest]
            self.permissions.holders.pop(oldest, None)
        if new and claims is not None:
            self.permissions.holders[client] = claims
        self._clients[client] = now
        return new

    def forget_silent(self, before: int) -> None:
        self._clients = {peer: seen for peer, seen in self._clients.items() if seen >= before}
        self.permissions.keep(self._clients)
        self.reads.keep(self._clients)
        self._forwarder.keep(self._clients)

    def push(self, servers: Servers, clients: Sequence[NodeId]) -> None:
        """The server list changed, or these have none yet: they learn it at once."""
        self.outbox += [(client, servers) for client in clients]

    # --- commands -----------------------------------------------------------------------------

    def _not_taken(
        self, client: NodeId, key: tuple[int, int], copy: int, reason: str, detail: str = ""
    ) -> None:
        situation = self.situation
        self.not_taken[reason] = self.not_taken.get(reason, 0) + 1
        if reason == "no_leader" and situation.dissolving:
            detail = _DISSOLVING
        message = NotTaken(
            *key, copy, reason, detail, situation.leader or 0, situation.leader_address
        )
        self.outbox.append((client, message))

    def _refusal(self) -> str | None:
        """Why nothing is taken just now."""
        situation = self.situation
        if not situation.serving and situation.leader is not None:
            return "not_leader"
        if not situation.serving:
            return "no_leader" if situation.quorum else "no_quorum"
        if situation.handing_over or situation.dissolving:
            return "no_leader"
        return "overloaded" if self.pending >= self._limits.pending_commands else None

    def _passes_on(self, client: NodeId, message: Passed) -> bool:
        """For a client that cannot reach the leader, while this server follows one."""
        leader = self.situation.leader
        if not message.pass_on or self._refusal() != "not_leader" or leader is None:
            return False
        claims = self.permissions.holders.get(client)
        if claims is not None:
            if not self.permissions.knows_claims(leader):
                return False
            message = replace(message, claims=encode_claims(claims))
        passed = self._forwarder.pass_on(client, message)
        if passed is not None:
            self.outbox.append((leader, passed))
        return passed is not None

    def on_refused(self, server: NodeId, message: NotTaken) -> None:
        """The leader has not taken a copy that was passed on to it."""
        client = self._forwarder.refused(message) if server == self.situation.leader else None
        if client is None:
            return
        # Where to go instead is no help to who reaches only others: it tries again here.
        reason = "no_leader" if message.reason == "not_leader" else message.reason
        key = (message.session, message.number)
        self._not_taken(client, key, message.copy, reason, message.detail)

    def on_open(self, client: NodeId, message: OpenSession) -> None:
        refusal = self._refusal()
        key = (0, message.nonce)
        if self.permissions.needed or message.claims:
            claims = self.permissions.claims_of(client, message.claims)
            if claims is not None:
                message = replace(message, name=claims.name)
            denied = self.permissions.why_not(message.name, claims)
            if denied and self.situation.serving:  # who follows may not know yet what was undone
                self._not_taken(client, key, message.copy, "permission_denied", denied)
                return
        known = self._machine.session_of_nonce(message.nonce)
        taken = message.nonce in self._opening
        if known is not None:
            self.outbox.append((client, SessionOpened(message.nonce, known)))
        elif self._passes_on(client, message):
            pass
        elif refusal is not None and not (taken and self.situation.serving):
            # An open of a leadership that is over keeps its waiter: it may be applied yet.
            self._not_taken(client, key, message.copy, refusal)
        elif taken:
            self._opening[message.nonce] = _Waiter(client, message.copy)
        elif len(message.name) > self._limits.name_chars:
            self._not_taken(client, key, message.copy, "invalid_request", "the name is too long")
        else:
            self._opening[message.nonce] = _Waiter(client, message.copy)
            self.submitted.append(OpenCommand(message.nonce, message.name))

    def on_end(self, client: NodeId, message: EndSession) -> None:
        """Closing is idempotent: a copy too many does no harm, so none is refused in words."""
        if self.permissions.needed or message.claims:
            claims = self.permissions.claims_of(client, message.claims)
            denied = self.permissions.why_not_session(message.session, claims)
            if denied:
                self._not_taken(client, (message.session, 0), 0, "permission_denied", denied)
                return
            if claims is not None and self.permissions.is_ahead(message.session):
                return  # whose it is going to be is not known yet: it is asked again
        if self._passes_on(client, message):
            return
        if message.session in self._closing:
            self._closing[message.session] = client
        elif self._refusal() is None:
            self._closing[message.session] = client
            self.submitted.append(CloseSession(message.session))

    def on_request(self, client: NodeId, message: Request, now: int = 0) -> None:
        """Take a command at most once, and only right after the number before it."""
        session, number = message.session, message.number
        key = (session, number)
        permissions = self.permissions
        claims = permissions.holders.get(client) if permissions.holders else None
        if message.claims:
            claims = permissions.claims_of(client, message.claims)
        if claims is not None and self._last_owner != (session, claims.name):
            denied = permissions.why_not_session(session, claims)
            if denied:
                self._not_taken(client, key, message.copy, "permission_denied", denied)
                return
            if permissions.is_ahead(session):
                # Whose it is going to be is not known yet.
                self._not_taken(client, key, message.copy, self._refusal() or "overloaded")
                return
            self._last_owner = session, claims.name
        if message.key and message.key in self._machine.dropped_keys:
            denied = f"the cluster key {message.key.hex()} has been dropped: ask for the new one"
            self._not_taken(client, key, message.copy, "permission_denied", denied)
            return
        applied = self._machine.last_number(session)
        if applied is not None and number <= applied:
            result = self._machine.result(session, number)
            if result is not None:
                self.outbox.append((client, Reply(session, number, result)))
            return  # dropped only after the client said that it needs it no more
        serving = self.situation.serving
        expires = claims is not None and claims.expires_s
        if serving and (expires or permissions.revoking or self._machine.revoked):
            refused = permissions.why_not_request(message, claims)
            if refused is not None:
                self._not_taken(client, key, message.copy, *refused)
                return
        refusal = self._refusal()
        if not serving:
            assert refusal is not None
            if not self._passes_on(client, message):
                self._not_taken(client, key, message.copy, refusal)
            return
        if applied is None and self._may_be_opened_later(session):
            # It might meet a gap, and a late copy of its record might take effect after all.
            self._not_taken(client, key, message.copy, "overloaded")
            return
        # Serving means that everything before this leadership is applied, so what the log
        # holds of a session is what is applied and what was submitted here. A session unknown
        # here is settled at apply: only the log may say "expired".
        before = self.in_log.get(session, applied if applied is not None else number - 1)
        if number <= before and (applied is not None or key in self._waiting):
            waiter = self._waiting.setdefault(key, _Waiter(client, message.copy))
            waiter.client, waiter.copy = client, message.copy
        elif refusal is not None:
            self._not_taken(client, key, message.copy, refusal)
        elif number != before + 1:
            self._not_taken(client, key, message.copy, "gap", f"expected {before + 1}")
        elif self._acceptable(client, message, claims):
            self.in_log[session] = number
            self._waiting[key] = _Waiter(client, message.copy, message, now)
            self.submitted.append(SessionCommand(session, number, message.lowest, message.command))

    def _may_be_opened_later(self, session: int) -> bool:
        """Whether an entry that is not applied yet may open this unknown session."""
        return False  # a serving leader has applied everything that a client can know of

    def _deny(self, client: NodeId, message: Request, claims: Claims, why: str) -> None:
        key = (message.session, message.number)
        self._not_taken(client, key, message.copy, "permission_denied", why)

    def _acceptable(self, client: NodeId, message: Request, claims: Claims | None) -> bool:
        if not message.command:
            return True  # a void
        key = (message.session, message.number)
        try:
            command = self._check_command(message.command)
        except InvalidRequest as problem:
            self._not_taken(client, key, message.copy, "invalid_request", str(problem))
            return False
        if claims is not None and (denied := self._machine.why_not(command, claims)):
            self._deny(client, message, claims, denied)
            return False
        needed = command.protocol
        if needed > self._machine.agreement.protocol:
            # Only the log can allow it: what this server knows may change before it appends.
            detail = None
            if needed > self.situation.protocol:
                detail = self.situation.explain_protocol("the command", needed)
            else:
                self.wants_agreement = True
            reason = "overloaded" if detail is None else "version_mismatch"
            self._not_taken(client, key, message.copy, reason, detail or "")
            return False
        return True

    def on_not_appended(self, commands: Iterable[LogCommand], reason: str) -> None:
        """These were submitted, but the log will not hold them by that."""
        reason, _, detail = reason.partition(": ")
        for command in commands:
            if isinstance(command, SessionCommand):
                key = (command.session, command.number)
                waiter = self._waiting.pop(key, None)
                if waiter is not None:
                    self._not_taken(waiter.client, key, waiter.copy, reason, detail)
            elif isinstance(command, OpenCommand):
                waiter = self._opening.pop(command.nonce, None)
                if waiter is not None:
                    self._not_taken(waiter.client, (0, command.nonce), waiter.copy, reason, detail)
            elif isinstance(command, CloseSession):
                self._closing.pop(command.session, None)

    def on_leadership(self, serving: bool) -> None:
        """The leader changed: what was submitted under the old one no longer counts as logged.

        Those who wait are kept, since an entry that survives the change still answers them.
        Once this server serves, everything that survived is applied: the others' copies are in
        no log that can still win, and they are told.
        """
        self.in_log.clear()
        self.permissions.revoking.clear()
        self._closing.clear()
        self._forwarder.clear()
        if not serving:
            return
        waiting, self._waiting = self._waiting, {}
        for key, waiter in waiting.items():
            self._not_taken(waiter.client, key, waiter.copy, "no_leader")
        opening, self._opening = self._opening, {}
        for nonce, waiter in opening.items():
            self._not_taken(waiter.client, (0, nonce), waiter.copy, "no_leader")

    def on_applied(self, applied: Iterable[CommandResult]) -> None:
        """The log decided: answer whoever waits here."""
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
                # Nothing of the session is under way any more. Or it was unknown here when its
                # command came, and the log holds less of it than was thought.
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
                self._not_taken(waiter.client, key, waiter.copy, reason)

    def on_installed(self, machine: Machine) -> None:
        """A snapshot took the place of what was applied: who waits for what it holds is told."""
        self._machine = self.permissions.machine = machine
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
        self.reads.on_installed(machine)


# --- clients of earlier releases ----------------------------------------------------------------
#
# They get their answers in a form that they can read. It is made here, as an answer leaves: the
# replicated state is the same whoever asks.


PERMISSIONS_SINCE = 2
"""The protocol since which clients know the reason `permission_denied`."""


class EarlierClients:
    def __init__(self, protocol_of: Callable[[NodeId], int]) -> None:
        """`protocol_of`: the newest that a client and this server speak."""
        self._protocol_of = protocol_of

    def fit(self, client: NodeId, message: Any, machine: Machine) -> Any:
        """The message, or what says the same to this client."""
        kind = type(message)
        if kind is NotTaken and message.reason == "permission_denied":
            earlier = self._protocol_of(client) < PERMISSIONS_SINCE
            return replace(message, reason="invalid_request") if earlier else message
        if (kind is not Reply and kind is not Answer) or self._protocol_of(client) >= MARKS_SINCE:
            return message
        convert = machine.result_for_protocol_2 if kind is Reply else machine.answer_for_protocol_2
        return replace(message, result=convert(message.result))
