"""A store with five mugs and no lamps, and checkouts for it."""

import pytest
from support.checkout_shop import Clock

from distinv import InventoryStore
from distinv.api.backend import backend_of
from distinv.sync import Checkout


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def store(clock):
    with InventoryStore(clock=clock) as store:
        store.put_item("MUG")
        store.put_item("LAMP")
        store.receive({"MUG": 5})
        yield store


@pytest.fixture
def checkout(store, clock):
    return Checkout(store, "web", since=clock.later())


@pytest.fixture
def chain(store, clock):
    store.put_location("north", sellable=True)
    store.receive({"MUG": 5}, location="north")
    return Checkout(store, "web", locations=["main", "north"], since=clock.later())


@pytest.fixture
def requests_of(store, monkeypatch):
    requests = []

    def counting(method):
        return lambda *arguments: requests.append(method) or method(*arguments)

    def requests_of(call, *arguments, **options):
        requests.clear()
        call(*arguments, **options)
        return len(requests)

    backend = backend_of(store)
    monkeypatch.setattr(backend, "send", counting(backend.send))
    monkeypatch.setattr(backend, "query", counting(backend.query))
    return requests_of
