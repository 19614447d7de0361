"""After Ctrl-C at any point, a store works or reopens, and each command is whole or absent."""

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
from support.checked_store import Clock
from support.sweeps import sweep

import distinv
from distinv import InsufficientStock, InventoryStore, StorageError, calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now

# An interruption can fall between the creation of a coroutine or a file and its use.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::ResourceWarning"
)

PACKAGE = str(Path(distinv.__file__).parent)
POINTS = 8
"""Number of interruptions in one case."""
SHIFTS = 12
"""Number of cases, which interrupt at different points."""
BOTH = {"A": 1, "B": 1}


class Interrupter:
    """Raises KeyboardInterrupt at a line of the package, or of a context manager that it uses."""

    def __init__(self, shift: int) -> None:
        self._shift = shift
        self.errors: list[BaseException] = []
        """The interruptions, whose tracebacks stay alive as they do in a notebook."""

    def points(self, work: Callable[[], object], count: int = POINTS) -> list[int]:
        """Run `work`, and return points that are spread evenly over it."""
        lines = self.run(work, 0)
        return [
            1 + lines * (step * SHIFTS + self._shift) // (count * SHIFTS) for step in range(count)
        ]

    def run(self, work: Callable[[], object], point: int) -> int:
        """Interrupt `work` before its line number `point`. Return the number of lines."""
        lines = 0

        def trace(frame: FrameType, event: str, argument: object) -> Any:
            nonlocal lines
            file = frame.f_code.co_filename
            if not file.startswith(PACKAGE) and not file.endswith("contextlib.py"):
                return None
            if event == "line":
                lines += 1
                if lines == point:
                    raise KeyboardInterrupt
            return trace

        def report(unraisable: Any) -> None:
            if unraisable.exc_type is not KeyboardInterrupt:  # Python ignores it in a finalizer.
                old_hook(unraisable)

        def isolated() -> Iterator[object]:
            # If a trace function raises within an `except` block, Python can leave that block's
            # exception active. A generator has its own exception state, which ends with it.
            yield work()

        old_trace = sys.gettrace()
        old_hook = sys.unraisablehook
        sys.unraisablehook = report
        sys.settrace(trace)
        try:
            list(isolated())
        except KeyboardInterrupt as error:
            self.errors.append(error)
        finally:
            sys.settrace(old_trace)
            sys.unraisablehook = old_hook
        return lines


@pytest.fixture(params=sweep(range(SHIFTS), default=1))
def interrupter(request: pytest.FixtureRequest) -> Iterator[Interrupter]:
    interrupter = Interrupter(request.param)
    yield interrupter
    assert interrupter.errors
    assert sys.exception() is None
    interrupter.errors.clear()
    gc.collect()  # Later tests do not ignore the warnings.


@pytest.fixture(params=["file", "memory"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[InventoryStore]:
    with stocked(tmp_path / "store.db" if request.param == "file" else ":memory:") as store:
        yield store
        assert store.machine.problems() == []
        digest = store.state_digest()
    if request.param == "file":
        with InventoryStore(tmp_path / "store.db") as reopened:
            assert reopened.state_digest() == digest


def stocked(path: Path | str) -> InventoryStore:
    store = InventoryStore(path, clock=Clock())
    store.execute([calls.put_item("A"), calls.put_item("B")])
    store.receive({"A": 100_000, "B": 100_000})
    return store


def sold(store: InventoryStore) -> int:
    assert store.available("A") == store.available("B")
    return 100_000 - store.available("A")


@pytest.mark.slow
def test_interrupted_sale_is_whole_or_absent(
    store: InventoryStore, interrupter: Interrupter
) -> None:
    points = interrupter.points(partial(store.ship, BOTH, idempotency_key="first"), 10 * POINTS)
    for before, point in enumerate(points, 1):
        sell = partial(store.ship, BOTH, idempotency_key=f"sale-{before}")
        seq = store.seq
        interrupter.run(sell, point)
        applied = store.seq - seq
        assert sold(store) == before + applied
        interrupter.errors[:-1] = []  # Dropping an older traceback must not harm the store.
        assert sell().replayed == applied
        assert sold(store) == before + 1


@pytest.mark.slow
def test_second_interruption_during_the_rollback(
    store: InventoryStore, interrupter: Interrupter
) -> None:
    """The buffered sale stands for an import in another thread, which will report it as booked."""
    backend = backend_of(store)
    sell = partial(store.ship, BOTH)
    middle = interrupter.run(sell, 0) // 3
    interrupter.run(sell, middle)
    for number, point in enumerate(interrupter.points(partial(sold, store), 3 * POINTS)):
        key = f"order-{number}"
        backend._begun_in_a_row = 1_000
        begun = run_now(backend.begin(calls.ship(BOTH, idempotency_key=key), None))
        assert backend.is_buffered(begun)
        interrupter.run(sell, middle)
        interrupter.run(partial(sold, store), point)
        receipt = run_now(backend.end(begun))
        assert store.resolve(key).seq == receipt.seq
        assert sold(store) == number + 2


@pytest.mark.slow
def test_interrupted_reads_change_nothing(store: InventoryStore, interrupter: Interrupter) -> None:
    def read() -> None:
        store.list_levels()
        store.ledger()
        store.digest()
        store.resolve("unknown")
        with suppress(InsufficientStock):
            store.ship({"A": 1, "B": 200_000})

    for before, point in enumerate(interrupter.points(read, 3 * POINTS)):
        interrupter.run(read, point)
        store.ship(BOTH)
        assert sold(store) == before + 1


@pytest.mark.slow
@pytest.mark.sampled
def test_interrupted_import_can_be_repeated(
    store: InventoryStore, interrupter: Interrupter, tmp_path: Path
) -> None:
    def import_orders(number: int) -> None:
        path = tmp_path / "orders.csv"
        rows = [f"O{number}-{order},{sku},1\n" for order in range(45) for sku in BOTH]
        path.write_text("order,sku,quantity\n" + "".join(rows))
        store.import_file(path, kind="orders")

    import_orders(1)  # The first import also loads the modules.
    for number, point in enumerate(interrupter.points(partial(import_orders, 2), POINTS // 2), 3):
        interrupter.run(partial(import_orders, number), point)
        assert sold(store) >= 45 * (number - 1)
        import_orders(number)
        assert sold(store) == 45 * number


@pytest.mark.slow
def test_interrupted_first_command(interrupter: Interrupter, tmp_path: Path) -> None:
    """The first command also opens a session and sets the protocol."""
    with InventoryStore(tmp_path / "store.db") as store:
        points = interrupter.points(partial(store.put_item, "A"))
    for number, point in enumerate(points):
        with InventoryStore(tmp_path / f"{number}.db") as store:
            interrupter.run(partial(store.put_item, "A"), point)
            store.put_item("A")
            store.receive({"A": 1})
            assert store.machine.problems() == []


@pytest.mark.slow
def test_store_opens_after_an_interrupted_opening(interrupter: Interrupter, tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    stocked(path).close()
    opened: list[InventoryStore] = []

    def open_store() -> None:
        opened.append(InventoryStore(path))

    for point in interrupter.points(open_store, 4 * POINTS):
        opened.clear()
        interrupter.run(open_store, point)
        opened.clear()
        with InventoryStore(path) as store:
            assert sold(store) == 0


@pytest.mark.slow
def test_store_works_or_reopens_after_an_interrupted_close(
    interrupter: Interrupter, tmp_path: Path
) -> None:
    path = tmp_path / "store.db"
    for before, point in enumerate(interrupter.points(stocked(path).close, 2 * POINTS)):
        with InventoryStore(path) as store:
            store.ship(BOTH)
            interrupter.run(store.close, point)
            try:
                assert sold(store) == before + 1
            except StorageError:
                with InventoryStore(path) as reopened:
                    assert sold(reopened) == before + 1


@pytest.mark.parametrize("handler", [InventoryStore.close, sold])
def test_signal_handler_cannot_commit_half_a_sale(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, handler: Callable[[InventoryStore], object]
) -> None:
    with stocked(tmp_path / "store.db") as store:
        monkeypatch.setattr(type(store.machine._sessions), "record", lambda *_: handler(store))
        with pytest.raises(StorageError, match=r"closed database|within one of its own calls"):
            store.ship(BOTH)
    with InventoryStore(tmp_path / "store.db") as store:
        assert sold(store) == 0
