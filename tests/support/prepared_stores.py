"""Set up a store once and copy it for each test, which is several times faster."""

from collections.abc import Callable
from functools import cache

from distinv import InventoryStore


def prepared[Store: InventoryStore](store: Store, set_up: Callable[[Store], object]) -> Store:
    """Fill an unused in-memory store with the result of `set_up`, and return it.

    `set_up` runs only once, on a store of the same class with default arguments. It must not create
    anything that expires in real time.
    """
    return copy_store(_original(type(store), set_up), store)


@cache
def _original[Store: InventoryStore](kind: type[Store], set_up: Callable[[Store], object]) -> Store:
    set_up(store := kind())
    return store


def copy_store[Store: InventoryStore](source: InventoryStore, target: Store) -> Store:
    """Make an unused in-memory store continue from the state and session of `source`."""
    machine = target.machine
    assert (machine.path, machine.seq, machine.limits) == (":memory:", 0, source.machine.limits)
    source.machine.flush()
    source.machine._database.backup(machine._database)
    machine._load()
    target._backend._session = source._backend._session
    return target
