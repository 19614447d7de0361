"""The file of rejected lines never lists a line that an earlier run has booked."""

import pytest
from support.files.reports import report_of

from distinv import InventoryStore

pytestmark = pytest.mark.slow

HEADINGS = "sku,quantity\n"


@pytest.fixture
def shop():
    with InventoryStore() as store:
        for sku in "MUG", "BOWL":
            store.put_item(sku)
        yield store


@pytest.mark.parametrize(
    ("second_file", "discontinued", "options"),
    [
        ("MUG,5\nBOWL,30\n", [], {}),
        ("MUG,6\nBOWL,3O\n", [], {}),
        ("MUG,5x\nBOWL,3O\n", [], {}),
        ("MUG,5x\nBOWL,30\n", [], {}),
        ("MUG,5\nBOWL,3O\n", ["MUG"], {}),
        ("MUG,5\nBOWL,3O\n", ["MUG"], {"on_error": "stop"}),
        ("MUG,5\nBOWL,3O\n", [], {}),
    ],
)
def test_rerun_does_not_list_a_booked_line(shop, tmp_path, second_file, discontinued, options):
    path, rest = tmp_path / "note.csv", tmp_path / "rest.csv"
    job = {"kind": "receive", "import_id": "monday", "on_error": "skip", "refused_to": rest}
    path.write_text(HEADINGS + "MUG,5\nBOWL,3O\n")
    shop.import_file(path, **job)
    for sku in discontinued:
        shop.put_item(sku, discontinued=True)
    path.write_text(HEADINGS + second_file)
    report_of(shop.import_file, path, **job | options)
    assert shop.level("MUG").on_hand == 5
    assert "BOWL" in rest.read_text("utf-8")
    assert "MUG" not in rest.read_text("utf-8")
