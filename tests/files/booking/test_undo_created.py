"""`undo_import` deletes the items and locations that the import created, unless they are in use."""

import pytest
from support.checked_store import DAY_US, Clock, intercept
from support.inventory.archiving import archive_up_to

from distinv import InventoryStore
from distinv.inventory.protocol.commands import DeleteItem

pytestmark = pytest.mark.usefixtures("current_files")

LIST = "sku,on_hand,location,reorder_point\nMUG,9,main,\nVASE,3,attic,2\nJUG,0,main,\n"


@pytest.fixture
def now():
    return Clock()


@pytest.fixture
def shop(now):
    with InventoryStore(clock=now) as store:
        store.put_item("MUG")
        store.receive({"MUG": 5})
        yield store
        assert store.machine.problems() == []


@pytest.fixture
def load(shop, tmp_path):
    def load(rows=LIST, kind="set", **options):
        path = tmp_path / "file.csv"
        path.write_text(rows)
        if kind == "set":
            options["occurred_at"] = "now"
        report = shop.import_file(path, kind=kind, create=True, **options)
        assert report.errors == ()
        return report.import_id

    return load


def catalog(shop):
    items = {item.sku for item in shop.iter_items()}
    return items | {location.name for location in shop.list_locations()}


@pytest.mark.parametrize("import_id", [None, "opening"])
def test_a_stock_list_leaves_nothing_and_can_be_imported_again(shop, load, import_id):
    for _ in range(2):
        wrong = load(import_id=import_id)
        assert shop.level("VASE", location="attic").on_hand == 3
        for dry_run in True, False:
            report = shop.undo_import(wrong, dry_run=dry_run)
            assert (report.deleted_items, report.deleted_locations) == (("JUG", "VASE"), ("attic",))
            assert report.kept_items == report.remaining == report.reverted_items == ()
            assert ("VASE" in catalog(shop)) == dry_run
        again = shop.undo_import(wrong)
        assert again.deleted_items == again.remaining == again.changes == ()
        assert catalog(shop) == {"MUG", "main"}


def test_a_repeated_undo_spares_what_was_created_again(shop, load):
    wrong = load()
    shop.undo_import(wrong)
    shop.put_item("JUG")
    shop.put_location("attic")
    shop.undo_import(wrong)
    assert catalog(shop) == {"MUG", "JUG", "main", "attic"}


def pass_through(shop):
    shop.receive({"VASE": 1}, location="attic")
    shop.ship({"VASE": 1}, location="attic")


USES = {
    "edit": (lambda shop: shop.put_item("VASE", name="Vase"), {"VASE"}),
    "reorder point": (lambda shop: shop.set_reorder_point("VASE", 7), {"VASE"}),
    "kit": (lambda shop: shop.put_item("MUGS", components={"VASE": 1}), {"MUGS", "VASE"}),
    "backorder": (lambda shop: shop.backorder({"VASE": 1}), {"VASE"}),
    "delivery": (lambda shop: shop.receive({"MUG": 1}, location="attic"), {"attic"}),
    "movements": (pass_through, {"VASE", "attic"}),
    "count": (lambda shop: shop.record_count(shop.open_count(), {"VASE": 0}), {"VASE"}),
    "stocktake": (lambda shop: shop.open_count(location="attic"), {"attic"}),
    "closed location": (lambda shop: shop.put_location("attic", sellable=False), {"attic"}),
}


@pytest.mark.parametrize("is_concurrent", [False, True])
@pytest.mark.parametrize("name", USES)
def test_what_something_else_uses_is_kept(shop, load, name, is_concurrent):
    use, kept = USES[name]
    wrong = load()
    pending = [use]

    def send(original, call, *arguments):
        if pending and isinstance(call.operations[0], DeleteItem):
            pending.pop()(shop)
        return original(call, *arguments)

    if is_concurrent:
        intercept(shop, "send", send)
    else:
        pending.pop()(shop)
    report = shop.undo_import(wrong)
    assert not pending
    assert catalog(shop) == {"MUG", "main", *kept}
    assert set(report.kept_items) == kept & {"VASE"}
    assert report.reverted_items == ()
    if "VASE" in kept:
        assert shop.get_reorder_point("VASE") == (7 if name == "reorder point" else 2)
    if name == "closed location":
        assert [each.name for each in shop.list_locations() if not each.sellable] == ["attic"]


@pytest.mark.parametrize("is_sold", [False, True])
def test_a_kit_goes_before_its_parts_unless_it_may_have_been_sold(shop, load, is_sold):
    rows = 'sku,components\nCARD,\nGIFT,"{""CARD"":1,""MUG"":1}"\nPAIR,"{""CARD"":2}"\n'
    wrong = load(rows, "items")
    assert shop.get_item("GIFT").components == {"CARD": 1, "MUG": 1}
    if is_sold:
        shop.ship({"MUG": 1})
    report = shop.undo_import(wrong)
    assert report.kept_items == (("CARD", "GIFT") if is_sold else ())
    assert catalog(shop) == {"MUG", "main", *report.kept_items}
    load(rows, "items")
    assert {"CARD", "GIFT", "PAIR"} <= catalog(shop)


def test_items_that_are_known_by_name_are_deleted(shop, load):
    wrong = load("sku,name,on_hand\n,Blue vase,3\n,Red jug,2\n", missing_skus="name")
    assert len(shop.undo_import(wrong).deleted_items) == 2


def test_an_archive_does_not_make_an_old_item_look_new(shop, load, now):
    shop.put_item("JUG")
    now.now_us += 8 * DAY_US
    archive_up_to(shop, shop.seq)
    shop.undo_import(load())
    assert catalog(shop) == {"MUG", "JUG", "main"}
