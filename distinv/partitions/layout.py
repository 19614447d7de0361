"""Refuses a cluster that is not the partition it should be: a wrong, empty or replaced one.

Each partition has an item that records its number, the list of clusters, and the inventory's random
id. A client reads it before its first request to that partition. The id is in the item's `unit`,
because older clients compare its name and attributes exactly.

A new inventory is recorded in two rounds: first as pending in every partition, then as complete. So
an empty cluster beside a complete one has lost its data, and is not an interrupted creation.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from secrets import token_hex

import anyio
from attrs import evolve

from distinv.api import asks, calls
from distinv.client.backend import ClientBackend
from distinv.errors import ConfigError, DistinvError, StaleVersion, UnknownItem
from distinv.model import Item
from distinv.partitions.requests import Requests, gather
from distinv.partitions.routing import LAYOUT_SKU, PARTITIONS_MAX

_ADVICE = "To change the partitions, export the inventory and import it into new clusters."
_REPAIR = "Start it with its own data directory, or restore it from its backup."
_PENDING = "pending:"
_NO_ID = "each"
"""The unit of a record that an older client has written."""
_WITNESS_S = 1.0
"""The longest wait for a second partition: one must be usable while all others are down."""


class Layout:
    """The clusters in order, and which of them are known to be the right ones."""

    def __init__(self, clients: Sequence[ClientBackend]) -> None:
        """Raises ConfigError."""
        names = [each.cluster_name for each in clients]
        if not 1 <= len(names) <= PARTITIONS_MAX:
            raise ConfigError(f"there must be 1 to {PARTITIONS_MAX} partitions, not {len(names)}")
        if len(set(names)) < len(names):
            raise ConfigError("each partition must be a cluster with a name of its own")
        self._clients = clients
        self._names = names
        self._attributes = {"clusters": sha256(json.dumps(names).encode()).hexdigest()[:16]}
        self._checked: dict[int, int] = {}
        """By partition: the id of the cluster that was checked. A client may move to another."""
        self._accepted: dict[int, Item] = {}
        """The records that all further ones must match."""

    def unchecked(self, numbers: Iterable[int]) -> list[int]:
        return [n for n in numbers if self._checked.get(n) != self._clients[n - 1].cluster_id()]

    async def check(
        self, requests: Requests, numbers: Iterable[int], *, create: bool = False
    ) -> None:
        """Raises ConfigError. `create`: record the layout if the inventory is new.

        Without it a new inventory stays as it is: it has no items, so no stock can go astray.
        """
        found = await gather(self.unchecked(numbers), partial(self._read, requests))
        if any(each is None or (create and _is_pending(each)) for each in found.values()):
            found = await self._read_all(requests)
            if create:
                await self._create(requests, found)
        records = {number: each for number, each in found.items() if each is not None}
        if len(records) == 1 and not self._accepted:
            await self._find_witness(requests, records)
        self._check_same_inventory(self._accepted, records)
        for number, record in records.items():
            if not _is_pending(record):
                self._accepted[number] = record
                self._checked[number] = self._clients[number - 1].cluster_id()

    async def _read(self, requests: Requests, number: int) -> Item | None:
        """The record of a partition; None for a cluster without items. Raises ConfigError."""
        name = self._names[number - 1]
        if not await requests.ask(number, asks.list_items(limit=1)):
            return None
        try:
            item = await requests.ask(number, asks.get_item(LAYOUT_SKU))
        except UnknownItem:
            raise ConfigError(f"{name!r} has items, and is not a partition. {_ADVICE}") from None
        if item.name != self._title(number):
            raise ConfigError(f"{name!r} is {item.name}, not {self._title(number)}. {_ADVICE}")
        if item.attributes != self._attributes:
            raise ConfigError(f"{name!r} belongs to another list of clusters. {_ADVICE}")
        return item

    async def _read_all(self, requests: Requests) -> dict[int, Item | None]:
        """All records. Raises ConfigError if a cluster is empty and the inventory is not new."""
        found = await gather(requests.numbers, partial(self._read, requests))
        if all(found.values()):
            return found
        in_use = await gather(found, lambda number: _is_in_use(requests, number, found[number]))
        if not any(in_use.values()) and self._accepted.keys() <= _recorded(found):
            return found
        # It may have been recorded since it was read, or a local read may have lagged.
        fresh = evolve(requests, read="linearizable")
        for number in sorted(found.keys() - _recorded(found)):
            found[number] = await self._read(fresh, number)
            if found[number] is None:
                raise ConfigError(
                    f"{self._names[number - 1]!r} is empty, but must be {self._title(number)} of "
                    f"an inventory that exists. {_REPAIR}"
                )
        return found

    async def _create(self, requests: Requests, found: dict[int, Item | None]) -> None:
        """Record a new inventory, or complete that; `found` is kept up to date."""
        # By name, so that clients with different orders compete for the same cluster first.
        numbers = sorted(found, key=lambda number: self._names[number - 1])
        records: dict[int, Item] = {}
        for number in numbers:
            while (record := found[number]) is None:
                unit = records[numbers[0]].unit if records else f"{_PENDING}{token_hex(8)}"
                with suppress(StaleVersion):
                    await self._put(requests, number, unit, if_version=0)
                found[number] = await self._read(requests, number)
            records[number] = record
        first = records[numbers[0]]
        # An older client may have taken part in the first round.
        adopted = (_NO_ID, first.unit) if _is_pending(first) else (_PENDING + first.unit,)
        for number in reversed(numbers):
            if records[number].unit in adopted:
                found[number] = await self._put(requests, number, _id_of(first))

    async def _put(
        self, requests: Requests, number: int, unit: str, if_version: int | None = None
    ) -> Item:
        name, attributes = self._title(number), self._attributes
        call = calls.put_item(
            LAYOUT_SKU, name=name, unit=unit, attributes=attributes, if_version=if_version
        )
        return await requests.call(number, call)

    async def _find_witness(self, requests: Requests, only: Mapping[int, Item]) -> None:
        """Raises ConfigError if other partitions answer, and all belong to another inventory."""
        ((own, record),) = only.items()
        strangers: dict[int, Item] = {}

        async def ask(number: int) -> None:
            with suppress(DistinvError):
                if (other := await self._read(requests, number)) is None:
                    return
                if _id_of(other) != _id_of(record):
                    strangers[number] = other
                else:
                    witnesses.append(number)
                    group.cancel_scope.cancel()

        witnesses: list[int] = []
        with anyio.move_on_after(min(_WITNESS_S, requests.time_left_s() / 4)):
            async with anyio.create_task_group() as group:
                for number in requests.numbers:
                    if number != own:
                        group.start_soon(ask, number)
        if not witnesses:
            self._check_same_inventory(strangers, only)

    def _check_same_inventory(self, known: Mapping[int, Item], new: Mapping[int, Item]) -> None:
        records = [*known.items(), *new.items()]
        for number, record in new.items():
            if _id_of(record) != _id_of(records[0][1]):
                name, other = self._names[number - 1], self._names[records[0][0] - 1]
                raise ConfigError(
                    f"{name!r} and {other!r} belong to different inventories: one of them has "
                    f"been replaced. {_REPAIR}"
                )

    def _title(self, number: int) -> str:
        return f"partition {number} of {len(self._names)}"


async def _is_in_use(requests: Requests, number: int, record: Item | None) -> bool:
    """Whether this partition shows that the inventory was once recorded in all of them."""
    if record is None:
        return False
    if record.unit != _NO_ID and not _is_pending(record):
        return True
    items = await requests.ask(number, asks.list_items(limit=2))
    return len(items) > 1 or len(await requests.ask(number, asks.list_locations())) > 1


def _recorded(found: Mapping[int, Item | None]) -> set[int]:
    return {number for number, record in found.items() if record is not None}


def _is_pending(record: Item) -> bool:
    return record.unit.startswith(_PENDING)


def _id_of(record: Item) -> str:
    return record.unit.removeprefix(_PENDING)
