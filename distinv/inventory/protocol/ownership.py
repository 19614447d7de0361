"""The rule that assigns each SKU to one partition, which clients and servers must agree on.

A server knows that it is a partition only from the layout record that `partitions.layout` writes.
The hash and the record's name must never change, because stored data depends on them.

A cluster with a record refuses to create the items of other partitions. However, merging exports
copies a record into a cluster that is no partition, so there are two exceptions:

- The record is discontinued. Since release 0.5, that is how an import stores a copied record.
- The cluster already has foreign items, as after an earlier merge. See `is_left_over`.
"""

import re
from collections.abc import Iterable
from hashlib import sha256
from itertools import islice

from distinv.inventory.protocol.outcomes import ItemRow

LAYOUT_SKU = "distinv:partition"
"""SKU of the item that holds a partition's layout record."""

SAMPLE_ITEMS = 64
"""Number of items that `is_left_over` examines. It bounds the work, and must never change."""

_TITLE = re.compile(r"partition (?P<number>[1-9][0-9]?) of (?P<count>[1-9][0-9]?)")


def title_of(number: int, count: int) -> str:
    """Return the name of a partition's layout record."""
    return f"partition {number} of {count}"


def owner_of(sku: str, count: int) -> int:
    """Return the number of the partition that owns `sku`, from 1 to `count`."""
    return 1 + int.from_bytes(sha256(sku.encode()).digest()[:8]) % count


def is_partition(record: ItemRow, sorted_skus: Iterable[str]) -> bool:
    """Return whether a cluster with this layout record and these items is a partition."""
    if record.discontinued or not _TITLE.fullmatch(record.name):
        return False
    return not is_left_over(record, sorted_skus)


def other_owner(sku: str, record: ItemRow) -> int | None:
    """Return the partition that owns `sku`, or None if the cluster with this record may have it.

    A discontinued record restricts nothing. It marks a copy of a partition, or a former one.
    """
    title = _TITLE.fullmatch(record.name)
    # Every partition has a record of its own, whichever of them the hash of `LAYOUT_SKU` selects.
    if title is None or record.discontinued or sku == LAYOUT_SKU:
        return None
    owner = owner_of(sku, int(title["count"]))
    return None if owner == int(title["number"]) else owner


def is_left_over(record: ItemRow, sorted_skus: Iterable[str]) -> bool:
    """Return whether a cluster's items show that it is no partition, despite its record.

    Up to release 0.4, merging the exports of partitions copied a record along with the items. At
    least half of such a cluster's items are foreign, so the first few are enough to tell.
    """
    return any(other_owner(sku, record) for sku in islice(sorted_skus, SAMPLE_ITEMS))
