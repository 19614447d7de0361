"""The blocking client works from any thread or process, without a visible event loop."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal
from support.configs import config_of_its_own

from distinv import Cluster
from distinv.errors import ConfigError, DistinvError, InsufficientStock, UnknownItem
from distinv.model import Change
from distinv.sync import InventoryClient

Connect = Callable[[], InventoryClient]


@pytest.fixture
def connect(tmp_path: Path, anyio_backend: str) -> Iterator[Connect]:
    """Run a server in its own thread, and yield a factory for its clients."""
    config = config_of_its_own()
    server = Cluster(
        "shop", data_dir=tmp_path / "node", expect=1, bind="127.0.0.1:0", config=config
    )
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(server):
        portal.call(server.ready)

        def make() -> InventoryClient:
            return InventoryClient("shop", config=config, name="till", backend=anyio_backend)

        yield make


@pytest.fixture
def shop(connect: Connect) -> Iterator[InventoryClient]:
    with connect() as client:
        client.put_item("A")
        client.receive({"A": 50})
        yield client


@pytest.mark.slow
def test_threads_share_a_client_without_overselling(shop: InventoryClient) -> None:
    def sell(till: int) -> int:
        sold = 0
        while True:
            try:
                shop.purchase({"A": 1}, reference=f"till {till}")
            except InsufficientStock:
                return sold
            sold += 1

    with ThreadPoolExecutor(8) as tills:
        assert sum(tills.map(sell, range(8))) == 50
    assert shop.available("A") == 0
    assert [server.role for server in shop.cluster().servers] == ["leader"]


@pytest.mark.slow
def test_blocking_client_supports_holds_files_and_watches(
    shop: InventoryClient, tmp_path: Path
) -> None:
    with pytest.raises(UnknownItem):
        shop.level("nothing")
    with pytest.raises(ZeroDivisionError), shop.hold({"A": 5}):
        assert shop.available("A") // 0
    assert shop.get_reservation(1).state == "released"
    receipt = shop.ship({"A": 1}, idempotency_key="order-1")
    assert shop.resolve("order-1") is not None
    exported = shop.export(tmp_path / "stock.csv")
    report = shop.import_file(
        tmp_path / "stock.csv", kind="set", unedited_figures="restore", occurred_at="now"
    )
    assert (exported.rows, report.applied) == (1, 1)
    changes = shop.watch(after=receipt.seq - 1)
    first = next(changes)
    assert isinstance(first, Change)
    assert (first.kind, first.seq) == ("ship", receipt.seq)


@pytest.mark.slow
def test_blocking_client_imports_several_items(shop: InventoryClient, tmp_path: Path) -> None:
    path = tmp_path / "file.csv"
    shop.put_item("B")
    for _ in range(2):
        path.write_text("sku,quantity\nA,5\nB,6\n")
        shop.import_file(path, kind="receive")
        path.write_text("sku,quantity\nA,1\nB,2\n")
        shop.import_file(path, kind="orders", unnumbered_sales=True)
    assert [shop.available(sku) for sku in "AB"] == [54, 4]


@pytest.mark.slow
def test_watch_includes_the_next_command_of_an_idle_client(shop: InventoryClient) -> None:
    for _ in range(20):  # Most of these calls could borrow the session.
        changes = shop.watch()
        sale = shop.ship({"A": 1})
        first = next(changes)
        assert isinstance(first, Change)
        assert first.seq == sale.seq


@pytest.mark.slow
def test_watch_sees_changes_made_in_another_thread(shop: InventoryClient) -> None:
    changes = shop.watch(kinds="ship")
    next(changes)  # No change is missed after this point.
    with ThreadPoolExecutor(1) as other:
        sold = other.submit(shop.ship, {"A": 3})
        seen = next(change for change in changes if isinstance(change, Change))
    assert seen.seq == sold.result().seq


@pytest.mark.slow
def test_close_interrupts_calls_in_other_threads(connect: Connect) -> None:
    client = connect()
    changes = client.watch()
    next(changes)

    def watch() -> None:
        for _ in changes:
            pass

    with ThreadPoolExecutor(1) as other:
        waiting = other.submit(watch)
        client.close()
        with pytest.raises((DistinvError, RuntimeError)):
            waiting.result()
    with pytest.raises(ConfigError, match="closed"):
        client.digest()
    client.close()


def test_blocking_client_validates_settings_on_construction() -> None:
    with pytest.raises(ConfigError):
        InventoryClient("shop", key=b"too short")
    InventoryClient(
        "shop", servers="127.0.0.1:4747, 127.0.0.1:4748"
    )  # The same syntax as for `distinv.InventoryClient`.


_WORKERS = """
import os, sys
from distinv.sync import InventoryClient

client = InventoryClient("shop", servers=[sys.argv[1]])
client.receive({"A": 1})
workers = []
for _ in range(3):
    process = os.fork()
    if process == 0:
        client.receive({"A": 1})
        os._exit(0)
    workers.append(process)
client.receive({"A": 1})
ends = [os.waitpid(process, 0)[1] for process in workers]
print(ends, client.level("A").on_hand)
"""


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])  # The subprocess creates its own client.
def test_client_created_before_fork_works_in_every_process(shop: InventoryClient) -> None:
    """This mimics a web server that loads the application and then forks its workers."""
    (server,) = shop.servers
    assert server.address is not None
    address = "{}:{}".format(*server.address)
    run = subprocess.run(
        [sys.executable, "-W", "ignore", "-c", _WORKERS, address],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert run.stdout == "[0, 0, 0] 55\n", run.stderr


_FORGETFUL = """
import sys
from distinv.errors import ConfigError
from distinv.sync import InventoryClient

class BooksInFinalizer:
    def __init__(self):
        self.inventory = InventoryClient("shop", servers=[sys.argv[1]])
        self.inventory.receive({"A": 1})

    def __del__(self, refused=ConfigError):
        try:
            self.inventory.receive({"A": 1})
        except refused:
            print("too late")
        self.inventory.close()

shop = BooksInFinalizer()
"""


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])  # The subprocess creates its own client.
def test_closing_client_at_interpreter_shutdown_does_not_hang(shop: InventoryClient) -> None:
    """Globals are finalized after the event loop's thread has already stopped."""
    (server,) = shop.servers
    assert server.address is not None
    run = subprocess.run(
        [sys.executable, "-c", _FORGETFUL, "{}:{}".format(*server.address)],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (run.returncode, run.stdout) == (0, "too late\n"), run.stderr
