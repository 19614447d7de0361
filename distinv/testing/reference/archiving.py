"""Archiving in the reference model. Unlike the other commands, it has no client method."""

from zlib import crc32

import msgspec

from distinv.api.calls import Call
from distinv.api.values import receipt_of
from distinv.inventory.protocol.commands import Archive
from distinv.model import Receipt
from distinv.testing.reference.declarations import Definition, Draw
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import OPEN_STATES, State
from distinv.wire.key_lifetime import archivable_age_us

_COMMANDS_PER_STEP_LINE = 100


def archive(state: State, seq: int, fingerprint: int, step_lines: int) -> None:
    """Forget the history up to `seq` at once. The store's gradual removal must be invisible."""
    if seq <= state.archived_to:
        return
    _check_may_archive(state, seq, fingerprint)
    state.archived_to = seq
    state.archived_to_us = state.history[seq].time_us
    state.history = {kept: effects for kept, effects in state.history.items() if kept > seq}
    for table in (state.reservations, state.counts):
        for row in list(table.values()):
            if _has_ended_by(row, seq):
                del table[row["id"]]
    for record in list(state.records.values()):
        if not record.incoming and record.version <= seq:
            del state.records[record.reference]


def _check_may_archive(state: State, seq: int, fingerprint: int) -> None:
    if seq not in state.history or fingerprint != _fingerprint(state, seq):
        raise Rejection("rejected")  # The caller has saved a different history.
    if state.history[seq].has_operation("expire"):
        raise Rejection("rejected")  # An archive ends at a command.
    # A retry is answered from the history, so recent commands must stay.
    if state.history[seq].time_us + archivable_age_us(state.limits, state.protocol) > state.time_us:
        raise Rejection("rejected")
    if any(key_seq <= seq for key_seq in state.key_seqs):
        raise Rejection("rejected")


def _has_ended_by(row: Row, seq: int) -> bool:
    """Return whether a reservation or stocktake ended with the command at `seq`, or earlier."""
    if row["state"] in OPEN_STATES:
        return False
    version: int = row["version"]
    if row["state"] == "expired":
        return version < seq  # An expiry at `seq` came after the command.
    return version <= seq


def _fingerprint(state: State, seq: int) -> int:
    """Return the checksum by which a caller proves that it has read the command at `seq`."""
    effects = state.history[seq]
    names = ("sku", "location", "delta", "on_hand_after")
    moves = [[entry[name] for name in names] for entry in effects.entries]
    return crc32(msgspec.msgpack.encode((seq, effects.time_us, moves)))


def _draw(draw: Draw, state: State) -> Row:
    """Usually draw one of the newest commands that are old enough to be archived."""
    latest_us = state.time_us - archivable_age_us(state.limits, state.protocol)
    old = [seq for seq, effects in state.history.items() if effects.time_us <= latest_us]
    group = draw.one(old[-3:], old[-3:], old, list(state.history))
    seq = draw.random.choice(group or [1])
    fingerprint = 0
    if seq in state.history and draw.random.random() < 0.9:
        fingerprint = _fingerprint(state, seq)
    # A long history needs larger steps, or its removal outlasts a simulation's final phase.
    least_lines = (seq - state.archived_to) // _COMMANDS_PER_STEP_LINE
    step_lines = max(draw.one(1, 10, 1_000), least_lines)
    return {"seq": seq, "fingerprint": fingerprint, "step_lines": step_lines}


ARCHIVE = Definition(archive, _draw)


def archive_call(seq: int, fingerprint: int, step_lines: int) -> Call[Receipt]:
    """Build the call that makes a real store do what `archive` does in the model."""
    return Call((Archive(seq, fingerprint, 0, step_lines),), None, receipt_of)
