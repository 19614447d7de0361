"""Builds large distinv stores quickly, and starts clusters on them.

The orders are applied by the state machine in this process, with a server's batch size and flush
schedule. The file is therefore the one that a server would have written.
"""

import os
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from datetime import date
from pathlib import Path
from typing import Any

import distinv.inventory
from benchmarks.harness.history import LINES, History, Order, building, past_order
from benchmarks.harness.padding import pad
from benchmarks.harness.workload import PLENTY, SKUS
from distinv import calls
from distinv._util.entropy import random_id
from distinv.api.calls import Call
from distinv.entry import NO_BALLOT, ClusterId, EntryKind, NodeId, Voter, VoterSet, make_entry
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.database import declarations, schema
from distinv.runtime.maintenance.new_cluster import first_records
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.api import StorageContext
from distinv.storage.journal import journal_storage
from distinv.testing.processes import ServerProcesses
from distinv.wire.batch import (
    ClusterSettings,
    LogCommand,
    OpenCommand,
    SessionCommand,
    encode_batch,
)
from distinv.wire.versions import NEWEST_PROTOCOL

BATCH = 64


class Shop:
    """A new store with all SKUs in stock, which applies commands as a follower does."""

    def __init__(self, path: Path, protocol: int = NEWEST_PROTOCOL) -> None:
        self._machine = StateMachine(str(path))
        self._number = 0
        if protocol > 1:
            _apply(self._machine, [ClusterSettings(protocol)])
        self._session = _apply(self._machine, [OpenCommand(1, "shop")])[0].session
        self._run([calls.put_item(sku) for sku in SKUS])
        self._run([calls.receive(dict.fromkeys(SKUS, PLENTY))])

    def sell(self, numbers: range, lines: int = LINES) -> None:
        """Ship the past orders with these numbers."""
        for orders in _batches(numbers, lines):
            self._run([calls.ship(**arguments_of(order)) for order in orders])

    def check_out(self, carts: int) -> None:
        """Reserve, commit and fulfill the store's first carts."""
        reserved = 0
        for orders in _batches(range(carts), LINES):
            ids = range(reserved + 1, reserved + len(orders) + 1)
            self._run([calls.reserve(**arguments_of(order)) for order in orders])
            self._run([calls.commit(each) for each in ids])
            self._run([calls.fulfill(each) for each in ids])
            reserved += len(orders)

    def close(self) -> None:
        self._machine.flush()
        self._machine.close()

    def _run(self, commands: Sequence[Call[Any]]) -> None:
        first = self._number + 1
        self._number += len(commands)
        _apply(
            self._machine,
            [
                SessionCommand(self._session, number, first, command.encode())
                for number, command in enumerate(commands, first)
            ],
        )


def _apply(machine: StateMachine, batch: list[LogCommand]) -> list[Applied]:
    now_us = max(machine.time_us, time.time_ns() // 1_000)
    payload = encode_batch(batch)
    entry = make_entry(machine.position, NO_BALLOT, now_us, EntryKind.COMMANDS, payload)
    applied = machine.apply(entry, build_results=False)
    if machine.flush_due:
        machine.flush()  # SQLite's own checkpoints suffice, because no caller waits.
    return applied


def _batches(numbers: range, lines: int) -> Iterator[list[Order]]:
    for first in range(0, len(numbers), BATCH):
        yield [past_order(number, lines) for number in numbers[first : first + BATCH]]


def arguments_of(order: Order) -> dict[str, Any]:
    """Return the arguments of `ship` or `reserve` for an order."""
    return {
        "lines": dict.fromkeys(order.skus, 1),
        "reference": order.reference,
        "idempotency_key": order.key,
    }


def store_of(history: History, protocol: int = NEWEST_PROTOCOL) -> Path:
    """Return the cached store with this history, and build it if it is missing."""
    return _build(_cached(history, str(protocol)), history, protocol)


def lasting_store_of(history: History) -> Path:
    """Like `store_of`, but reuse the store for a week, unless the schema or protocol changes.

    No key expires within the calendar week in which the store was built.
    """
    week = date.today().strftime("%G-W%V")
    sources = [Path(declarations.__file__), Path(schema.__file__)]
    path = history.path(f"distinv-{week}-{NEWEST_PROTOCOL}", sources)
    return _build(path, history, NEWEST_PROTOCOL)


def _build(path: Path, history: History, protocol: int) -> Path:
    if not path.exists():
        with building(path) as partial, closing(Shop(partial / STORE_FILE, protocol)) as shop:
            shop.sell(range(history.orders))
    return path / STORE_FILE


def padded_store_of(history: History, real: int) -> Path:
    """Like `store_of`, but all orders except the last `real` are synthetic; see `padding`."""
    path = _cached(history, f"padded-{real}")
    if not path.exists():
        with building(path) as partial:
            with closing(StateMachine(str(partial / STORE_FILE))) as machine:
                _apply(machine, [ClusterSettings(NEWEST_PROTOCOL)])
            pad(partial / STORE_FILE, history.orders - real)
            with closing(Shop(partial / STORE_FILE)) as shop:
                shop.sell(range(history.orders - real, history.orders))
    return path / STORE_FILE


def _cached(history: History, variant: str) -> Path:
    sources = [Path(__file__), *Path(distinv.inventory.__file__).parent.rglob("*.py")]
    # Keys expire, so a store is used only on the day on which it was built.
    return history.path(f"distinv-{date.today()}-{variant}", sources)


def servers_on(store: Path, count: int, directory: Path, **options: Any) -> ServerProcesses:
    """Prepare a cluster whose servers each start with a copy of `store`.

    This does what `distinv restore` does, but for all voters at once, and without verifying.
    """
    options.setdefault("log_level", "warning")
    servers = ServerProcesses(count, directory=directory, **options)
    members = tuple(Voter(random_id(), f"server-{number + 1}") for number in range(count))
    voters = VoterSet(servers.cluster, ClusterId(random_id()), members)
    for member in members:
        data = directory / member.name
        data.mkdir(parents=True)
        shutil.copyfile(store, data / STORE_FILE)
        with closing(StateMachine(str(data / STORE_FILE))) as machine:
            machine.begin_cluster(voters)
            records = first_records(NodeId(member.node), voters, machine.position, machine.time_us)
        with closing(journal_storage(StorageContext(data))) as journal:
            journal.recover()
            journal.commit(records)
    os.sync()  # Otherwise the kernel would write the copies during the measurement.
    return servers
