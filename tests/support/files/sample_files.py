"""A sample of each kind of import and of the known exports, with columns that may be ignored."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from distinv import InventoryStore

DAY = f"{datetime.now(UTC) - timedelta(days=5):%F}"
LATER = f"{datetime.now(UTC) - timedelta(days=3):%F}"


class Sample(NamedTuple):
    kind: str
    text: str
    options: Mapping[str, Any] = {}


@contextmanager
def open_shop() -> Iterator[InventoryStore]:
    with InventoryStore() as shop:
        shop.put_location("quay")
        shop.put_item("CUP", name="Cup")
        shop.put_item("MUG", name="Mug")
        shop.put_item("TEE-S", name="Shirt - S")
        shop.put_item("TEE-M", name="Shirt - M")
        long_ago = datetime.fromisoformat(f"{DAY}T00:00Z") - timedelta(days=30)
        for location in "main", "quay":
            shop.receive({"CUP": 20, "MUG": 20}, location=location, occurred_at=long_ago)
        yield shop


BY_NAME = {"missing_skus": "name"}
NOW = {"occurred_at": "now"}
SAMPLES = {
    "dated delivery": Sample(
        "receive",
        f"Delivery note,Date,SKU,Description,Qty,Price\nDN-1,{DAY},CUP,Cup,3,4.50\n"
        f"DN-1,{DAY},MUG,Mug,2,6.00\n",
    ),
    "delivery with two dates": Sample(
        "receive", f"SKU,Qty,Order date,Received on,Time\nCUP,3,{DAY},{LATER},10:30\n"
    ),
    "thousands beside prices": Sample("receive", "SKU;Qty;Price\nCUP;1.250;4,50\n"),
    "delivery by names": Sample(
        "receive",
        "SKU,Product name,Size,Qty,Price\n,Shirt,S,5,9.00\n,Shirt,M,7,9.50\n",
        BY_NAME,
    ),
    "delivery by product and size": Sample("receive", "Item,Size,Qty\nShirt,S,5\nShirt,M,7\n"),
    "delivery by code and size": Sample("receive", "SKU,Size,Qty\nTEE,S,5\nTEE,M,7\n"),
    "orders by names": Sample(
        "orders", "Order,SKU,Name,Qty,Status\n1,,Cup,2,shipped\n2,,Mug,1,shipped\n", BY_NAME
    ),
    "purchase order": Sample(
        "expect",
        f"PO number,Order date,Supplier,SKU,Description,Qty,Unit cost\n"
        f"PO-1,{DAY},Acme,CUP,Cup,30,2.00\nPO-1,{DAY},Acme,MUG,Mug,10,3.00\n",
    ),
    "adjustments": Sample(
        "adjust", f"Date,SKU,Qty,Reason,Manager\n{DAY},CUP,-2,damaged,Ann\n{LATER},MUG,1,,Bo\n"
    ),
    "item list": Sample(
        "items", "SKU,Name,Category,Vendor,Price\nPOT,Pot,Kitchen,Acme,8.00\nPAN,Pan,Camp,Bo,9.00\n"
    ),
    "stock list": Sample(
        "set",
        f"SKU,Name,Stock,Vendor,Cost,Counted at\nPOT,Pot,4,Acme,2.00,{DAY} 08:00\n"
        f"CUP,Cup,9,Bo,1.00,{LATER} 09:00\n",
    ),
    "stock list by lots": Sample("set", "SKU,Lot,Stock,Cost\nCUP,L1,4,2.00\nCUP,L2,5,2.10\n", NOW),
    "own export": Sample(
        "set", f"sku,location,on_hand,exported_at\nCUP,main,7,{LATER}T08:00:00+00:00\n", NOW
    ),
    "Shopify products": Sample(
        "set",
        "Handle,Title,Vendor,Option1 Name,Option1 Value,Variant SKU,Variant Inventory Tracker,"
        "Variant Inventory Qty,Variant Price\n"
        "hat,Hat,Acme,Size,S,HAT-S,shopify,7,9.00\nhat,,,,M,HAT-M,shopify,3,9.50\n"
        "card,Card,Bo,Title,Default Title,CARD,,0,5.00\n",
        NOW,
    ),
    "Shopify products without SKUs": Sample(
        "set",
        "Handle,Title,Option1 Name,Option1 Value,Variant SKU,Variant Inventory Tracker,"
        "Variant Inventory Qty\nhat,Hat,Size,S,,shopify,7\nhat,,,M,,shopify,3\n",
        NOW | BY_NAME,
    ),
    "Shopify inventory": Sample(
        "set",
        "Handle,Title,Option1 Name,Option1 Value,SKU,Location,Committed,Available,On hand\n"
        "cup,Cup,Title,Default Title,CUP,main,3,7,10\nhat,Hat,Size,S,HAT-S,quay,0,2,2\n",
        NOW,
    ),
    "WooCommerce products": Sample(
        "set",
        "ID,Type,SKU,Name,Published,In stock?,Stock,Regular price,Parent\n"
        "1,simple,CUP,Cup,1,1,7,4.00,\n2,variable,HAT,Hat,1,1,,,\n"
        "3,variation,HAT-S,Hat - S,1,1,2,9.00,HAT\n",
        NOW,
    ),
    "Amazon listings": Sample(
        "set", "sku\tasin\tprice\tquantity\nCUP\tB01\t4.50\t7\nMUG\tB02\t5.50\t2\n", NOW
    ),
    "Loyverse items": Sample(
        "set",
        "Handle,REF,Vendido por peso,Seguir el Inventario,En inventario [quay]\n"
        "taza,CUP,N,Y,4\ncopia,MUG,N,N,0\n",
        NOW,
    ),
    "Shopify orders": Sample(
        "orders",
        "Name,Email,Financial Status,Paid at,Fulfillment Status,Fulfilled at,Created at,"
        "Lineitem quantity,Lineitem name,Lineitem sku,Lineitem requires shipping,"
        "Lineitem fulfillment status\n"
        f"#1,a@example.com,paid,{DAY} 09:05,fulfilled,{LATER} 10:00,{DAY} 09:00,2,Cup,CUP,true,"
        f"fulfilled\n#1,,,,,,{DAY} 09:00,1,Mug,MUG,false,pending\n"
        f"#2,b@example.com,paid,{LATER} 11:05,unfulfilled,,{LATER} 11:00,3,Cup,CUP,true,pending\n",
    ),
    "WooCommerce orders": Sample(
        "orders",
        "Order Number,Order Status,Order Date,SKU,Quantity,Completed Date,Item Cost\n"
        f"1,completed,{DAY} 09:00,CUP,2,{LATER} 10:00,4.00\n2,processing,{DAY} 12:00,MUG,1,,6.00\n",
    ),
    "Etsy orders": Sample(
        "orders",
        f"Sale Date,Buyer,Quantity,Date Shipped,Order ID,SKU\n{DAY},Ann,2,{LATER},1,CUP\n"
        f"{LATER},Bo,1,,2,MUG\n",
    ),
    "eBay orders": Sample(
        "orders",
        "Sales record number,Order number,Item number,Custom label,Quantity,Sale date,"
        f"Shipped on date\n5,11-22,9001,CUP,3,{DAY},{LATER}\n6,11-23,9002,MUG,1,{LATER},\n",
    ),
    "Amazon orders": Sample(
        "orders",
        "amazon-order-id\tpurchase-date\tlast-updated-date\torder-status\tsku\tquantity\n"
        f"302-1\t{DAY}T09:00:00Z\t{LATER}T09:00:00Z\tShipped\tCUP\t3\n"
        f"302-2\t{LATER}T09:00:00Z\t{LATER}T10:00:00Z\tUnshipped\tMUG\t1\n",
    ),
    "Square sales": Sample(
        "orders",
        "Date,Time,Item,Qty,Price Point Name,SKU,Transaction ID,Event Type,Location\n"
        f"{DAY},10:15:00,Cup,3,Regular,CUP,a7,Payment,quay\n"
        f"{DAY},10:15:00,Custom Amount,1,,,a7,Payment,quay\n",
    ),
    "sales without numbers": Sample(
        "orders",
        f"Date,Time,SKU,Qty,Price\n{DAY},10:15,CUP,2,4.00\n{LATER},11:00,MUG,1,6.00\n",
        {"unnumbered_sales": True},
    ),
}
