"""A store that checks itself after each command, and a clock that the test advances."""

from collections.abc import Callable
from datetime import datetime
from typing import Any

from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.calls import Call
from distinv.config import SECOND, Limits
from distinv.errors import DistinvError
from distinv.model import Level, Receipt, datetime_of
from distinv.store.inventory_store import InventoryStore

START_US = 1_700_000_000_000_000
DAY_US = 24 * 3600 * 1_000_000


class Clock:
    """A microsecond clock that the test advances manually."""

    def __init__(self) -> None:
        self.now_us = START_US

    def __call__(self) -> int:
        return self.now_us


def intercept(store: InventoryStore, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a method of the store's backend with `wrapper(original, *arguments)`."""
    backend = backend_of(store)
    original = getattr(backend, name)

    async def method(*arguments: Any) -> Any:
        return wrapper(lambda *given: run_now(original(*given)), *arguments)

    setattr(backend, name, method)


class ClockedStore(InventoryStore):
    """A store whose clock, `now`, the test advances."""

    def __init__(self, path: str = ":memory:", **options: Any) -> None:
        self.now = Clock()
        super().__init__(path, clock=self.now, **options)

    def wait(self, seconds: float) -> datetime:
        self.now.now_us += round(seconds * SECOND)
        return datetime_of(self.now.now_us)

    def moment(self, minutes: float = 60) -> datetime:
        """Return a time that is later than all commands so far, and earlier than the next."""
        between = self.wait(60 * minutes)
        self.wait(60 * minutes)
        return between

    def stock(self, **options: Any) -> dict[tuple[str, str], Level]:
        return {(level.sku, level.location): level for level in self.iter_levels(**options)}


class CheckedStore(ClockedStore):
    """A store that checks all invariants after each command, and that rejections change nothing."""

    def __init__(self, path: str = ":memory:", limits: Limits | None = None) -> None:
        super().__init__(path, name="till", limits=limits)
        self._backend._wait_s = lambda: 0  # Make an idle watch return immediately.
        intercept(self, "send", self._checked)

    def catalogue(self) -> tuple[Any, ...]:
        return self.list_items(limit=1_000).items, self.list_locations()

    def _checked[T](self, send: Callable[..., T], call: Call[T], timeout: float | None) -> T:
        seq, stock, catalogue = self.seq, self.stock(), self.catalogue()
        try:
            value = send(call, timeout)
        except DistinvError as rejection:
            self._check_rejection(rejection, seq)
            assert (self.stock(), self.catalogue()) == (stock, catalogue)
            raise
        if isinstance(value, Receipt):
            assert self.seq == seq + (not value.replayed)
        assert self.machine.problems() == []
        return value

    def _check_rejection(self, rejection: DistinvError, before: int) -> None:
        assert rejection.seq == self.seq == before + 1
        assert self.machine.problems() == []


def open_shop(store: InventoryStore) -> None:
    """Create the contents of the `shop` fixture."""
    for sku in "ABC":
        store.put_item(sku)
    store.put_location("back")
    store.put_location("quarantine", sellable=False)
    store.receive({"A": 10, "B": 5})
