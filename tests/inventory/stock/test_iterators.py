"""Every paged query has an iterator, which stays correct while its loop changes the list."""

from collections.abc import Iterator
from itertools import islice
from typing import get_origin, get_type_hints

import pytest

import distinv
from distinv import InventoryStore, Page, TimedOut, sync
from distinv.api import paging
from distinv.api.backend import backend_of

SKUS = [f"SKU-{number}" for number in range(8)]
PAGED = {
    name: f"iter_{name.removeprefix('list_')}"
    for name in dir(InventoryStore)
    if not name.startswith("_") and callable(method := getattr(InventoryStore, name))
    if get_origin(get_type_hints(method)["return"]) is Page
}


@pytest.fixture(params=[1, 3, 8])
def store(request, monkeypatch: pytest.MonkeyPatch) -> Iterator[InventoryStore]:
    """A store with eight rows in every list, and small pages."""
    monkeypatch.setattr(paging, "PAGE_ROWS", request.param)
    with InventoryStore() as store:
        for sku in SKUS:
            store.put_item(sku)
        store.receive(dict.fromkeys(SKUS, 100))
        for sku in SKUS:
            store.set_reorder_point(sku, reorder_point=200)
            store.reserve({sku: 1})
            store.open_count()
            store.expect({sku: 5}, reference=f"PO-{sku}")
        yield store


def test_every_paged_query_has_an_iterator_on_every_client() -> None:
    assert {"ledger", "list_items"} < PAGED.keys()
    for module in distinv, sync:
        for client in module.InventoryClient, module.PartitionedClient:
            assert {*PAGED.values()} <= {*dir(client)}


@pytest.mark.slow
@pytest.mark.parametrize("query", PAGED)
def test_iterator_lists_all_pages_and_resumes_after_errors(
    store: InventoryStore, query: str
) -> None:
    if query == "shortfalls":
        store.ship(dict.fromkeys(SKUS, 200), happened=True)
    arguments = [1] if query == "list_uncounted" else []
    expected, found, calls = list(getattr(store, query)(*arguments)), [], []
    run = backend_of(store).query

    async def unreliable(prepared):
        calls.append(prepared)
        if len(calls) % 3 == 2:
            raise TimedOut
        return await run(prepared)

    backend_of(store).query = unreliable
    rows = getattr(store, PAGED[query])(*arguments)
    for _ in range(20):
        try:
            found += islice(rows, 1)
        except TimedOut:
            continue
    assert found == expected
    assert len(found) == 8


LOOPS = {
    "sell": (lambda s: s.iter_ledger(), lambda s, row: s.ship({row.sku: 1})),
    "sell, newest first": (
        lambda s: s.iter_ledger(newest_first=True),
        lambda s, row: s.ship({row.sku: 1}),
    ),
    "reserve": (lambda s: s.iter_reservations(), lambda s, row: s.reserve(row.lines)),
    "fulfill": (lambda s: s.iter_reservations("held"), lambda s, row: s.fulfill(row)),
    "recount": (lambda s: s.iter_counts(), lambda s, row: s.open_count()),
    "count": (lambda s: s.iter_uncounted(1), lambda s, row: s.record_count(1, {row.sku: 1})),
    "restock": (
        lambda s: s.iter_low_stock(),
        lambda s, row: s.receive({row.sku: 500}, against="none"),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("loop", LOOPS)
def test_loop_that_changes_its_list_sees_each_original_row_once(
    store: InventoryStore, loop: str
) -> None:
    rows, change = LOOPS[loop]
    expected, found = list(rows(store)), []
    for row in islice(rows(store), 20):
        found.append(row)
        change(store, row)
    assert found == expected
    assert len(found) == 8


@pytest.mark.slow
def test_reservation_that_changes_before_its_page_is_still_listed(store: InventoryStore) -> None:
    rows = store.iter_reservations()
    next(rows)
    store.commit(8)
    assert [row.id for row in rows] == [*range(2, 9)]


@pytest.mark.slow
def test_page_repr_says_when_more_follows(store: InventoryStore) -> None:
    assert repr(store.list_items(limit=7)).startswith("Page(<more may follow")
    assert repr(store.list_items()).startswith("Page(items=(Item(")
