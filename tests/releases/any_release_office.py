"""A shop's program of any release from 3.0 on, which does a round of work for each line of input.

The arguments are the cluster's name, a server's address and a folder for files. Each round sells 2
mugs, imports a delivery of 5 and an order for 1, and prints what every way of reading then shows.
"""

import json
import sys
from collections import Counter
from pathlib import Path

from distinv import Change
from distinv.sync import InventoryClient, LiveStock


def import_text(inventory: InventoryClient, path: Path, text: str, **options) -> None:
    path.write_text(text)
    assert inventory.import_file(path, **options).applied == 1
    assert inventory.import_file(path, **options).applied == 0


def watched_stock(inventory: InventoryClient, last_seq: int) -> Counter[str]:
    stock: Counter[str] = Counter()
    for change in inventory.watch(after=0):
        if isinstance(change, Change):
            for line in change.lines:
                stock[line.location] += line.delta
        if change.seq == last_seq:
            return stock
    raise AssertionError("the watch has ended")


def work(inventory: InventoryClient, live: LiveStock, folder: Path, number: int) -> dict:
    delivery = f"sku,quantity,reference\nMUG,5,DN-{number}\n"
    answers = {"against": "none", "import_id": f"DN-{number}"}
    import_text(inventory, folder / "delivery.csv", delivery, kind="receive", **answers)
    order = f"reference,sku,quantity,status\nW-{number},MUG,1,shipped\n"
    import_text(inventory, folder / "orders.csv", order, kind="orders")
    seq = inventory.ship({"MUG": 2}, reference=f"R-{number}").seq
    live.wait(seq, timeout=60)
    ledger: Counter[str] = Counter()
    for entry in inventory.iter_ledger(sku="MUG"):
        ledger[entry.location] += entry.delta
    return {
        "levels": {level.location: level.on_hand for level in inventory.iter_levels()},
        "live": {level.location: level.on_hand for level in live.iter_levels()},
        "ledger": ledger,
        "watch": watched_stock(inventory, seq),
    }


def main(cluster: str, address: str, folder: str) -> None:
    with InventoryClient(cluster, servers=[address], timeout=60) as inventory:
        live = LiveStock(inventory)
        for number, _ in enumerate(sys.stdin):
            print(json.dumps(work(inventory, live, Path(folder), number)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
