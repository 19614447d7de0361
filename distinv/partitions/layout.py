"""Verify that each cluster is the expected partition, and not a wrong, empty or replaced cluster.

Each partition stores a layout record, which a client reads before its first request to that
partition. The record is an item that holds the partition's number, a hash of the list of clusters,
and the inventory's random id. The id is stored in the item's `unit` field, because clients
reject any change to the item's name or attributes.

The records of a new inventory are written in two rounds. The first round writes a pending record to
every partition, and the second marks the records as complete. A complete record thus proves that
every partition once had a record, so any partition that is now empty has lost its data.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from secrets import token_hex

import anyio
from attrs import evolve

from distinv.api import calls, query_builders
from distinv.client.backend import ClientBackend
from distinv.errors import ConfigError, DistinvError, StaleVersion, UnknownItem
from distinv.inventory.protocol.ownership import LAYOUT_SKU, title_of
from distinv.model import Item
from distinv.partitions.requests import PartitionRequests, gather
from distinv.partitions.routing import PARTITIONS_MAX

_ADVICE = "To change the partitions, export the inventory and import it into new clusters."
_REPAIR = "Start it with its own data directory, or restore it from its backup."
_PENDING = "pending:"
_NO_ID = "each"
"""Marks a layout record without an inventory id. Older clients left this value in `unit`."""
_WITNESS_S = 1.0
"""Maximum time to wait for a second partition to confirm the layout.

The wait is short so that one partition stays usable even if all the others are down.
"""


class LayoutVerifier:
    """Tracks which of the listed clusters have been verified as the expected partitions."""

    def __init__(self, clients: Sequence[ClientBackend]) -> None:
        """Raise ConfigError if the list of clusters is empty, is too long or has duplicates."""
        names = [client.cluster_name for client in clients]
        if not 1 <= len(names) <= PARTITIONS_MAX:
            raise ConfigError(
                f"the number of partitions must be between 1 and {PARTITIONS_MAX}, not {len(names)}"
            )
        if len(set(names)) < len(names):
            raise ConfigError("each partition must have a different cluster name")
        self._clients = clients
        self._names = names
        self._attributes = {"clusters": sha256(json.dumps(names).encode()).hexdigest()[:16]}
        self._checked: dict[int, int] = {}
        """The id of each partition's verified cluster, by partition number.

        If a client switches to another cluster, the id no longer matches, and the partition is
        verified again.
        """
        self._accepted: dict[int, Item] = {}
        """The verified layout records, which all later records must match."""

    def unchecked(self, numbers: Iterable[int]) -> list[int]:
        """Return the partitions whose current cluster has not been verified."""
        return [
            number
            for number in numbers
            if self._checked.get(number) != self._clients[number - 1].cluster_id()
        ]

    async def check(
        self, requests: PartitionRequests, numbers: Iterable[int], *, create: bool = False
    ) -> None:
        """Verify the given partitions. Raises ConfigError on a mismatch.

        If `create` is true and the inventory is new, also write its layout records.
        """
        found = await gather(self.unchecked(numbers), partial(self._read, requests))
        records = _existing(found)
        has_empty = len(records) < len(found)
        must_complete = create and any(map(_is_pending, records.values()))
        if has_empty or must_complete:
            # Only the other partitions can tell a new inventory from one that has lost data.
            found = await self._read_all(requests)
            if create:
                await self._create(requests, found)
            records = _existing(found)
        if len(records) == 1 and not self._accepted:  # There is no id to compare this one with.
            await self._find_witness(requests, records)
        self._check_same_inventory(self._accepted, records)
        for number, record in records.items():
            if not _is_pending(record):
                self._accepted[number] = record
                self._checked[number] = self._clients[number - 1].cluster_id()

    async def _read(self, requests: PartitionRequests, number: int) -> Item | None:
        """Return a partition's layout record, or None if it has no items. Raises ConfigError."""
        name = self._names[number - 1]
        if not await requests.query(number, query_builders.list_items(limit=1)):
            return None
        try:
            item = await requests.query(number, query_builders.get_item(LAYOUT_SKU))
        except UnknownItem:
            raise ConfigError(
                f"cluster {name!r} has items but is not a partition. {_ADVICE}"
            ) from None
        if item.name != self._title(number):
            raise ConfigError(
                f"cluster {name!r} is {item.name}, not {self._title(number)}. {_ADVICE}"
            )
        if item.attributes != self._attributes:
            raise ConfigError(
                f"cluster {name!r} was set up with a different list of partitions. {_ADVICE}"
            )
        return item

    async def _read_all(self, requests: PartitionRequests) -> dict[int, Item | None]:
        """Return the layout record of every partition.

        Raises ConfigError if the inventory is already in use but one of its partitions is empty.
        """
        found = await gather(requests.numbers, partial(self._read, requests))
        if all(found.values()):
            return found
        in_use = await gather(found, lambda number: _is_in_use(requests, number, found[number]))
        empty = found.keys() - _existing(found).keys()
        if not any(in_use.values()) and empty.isdisjoint(self._accepted):
            return found  # The inventory is new.
        # The record may have been written since the first read, or a local read may have been
        # stale.
        fresh = evolve(requests, read="linearizable")
        for number in sorted(empty):
            found[number] = await self._read(fresh, number)
            if found[number] is None:
                raise ConfigError(
                    f"cluster {self._names[number - 1]!r} is empty, but it should be "
                    f"{self._title(number)} of an existing inventory. {_REPAIR}"
                )
        return found

    async def _create(self, requests: PartitionRequests, found: dict[int, Item | None]) -> None:
        """Write or complete the layout records of a new inventory, updating `found` in place."""
        # Sort by name, so that clients with differently ordered lists race for the same cluster
        # first.
        numbers = sorted(found, key=lambda number: self._names[number - 1])
        records = await self._write_pending(requests, numbers, found)

        # The second round. The first cluster's record holds the inventory's id, and is completed
        # last.
        inventory_id = _id_of(records[numbers[0]])
        for number in reversed(numbers):
            if records[number].unit == _PENDING + inventory_id:
                found[number] = await self._put(requests, number, inventory_id)

    async def _write_pending(
        self, requests: PartitionRequests, numbers: Sequence[int], found: dict[int, Item | None]
    ) -> dict[int, Item]:
        """Run the first round, in the order of `numbers`. Return the record of every partition."""
        records: dict[int, Item] = {}
        for number in numbers:
            while (record := found[number]) is None:
                if number == numbers[0]:
                    unit = f"{_PENDING}{token_hex(8)}"
                else:
                    unit = records[numbers[0]].unit
                with suppress(StaleVersion):  # Another client was first, so its record counts.
                    await self._put(requests, number, unit, if_version=0)
                found[number] = await self._read(requests, number)
            records[number] = record
        return records

    async def _put(
        self, requests: PartitionRequests, number: int, unit: str, if_version: int | None = None
    ) -> Item:
        """Write a partition's layout record, with the inventory's id in `unit`."""
        call = calls.put_item(
            LAYOUT_SKU,
            name=self._title(number),
            unit=unit,
            attributes=self._attributes,
            if_version=if_version,
        )
        return await requests.call(number, call)

    async def _find_witness(self, requests: PartitionRequests, only: Mapping[int, Item]) -> None:
        """Check the inventory id of the partition in `only` against the other partitions.

        Raises ConfigError if other partitions respond but none has the same id. The check passes if
        none responds.
        """
        ((own, record),) = only.items()
        mismatched: dict[int, Item] = {}
        witnesses: list[int] = []

        async def query(number: int) -> None:
            with suppress(DistinvError):
                if (other := await self._read(requests, number)) is None:
                    return
                if _id_of(other) != _id_of(record):
                    mismatched[number] = other
                else:
                    witnesses.append(number)
                    group.cancel_scope.cancel()

        with anyio.move_on_after(min(_WITNESS_S, requests.time_left_s() / 4)):
            async with anyio.create_task_group() as group:
                for number in requests.numbers:
                    if number != own:
                        group.start_soon(query, number)
        if not witnesses:
            self._check_same_inventory(mismatched, only)

    def _check_same_inventory(self, known: Mapping[int, Item], new: Mapping[int, Item]) -> None:
        """Raise ConfigError unless each new record has the id of the first known or new record."""
        if not new:
            return
        first_number, first = next(iter((known or new).items()))
        for number, record in new.items():
            if _id_of(record) != _id_of(first):
                name = self._names[number - 1]
                other = self._names[first_number - 1]
                raise ConfigError(
                    f"clusters {name!r} and {other!r} belong to different inventories, so one of "
                    f"them has been replaced. {_REPAIR}"
                )

    def _title(self, number: int) -> str:
        return title_of(number, len(self._names))


async def _is_in_use(requests: PartitionRequests, number: int, record: Item | None) -> bool:
    """Return whether a partition belongs to an inventory that has already been set up."""
    if record is None:
        return False
    if record.unit != _NO_ID and not _is_pending(record):
        return True
    # This record proves nothing, so look for more than the record itself and the main location.
    items = await requests.query(number, query_builders.list_items(limit=2))
    if len(items) > 1:
        return True
    locations = await requests.query(number, query_builders.list_locations())
    return len(locations) > 1


def _existing(found: Mapping[int, Item | None]) -> dict[int, Item]:
    return {number: record for number, record in found.items() if record is not None}


def _is_pending(record: Item) -> bool:
    return record.unit.startswith(_PENDING)


def _id_of(record: Item) -> str:
    return record.unit.removeprefix(_PENDING)
