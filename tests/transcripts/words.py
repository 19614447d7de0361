"""Short notation for transcripts: a server is a letter, a ballot is 3.a, and an entry is 5@3.a."""

from collections.abc import Callable, Iterable
from typing import Any

from distinv.election import bully, ring
from distinv.entry import (
    NO_BALLOT,
    Ballot,
    Entry,
    EntryKind,
    NodeId,
    Position,
    decode_voters,
)
from distinv.errors import BadDatagram
from distinv.wire import messages as m
from distinv.wire.batch import CloseSession, ClusterSettings, OpenCommand, decode_batch
from distinv.wire.codec import decode_untrusted

TILL = NodeId(900)
"""Id of the client, in transcripts that have a client."""

_ENTRIES_MAX = 3


def letter(node: int) -> str:
    """Return the name of a node: 1 is "a", 2 is "b", and the client is "till"."""
    return "till" if node == TILL else chr(ord("a") + node - 1) if node else "none"


def node_of(name: str) -> NodeId:
    """Return the id for a name produced by `letter`. Raise `ValueError` if the name is invalid."""
    if name == "till":
        return TILL
    if len(name) != 1 or not "a" <= name <= "z":
        raise ValueError(f"invalid server {name!r}: expected a, b, c, …")
    return NodeId(ord(name) - ord("a") + 1)


def ballot(value: Ballot) -> str:
    return "0" if value == NO_BALLOT else f"{value.term}.{letter(value.node)}"


def position(value: Position) -> str:
    return f"{value.index}@{ballot(value.ballot)}"


def entry(value: Entry, describe: Callable[[bytes], str]) -> str:
    """Format an entry, using `describe` for inventory commands."""
    place = position(value.position)
    if value.kind == EntryKind.COMMANDS:
        batch = decode_batch(value.payload)
        return f"{place} " + (", ".join(command(each, describe) for each in batch) or "nothing")
    if value.kind == EntryKind.VOTERS:
        return f"{place} voters " + " ".join(map(letter, decode_voters(value.payload).ids))
    return f"{place} no-op"


def command(value: m.LogCommand, describe: Callable[[bytes], str]) -> str:
    if isinstance(value, OpenCommand):
        return f"open session of {value.name}"
    if isinstance(value, ClusterSettings):
        return f"switch to protocol {value.protocol}"
    if isinstance(value, CloseSession):
        return "close session"
    return describe(value.command) if value.command else f"cancel {value.number}"


def entries(values: Iterable[Entry], describe: Callable[[bytes], str]) -> str:
    texts = [entry(value, describe) for value in values]
    if len(texts) > _ENTRIES_MAX:
        texts[1:-1] = ["…"]
    return ", ".join(texts)


def plain(body: bytes) -> str:
    """Format a command that is plain text."""
    return f'"{body.decode()}"'


def message(value: Any, describe: Callable[[bytes], str] = plain) -> str:
    """Format a message as its name, its ballot and its important fields."""
    if isinstance(value, m.MulticastBody):
        return message(decode_untrusted(value.body), describe)
    if isinstance(value, m.Append):
        return f"Append {ballot(value.ballot)} {_append(value, describe)}"
    if isinstance(value, m.PullReply):
        return f"PullReply {ballot(value.ballot)} {_pull_reply(value, describe)}"
    if isinstance(value, m.Request):
        what = describe(value.command) if value.command else "cancel"
        return f"Request {value.number} (attempt {value.copy}) {what}"
    if isinstance(value, m.ElectionMessage):
        return _election(value.body)
    details = _DETAILS.get(type(value))
    return f"{type(value).__name__} {details(value)}".rstrip() if details else type(value).__name__


def _append(value: m.Append, describe: Callable[[bytes], str]) -> str:
    what = entries(value.entries, describe) if value.entries else "no entries (probe)"
    return f"after {position(value.previous)}: {what}; commit {value.commit}"


def _pull_reply(value: m.PullReply, describe: Callable[[bytes], str]) -> str:
    if not value.held:
        return "I do not hold that log"
    if not value.entries:
        return f"{position(value.after)} is not in my log, try {value.matches}"
    return f"after {position(value.after)}: {entries(value.entries, describe)}"


def _election(body: bytes) -> str:
    """Format an election message. Ring messages have more fields than bully messages, which
    identifies the plugin.
    """
    for decode, texts in ((ring.decode_untrusted, _RING), (bully.decode_untrusted, _BULLY)):
        try:
            value: Any = decode(body)
        except BadDatagram:
            continue  # Try the other election.
        return texts[type(value)](value)
    return "unknown election message"


_BULLY: dict[type, Callable[[Any], str]] = {
    bully.ElectionCall: lambda value: "bully: ELECTION, are you alive?",
    bully.Answer: lambda value: "bully: ANSWER, I will take over",
    bully.Coordinator: lambda value: "bully: COORDINATOR, no higher id answered",
}

_RING: dict[type, Callable[[Any], str]] = {
    ring.Token: lambda value: f"ring: ELECTION {value.number}, best is {letter(value.candidate)}",
    ring.Elected: lambda value: f"ring: ELECTED {value.number}, {letter(value.candidate)}",
    ring.Ack: lambda value: f"ring: ack (election {value.number})",
}


def _pre_vote_reply(value: m.PreVoteReply) -> str:
    if value.granted:
        return f"yes (promised {ballot(value.promised)})"
    return f"no, my leader is {letter(value.leader)}"


def _rejection(value: m.PrepareRejected | m.BallotRejected) -> str:
    text = f"{ballot(value.ballot)}: I promised {ballot(value.promised)}"
    return text + (f" and follow {letter(value.leader)}" if value.leader else "")


def _prepare(value: m.Prepare) -> str:
    ordered = value.ordered_by != NO_BALLOT
    return ballot(value.ballot) + (
        f" in a transfer from {ballot(value.ordered_by)}" if ordered else ""
    )


def _acknowledged(value: m.AppendAck | m.HeartbeatAck) -> str:
    what = f"verified to {value.verified}" if value.verified else "verified nothing yet"
    return f"{ballot(value.ballot)} {what}{_round(value.round)}"


def _round(number: int) -> str:
    return f", round {number}" if number else ""


def _read_index_reply(value: m.ReadIndexReply) -> str:
    if value.index < 0:
        return f"{value.number}: I am not a serving leader"
    return f"{value.number}: index {value.index}"


_DETAILS: dict[type, Callable[[Any], str]] = {
    m.Join: lambda value: "send me the log",
    m.Removed: lambda value: "stop" if value.stop else "continue as a learner",
    m.NominateHint: lambda value: "you should lead",
    m.PreVote: lambda value: f"would you promise {ballot(value.ballot)}?",
    m.PreVoteReply: _pre_vote_reply,
    m.Prepare: _prepare,
    m.Promise: lambda value: (
        f"{ballot(value.ballot)}, last {position(value.last)}, commit {value.commit}"
    ),
    m.PrepareRejected: _rejection,
    m.BallotRejected: _rejection,
    m.TransferRequest: lambda value: f"{ballot(value.ballot)}: take over",
    m.Pull: lambda value: (
        f"{ballot(value.ballot)} after {position(value.after)}"
        f" up to {value.until_index}@{ballot(value.until_ballot)}"
    ),
    m.Heartbeat: lambda value: f"{ballot(value.ballot)} commit {value.commit}{_round(value.round)}",
    m.HeartbeatAck: _acknowledged,
    m.AppendAck: _acknowledged,
    m.AppendMismatch: lambda value: (
        f"{ballot(value.ballot)} I do not hold that {value.previous_index}, try {value.matches}"
    ),
    m.ReadIndex: lambda value: f"request {value.number}",
    m.ReadIndexReply: _read_index_reply,
    m.OpenSession: lambda value: f"of {value.name} (attempt {value.copy})",
    m.Reply: lambda value: f"{value.number}",
    m.Requests: lambda value: ", ".join(str(each.number) for each in value.requests),
    m.Replies: lambda value: ", ".join(str(each.number) for each in value.replies),
    m.RequestNotAppended: lambda value: (
        f"{value.number if value.session else 'open'} (attempt {value.copy}): {value.reason}"
    ),
}
