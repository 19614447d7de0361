"""No booking depends on a column that the report calls ignored."""

import pytest
from support.files.column_changes import changed_bookings
from support.files.sample_files import SAMPLES, open_shop
from support.files.text_imports import TextImporter

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.mark.slow
@pytest.mark.parametrize("name", SAMPLES)
def test_changing_an_ignored_column_books_the_same_or_asks(tmp_path, name):
    sample = SAMPLES[name]
    assert changed_bookings(open_shop, tmp_path, sample.text, sample.kind, **sample.options) == []


@pytest.mark.parametrize(
    ("name", "uses"),
    [
        ("dated delivery", {"SKU": "sku", "Date": "time", "Price": "ignore"}),
        ("thousands beside prices", {"Price": "decimal_mark"}),
        ("delivery by names", {"Size": "item", "Price": "ignore"}),
        ("Etsy orders", {"Date Shipped": "shipping", "Buyer": "ignore"}),
        ("Square sales", {"Time": "time"}),
        ("WooCommerce products", {"Type": "filter", "Regular price": "ignore"}),
        ("own export", {"exported_at": "origin"}),
    ],
)
def test_report_names_the_use_of_each_column(tmp_path, name, uses):
    sample = SAMPLES[name]
    with open_shop() as shop:
        importer = TextImporter(shop, tmp_path / "file.csv")
        report = importer.run(sample.text, sample.kind, dry_run=True, **sample.options)
    assert {heading: report.column_uses[heading] for heading in uses} == uses
    ignored = [heading for heading, use in report.column_uses.items() if use == "ignore"]
    assert list(report.unused_columns) == ignored
