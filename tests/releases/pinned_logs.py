"""The pinned logs of each released protocol, with the digests that its release computes for them.

`logs/N.xz` has the logs that end under protocol N. Some begin under an earlier one. Never change
or remove a log of a released protocol. To pin a new protocol, run:

    PYTHONPATH=tests python tests/releases/pinned_logs.py N
"""

import lzma
import sys
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from any_release_machine import digest_of
from support.checked_store import DAY_US
from support.overwrites import overwrite_call
from support.random_commands import OPENING, RandomCommands

from distinv import calls
from distinv.api.calls import Call, together
from distinv.api.memos import set_memo
from distinv.config import SECOND, SharedLimits
from distinv.entry import Ballot, Entry, EntryKind, make_entry
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.protocol.commands import AmendIfUnchanged, Archive, LineRow
from distinv.inventory.protocol.history import ORDER_KEY, PAGE_KEY, fingerprint
from distinv.inventory.protocol.operations.reservations import hash_of_lines
from distinv.inventory.protocol.outcomes import Accepted, decode_outcome
from distinv.model import datetime_of
from distinv.wire.batch import (
    CheckedCommand,
    CheckedCredentialCommand,
    ClusterSettings,
    CredentialCommand,
    OlderClientCommand,
    OpenCommand,
    SessionCommand,
    encode_batch,
)
from distinv.wire.shared_limits import encode_limits
from distinv.wire.versions import Since

FOLDER = Path(__file__).with_name("logs")
RANDOM_LOGS = 3
MINUTE_US = 60 * SECOND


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


class LogWriter:
    """Builds a log, and applies it at once, so that a command can refer to earlier results."""

    def __init__(self) -> None:
        self.machine = StateMachine()
        self.entries: list[Entry] = []

    def append(
        self, *batch: ClusterSettings | OpenCommand | SessionCommand, after_us: int = 100_000_000
    ) -> Applied:
        time_us = (self.machine.time_us or 1_700_000_000_000_000) + after_us
        payload = encode_batch(list(batch))
        entry = make_entry(
            self.machine.position, Ballot(1, 7), time_us, EntryKind.COMMANDS, payload
        )
        self.entries.append(entry)
        return self.machine.apply(entry)[0]

    def run(
        self,
        call: Call[Any],
        after_us: int = 100_000_000,
        *,
        name: str = "till",
        kind: type[SessionCommand] = SessionCommand,
    ) -> int:
        """Append a command in a session of its own, and return the last seq."""
        session = self.append(OpenCommand(len(self.entries), name), after_us=after_us).session
        self.append(kind(session, 1, 0, call.encode()))
        return self.machine.seq

    def minutes_ago(self, minutes: int) -> datetime:
        """Return a time that many minutes before the last entry."""
        return datetime_of(self.machine.time_us - minutes * MINUTE_US)


def random_log(seed: int, protocol: int, *, first: int | None = None) -> list[Entry]:
    """Return a log of the operations that a protocol has, with their rejections.

    With `first`, the log begins under that protocol, and is upgraded halfway.
    """
    first = first or protocol
    log, commands = LogWriter(), RandomCommands(seed, first)
    machine, append = log.machine, log.append
    session = append(*[ClusterSettings(first)] * (first > 1), OpenCommand(1, "till")).session
    for number in range(1, 300):
        if number == 150 and first != protocol:
            append(ClusterSettings(protocol), OpenCommand(4, "upgrade"))
            commands.protocol = protocol
        call = commands.draw(machine.seq, machine.time_us) if number > 1 else OPENING
        kind = CheckedCommand if commands.protocol >= Since.BOOKED_ONCE else SessionCommand
        applied = append(kind(session, number, max(0, number - 5), call.encode()))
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
    return log.entries


def scripted_log(protocol: int) -> list[Entry]:
    """Return a log of the cases that random commands rarely reach, for protocol 7 or later."""
    log = LogWriter()
    limits = encode_limits(SharedLimits(reservations_max=4), protocol)
    log.append(ClusterSettings(protocol, limits), OpenCommand(0, "upgrade"))
    run = log.run
    run(OPENING)

    # Memos, three of which are rejected.
    run(calls.reserve({"A": 1}, ttl=6_000))
    run(set_memo(1, b"still held"))
    run(calls.commit(1))
    run(set_memo(None, b"no reservation in this command"))
    run(set_memo(1, bytes(1_024)))  # This exceeds `reservations_max`.
    run(set_memo(1, b"paid"))
    run(calls.amend(1, {"A": 2}))
    run(calls.fulfill(1))
    run(calls.execute([calls.backorder({"C": 1}), set_memo(None, b"ordered")]))

    # The correction of a mistake that an overwrite has replaced.
    mistake = run(calls.receive({"A": 5}))
    run(overwrite_call("A", 20))
    run(calls.reverse(mistake))

    # The reversal of a sale that a count contains, without a reason.
    sale = run(calls.ship({"B": 2}))
    run(overwrite_call("B", 10, reason="count"))
    run(calls.reverse(sale))

    # A key that is used again after more than a week.
    delivery = calls.receive({"A": 1}, idempotency_key="delivery")
    run(delivery)
    run(delivery, after_us=8 * DAY_US)

    if protocol >= Since.SHORTFALLS:
        run(calls.ship({"B": 15}, happened=True))
        run(calls.receive({"B": 9}))
        # Protocol 8 rejects these two.
        run(calls.adjust("A", -8, location="back", happened=True))
        run(calls.transfer({"B": 8}, "back", "main", happened=True))
    log.machine.close()
    return log.entries


def second_scripted_log(protocol: int) -> list[Entry]:
    """Return a log of the rare cases that need protocol 10 or later."""
    log = LogWriter()
    log.append(ClusterSettings(protocol), OpenCommand(0, "upgrade"))
    run = log.run
    run(OPENING)

    # Kits. The last three commands are rejected.
    run(calls.put_item("PAIR", components={"C": 2}))
    run(calls.put_item("SET", components={"A": 2, "B": 1}))
    run(calls.ship({"SET": 1}))
    run(calls.ship({"SET": 1}), kind=OlderClientCommand)
    run(calls.put_item("SET", components={"A": 2, "C": 1}))
    run(calls.put_item("C", components={"A": 1}))

    # Another program releases the order of a checkout.
    run(calls.backorder({"C": 1}, reference="checkout:web:1"))
    run(calls.release(1))

    # An amendment of lines that have changed since they were read.
    run(calls.reserve({"A": 2}, ttl=6_000))
    run(calls.amend(2, {"A": 1}))
    as_read = hash_of_lines([("A", "main", 2)])
    run(together([AmendIfUnchanged(2, (LineRow("A", 3),), as_read)], None))

    # One key from two credentials.
    sale = calls.ship({"B": 1}, idempotency_key="receipt-1")
    run(sale, name="till-1", kind=CredentialCommand)
    run(sale, name="till-2", kind=CredentialCommand)

    # A line of a stocktake is lowered, and then removed with its last unit.
    run(calls.open_count())
    run(calls.record_count(1, {"A": 2, "B": 4}))
    run(calls.remove_from_count(1, ["A", "B"], quantity=1))
    run(calls.remove_from_count(1, ["A"], quantity=1))
    run(calls.apply_count(1))
    log.machine.close()
    return log.entries


def third_scripted_log(protocol: int) -> list[Entry]:
    """Return a log of the rules that protocol 11 has changed or added, for 10 or later."""
    log = LogWriter()
    log.append(ClusterSettings(protocol), OpenCommand(0, "upgrade"))
    run = log.run
    run(OPENING)

    # Protocol 11 rejects a transfer of units that a backorder needs, and a future delivery.
    run(calls.put_location("branch"))
    run(calls.receive({"C": 5}))
    run(calls.backorder({"C": 4}))
    run(calls.transfer({"C": 3}, "main", "branch"))
    run(calls.receive({"A": 1}, occurred_at=datetime_of(log.machine.time_us + 7 * DAY_US)))

    # Protocol 11 rejects other quantities for a kit in use, but lets a correction change a part.
    run(calls.put_item("PAIR", components={"A": 2}))
    run(calls.ship({"PAIR": 1}))
    run(calls.put_item("PAIR", components={"A": 3}))
    run(calls.put_item("PAIR", components={"B": 2}, reason="correction"))

    # Protocol 11 unpacks returned goods that have become a kit since their sale.
    run(calls.execute([calls.put_item("BOX"), calls.receive({"BOX": 2})]))
    sale = run(calls.ship({"BOX": 2}))
    run(calls.put_item("BOX", components={"B": 6}))
    run(calls.reverse(sale, {"BOX": 1}))
    run(calls.reverse(sale, reason="returned"))

    # Protocol 11 rejects an item in a second stocktake, until a day has passed.
    run(calls.execute([calls.open_count(), calls.open_count()]))
    run(calls.record_count(1, {"A": 2, "B": 4}))
    run(calls.record_count(2, {"A": 3}))
    run(calls.record_count(2, {"B": 5}), after_us=DAY_US)

    if protocol >= Since.INCOMING:
        run(calls.execute([calls.ship({"B": 2}, reference=order) for order in ("1001", "1002")]))
        run(calls.ship({"B": 1}, reference="1002", reason="damaged"))
        run(calls.take_back("1001", {"B": 1}))
        run(calls.take_back("1002"))
        run(calls.receive({"B": 1}, reference="1001", reason="returned"))
        run(calls.take_back("1001"))
        run(calls.expect({"A": 50, "B": 5}, reference="PO-1", supplier="Clay Works"))
        run(calls.backorder({"A": 1_000}, at_most="incoming"))
        delivery = run(calls.receive({"A": 30}, reference="PO-1"))
        run(calls.reverse(delivery, {"A": 5}))
        run(calls.close_incoming("PO-1"))
        run(calls.dispatch({"A": 12}, "main", "branch", reference="truck-1"))
        run(calls.receive({"A": 11}, against="truck-1"))
        run(calls.close_incoming("truck-1", goods="lost"))
        run(calls.set_reorder_point("A", 5, location="branch", up_to=20, multiple=6))
        run(calls.execute([calls.put_item("POT"), calls.expect({"POT": 5}, reference="PO-2")]))
        run(calls.receive({"POT": 5}, against="PO-2"))
        run(calls.execute([calls.ship({"POT": 5}), calls.put_item("POT", unit="kg")]))
        run(calls.expect({"POT": 8}, reference="PO-2", update=True))
    log.machine.close()
    return log.entries


def deliveries_log(protocol: int) -> list[Entry]:
    """Return a log of the deliveries that protocol 12 rejects, and of some that it accepts."""
    log = LogWriter()
    log.append(ClusterSettings(protocol), OpenCommand(0, "upgrade"))
    run = partial(log.run, kind=CheckedCommand)
    run(OPENING)

    # A delivery must say whether it belongs to an open record, unless its client is of 3.0.
    run(calls.expect({"A": 50, "C": 9}, reference="PO-1"))
    run(calls.receive({"A": 1}))
    run(calls.receive({"A": 1}), name="till-1", kind=CheckedCredentialCommand)
    run(calls.receive({"A": 1}), kind=SessionCommand)
    run(calls.receive({"A": 1}, against="none"))

    # A delivery note is rejected until its first booking is reversed.
    note = calls.receive({"A": 10}, against="PO-1", reference="DN-1")
    first = run(note)
    run(calls.receive({"A": 4}, against="PO-1", reference="DN-2"))
    run(note)
    run(calls.reverse(first))
    run(note)

    # A backorder waits at the order's own location.
    run(calls.backorder({"C": 9}))
    run(calls.receive({"C": 9}, against="PO-1", location="back"))

    # Only the second update has the order's version.
    run(calls.expect({"B": 3}, reference="PO-2", if_version=1))
    run(calls.expect({"B": 3}, reference="PO-2", if_version=0))

    # Goods are dated shortly before a count.
    run(calls.dispatch({"A": 2}, "main", "back", reference="truck-1"))
    count = calls.set_on_hand("A", 30, force=True)
    for record in "none", "PO-1":
        run(count)
        run(calls.receive({"A": 1}, against=record, occurred_at=log.minutes_ago(1)))
    run(count)
    run(calls.close_incoming("truck-1", goods="returned", occurred_at=log.minutes_ago(1)))

    # Goods arrive before a dispatch whose time was stated, left out, or set by the live page.
    run(calls.set_on_hand("B", 6, location="back", force=True), after_us=60 * MINUTE_US)
    before_count = log.minutes_ago(10)
    dispatch = partial(calls.dispatch, {"B": 1}, "main", "back")
    left = before_count + timedelta(minutes=30, seconds=1)
    run(dispatch(reference="truck-2", occurred_at=left), after_us=30 * MINUTE_US)
    run(dispatch(reference="truck-3"))
    run(dispatch(reference="truck-4", occurred_at=left, idempotency_key=f"{PAGE_KEY}1"))
    for truck in "truck-2", "truck-3", "truck-4":
        run(calls.receive({"B": 1}, against=truck, occurred_at=before_count))
    run(calls.close_incoming("truck-2", goods="returned", occurred_at=before_count))
    log.machine.close()
    return log.entries


def returns_log(protocol: int) -> list[Entry]:
    """Return a log of the returns that protocol 12 rejects, and of some that it accepts."""
    log = LogWriter()
    log.append(ClusterSettings(protocol), OpenCommand(0, "upgrade"))
    run = partial(log.run, kind=CheckedCommand)
    run(OPENING)

    # A receipt counts against its order until it is reversed.
    run(calls.ship({"A": 2}, reference="1001"))
    receipt = run(calls.receive({"A": 2}, reference="1001", reason="returned"))
    run(calls.take_back("1001", {"A": 1}))
    run(calls.reverse(receipt))
    run(calls.take_back("1001"))

    # An import has booked the return under its credit note.
    sale = run(calls.ship({"B": 3}, reference="1002"))
    key = f"{ORDER_KEY}CN-1"
    run(calls.reverse(sale, {"B": 1}, reference="CN-1", reason="returned", idempotency_key=key))
    run(calls.take_back("1002", {"B": 1}, reference="CN-1"))
    run(calls.take_back("1002", {"B": 1}, reference="CN-2"))

    # The goods have left from a location that is deleted.
    run(calls.put_location("lot-1", sellable=True))
    run(calls.receive({"C": 1}, location="lot-1"))
    run(calls.ship({"C": 1}, location="lot-1", reference="1003"))
    run(calls.delete_location("lot-1"))
    run(calls.take_back("1003"))
    run(calls.take_back("1003", location="main"))
    log.machine.close()
    return log.entries


def logs_to_pin(protocol: int) -> list[list[Entry]]:
    random_logs = [random_log(seed, protocol) for seed in range(RANDOM_LOGS)]
    scripts = scripted_log, second_scripted_log, third_scripted_log, deliveries_log, returns_log
    return [*[script(protocol) for script in scripts], *random_logs]


if __name__ == "__main__":
    new = int(sys.argv[1])
    save(new, logs_to_pin(new))
