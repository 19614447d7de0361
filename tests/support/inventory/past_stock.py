"""A store with small ledger blocks, for queries about past stock."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from attrs import evolve

from distinv import calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.calls import Call
from distinv.api.values import receipt_of
from distinv.config import Limits
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.state.horizon import NEVER
from distinv.wire.batch import ClusterSettings
from distinv.wire.shared_limits import encode_limits
from support.checked_store import DAY_US, ClockedStore, intercept

SMALL = Limits(ledger_block_rows=4, index_step_rows=2, reservations_expired=3)


class PastStockStore(ClockedStore):
    """A store with a manual clock, which can run an earlier protocol and counts its requests."""

    def __init__(self, path: str = ":memory:", protocol: int = 3, **limits: int) -> None:
        self.limits = evolve(SMALL, **limits)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("distinv.store.inventory_store.NEWEST_PROTOCOL", protocol)
            super().__init__(path, limits=self.limits)
        self.use_protocol(protocol)
        self.requests = 0
        intercept(self, "query", self._counted)
        self.execute([calls.put_item(sku) for sku in "ABC"] + [calls.put_location("north")])

    def _counted(self, query: Callable[[Any], Any], prepared: Any) -> Any:
        self.requests += 1
        return query(prepared)

    def use_protocol(self, protocol: int) -> None:
        settings = ClusterSettings(protocol, encode_limits(self.limits, protocol))
        self._backend._cluster_settings = settings

    def archive(self, seq: int) -> Iterator[None]:
        """Archive the history up to `seq`. Yield before and after each step of the removal."""
        record = self.machine.last_record(seq)
        assert record is not None
        self.now.now_us += 8 * DAY_US
        operation = Archive(record.seq, fingerprint(record), self.machine.horizon.seq, 40)
        run_now(backend_of(self).send(Call((operation,), None, receipt_of), None))
        yield
        while self.machine.horizon.due_us != NEVER:
            self.now.now_us = self.machine.horizon.due_us
            self.list_locations()
            yield
