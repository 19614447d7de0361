"""The exports of shop systems, by their headings.

A system's export is recognised when all its `signs` are there. Headings are written as
`columns.heading_of` makes them: small letters and digits only.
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
    """How one kind of export says what distinv wants to know."""

    name: str
    """Behind "read as"."""
    signs: frozenset[str] = field(converter=words_of)
    columns: Mapping[str, Sequence[str]] = field(converter=_headings)
    """Which headings stand for a column of ours; the first that has a value counts."""
    says: Literal["stock", "orders"] = "stock"
    by_location: Sequence[str] = ()
    """A heading that begins like this names a location behind it; the first with a value counts."""
    code_in: Literal["cell", "brackets", "bar"] = "cell"
    """`[CODE] Name`, or `CODE | name`."""
    has_lots: bool = False
    """Several lines may be parts of one level."""
    left_out: frozenset[str] = frozenset()
    """Rows of which the column `type` says this have no stock of their own."""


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
        says="orders",
    ),
    System(
        "a WooCommerce product export",
        "type sku name instock stock",
        columns={"sku": "sku", "name": "name", "on_hand": "stock"},
        left_out=frozenset(("variable", "grouped", "external")),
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
        left_out=frozenset(("configurable", "grouped", "bundle")),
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
