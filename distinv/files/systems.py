"""Export formats of common shop systems, identified by their headings.

A format is recognized when all the headings in its `signature` are present. Headings are given in
the normalized form of `columns.heading_of`, with only lowercase letters and digits.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from attrs import field, frozen

from distinv.files.words import words_of


def _headings(columns: Mapping[str, str]) -> Mapping[str, Sequence[str]]:
    return {column: headings.split() for column, headings in columns.items()}


@frozen
class System:
    """The export format of one shop system, mapped to distinv's columns."""

    name: str
    """Name of the format as shown to the user, such as "a Magento stock source export"."""
    signature: frozenset[str] = field(converter=words_of)
    columns: Mapping[str, Sequence[str]] = field(converter=_headings)
    """Candidate headings for each distinv column. The first non-empty cell is used."""
    subject: Literal["stock", "orders"] = "stock"
    by_location: Sequence[str] = ()
    """Heading prefixes that are followed by a location name, as in `inventory_Harbour`.

    If a location has several columns, the first non-empty cell is used.
    """
    code_in: Literal["cell", "brackets", "bar"] = "cell"
    """Format of the SKU cell: `SKU` (cell), `[SKU] Name` (brackets) or `SKU | Name` (bar)."""
    has_lots: bool = False
    """Whether several lines for the same level are added up."""
    stockless_types: frozenset[str] = frozenset()
    """Values of the `type` column that mark products without stock of their own."""


SYSTEMS: tuple[System, ...] = (
    System(
        "a Shopify inventory export",
        "handle option1name sku location",
        columns={
            "sku": "sku",
            "name": "title",
            "location": "location",
            "on_hand": "onhandnew onhandcurrent onhand",
        },
    ),
    System(
        "a Shopify product export",
        "handle variantsku variantinventoryqty",
        columns={"sku": "variantsku", "name": "title", "on_hand": "variantinventoryqty"},
    ),
    System(
        "a Shopify order export",
        "name lineitemquantity lineitemsku",
        columns={
            "reference": "name",
            "sku": "lineitemsku",
            "quantity": "lineitemquantity",
            "status": "financialstatus",
            "cancelled": "cancelledat",
        },
        subject="orders",
    ),
    System(
        "a WooCommerce product export",
        "type sku name instock stock",
        columns={"sku": "sku", "name": "name", "on_hand": "stock"},
        stockless_types=frozenset(("variable", "grouped", "external")),
    ),
    System(
        "a Square item export",
        "token itemname variationname sku",
        columns={"sku": "sku", "name": "itemname"},
        by_location=("newquantity", "currentquantity"),
    ),
    System(
        "a Lightspeed X-Series product export",
        "handle sku supplyprice retailprice",
        columns={"sku": "sku", "name": "name"},
        by_location=("inventory",),
    ),
    System(
        "a Lightspeed R-Series inventory export",
        "systemid customsku manufactsku item",
        columns={"sku": "customsku systemid", "name": "item", "on_hand": "qty remaining qoh"},
    ),
    System(
        "an Odoo stock export",
        "location product lotserialnumber",
        columns={
            "sku": "product",
            "location": "location",
            "on_hand": "countedquantity inventoriedquantity onhandquantity quantity",
            "unit": "unitofmeasure uom",
        },
        code_in="brackets",
        has_lots=True,
    ),
    System(
        "an Odoo stock export",
        "location product unitofmeasure",
        columns={
            "sku": "product",
            "location": "location",
            "on_hand": "countedquantity inventoriedquantity onhandquantity quantity",
            "unit": "unitofmeasure",
        },
        code_in="brackets",
        has_lots=True,
    ),
    System(
        "an InvenTree stock export",
        "part partname quantity locationname",
        columns={
            "sku": "partipn ipn partname",
            "location": "locationname",
            "on_hand": "quantity",
        },
        code_in="bar",
        has_lots=True,
    ),
    System(
        "an ERPNext stock balance",
        "item warehouse balanceqty",
        columns={
            "sku": "item",
            "name": "itemname",
            "location": "warehouse",
            "on_hand": "balanceqty",
            "unit": "stockuom",
        },
    ),
    System(
        "an ERPNext bin export",
        "itemcode warehouse actualqty",
        columns={"sku": "itemcode", "location": "warehouse", "on_hand": "actualqty"},
    ),
    System(
        "a PrestaShop product list",
        "productid reference quantity",
        columns={"sku": "reference", "name": "name", "on_hand": "quantity"},
    ),
    System(
        "a PrestaShop product list",
        "productid referencen quantite",
        columns={"sku": "referencen", "name": "nom", "on_hand": "quantite"},
    ),
    System(
        "a Magento stock source export",
        "sourcecode sku status quantity",
        columns={"sku": "sku", "location": "sourcecode", "on_hand": "quantity"},
    ),
    System(
        "a Magento product export",
        "sku attributesetcode producttype qty",
        columns={"sku": "sku", "name": "name", "on_hand": "qty"},
        stockless_types=frozenset(("configurable", "grouped", "bundle")),
    ),
    System(
        "an Amazon listings report",
        "sku asin price quantity",
        columns={"sku": "sku", "on_hand": "quantity"},
    ),
    System(
        "an Amazon listings report",
        "sellersku asin1 quantity",
        columns={"sku": "sellersku", "name": "itemname", "on_hand": "quantity"},
    ),
)
