"""The orders that a store holds before a measurement, and a cache of such stores."""

import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from hashlib import md5
from pathlib import Path
from uuid import uuid4

from attrs import frozen

from benchmarks.harness.workload import SKUS

ORDERS = 1_000_000
LINES = 3


@frozen
class Order:
    key: str
    """Idempotency key. An order repeated with the same key is shipped once."""
    skus: Sequence[str]
    """Distinct SKUs, of which one unit each is ordered."""
    reference: str = ""
    """The order number, by which the system must be able to find the order."""
    checkout: bool = False
    """Whether the order is a cart: reserved, committed and fulfilled in three requests."""


def new_order(number: int, skus: Sequence[str], *, checkout: bool = False) -> Order:
    """Return an order as a shop sends it, with a random key and a reference."""
    return Order(str(uuid4()), skus, f"order-{number:09}", checkout)


def past_order(number: int, lines: int = LINES) -> Order:
    """Return an order that looks random, but depends only on its number.

    `add_history` in `peers/postgresql.sql` computes the same orders.
    """
    digits = md5(b"%d" % number).hexdigest()
    key = f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"
    # Each line picks from its own range of SKUs, so the lines are distinct.
    width = len(SKUS) // lines
    skus = [SKUS[line * width + int(digits[line : line + 7], 16) % width] for line in range(lines)]
    return Order(key, skus, f"order-{number:09}")


@frozen
class History:
    """The first `orders` past orders, and the directory that caches stores which hold them."""

    orders: int
    cache: Path

    def path(self, name: str, sources: Iterable[Path]) -> Path:
        """Return the cache's directory for a store whose format is defined by `sources`."""
        contents = b"".join(path.read_bytes() for path in (Path(__file__), *sorted(sources)))
        return self.cache / f"{name}-{self.orders}-{md5(contents).hexdigest()[:8]}"


@contextmanager
def building(path: Path) -> Iterator[Path]:
    """Provide an empty directory that is renamed to `path` once the block has completed."""
    partial = path.with_name(f"{path.name}.part")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir(parents=True)
    yield partial
    partial.rename(path)
