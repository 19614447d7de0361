"""A shop that buys and moves goods, and short forms of its figures."""

from distinv import InventoryStore, calls
from distinv.model import TRANSIT


def open_branches(store: InventoryStore) -> None:
    store.execute(
        [
            *map(calls.put_item, ["MUG", "CUP", "POT"]),
            calls.put_location("hamburg", sellable=True),
            calls.put_location("berlin", sellable=True),
            calls.put_location("damaged", sellable=False),
        ]
    )
    store.receive({"MUG": 20, "CUP": 20})


def on_hand(store: InventoryStore, sku: str = "MUG") -> dict[str, int]:
    """Return an item's units at each location that has any."""
    levels = store.iter_levels(prefix=sku)
    return {level.location: level.on_hand for level in levels if level.on_hand}


def in_transit(store: InventoryStore, sku: str = "MUG") -> int:
    return store.level(sku, TRANSIT).on_hand


def lines_of(store: InventoryStore, reference: str) -> dict[str, tuple[int, int, int]]:
    """Return the expected, received and outstanding units of each item of a record."""
    lines = store.get_incoming(reference).lines
    return {line.sku: (line.expected, line.received, line.outstanding) for line in lines}


def send_truck(store: InventoryStore, **lines: int) -> int:
    """Dispatch "truck" from `main` to Hamburg, by default with 12 mugs. Return the seq."""
    return store.dispatch(lines or {"MUG": 12}, "main", "hamburg", reference="truck").seq
