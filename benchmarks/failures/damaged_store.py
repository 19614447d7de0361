"""Damages a server's store at random, and compares all its answers with those of an intact store.

Run it with `python -m benchmarks.failures.damaged_store`. The exit status is 1 after a wrong
answer.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.failures.damaged_files import damage
from distinv import Limits, StorageError, StoreDamaged, calls
from distinv.api import query_builders as queries
from distinv.api.calls import Call
from distinv.entry import NO_BALLOT, EntryKind, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.wire.batch import (
    ClusterSettings,
    LogCommand,
    OpenCommand,
    SessionCommand,
    encode_batch,
)
from distinv.wire.versions import NEWEST_PROTOCOL

LIMITS = Limits(index_step_rows=2)
"""Frequent steps move the keys of a short history into the tables of the index."""
OUTCOMES = ("refused", "found by the scrub", "harmless", "wrong")
_START_US = 1_700_000_000_000_000


def append(machine: StateMachine, *commands: LogCommand) -> list[Any]:
    time_us = max(machine.time_us, _START_US) + 1_000_000
    payload = encode_batch(list(commands))
    return machine.apply(
        make_entry(machine.position, NO_BALLOT, time_us, EntryKind.COMMANDS, payload)
    )


def run(machine: StateMachine, work: list[Call[Any]]) -> list[bytes]:
    """Apply and flush commands in the store's only session, and return their outcomes."""
    session = machine.session_of_nonce(1) or 0
    first = (machine.last_number(session) or 0) + 1
    commands = [
        SessionCommand(session, at, first, call.encode()) for at, call in enumerate(work, first)
    ]
    applied = append(machine, *commands)
    machine.flush()
    return [each.result for each in applied]


class Shop:
    """A store that uses every kind of row, and the calls that read all of them."""

    def __init__(self, items: int) -> None:
        self.skus = [f"SKU-{number:04}" for number in range(items)]
        self.sales: dict[str, int] = {}
        with TemporaryDirectory() as folder:
            path = Path(folder, "store")
            with closing(StateMachine(str(path), LIMITS)) as machine:
                append(machine, ClusterSettings(NEWEST_PROTOCOL), OpenCommand(1, "till"))
                run(machine, [calls.put_location("back"), calls.open_count()])
                for number, sku in enumerate(self.skus):
                    self._trade(machine, number, sku)
            self.data = path.read_bytes()
            with closing(StateMachine(str(path), LIMITS)) as machine:
                self._right = list(self.answers(machine))
                assert None not in self._right

    def _trade(self, machine: StateMachine, number: int, sku: str) -> None:
        setup = [
            calls.put_item(sku, unit="box"),
            calls.put_item(sku, unit="each", barcodes=[f"code-{sku}"]),
            calls.set_on_hand(sku, 50, reason="count", force=True),
            calls.transfer({sku: 5}, "main", "back"),
            calls.set_reorder_point(sku, reorder_point=number % 2 * 60),
            calls.reserve({sku: 2}, ttl=3_600 if number % 2 else 1, reference=sku),
            calls.record_count(1, {sku: 44}),
        ]
        run(machine, [calls.execute(setup), *self.orders(sku)])
        self.sales[sku] = machine.seq
        run(machine, [calls.reverse(machine.seq, {sku: 1} if number % 2 else None)])

    def orders(self, sku: str) -> list[Call[Any]]:
        keys = [f"{sku}-order-{number}" for number in range(4)]
        return [calls.ship({sku: 3}, reference=sku, idempotency_key=key) for key in keys]

    def answers(self, machine: StateMachine) -> Iterator[object]:
        """Read everything, then repeat, return and sell. Yield None for a refused query."""
        lists = [
            queries.list_items(limit=1_000),
            queries.list_levels(limit=1_000),
            queries.list_levels(limit=1_000, at=machine.seq // 2),
            queries.list_low_stock(limit=1_000),
            queries.list_reservations(limit=1_000),
            queries.list_reservations(state="held", limit=1_000),
            queries.list_locations(),
            queries.get_count(1),
            queries.history((0, 0), 1_000),
            queries.ledger(newest_first=True, limit=1_000),
            queries.digest(),
        ]
        yield from (_answer(machine, query) for query in lists)
        work = []
        for sku in self.skus:
            yield _answer(machine, queries.available(sku))
            yield _answer(machine, queries.find_items(f"code-{sku}"))
            yield _answer(machine, queries.ledger(reference=sku))
            work += [*self.orders(sku), calls.reverse(self.sales[sku], {sku: 3})]
            work += [calls.ship({sku: 60}), calls.ship({sku: 1}, idempotency_key=sku)]
        for start in range(0, len(work), 100):
            yield run(machine, work[start : start + 100])
        yield run(machine, [calls.apply_count(1)])
        yield from (_answer(machine, query) for query in lists)
        yield machine.state_digest()

    def outcome(self, data: bytes) -> str:
        """Use a store with this content, and return one of `OUTCOMES`."""
        with TemporaryDirectory() as folder:
            path = Path(folder, "store")
            path.write_bytes(data)
            on_error = "refused"
            try:
                with closing(StateMachine(str(path), LIMITS)) as machine:
                    for found, right in zip(self.answers(machine), self._right, strict=True):
                        if found not in (None, right):
                            return "wrong"
                    if machine.damage:
                        return "refused"
                    on_error = "found by the scrub"
                    while not machine.scrub():
                        pass
            except StorageError:
                return on_error
        return "harmless"


def _answer(machine: StateMachine, query: queries.PreparedQuery[Any]) -> bytes | None:
    try:
        return machine.query(query.encode())
    except StoreDamaged:
        return None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", type=int, default=1_000)
    parser.add_argument("--items", type=int, default=120)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    shop, random = Shop(options.items), Random(options.seed)
    counts = Counter(shop.outcome(damage(shop.data, random)) for _ in range(options.faults))
    print(", ".join(f"{counts[each]} {each}" for each in OUTCOMES))
    return int(counts["wrong"] > 0)


if __name__ == "__main__":
    sys.exit(main())
