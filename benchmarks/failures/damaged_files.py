"""Damages a backup and an archive at random, and checks that no reader gives a wrong answer.

Run it with `python -m benchmarks.failures.damaged_files`. The exit status is 1 after a wrong
answer.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from distinv import InventoryStore, StorageError
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.ledger_archive import archive_store, read_ledger
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify

PAGE_BYTES = 4_096
_LONG_AGO_US = 1_600_000_000_000_000


def make_files(folder: Path, orders: int) -> dict[str, bytes]:
    """Return the contents of a backup and an archive of one shop."""
    shop, skus = folder / "shop", [f"SKU-{number}" for number in range(10)]
    with InventoryStore(shop, clock=lambda: _LONG_AGO_US) as store:
        for sku in skus:
            store.put_item(sku)
        store.receive(dict.fromkeys(skus, orders))
        for number in range(orders):
            name = f"order-{number}"
            store.purchase({skus[number % len(skus)]: 1}, reference=name, idempotency_key=name)
        end = store.seq
    restore(shop, folder / "node", cluster_name="shop")
    back_up(folder / "node", folder / "backup")
    archive_store(shop, end, folder / "archive")
    return {name: (folder / name).read_bytes() for name in ("backup", "archive")}


def _verify(path: Path) -> object:
    found = verify(path)
    if found.problems:
        raise StorageError(found.problems[0])
    return found.seq, found.records


def _ledger(path: Path) -> object:
    return list(read_ledger(path, 0))


def _restore(path: Path) -> object:
    info = restore(path, path.with_name("node"), cluster_name="shop")
    return info.digest, _ledger(info.path)


def _open(path: Path) -> object:
    with InventoryStore(path) as store:
        return list(store.list_levels()), list(store.ledger(limit=1_000))


READERS = {"verify": _verify, "ledger": _ledger, "restore": _restore, "InventoryStore": _open}


def answer(read: Callable[[Path], object], data: bytes) -> object:
    """Return a reader's answer for a file with this content, or None if it refuses the file."""
    with TemporaryDirectory() as folder:
        path = Path(folder, "file")
        path.write_bytes(data)
        try:
            return read(path)
        except StorageError:
            return None


def damage(data: bytes, random: Random) -> bytes:
    """Flip one bit or, in a quarter of the cases, zero one page."""
    changed, at = bytearray(data), random.randrange(len(data))
    if random.randrange(4):
        changed[at] ^= 1 << random.randrange(8)
    else:
        at -= at % PAGE_BYTES
        changed[at : at + PAGE_BYTES] = bytes(PAGE_BYTES)
    return bytes(changed)


def measure(data: bytes, faults: int, seed: int) -> dict[str, Counter[str]]:
    """Count for each reader how many faults were refused, were harmless or gave a wrong answer."""
    counts = {}
    for name, read in READERS.items():
        random, right = Random(seed), answer(read, data)
        assert right is not None, f"{name} refuses the intact file"
        answers = (answer(read, damage(data, random)) for _ in range(faults))
        counts[name] = Counter(
            "refused" if each is None else "harmless" if each == right else "wrong"
            for each in answers
        )
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", type=int, default=300, help="faults per file")
    parser.add_argument("--orders", type=int, default=900, help="orders in each file")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with TemporaryDirectory() as folder:
        files = make_files(Path(folder), options.orders)
    wrong = 0
    for kind, data in files.items():
        for reader, counts in measure(data, options.faults, options.seed).items():
            figures = [f"{counts[each]} {each}" for each in ("refused", "harmless", "wrong")]
            print(f"{kind}, {reader}: {', '.join(figures)}")
            wrong += counts["wrong"]
    return int(wrong > 0)


if __name__ == "__main__":
    sys.exit(main())
