"""Downloads stop when their caller leaves, and only a few reports run at once."""

import tempfile

import anyio
import pytest
from support.web.asgi_caller import Caller

from distinv.api.backend import backend_of
from distinv.files.export import export_file
from distinv.files.export.report import StockReport
from distinv.testing import jumping_clock
from distinv.web.downloads import DOWNLOADS_MAX

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return tmp_path


async def abandon(shop, path, leave):
    """Request a path, disconnect when `leave` is set, and wait until the handler has returned."""

    async def app(scope, receive, send):
        messages = [await receive()]

        async def receive_until_gone():
            if messages:
                return messages.pop()
            await leave.wait()
            return {"type": "http.disconnect"}

        await shop.app(scope, receive_until_gone, send)

    async with Caller(app).stream("GET", path) as parts:
        async for _ in parts:
            pass


@pytest.mark.parametrize(
    "path",
    [
        "/exports/report",
        "/exports/levels",
        "/exports/items",
        "/ui/download?table=report",
        "/ui/download?table=history",
    ],
)
async def test_download_stops_reading_when_its_caller_leaves(shop, path, temporary, monkeypatch):
    async def endless_query(*_):
        leave.set()
        await anyio.sleep_forever()

    with monkeypatch.context() as patch, anyio.fail_after(5):
        patch.setattr(type(backend_of(shop.client)), "query", endless_query)
        for _ in range(DOWNLOADS_MAX):
            leave = anyio.Event()
            await abandon(shop, path, leave)
    assert list(temporary.iterdir()) == []
    assert (await shop.get("/ui/download?table=stock")).status == 200


@pytest.mark.parametrize("format", ["csv", "xlsx"])
async def test_export_stops_writing_when_its_caller_leaves(shop, format, temporary, monkeypatch):
    leave = anyio.Event()
    numbers = iter(range(5_000))
    write = export_file.ExportFile.write

    async def disconnect():
        leave.set()
        with anyio.CancelScope(shield=True):
            await anyio.sleep(0.001)  # The virtual clock advances only when all tasks are blocked.

    def rows():
        yield ["sku"]
        for number in numbers:
            if number == 700:
                anyio.from_thread.run(disconnect)
                # Trio tells the thread of the cancellation only when its task waits for it again.
                anyio.from_thread.run_sync(lambda: None)
            yield [number]

    monkeypatch.setattr(
        export_file.ExportFile, "write", lambda file, what, *_: write(file, what, rows(), 0)
    )
    await abandon(shop, f"/exports/levels?format={format}", leave)
    assert 700 < next(numbers, 5_000) < 2_000
    assert list(temporary.iterdir()) == []


async def test_reports_share_the_limit_of_downloads(shop, monkeypatch):
    proceed = anyio.Event()
    started = []
    statuses = []

    async def read(report, _):
        started.append(report)
        await proceed.wait()
        return 0

    async def download():
        statuses.append((await Caller(shop.app)("GET", "/exports/report")).status)

    monkeypatch.setattr(StockReport, "read", read)
    async with anyio.create_task_group() as group:
        for _ in range(12):
            group.start_soon(download)
        assert (await shop.get("/ui/download?table=stock")).status == 503
        assert len(started) == DOWNLOADS_MAX
        proceed.set()
    assert statuses == [200] * 12
