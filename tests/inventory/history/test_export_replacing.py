"""An export replaces the old file as a whole, and never writes a mixed snapshot."""

import os
import stat
import sys
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from support.files.exports import without_time
from support.inventory.archiving import archive_up_to
from support.inventory.inventory_kit import DAY_US, CheckedStore, intercept

from distinv.errors import Unavailable
from distinv.files.formats import writing
from distinv.inventory.protocol.query_results import History

POSIX = pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX files")


@pytest.fixture
def old(tmp_path: Path) -> Path:
    path = tmp_path / "stock.csv"
    path.write_text("old")
    return path


@POSIX
def test_export_replaces_link_and_not_its_target(shop: CheckedStore, old: Path) -> None:
    link = old.with_name("link.csv")
    link.symlink_to(old)
    shop.export(link)
    assert not link.is_symlink()
    assert old.read_text() == "old"


@POSIX
@pytest.mark.parametrize("target", ["link.csv", "gone/stock.csv"])
def test_export_replaces_broken_link(shop: CheckedStore, tmp_path: Path, target: str) -> None:
    link = tmp_path / "link.csv"
    link.symlink_to(target)
    shop.export(link)
    assert link.read_text().startswith('"sku"')


@POSIX
def test_replacing_tries_to_sync_the_directory(old: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced = []

    def unsupported(descriptor: int) -> None:
        if stat.S_ISREG(os.fstat(descriptor).st_mode):
            return
        synced.append((os.fstat(descriptor).st_ino, old.read_text()))
        raise OSError

    monkeypatch.setattr("distinv._util.disk.durable.sync_descriptor", unsupported)
    with writing.replacing(old) as part:
        part.write_text("new")
    assert synced == [(old.parent.stat().st_ino, "new")]


@pytest.mark.parametrize("fault", ["archived", "lost"])
def test_export_fails_if_its_changes_leave_the_history(
    shop: CheckedStore, old: Path, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 1)
    has_sold = False

    def query(ask: Any, prepared: Any) -> Any:
        nonlocal has_sold
        result = ask(prepared)
        if not has_sold:
            has_sold = True
            shop.ship({"A": 1, "B": 1})
            if fault == "archived":
                archive_everything(shop)
        if fault == "lost" and isinstance(result, History):
            return replace(result, rows=(), lost=True)
        return result

    intercept(shop, "query", query)
    with pytest.raises(Unavailable, match="export again"):
        shop.export(old)
    assert old.read_text() == "old"
    shop.export(old)
    assert without_time(old).splitlines()[1:] == ['"A","main",9', '"B","main",4']


def archive_everything(shop: CheckedStore) -> None:
    shop.now.now_us += 7 * DAY_US
    archive_up_to(shop, shop.seq)
