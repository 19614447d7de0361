"""A store that imports orders, and order files with the sales that they must book."""

from pathlib import Path
from typing import Any

from distinv import ImportReport, calls
from support.checked_store import ClockedStore
from support.files.reports import report_of

PLAIN = "reference,sku,quantity"
STATUS = f"{PLAIN},status"
WEEKS_US = 14 * 86_400 * 10**6


class OrderImportStore(ClockedStore):
    """A store with 100 each of A, B and C."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        super().__init__()
        self.execute([calls.put_item(sku) for sku in "ABC"])
        self.receive(dict.fromkeys("ABC", 100))

    def load(self, headings: str, rows: str, **options: Any) -> ImportReport:
        """Import rows that are separated by spaces. An underscore in a row stands for a space."""
        path = self.folder / "orders.csv"
        path.write_text("\n".join([headings, *[at.replace("_", " ") for at in rows.split()]]))
        report = report_of(self.import_file, path, kind="orders", **options)
        if not report.errors and not report.dry_run:
            assert report.lines == report.applied + report.replayed + report.without_effect
        return report

    def sold(self) -> list[int]:
        return [100 - self.level(sku).on_hand for sku in "ABC"]

    def waiting(self) -> list[int]:
        return [self.level(sku).waiting for sku in "ABC"]


def counts(report: ImportReport) -> tuple[int, int, int]:
    assert report.errors == ()
    return report.applied, report.replayed, report.without_effect


UNDERSTOOD = {
    "flags": (f"{PLAIN},cancelled", "1,A,2,no 2,B,3,yes 3,C,1,0000-00-00", [2, 0, 1]),
    "database flags": (f"{PLAIN},cancelled", "1,A,2,f 2,B,3,t", [2, 0, 0]),
    "split line": (STATUS, "1,A,2,shipped 1,A,1,cancelled", [2, 0, 0]),
    "return and status": (STATUS, "1-R,A,-3, 1,A,3,returned", [0, 0, 0]),
    "return and total": (f"{PLAIN},returned_quantity", "1-R,A,-1, 1,A,3,1", [2, 0, 0]),
    "unsold": (STATUS, "1,A,2,wc-completed 2,B,3,Fehlgeschlagen 3,C,1,draft", [2, 0, 0]),
    "one cancelled line": (STATUS, "1,A,2,Cancelled 1,B,3,Shipped", [0, 3, 0]),
    "cancelled refund": (f"{STATUS},cancelled", "1,A,2,refunded,2026-03-02 1,B,1,,", [0, 0, 0]),
    "status in the last line": (f"{PLAIN},Order Status", "1,A,2, 1,B,1,cancelled", [0, 0, 0]),
    "status of a line": (f"{PLAIN},Line Status", "1,A,2, 1,B,1,cancelled", [2, 0, 0]),
    "Shopify": (
        "Name,Financial Status,Fulfillment Status,Lineitem quantity,Lineitem sku,"
        "Lineitem fulfillment status,Cancelled at",
        "#1,paid,fulfilled,2,A,fulfilled, #1,,,1,B,fulfilled, #2,refunded,restocked,1,C,pending, "
        "#2,,,1,A,pending, #3,refunded,unfulfilled,1,C,pending,2026-03-02_10:00:00_+0100",
        [2, 1, 0],
    ),
    "status once per order": (STATUS, "1,A,2,void 1,B,1, 2,B,4,paid 2,C,1,", [0, 4, 1]),
    "status above": (STATUS, "1,A,2,cancelled ,B,1, 2,C,1,", [0, 0, 1]),
    "status in a line of its own": ("Order,SKU,Qty,Status", "1,,,void 1,A,2, 2,C,1,", [0, 0, 1]),
    "errors in a cancelled order": (STATUS, "1,X,2,cancelled 1,A,x,cancelled", [0, 0, 0]),
    "totals": (STATUS, "1,A,2,paid 1,Total,,paid 2,B,3,cancelled Total,,5,", [2, 0, 0]),
    "total of the sold lines": (STATUS, "2,B,3,void 1,A,2, 3,A,1, ,Total,3,", [3, 0, 0]),
    "sum without a label": (PLAIN, "1,A,2 2,B,3 ,,5", [2, 3, 0]),
    "charges": (STATUS, "1,A,2, 1,Versandkosten,1, 1,DHL,1,shipping", [2, 0, 0]),
    "negative line": (PLAIN, "1,A,-1 1,A,3", [2, 0, 0]),
    "return line": (STATUS, "1-R,A,1,Return 1,A,3,Sale", [2, 0, 0]),
    "named sale": (f"{PLAIN},sale_reference", "9,A,(1),1 1,A,3,", [2, 0, 0]),
    "returned order": (STATUS, "1,A,3,returned", [0, 0, 0]),
    "quantities": (
        f"{STATUS},returned_quantity,cancelled_quantity",
        "1,A,5,partially_refunded,1,2 1,B,1,partially_refunded,0,0",
        [2, 1, 0],
    ),
}
