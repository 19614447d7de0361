"""Selects and labels the messages in a diagram.

All election, voting and bootstrap messages are drawn. If space is short, only a leader's first log
entries to each server are drawn. Heartbeats are left out, except for the last one before a server
suspects that its leader has failed.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from attrs import define, field

from distinv.election import ring
from distinv.entry import Ballot
from distinv.errors import BadDatagram
from distinv.server.election_trace import describe_body
from distinv.testing.simulator.pictures.decoding import Decoder
from distinv.testing.simulator.pictures.recording import Datagram, Recording
from distinv.wire import messages
from distinv.wire.messages import Append, AppendAck, Heartbeat, HeartbeatAck, Message

ELECTION, VOTE, LOG, HEARTBEAT = KINDS = ("election", "vote", "log", "heartbeat")
"""Arrow kinds, highest priority first. If several kinds apply to a datagram, the first is used."""


ENTRIES = "entries and their acknowledgements"
HEARTBEATS = "heartbeats and their replies"
"""Terms that the diagram's footnote uses for omitted messages."""


@define(eq=False)
class Arrow:
    """An arrow for one datagram, with a label for each message shown."""

    datagram: Datagram
    kind: str = HEARTBEAT
    labels: list[str] = field(factory=list)

    @property
    def label(self) -> str:
        return ", ".join(dict.fromkeys(self.labels))

    def add(self, kind: str, label: str) -> None:
        self.kind = min(kind, self.kind, key=KINDS.index)
        self.labels.append(label)


class LeftOut(NamedTuple):
    """A message that is not drawn."""

    sent_us: int
    what: str


@define
class Choice:
    arrows: list[Arrow] = field(factory=list)
    """The arrows to draw, in sending order."""
    left_out: list[LeftOut] = field(factory=list)
    entries: dict[int, int] = field(factory=dict)
    """Time at which each log entry in the diagram was first sent, by log index."""


type Decoded = list[tuple[Datagram, list[Message]]]


def decode_all(recording: Recording, decoder: Decoder) -> Decoded:
    """Decode the datagrams exchanged between servers, in sending order."""
    names = recording.names
    return [
        (datagram, decoder.messages_in(datagram.data))
        for datagram in recording.datagrams
        if datagram.source in names and datagram.target in names
    ]


def choose(decoded: Decoded, recording: Recording, *, every_entry: bool) -> Choice:
    """Select the messages to draw.

    If `every_entry` is false, most messages that carry log entries are left out.
    """
    return _Chooser(recording, _last_heartbeats(decoded, recording), every_entry).choose(decoded)


class _Chooser:
    def __init__(self, recording: Recording, heartbeats: set[int], every_entry: bool) -> None:
        self._names = recording.names
        self._owners = recording.owners
        self._elections = recording.elections
        self._heartbeats = heartbeats
        self._every_entry = every_entry
        self._shown: set[tuple[str, str, Ballot, bool]] = set()
        """The (source, target, ballot, lost) of each arrow that was drawn for log entries."""
        self._awaited: dict[tuple[str, Ballot], int] = {}
        """The log index of the next acknowledgement to draw, for each (host, ballot) pair."""
        self._choice = Choice()

    def choose(self, decoded: Decoded) -> Choice:
        for datagram, found in decoded:
            arrow = Arrow(datagram)
            for message in found:
                if not self._add(arrow, message):
                    what = _LEFT_OUT.get(type(message), "")
                    self._choice.left_out.append(LeftOut(datagram.sent_us, what))
            if arrow.labels:
                self._choice.arrows.append(arrow)
        return self._choice

    def _add(self, arrow: Arrow, message: Any) -> bool:
        """Add the message to the arrow if it should be drawn, and return whether it was added."""
        kind = type(message)
        if kind is Append and message.entries:
            return self._add_entries(arrow, message)
        if kind is AppendAck or kind is HeartbeatAck:
            return self._add_acknowledgement(arrow, message)
        if kind is messages.ElectionMessage:
            return self._add_election_message(arrow, message)
        if kind is Heartbeat and id(arrow.datagram) in self._heartbeats:
            arrow.add(HEARTBEAT, "last heartbeat")
            return True
        words = _WORDS.get(kind)
        if words is None:
            return False
        label = words[1](message, self._name_of)
        if label:
            arrow.add(words[0], label)
        return bool(label)

    def _add_election_message(self, arrow: Arrow, message: messages.ElectionMessage) -> bool:
        if _is_ring_acknowledgement(message):
            return False
        election = self._elections.get(message.label)
        label = message.label
        if hasattr(election, "describe_message"):
            label = describe_body(election, message.body, self._name_of)
        arrow.add(ELECTION, label)
        return True

    def _add_entries(self, arrow: Arrow, append: Append) -> bool:
        datagram, entries = arrow.datagram, append.entries
        is_lost = datagram.arrived_us is None
        way = (datagram.source, datagram.target, append.ballot, is_lost)
        if not self._every_entry and (way in self._shown or (*way[:3], False) in self._shown):
            return False
        self._shown.add(way)
        self._awaited[datagram.target, append.ballot] = entries[-1].index
        for entry in entries:
            if entry.index > append.commit:
                self._choice.entries.setdefault(entry.index, datagram.sent_us)
        arrow.add(LOG, _range_of(entries))
        return True

    def _add_acknowledgement(self, arrow: Arrow, ack: AppendAck | HeartbeatAck) -> bool:
        key = arrow.datagram.source, ack.ballot
        if ack.verified < self._awaited.get(key, ack.verified + 1):
            return False
        if arrow.datagram.arrived_us is not None:
            del self._awaited[key]
        arrow.add(LOG, f"ack {ack.verified}")
        return True

    def _name_of(self, node: int) -> str:
        return self._names.get(self._owners.get(node, ""), "?")


def _last_heartbeats(decoded: Decoded, recording: Recording) -> set[int]:
    """Find the last heartbeat that each server received before suspecting its leader.

    The heartbeats are returned as the `id()` values of their datagrams.
    """
    suspicions = recording.suspicions()
    leaders: dict[str, str] = {}
    missed: list[tuple[int, str, str]] = []
    for change in recording.changes:
        leader = leaders.get(change.host)
        if leader is not None and (recording.names[change.host], change.at_us) in suspicions:
            missed.append((change.at_us, leader, change.host))
        leaders[change.host] = recording.owners.get(change.state.leader, "")
    heartbeats: set[int] = set()
    for at_us, leader, host in missed:
        before = [
            datagram
            for datagram, found in decoded
            if datagram.source == leader
            and datagram.target == host
            and datagram.arrived_us is not None
            and datagram.arrived_us <= at_us
            and any(type(message) is Heartbeat for message in found)
        ]
        heartbeats.update(id(datagram) for datagram in before[-1:])
    return heartbeats


# --- arrow labels ---------------------------------------------------------------------------------


def _range_of(entries: Sequence[Any]) -> str:
    first, last = entries[0].index, entries[-1].index
    return f"entry {first}" if first == last else f"entries {first} to {last}"


def _is_ring_acknowledgement(message: messages.ElectionMessage) -> bool:
    try:
        return message.label == "ring" and isinstance(ring.decode_untrusted(message.body), ring.Ack)
    except BadDatagram:
        return False


def _fixed(label: str) -> Callable[[Any, Any], str]:
    return lambda message, name_of: label


_WORDS: dict[type, tuple[str, Callable[[Any, Callable[[int], str]], str]]] = {
    messages.NominateHint: (ELECTION, _fixed("nominate")),
    messages.PreVote: (VOTE, _fixed("pre-vote?")),
    messages.PreVoteReply: (VOTE, lambda reply, _: "yes" if reply.granted else "no"),
    messages.Prepare: (VOTE, lambda prepare, _: f"prepare term {prepare.ballot.term}"),
    messages.Promise: (VOTE, lambda promise, _: f"promise term {promise.ballot.term}"),
    messages.PrepareRejected: (VOTE, _fixed("rejected")),
    messages.BallotRejected: (VOTE, lambda refusal, _: f"stale term {refusal.ballot.term}"),
    messages.TransferRequest: (VOTE, _fixed("take over")),
    messages.BootstrapOffer: (VOTE, _fixed("bootstrap offer")),
    messages.BootstrapReply: (
        VOTE,
        lambda answer, _: "accepted" if answer.accepted else "rejected",
    ),
    messages.Pull: (LOG, _fixed("pull entries")),
    messages.PullReply: (
        LOG,
        lambda reply, _: _range_of(reply.entries) if reply.entries else "no entries",
    ),
}

_LEFT_OUT = {
    Append: ENTRIES,
    AppendAck: ENTRIES,
    Heartbeat: HEARTBEATS,
    HeartbeatAck: HEARTBEATS,
}
