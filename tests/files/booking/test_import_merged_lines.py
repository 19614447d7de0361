"""Tests of lines that an import merges into one row: lots, scans and repeated items."""

from collections.abc import Iterator
from decimal import Decimal
from itertools import permutations
from pathlib import Path

import pytest
from support.files.text_imports import write_lines

from distinv import InventoryStore

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.fixture
def store() -> Iterator[InventoryStore]:
    with InventoryStore() as store:
        store.put_item("MUG")
        store.put_item("FLOUR", unit="kg", scale=3)
        store.receive({"MUG": 7, "FLOUR": 7})
        yield store


@pytest.mark.slow
@pytest.mark.parametrize(
    "lots",
    [
        ("MUG,a,2,", "MUG,b,3,", "MUG,c,=A1,"),
        ("MUG,a,2 boxes,", "MUG,b,3 boxes,"),
        ("MUG,a,2,pcs", "MUG,b,3,boxes"),
        ("FLOUR,a,2,kg", "FLOUR,b,500,g"),
    ],
)
def test_level_stays_unchanged_unless_all_its_lots_can_be_added_up(
    store: InventoryStore, tmp_path: Path, lots: tuple[str, ...]
) -> None:
    for lines in permutations(lots):
        path = write_lines(tmp_path, "sku,lot,on_hand,unit", *lines)
        report = store.import_file(path, kind="set", on_error="skip")
        assert (report.applied, report.refused) == (0, len(lots))
    assert [level.on_hand for level in store.iter_levels()] == [7, 7]


def test_sum_of_lots_keeps_their_unit(store: InventoryStore, tmp_path: Path) -> None:
    path = write_lines(tmp_path, "sku,lot,on_hand", "FLOUR,a,2 kg", "FLOUR,b,3 KG")
    assert store.import_file(path, kind="set").applied == 2
    assert [level.on_hand for level in store.iter_levels()] == [5_000, 7]


def test_two_unicode_forms_of_a_sku_are_one_level(store: InventoryStore, tmp_path: Path) -> None:
    store.put_item("caf\xe9")
    path = write_lines(tmp_path, "sku,lot,on_hand", "caf\xe9,a,2", "cafe\u0301,b,3")
    assert store.import_file(path, kind="set").applied == 2
    assert store.level("caf\xe9").on_hand == 5


def test_lot_at_one_of_several_locations_is_not_ignored(
    store: InventoryStore, tmp_path: Path
) -> None:
    store.put_location("north")
    path = write_lines(
        tmp_path, "sku,lot,Stock north,Stock main", "MUG,a,5,1", "MUG,b,2,", "MUG,c,,4"
    )
    report = store.import_file(path, kind="set")
    assert (report.applied, report.without_effect) == (3, 0)


def test_file_of_rejected_lines_has_every_lot(store: InventoryStore, tmp_path: Path) -> None:
    path, rest = (
        write_lines(tmp_path, "sku,lot,on_hand", "mug,a,2", "mug,b,3"),
        tmp_path / "rest.csv",
    )
    store.import_file(path, kind="set", on_error="skip", refused_to=rest)
    rest.write_bytes(rest.read_bytes().replace(b"mug", b"MUG"))
    store.import_file(rest, kind="set")
    assert [level.on_hand for level in store.iter_levels()] == [7, 5]


def test_file_of_rejected_lines_has_every_scan(store: InventoryStore, tmp_path: Path) -> None:
    path, rest = write_lines(tmp_path, *["96385074"] * 3), tmp_path / "rest.csv"
    store.import_file(path, kind="set", create=False, on_error="skip", refused_to=rest)
    store.put_item("MUG", barcodes=["96385074"])
    store.import_file(rest, kind="set")
    assert store.level("MUG").on_hand == 3


@pytest.mark.parametrize("other", ["VASE,Jug,,", "VASE,,6,", "VASE,,,many"])
def test_wrong_line_of_an_item_is_skipped_alone(
    store: InventoryStore, tmp_path: Path, other: str
) -> None:
    path = write_lines(tmp_path, "sku,name,reorder_point,scale", "VASE,Vase,,", "VASE,,5,", other)
    report = store.import_file(path, kind="items", on_error="skip")
    assert (report.applied, report.refused, report.errors[0].line) == (2, 1, 4)
    assert store.get_item("VASE").name == "Vase"
    assert [each.reorder_point for each in store.list_reorder_points()] == [5]


def test_stock_file_sets_no_reorder_point_that_its_lines_contradict(
    store: InventoryStore, tmp_path: Path
) -> None:
    store.put_location("north")
    lines = "sku,location,on_hand,reorder_point", "VASE,main,1,5", "VASE,north,1,6"
    assert store.import_file(write_lines(tmp_path, *lines), kind="set").applied == 2
    assert not store.list_reorder_points()


def test_totals_keep_different_units_apart(store: InventoryStore, tmp_path: Path) -> None:
    path = write_lines(tmp_path, "sku,on_hand", "MUG,3", "FLOUR,2.5 kg", "ROPE,4 m", "CUP,2")
    report = store.import_file(path, kind="set", dry_run=True)
    assert report.totals == {"main": {"each": 5, "kg": Decimal("2.5"), "m": 4}}


@pytest.mark.parametrize("dry_run", [True, False])
def test_count_is_not_recorded_without_its_inconvertible_line(
    store: InventoryStore, tmp_path: Path, dry_run: bool
) -> None:
    path, count = write_lines(tmp_path, "sku,on_hand", "MUG,3", "MUG,2 boxes"), store.open_count()
    report = store.import_file(path, kind="count", count=count, on_error="skip", dry_run=dry_run)
    assert (report.refused, store.get_count(count).lines) == (2, ())
