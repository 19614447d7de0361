"""An import with a credential detects permission errors before it applies anything."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from support.files.reports import report_of
from support.files.text_imports import write_lines

from distinv import InventoryStore, PermissionDenied
from distinv.api.backend import backend_of
from distinv.credentials import make_claims


@pytest.fixture
def store() -> Iterator[InventoryStore]:
    """A store with one item and two extra locations."""
    with InventoryStore(":memory:") as store:
        store.put_item("MUG")
        store.put_location("north")
        store.put_location("south")
        yield store


@pytest.mark.slow
def test_one_forbidden_location_stops_the_whole_import(
    store: InventoryStore, tmp_path: Path
) -> None:
    backend_of(store).claims = make_claims("kim", "warehouse", locations=["south"])
    lines = ["sku,quantity,location", *["MUG,1,south"] * 1_200, "MUG,1,north"]
    path = write_lines(tmp_path, *lines)
    for report in (
        store.import_file(path, kind="receive", dry_run=True),
        report_of(store.import_file, path, kind="receive"),
    ):
        (error,) = report.errors
        assert (report.applied, error.line, error.code) == (0, 1_202, "permission_denied")
        assert error.message == "kim may change stock only at south, not at north"
    assert store.available("MUG") == 0
    assert store.import_file(path, kind="receive", on_error="skip").applied == 1_200
    assert store.level("MUG", "south").on_hand == 1_200


def test_import_creates_nothing_without_permission_to_edit_the_catalog(
    store: InventoryStore, tmp_path: Path
) -> None:
    backend_of(store).claims = make_claims("kim", "warehouse")
    path = write_lines(tmp_path, "sku,on_hand,location", "MUG,3,south", "CUP,1,south", "MUG,2,west")
    report = report_of(store.import_file, path, kind="set", create=True)
    assert (report.applied, [error.line for error in report.errors]) == (0, [3, 4])
    assert all("needs the 'catalogue' right" in error.message for error in report.errors)
    assert len(store.list_items()) == 1


@pytest.mark.parametrize("kind", ["items", "receive", "adjust", "set", "orders"])
def test_import_checks_permissions_before_opening_the_file(
    store: InventoryStore, kind: str, tmp_path: Path
) -> None:
    backend_of(store).claims = make_claims("kim", "read")
    with pytest.raises(PermissionDenied, match=r"needs the '\w+' right"):
        store.import_file(tmp_path / "nowhere.csv", kind=kind)
