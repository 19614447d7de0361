"""An import sends one batch at a time, unless the link is slow."""

import pytest

from distinv import InventoryStore, Unavailable
from distinv.api.backend import backend_of
from distinv.files.booking.jobs import batching, pacing

SKUS = "ABCDEFGHIJKL"


class Link:
    """Adds virtual time to a backend, whose server applies one batch after the other."""

    def __init__(self, backend, round_trip_us, batch_us):
        self.now = 0
        self.most_in_flight = 0
        self._round_trip_us, self._batch_us = round_trip_us, batch_us
        self._replies_at = []
        self._followers_done_at = 0
        self._begin, self._end, self._query = backend.begin, backend.end, backend.query
        backend.begin, backend.end, backend.query = self.begin, self.end, self.query

    def begin(self, *arguments):
        earliest = max([self.now + self._round_trip_us, *self._replies_at])
        self._replies_at.append(earliest + self._batch_us)
        self.most_in_flight = max(self.most_in_flight, len(self._replies_at))
        return self._begin(*arguments)

    def end(self, begun):
        self.now = max(self.now, self._replies_at.pop(0))
        self._followers_done_at = self.now + self._batch_us
        return self._end(begun)

    def query(self, prepared):
        self.now = max(self.now, self._followers_done_at) + self._round_trip_us
        return self._query(prepared)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("round_trip_ms", "batch_ms", "expected"), [(1, 30, 1), (50, 200, 1), (50, 90, 2), (100, 30, 4)]
)
def test_batches_in_flight_only_cover_the_round_trip(
    tmp_path, monkeypatch, round_trip_ms, batch_ms, expected
):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    path = tmp_path / "delivery.csv"
    path.write_text("sku,quantity\n" + "".join(f"{sku},2\n" for sku in SKUS))
    with InventoryStore() as store:
        for sku in SKUS:
            store.put_item(sku)
        link = Link(backend_of(store), round_trip_ms * 1_000, batch_ms * 1_000)
        monkeypatch.setattr(pacing, "monotonic_us", lambda: link.now)
        store.import_file(path, kind="receive")
        assert [level.on_hand for level in store.iter_levels()] == [2] * len(SKUS)
    assert link.most_in_flight == expected


@pytest.mark.anyio
async def test_outage_costs_only_one_probe():
    probes = []

    class Unreachable:
        async def query(self, prepared):
            probes.append(prepared)
            raise Unavailable

    pace = pacing.Pacing(Unreachable())
    pace.on_sending()
    await pace.on_completed()
    assert len(probes) == 1
