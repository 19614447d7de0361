"""The report of an import of orders says what was booked."""

import pytest
from support.dated_shop import DatedShop
from support.files.text_imports import write_lines

from distinv import OutcomeUnknown, calls
from distinv.api.backend import backend_of

pytestmark = pytest.mark.slow


@pytest.fixture
def shop():
    with DatedShop() as shop:
        yield shop


@pytest.fixture
def load(shop, tmp_path):
    def load(*lines, **options):
        path = write_lines(tmp_path, "reference,sku,quantity,location", *lines)
        return shop.import_file(path, kind="orders", changed_orders="update", **options)

    return load


@pytest.mark.parametrize("line", ["2,MUG,1,main", "1,MUG,5,main", "1,MUG,1,main"])
def test_order_whose_reply_was_lost_is_reported_as_applied(shop, load, monkeypatch, line):
    load("1,MUG,3,main")
    backend = backend_of(shop)
    end = backend.end

    async def lose_reply(begun):
        await end(begun)
        monkeypatch.setattr(backend, "end", end)
        raise OutcomeUnknown("no reply", idempotency_key="key")

    monkeypatch.setattr(backend, "end", lose_reply)
    reports = load(line), load(line)
    assert [(each.applied, each.replayed) for each in reports] == [(1, 0), (0, 1)]


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize("happened", [False, True])
@pytest.mark.parametrize("renamed", ["item", "location"])
def test_order_with_a_renamed_level_is_rejected_whole(shop, load, renamed, happened, dry_run):
    shop.execute([calls.put_item("CUP"), calls.put_location("attic")])
    shop.receive({"CUP": 3}, location="attic")
    load("1,CUP,3,attic")
    shop.execute(
        [calls.delete_item("CUP") if renamed == "item" else calls.delete_location("attic")]
    )
    lines = "1,MUG,3,main", "2,MUG,1,main"
    report = load(*lines, on_error="skip", happened=happened, dry_run=dry_run)
    assert [error.line for error in report.errors] == [2]
    assert shop.mugs == (20 if dry_run else 19)
