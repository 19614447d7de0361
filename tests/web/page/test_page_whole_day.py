"""A day's work on the page in Chromium, checked against a separate calculation of the stock.

By default, the test uses a small generated file. Two environment variables change that:

- `DISTINV_RETAIL_FILE` names a file of the "Online Retail" data set to use instead.
- `DISTINV_SCREENSHOTS` names a folder for screenshots of each step, at two widths.
"""

import csv
import io
import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright
from support.web.browser_shop import IN_BROWSER, launch

from distinv import Change, sync
from distinv.testing.processes import ServerProcesses

sys.path.insert(0, str(Path(__file__).parents[3] / "examples" / "scenarios"))

import retail_data

SCREENSHOTS = os.environ.get("DISTINV_SCREENSHOTS")
pytestmark = IN_BROWSER
expect.set_options(timeout=30_000)

SPARE = 30
"""Units of each item that remain after the uploaded orders."""


class Day:
    """The browser, and the stock that its actions must lead to."""

    def __init__(self, page, client, kill_leader):
        self.page, self.client, self.kill_leader = page, client, kill_leader
        self.stock = Counter()
        self.flaws = []
        """Faults of the layout. They fail the test only at its end, after all screenshots."""
        self._pictures = 0

    def go(self, section):
        self.page.get_by_label("Sections").get_by_role("link", name=section, exact=True).click()

    def button(self, name):
        return self.page.get_by_role("button", name=name, exact=True)

    def shows(self, selector, text):
        expect(self.page.locator(selector)).to_contain_text(text)

    def upload(self, kind, name, rows):
        text = io.StringIO()
        csv.writer(text).writerows(rows)
        self.go("Files")
        self.page.get_by_role("radio", name=kind).check()
        file = {"name": name, "mimeType": "text/csv", "buffer": text.getvalue().encode()}
        self.page.locator("[type=file]").set_input_files(file)
        self.button("Show the preview").click()

    def download(self, link="Download CSV", separator=","):
        with self.page.expect_download() as download:
            self.page.get_by_role("link", name=link).click()
        with download.value.path().open(encoding="utf-8-sig", newline="") as file:
            rows = csv.DictReader(file, delimiter=separator)
            return [{name: cell.strip('="') for name, cell in row.items()} for row in rows]

    def scan(self, kind, quantities, **fields):
        """Collect lines on the Scan screen."""
        self.button(kind).click()
        expect(self.button(kind)).to_have_attribute("aria-current", "true")
        for name, value in fields.items():
            field = self.page.locator(f"#settings [name={name}]")
            field.fill(value) if name in ("delivery_note", "reference") else field.select_option(
                value
            )
        for sku, quantity in quantities.items():
            self.page.get_by_label("Barcode or SKU").click()
            self.page.keyboard.type(f"{sku}\n" * min(quantity, 2))
            amount = self.page.locator(f"#draft-lines li:has([value='{sku}']) .amount input")
            expect(amount).to_have_value(str(min(quantity, 2)))
            if quantity > 2:
                amount.fill(str(quantity))

    def look(self, name):
        """Check that the view fits a phone. With screenshots, also check its accessibility."""
        self._pictures += 1
        for width in (360, 1440) if SCREENSHOTS else (360,):
            self.page.set_viewport_size({"width": width, "height": 800})
            if SCREENSHOTS:
                path = Path(SCREENSHOTS, f"{self._pictures:02}-{name}-{width}.png")
                self.page.screenshot(path=path, full_page=True)
            if self.page.evaluate("document.documentElement.scrollWidth") > width:
                self.flaws.append(f"{name} is wider than {width} pixels")
        if SCREENSHOTS:
            for each in Axe().run(self.page).response["violations"]:
                self.flaws.append(f"{name}: {each['id']} in {each['nodes'][0]['html']}")


@pytest.fixture
def day():
    web = [sys.executable, "-m", "distinv", "web", "--bind", "127.0.0.1:0"]
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(ServerProcesses()) as servers,
        sync.InventoryClient(servers.cluster, config=servers.config, timeout=60) as client,
        subprocess.Popen(
            [*web, *servers.client_arguments], stdout=subprocess.PIPE, text=True
        ) as process,
    ):
        try:
            with sync_playwright() as playwright:
                browser = launch(playwright)
                page = browser.new_page(base_url=process.stdout.readline().split()[0])
                problems = []
                page.on("pageerror", lambda error: problems.append(error))
                page.on("response", lambda got: got.status == 500 and problems.append(got.url))
                yield Day(page, client, lambda: portal.call(portal.call(servers.leader).kill))
                assert problems == []
        finally:
            process.terminate()


@pytest.fixture
def sales(tmp_path):
    """The lines of the invoices that sell goods."""
    if not (path := os.environ.get("DISTINV_RETAIL_FILE")):
        retail_data.generate(path := tmp_path / "retail.csv", invoice_count=20, sku_count=12)
    return [
        line
        for lines in retail_data.invoices(retail_data.read_lines(path)).values()
        if (movement := retail_data.movement(lines)) and movement.kind == "purchase"
        for line in lines
        if not line.is_service
    ]


def test_a_whole_day_ends_with_the_calculated_stock(day, sales, tmp_path):
    sold = Counter()
    for line in sales:
        sold[line.code] += line.quantity
    first, second, third = [sku for sku, _ in sold.most_common(3)]
    day.page.goto("/")
    day.look("empty")
    upload_items_and_stock(day, retail_data.names(sales), sold, first)
    upload_orders_while_the_leader_fails(day, sales)
    receive_move_sell_and_undo(day, first, second, third)
    count(day, first, second)
    reorder(day, third)

    day.page.goto("/?location=")
    day.look("stock")
    assert levels_in(day.download(), "SKU", "Location", "On hand") == day.stock
    day.page.get_by_role("link", name="Deutsch").click()
    day.look("stock-in-german")
    rows = day.download("CSV herunterladen", ";")
    assert levels_in(rows, "Artikelnummer", "Lagerort", "Auf Lager") == day.stock
    day.client.export(tmp_path / "final.csv")
    rows = csv.DictReader((tmp_path / "final.csv").read_text().splitlines())
    assert levels_in(rows, "sku", "location", "on_hand") == day.stock
    assert not day.flaws, "\n".join(day.flaws)


def levels_in(rows, sku, location, on_hand):
    return {(row[sku], row[location]): int(row[on_hand]) for row in rows}


def upload_items_and_stock(day, names, sold, in_shop):
    day.upload("Item list", "items.csv", [("Item code", "Description"), *names.items()])
    day.button("Book the file").click()
    day.shows("#booked", f"Booked: {len(names):,} lines.")
    day.stock.update({(sku, "main"): quantity + SPARE for sku, quantity in sold.items()})
    day.stock[in_shop, "shop"] = 4
    rows = [(*level, quantity, "1.25") for level, quantity in day.stock.items()]
    day.upload("Stock list", "stock.csv", [("Item code", "Location", "Stock", "Price"), *rows])
    day.page.get_by_label("Take the figures as true now").check()
    day.button("Update the preview").first.click()
    day.shows("#columns", "Price")
    day.look("stock-list-preview")
    day.button("Book the file").dblclick()
    day.shows("#booked", f"Booked: {len(rows):,} lines.")


def upload_orders_while_the_leader_fails(day, sales):
    rows = [("InvoiceNo", "StockCode", "Description", "Quantity", "CustomerID", "Status")]
    for line in sales:
        status = {"3": "Left with a neighbour", "7": "cancelled"}.get(line.invoice[-1], "shipped")
        rows.append(
            (line.invoice, line.code, line.description, line.quantity, line.customer, status)
        )
        day.stock[line.code, "main"] -= 0 if status == "cancelled" else line.quantity
    rows.append(("999999", "NO-SUCH-ITEM", "", 1, "", "shipped"))
    day.upload("Orders", "orders.csv", rows)
    day.page.get_by_label("Book them after the count").check()
    day.page.select_option("#questions [name=location]", "main")
    day.button("Update the preview").click()
    day.shows("#questions", "Left with a neighbour")
    day.look("orders-question")
    day.page.locator("#questions").get_by_role("radio", name="as sold").check()
    day.button("Update the preview").click()
    day.shows("#statuses tr:has-text('neighbour')", "Sold")
    day.look("orders-preview")
    changes = day.client.watch(after=day.client.list_levels(limit=1).as_of)
    day.button("Book the valid lines").click(no_wait_after=True)
    next(each for each in changes if isinstance(each, Change))
    day.kill_leader()
    day.shows("#booked", "Booked")
    day.look("orders-booked")
    assert [row["StockCode"] for row in day.download("rejected lines")] == ["NO-SUCH-ITEM"]
    day.go("Files")
    day.look("files")


def receive_move_sell_and_undo(day, first, second, third):
    day.go("Scan")
    day.scan("Delivery", {first: 24, second: 2}, location="main", delivery_note="DN-1")
    day.look("delivery")
    day.button("Book the delivery").click()
    day.shows("#booked", "DN-1")
    day.stock.update({(first, "main"): 24, (second, "main"): 2})

    day.scan("Move", {first: 10, third: 1}, destination="shop")
    day.button("Book the move").click()
    day.shows("#booked", "Moved")
    day.look("moved")
    day.stock.update({(first, "shop"): 10, (third, "shop"): 1})
    day.stock.subtract({(first, "main"): 10, (third, "main"): 1})

    day.scan("Sale", {first: 2}, location="shop", reference="R-1")
    day.button("Book the sale").click()
    day.shows("#booked", "R-1")
    day.stock[first, "shop"] -= 2

    day.scan("Sale", {first: 7}, reference="R-2")
    day.button("Book the sale").click()
    day.shows("#booked", "R-2")
    day.button("Undo").click()
    day.shows("#booked", "Undone.")
    day.look("undone")


def count(day, first, second):
    day.shows("#chosen-location", "shop")
    day.page.click("#chosen-location")
    day.page.get_by_role("link", name="All locations").click()
    day.go("Stocktakes")
    day.page.select_option("select[name=location]", "main")
    day.button("Start a stocktake").click()
    day.page.wait_for_url("**/stocktake?id=*")
    day.stock[first, "main"] -= 3
    day.page.get_by_label("Total (optional)").fill(str(day.stock[first, "main"]))
    day.page.get_by_label("Barcode or SKU").click()
    day.page.keyboard.type(f"{first}\n{second}\n{second}\n")
    day.stock[second, "main"] = 2
    expect(day.page.locator(f"#lines [data-key='{second}'] td").nth(1)).to_have_text("2")
    day.look("stocktake")
    day.page.get_by_role("link", name="Not counted yet").click()
    uncounted = {sku for sku, at in day.stock if at == "main"} - {first, second}
    assert {row["SKU"] for row in day.download()} == uncounted
    day.button("Review the differences").click()
    day.look("stocktake-review")
    day.button("Book the differences").click()
    day.shows("#summary", "Applied")


def reorder(day, sku):
    """Set a reorder point, order what is low, and upload the supplier's delivery note."""
    day.page.goto(f"/ui/edit-item?sku={sku}")
    day.page.get_by_label("Reorder point").fill(str(day.stock[sku, "main"] + 10))
    day.look("edit-item")
    day.button("Save").click()
    day.look("item")
    day.go("Stock")
    day.page.get_by_label("Filter").get_by_role("link", name="Low").click()
    day.look("low-stock")
    order = [(row["SKU"], 100, "PO-7") for row in day.download()]
    assert order == [(sku, 100, "PO-7")]
    for kind in "Stock list", "Delivery":  # The first choice is a mistake.
        day.upload(kind, "PO-7.csv", [("SKU", "Qty", "Reference"), *order])
        answer = "true now" if kind == "Stock list" else "Book them after the count"
        day.page.get_by_label(answer).check()
        day.button("Update the preview").first.click()
        day.button("Book the file").click()
        if kind == "Stock list":
            day.button("Undo").click()
            day.shows("#booked", "Undone.")
    day.shows("#booked", "Booked: 1 line.")
    day.stock[sku, "main"] += 100
    day.page.goto("/ui/history?reference=DN-1")
    assert sorted(int(row["Change"]) for row in day.download()) == [2, 24]
    day.go("History")
    day.look("history")
