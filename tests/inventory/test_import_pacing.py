"""An import sends one batch at a time, unless the link is slow."""

from __future__ import annotations

import pytest

from distinv import InventoryStore
from distinv.api.backend import backend_of
from distinv.files.booking import batches, pacing


@pytest.mark.parametrize(
    ("round_trips_ms", "expected"),
    [([1], 1), ([200, 2], 1), ([20, 90, 90], 2), ([200, 200, 200], 4)],
)
def test_batches_in_flight_follow_the_shortest_round_trip(
    tmp_path, monkeypatch, round_trips_ms, expected
):
    times_us = iter([time for trip in round_trips_ms for time in (0, trip * 1_000)])
    monkeypatch.setattr(pacing, "monotonic_us", lambda: next(times_us))
    monkeypatch.setattr(batches, "BATCH_ROWS", 1)
    path = tmp_path / "delivery.csv"
    path.write_text("sku,quantity\n" + "".join(f"{sku},2\n" for sku in "ABCDEF"))
    in_flight = [0]
    with InventoryStore() as store:
        for sku in "ABCDEF":
            store.put_item(sku)
        backend = backend_of(store)

        def counting(method, step):
            def counted(*arguments):
                in_flight.append(in_flight[-1] + step)
                return method(*arguments)

            return counted

        monkeypatch.setattr(backend, "begin", counting(backend.begin, +1))
        monkeypatch.setattr(backend, "end", counting(backend.end, -1))
        store.import_file(path, kind="receive")
        assert [level.on_hand for level in store.iter_levels()] == [2] * 6
    assert max(in_flight) == expected
