"""An import reads no more of the ledger than it needs for its orders."""

from pathlib import Path
from typing import Any

import pytest
from support.files.order_imports import PLAIN, OrderImportStore

from distinv.files.booking.orders.books import ledger
from distinv.inventory.ledger import ledger_facts
from distinv.inventory.protocol.rules import LIMITS


@pytest.mark.slow
def test_import_starts_no_ledger_scan_that_it_would_give_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scanned = []
    pages = ledger.paging.pages

    async def counting_pages(backend: Any, listing: Any) -> Any:
        async for page in pages(backend, listing):
            if listing is ledger.ledger_as_booked:
                scanned.append(len(page))
            yield page

    monkeypatch.setattr(ledger.paging, "pages", counting_pages)
    rows = " ".join([f"{number},A,1" for number in range(ledger.LOOKUPS_PER_PAGE)])
    with OrderImportStore(tmp_path) as shop:
        shop.load(PLAIN, rows, dry_run=True)
        assert scanned == [3]

        # The commands would fit into the one page that these orders justify, but not their entries.
        for _ in range(LIMITS.page_rows // 2):
            shop.receive(dict.fromkeys("ABC", 1))
        scanned.clear()
        shop.load(PLAIN, rows, dry_run=True)
        assert scanned == []


def test_booking_does_not_search_an_undo_again_for_each_order(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    searched = []
    share_of = ledger_facts.share_of

    def counting_share_of(*arguments: Any) -> Any:
        searched.append(arguments)
        return share_of(*arguments)

    rows = " ".join([f"{number},A,1" for number in range(5)])
    with OrderImportStore(tmp_path) as shop:
        shop.undo_import(shop.load(PLAIN, rows).import_id)
        monkeypatch.setattr(ledger_facts, "share_of", counting_share_of)
        shop.load(PLAIN, rows, dry_run=True)
        in_preview = len(searched)
        searched.clear()
        assert shop.load(PLAIN, rows).applied == 5
        assert len(searched) == in_preview
