"""Turns a run into transcript lines: each message as it arrives, followed by the changes that it
causes.

Only externally visible state is compared before and after each step: a server's role, promise,
leader, log, commit index, applied index and responses.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, Protocol

import words
from attrs import Factory, define
from record import Record
from words import letter

from distinv.core.events import ServerState
from distinv.core.node import Node
from distinv.entry import NO_BALLOT, Ballot, Entry, EntryKind, NodeId, Position
from distinv.wire.batch import LogCommand, SessionCommand, decode_batch

_OUTCOMES = {"taken": ("->", ""), "lost": ("-x", "   (lost)"), "held": ("..", "   (held)")}

_REDUNDANT_PREFIXES = (
    "following ",
    "elected leader in ",
    "serving clients",
    "preparing term",
    "fetching log entries",
    "dropped uncommitted",
    "transferring leadership to",
)
"""Prefixes of log messages that are omitted because the transcript already shows the same event."""


class Server(Protocol):
    """The observable state of a server, in either harness."""

    id: NodeId
    boot: int
    log_lines: list[str]
    not_appended: list[LogCommand]
    ready: dict[int, int]
    failed: list[int]

    @property
    def node(self) -> Node: ...
    @property
    def applied(self) -> int: ...
    @property
    def durable(self) -> list[Entry]: ...
    @property
    def durable_promise(self) -> Ballot: ...


class World(Protocol):
    """A harness with servers, and hooks for observing them."""

    on_message: Callable[[str, NodeId, NodeId, Any], None]
    on_step: Callable[[Any], None]

    @property
    def servers(self) -> Mapping[NodeId, Any]: ...


@define
class _Seen:
    """The last recorded state of a server."""

    state: ServerState = ServerState.FOLLOWER
    promised: Ballot = NO_BALLOT
    leader: NodeId | None = None
    serving: bool = False
    log: list[Position] = Factory(list)
    disk: tuple[Ballot, int] = (NO_BALLOT, 0)
    commit: int = 0
    applied: int = 0
    log_lines: int = 0
    given_back: int = 0
    ready: int = 0
    failed: int = 0


class Recorder:
    """Observes a `World` and records its changes."""

    def __init__(
        self,
        world: World,
        record: Record,
        election: str = "",
        describe: Callable[[bytes], str] = words.plain,
    ) -> None:
        self._record = record
        self._election = election
        self._describe = describe
        self._held: list[str] = []
        """Lines for held messages, which are recorded after the step that sent them."""
        self.hidden = {"Heartbeat", "HeartbeatAck"}
        self.show_disk: set[NodeId] = set()
        """The servers whose disk syncs are shown."""
        self.leaders: dict[Ballot, tuple[NodeId, int]] = {}
        """The id and boot number of the leader of each ballot."""
        self.rivals: list[str] = []
        self._seen: dict[NodeId, _Seen] = {}
        world.on_message = self._on_message
        world.on_step = self.on_step
        for server in world.servers.values():
            self.forget(server)

    def forget(self, server: Server) -> None:
        """Reset the recorded state of a server that has just started from its disk."""
        node = server.node
        log = self._log(server)
        self._seen[server.id] = _Seen(
            state=node.state,
            promised=node.promised,
            log=log,
            disk=(server.durable_promise, len(server.durable)),
            commit=node.commit,
            applied=server.applied,
            log_lines=len(server.log_lines),
            given_back=len(server.not_appended),
            ready=len(server.ready),
            failed=len(server.failed),
        )

    # --- messages -----------------------------------------------------------------------------

    def _on_message(self, outcome: str, source: NodeId, to: NodeId, message: Any) -> None:
        if type(message).__name__ in self.hidden:
            return
        arrow, note = _OUTCOMES[outcome]
        what = words.message(message, self._describe)
        text = f"{letter(source)} {arrow} {letter(to)}  {what}{note}"
        if outcome == "held":
            self._held.append(text)
        else:
            self._record.say(text)

    # --- servers ------------------------------------------------------------------------------

    def on_step(self, server: Server) -> None:
        seen = self._seen[server.id]
        self._record_log_lines(server, seen)
        self._record_disk(server, seen)
        self._record_role(server, seen)
        self._record_entries(server, seen)
        self._record_responses(server, seen)
        held, self._held = self._held, []
        for text in held:
            self._record.say(text)

    def _say(self, server: Server, text: str) -> None:
        self._record.say(f"{letter(server.id)}       {text}")

    def _record_log_lines(self, server: Server, seen: _Seen) -> None:
        for text in server.log_lines[seen.log_lines :]:
            if not text.startswith(_REDUNDANT_PREFIXES):
                text = re.sub(r"the '\w+' election", self._election, text)
                named = re.sub(r"\bs(\d+)\b", lambda found: letter(int(found[1])), text)
                self._say(server, f'logs "{named}"')
        seen.log_lines = len(server.log_lines)

    def _record_disk(self, server: Server, seen: _Seen) -> None:
        disk = (server.durable_promise, len(server.durable))
        if disk != seen.disk and server.id in self.show_disk:
            promise, last = disk
            self._say(server, f"has on disk: promised {words.ballot(promise)}, log to {last}")
        seen.disk = disk

    def _record_role(self, server: Server, seen: _Seen) -> None:
        node = server.node
        quiet = node.state is seen.state and node.promised == seen.promised
        if node.state is not seen.state:
            self._say(server, f"{seen.state.value} -> {node.state.value}")
            seen.state = node.state
            if node.state is ServerState.LEADER:
                self.note_leader(server)
        if node.promised != seen.promised:
            own = node.promised.node == server.id
            verb = "chooses ballot" if own else "promises"
            self._say(server, f"{verb} {words.ballot(node.promised)}")
            seen.promised = node.promised
        if node.leader != seen.leader:
            if node.leader is not None and node.leader != server.id:
                ballot = words.ballot(node.leader_ballot)
                self._say(server, f"follows {letter(node.leader)} in {ballot}")
            elif node.leader is None and quiet:
                self._say(server, "has no leader")
            seen.leader = node.leader

    def note_leader(self, server: Server) -> None:
        """Record a new leader. It is a rival if another server, or an earlier process of this
        server, led in the same ballot.
        """
        ballot, life = server.node.leader_ballot, (server.id, server.boot)
        if self.leaders.setdefault(ballot, life) != life:
            self.rivals.append(words.ballot(ballot))

    def _record_entries(self, server: Server, seen: _Seen) -> None:
        node, log = server.node, self._log(server)
        common = 0
        while common < min(len(log), len(seen.log)) and log[common] == seen.log[common]:
            common += 1
        if dropped := seen.log[common:]:
            self._say(server, "drops " + ", ".join(map(words.position, dropped)))
        if len(log) > common:
            added = [node.log.body(at.index) for at in log[common:]]
            texts = words.entries([each for each in added if each is not None], self._describe)
            self._say(server, f"appends {texts}")
        seen.log = log
        if node.commit > seen.commit and node.state is ServerState.LEADER:
            self._say(server, f"commits {node.commit}")
        seen.commit = node.commit
        for entry in server.durable[seen.applied : server.applied]:
            self._say(server, f"applies {words.entry(entry, self._describe)}")
        seen.applied = server.applied
        if node.serving and not seen.serving:
            self._say(server, "serves")
        seen.serving = node.serving

    def _log(self, server: Server) -> list[Position]:
        log = server.node.log
        places = (log.position(index) for index in range(1, log.last_index + 1))
        return [place for place in places if place is not None]

    def _record_responses(self, server: Server, seen: _Seen) -> None:
        for command in server.not_appended[seen.given_back :]:
            what = words.command(command, self._describe)
            self._say(server, f"does not append {what}")
        seen.given_back = len(server.not_appended)
        for request_id, index in [*server.ready.items()][seen.ready :]:
            self._say(server, f"may serve read {request_id} at index {index}")
        seen.ready = len(server.ready)
        for request_id in server.failed[seen.failed :]:
            self._say(server, f"rejects read {request_id}")
        seen.failed = len(server.failed)


def commands_of(entries: list[Entry]) -> list[str]:
    """Return the texts of the commands in a log, in order."""
    found: list[str] = []
    for entry in entries:
        if entry.kind == EntryKind.COMMANDS:
            batch = decode_batch(entry.payload)
            found.extend(
                each.command.decode() for each in batch if isinstance(each, SessionCommand)
            )
    return found
