"""Imports and exports list the reorder points without adding up stock."""

import pytest

from distinv import InventoryStore
from distinv.api.backend import backend_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.queries import ReorderPointsQuery, ThresholdsQuery


def exported_points(monkeypatch, path, answers):
    """Export three pages from servers that answer each query only so many times."""
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 1)
    with InventoryStore(":memory:") as store:
        for point, sku in enumerate("ABC"):
            store.put_item(sku)
            store.set_reorder_point(sku, point)
        backend = type(backend_of(store))
        query = backend.query

        async def limited(self, prepared):
            kind = type(prepared.query)
            if kind in answers:
                if not answers[kind]:
                    raise InvalidRequest("unknown query")
                answers[kind] -= 1
            return await query(self, prepared)

        monkeypatch.setattr(backend, "query", limited)
        store.export(path, what="items")
    return [line.split(",")[-1] for line in path.read_text().splitlines()[1:]]


def test_export_lists_the_reorder_points_with_the_cheap_query(monkeypatch, tmp_path):
    answers = {ThresholdsQuery: 3, ReorderPointsQuery: 0}
    assert exported_points(monkeypatch, tmp_path / "items.csv", answers) == ["0", "1", "2"]


def test_export_fails_rather_than_omit_some_reorder_points(monkeypatch, tmp_path):
    answers = {ThresholdsQuery: 1, ReorderPointsQuery: 0}
    with pytest.raises(InvalidRequest):
        exported_points(monkeypatch, tmp_path / "items.csv", answers)
