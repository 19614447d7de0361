"""Archiving in the reference model. Unlike the other commands, it has no client method."""

from __future__ import annotations

from zlib import crc32

import msgspec

from distinv.api.calls import Call
from distinv.api.values import receipt_of
from distinv.inventory.protocol.commands import Archive
from distinv.model import Receipt
from distinv.testing.reference.declarations import Definition, Draw
from distinv.testing.reference.state import OPEN_STATES, Rejection, Row, State


def archive(state: State, seq: int, fingerprint: int, step_lines: int) -> None:
    """Forget the history up to `seq` at once. The store's gradual removal must be invisible."""
    if seq <= state.archived_to:
        return
    if seq not in state.history or fingerprint != _fingerprint(state, seq):
        raise Rejection("rejected")
    if state.history[seq].time_us + state.limits.keys_kept_us > state.time_us:
        raise Rejection("rejected")
    if any(each <= seq for each in state.key_seqs):
        raise Rejection("rejected")
    state.archived_to, state.archived_to_us = seq, state.history[seq].time_us
    state.history = {each: effects for each, effects in state.history.items() if each > seq}
    for table in (state.reservations, state.counts):
        for number, row in list(table.items()):
            # An expiry with this version happened after the command.
            last = seq - (row["state"] == "expired")
            if row["state"] not in OPEN_STATES and row["version"] <= last:
                del table[number]


def _fingerprint(state: State, seq: int) -> int:
    effects = state.history[seq]
    names = ("sku", "location", "delta", "on_hand_after")
    moves = [[entry[name] for name in names] for entry in effects.entries]
    return crc32(msgspec.msgpack.encode((seq, effects.time_us, moves)))


def _draw(draw: Draw, state: State) -> Row:
    """Usually draw one of the newest commands that are old enough to be archived."""
    latest_us = state.time_us - state.limits.keys_kept_us
    old = [seq for seq, effects in state.history.items() if effects.time_us <= latest_us]
    seq = draw.one(*draw.one(old[-3:], old[-3:], old, [*state.history]) or [1])
    known = seq in state.history and draw.random.random() < 0.9
    fingerprint = _fingerprint(state, seq) if known else 0
    return {"seq": seq, "fingerprint": fingerprint, "step_lines": draw.one(1, 10, 1_000)}


ARCHIVE = Definition(archive, _draw)


def archive_call(seq: int, fingerprint: int, step_lines: int) -> Call[Receipt]:
    return Call((Archive(seq, fingerprint, 0, step_lines),), None, receipt_of)
