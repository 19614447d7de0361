"""Items are found by their barcodes."""

from pathlib import Path
from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore

from distinv import InsufficientStock, InvalidRequest, calls

UPC, EAN, OTHER = "036000291452", "0036000291452", "4006381333931"


def found(store: CheckedStore, code: str) -> list[str]:
    return [item.sku for item in store.find_items(code)]


def test_item_is_found_by_each_of_its_barcodes(shop: CheckedStore) -> None:
    item = shop.put_item("A", barcodes=[OTHER, "shelf/7 ä"])
    assert (item.barcodes, item.attributes) == ((OTHER, "shelf/7 ä"), {})
    assert shop.find_items(OTHER) == shop.find_items("shelf/7 ä") == [item]
    assert shop.find_items(UPC) == shop.find_items(OTHER[:-1]) == []


def test_shared_barcode_finds_all_its_items(shop: CheckedStore) -> None:
    for sku in "BA":
        shop.put_item(sku, barcodes=[UPC, EAN])
    assert found(shop, UPC) == ["A", "B"]


@pytest.mark.parametrize("stored", [UPC, EAN])
def test_upc_equals_the_ean_with_a_leading_zero(shop: CheckedStore, stored: str) -> None:
    assert shop.put_item("A", barcodes=[stored]).barcodes == (stored,)
    assert found(shop, UPC) == found(shop, EAN) == ["A"]


def test_leading_zeros_matter_in_other_codes(shop: CheckedStore) -> None:
    shop.put_item("A", barcodes=["007"])
    assert (found(shop, "007"), found(shop, "7")) == (["A"], [])


@pytest.mark.parametrize("name", ["barcode", "EAN", "gtin", "upc"])
@pytest.mark.parametrize("value", [UPC, int(UPC)])
def test_barcode_attributes_are_searched(shop: CheckedStore, name: str, value: str | int) -> None:
    shop.put_item("A", attributes={name: value, "supplier": OTHER})
    assert (found(shop, EAN), found(shop, OTHER)) == (["A"], [])


@pytest.mark.slow
def test_barcodes_stay_until_they_are_replaced(shop: CheckedStore) -> None:
    shop.put_item("C", barcodes=[UPC])
    assert shop.put_item("C", name="Cup", attributes={"color": "red"}).barcodes == (UPC,)
    shop.put_item("C", barcodes=[OTHER])
    assert (found(shop, UPC), found(shop, OTHER)) == ([], ["C"])
    shop.put_item("C", barcodes=[])
    assert found(shop, OTHER) == []


def test_deleted_item_loses_its_barcodes(shop: CheckedStore) -> None:
    shop.put_item("C", barcodes=[UPC])
    shop.execute([calls.delete_item("C"), calls.put_item("C")])
    assert found(shop, UPC) == []


def test_barcodes_survive_a_rollback_and_a_restart(tmp_path: Path) -> None:
    with CheckedStore(str(tmp_path / "store")) as store:
        store.put_item("A", barcodes=[UPC])
        with pytest.raises(InsufficientStock):
            store.execute([calls.put_item("A", barcodes=[OTHER]), calls.ship({"A": 1})])
    with CheckedStore(str(tmp_path / "store")) as store:
        assert (found(store, UPC), found(store, OTHER)) == (["A"], [])


@pytest.mark.parametrize("barcodes", [UPC, [int(UPC)], [" "], ["a\0b"], ["1" * 129], [UPC] * 101])
def test_invalid_barcodes_are_rejected(barcodes: Any) -> None:
    with pytest.raises(InvalidRequest, match="barcode"):
        calls.put_item("A", barcodes=barcodes)


GTIN = f"0{OTHER}"
SSCC = "106141411234567897"


@pytest.mark.slow
@pytest.mark.parametrize("start", ["", "]C1", "]d2", "]Q3", "]e0", "\x1d", "]d210LOT\x1d"])
def test_gtin_is_found_after_any_gs1_element(shop: CheckedStore, start: str) -> None:
    shop.put_item("A", barcodes=[OTHER])
    dates = ["17271231", "11010101", "15271200", "1126010117271231", "17271231\x1d"]
    others = [f"00{SSCC}", "2001", "3103000101", f"414{OTHER}", "21S01\x1d", "3012\x1d2007"]
    for before in dates + others:
        for after in ("", "10AB", "\x1d21X", "3103000500"):
            assert found(shop, f"{start}{before}01{GTIN}{after}") == ["A"], (before, after)


@pytest.mark.slow
@pytest.mark.parametrize(
    "code",
    [
        f"(17)271231(01){GTIN}(10)AB",
        f"(10) AB (01) {GTIN}",
        f"17271231 01{GTIN} 10AB",
        f"https://example.com/17/271231/01/{GTIN}",
        f"https://example.com/00/{SSCC}?17=271231&01={GTIN}",
    ],
)
def test_later_gtin_is_found_in_each_notation(shop: CheckedStore, code: str) -> None:
    shop.put_item("A", barcodes=[OTHER])
    assert found(shop, code) == ["A"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "code",
    [
        pytest.param(f"]C11027123101{GTIN}", id="within a lot"),
        pytest.param(f"]C117271231211727123101{GTIN}", id="within a serial number"),
        pytest.param(f"]C117271201{GTIN}", id="01 is the day"),
        pytest.param(f"]C11727123102{GTIN}3712", id="content of a carton"),
        pytest.param(f"]A01727123101{GTIN}", id="symbology without GS1"),
        pytest.param(f"1727133101{GTIN}", id="no date"),
        pytest.param(f"00{SSCC[:-1]}001{GTIN}", id="no SSCC"),
        pytest.param(f"1727123101{GTIN}7", id="too long"),
        pytest.param(f"https://example.com/search?01={GTIN}", id="no Digital Link"),
    ],
)
def test_digits_that_only_resemble_a_gtin_element_find_nothing(
    shop: CheckedStore, code: str
) -> None:
    shop.put_item("A", barcodes=[OTHER])
    assert found(shop, code) == []
