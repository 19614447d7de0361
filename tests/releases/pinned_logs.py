"""The pinned logs of each released protocol, with the digests that its release computes for them.

`logs/N.xz` has the logs that end under protocol N. Some begin under an earlier one. Never edit a
file of a released protocol. To pin a new protocol, run:

    PYTHONPATH=tests python tests/releases/pinned_logs.py N
"""

from __future__ import annotations

import lzma
import sys
from pathlib import Path

import msgspec
from any_release_machine import digest_of
from support.checked_store import DAY_US
from support.random_commands import OPENING, RandomCommands

from distinv.api.calls import together
from distinv.entry import Ballot, Entry, EntryKind, make_entry
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.protocol.outcomes import Accepted, decode_outcome
from distinv.wire.batch import ClusterSettings, OpenCommand, SessionCommand, encode_batch
from distinv.wire.versions import Since

FOLDER = Path(__file__).with_name("logs")
RANDOM_LOGS = 3


class PinnedLog(msgspec.Struct):
    entries: list[Entry]
    digest: str


def load(protocol: int) -> list[PinnedLog]:
    data = lzma.decompress((FOLDER / f"{protocol}.xz").read_bytes())
    return msgspec.msgpack.decode(data, type=list[PinnedLog])


def save(protocol: int, logs: list[list[Entry]]) -> None:
    pinned = [PinnedLog(entries, digest_of(entries)) for entries in logs]
    with (FOLDER / f"{protocol}.xz").open("xb") as file:
        file.write(lzma.compress(msgspec.msgpack.encode(pinned)))


def random_log(seed: int, protocol: int, *, first: int | None = None) -> list[Entry]:
    """Return a log of the operations that a protocol has, with their rejections.

    With `first`, the log begins under that protocol, and is upgraded halfway.
    """
    first = first or protocol
    machine, commands, entries = StateMachine(), RandomCommands(seed, first), []

    def append(
        *batch: ClusterSettings | OpenCommand | SessionCommand, after_us: int = 100_000_000
    ) -> Applied:
        time_us = (machine.time_us or 1_700_000_000_000_000) + after_us
        payload = encode_batch(list(batch))
        entries.append(
            make_entry(machine.position, Ballot(1, 7), time_us, EntryKind.COMMANDS, payload)
        )
        return machine.apply(entries[-1])[0]

    session = append(*[ClusterSettings(first)] * (first > 1), OpenCommand(1, "till")).session
    for number in range(1, 300):
        if number == 150 and first != protocol:
            append(ClusterSettings(protocol), OpenCommand(4, "upgrade"))
            commands.protocol = protocol
        call = commands.draw(machine.seq, machine.time_us) if number > 1 else OPENING
        applied = append(SessionCommand(session, number, max(0, number - 5), call.encode()))
        if isinstance(outcome := decode_outcome(applied.result), Accepted):
            commands.saw(outcome)
    if protocol >= Since.INDEXES:
        last = machine.last_record(20)
        archive = together([Archive(last.seq, fingerprint(last), 0, step_lines=5_000)], None)
        session = append(OpenCommand(2, "office"), after_us=30 * DAY_US).session
        append(SessionCommand(session, 1, 0, archive.encode()))
        append(OpenCommand(3, "office"))
        assert machine.horizon.has_opening
    machine.close()
    return entries


if __name__ == "__main__":
    new = int(sys.argv[1])
    save(new, [random_log(seed, new) for seed in range(RANDOM_LOGS)])
