"""The search for the latest imports, in histories that an archive or a restore has cut."""

import anyio
import pytest
from support.checked_store import DAY_US, Clock
from support.inventory.archiving import archive_up_to

from distinv import InventoryStore
from distinv.api.backend import backend_of
from distinv.api.history import backward
from distinv.web.page.uploads import recent_imports
from distinv.web.page.uploads.recent_imports import RecentImports

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.fixture
def now():
    return Clock()


@pytest.fixture
def shop(now):
    with InventoryStore(clock=now) as store:
        store.put_item("MUG")
        yield store


@pytest.fixture
def deliver(shop, tmp_path):
    def deliver(name):
        path = tmp_path / "file.csv"
        path.write_text(f"sku,quantity,reference\nMUG,{shop.seq % 1000},{name}\n")
        shop.import_file(path, kind="receive", import_id=name)

    return deliver


def found_by(recent, shop):
    anyio.run(recent.search, backend_of(shop), 0, shop.seq)
    assert not recent.unread_to
    return [each.id for each in recent.newest]


def test_archived_imports_leave_the_list(shop, deliver, now):
    recent = RecentImports()
    deliver("old")
    old_seq = shop.seq
    assert found_by(recent, shop) == ["old"]
    now.now_us += 8 * DAY_US
    deliver("new")
    archive_up_to(shop, old_seq)
    assert found_by(recent, shop) == found_by(RecentImports(), shop) == ["new"]


def test_the_search_goes_on_before_a_restore(shop, deliver, now):
    recent = RecentImports()
    deliver("before")
    assert found_by(recent, shop) == ["before"]
    shop.machine.skip_numbers(now.now_us)
    deliver("after")
    assert found_by(recent, shop) == found_by(RecentImports(), shop) == ["after", "before"]


def test_the_search_ends_once_the_list_is_full(shop, deliver, monkeypatch):
    monkeypatch.setattr(recent_imports, "IMPORTS_SHOWN", 2)
    monkeypatch.setattr(backward, "PAGE_ROWS", 1)
    monkeypatch.setattr(recent_imports, "QUERIES_MAX", 2)
    for name in "abcd":
        deliver(name)
    assert found_by(RecentImports(), shop) == ["d", "c"]
