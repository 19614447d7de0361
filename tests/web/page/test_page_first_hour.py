"""A new user's first hour in a browser: one command, two uploads, a restart and two more servers.

`DISTINV_SCREENSHOTS` names a folder for pictures of the views.
"""

import csv
import gzip
import io
import os
from collections import Counter
from datetime import datetime, timedelta
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright
from support.cli.shop_command import page_url, serve
from support.web.browser_shop import IN_BROWSER, launch

from distinv.testing.ports import free_port

pytestmark = IN_BROWSER

DEADLINE_MS = 180_000
STOCK_LIST = """\
Code,Product,Cost,Price,In stock
A-100,Blue mug,3,8,60
A-200,Linen shirt,14,39,12
A-300,Wool scarf,9,25,20
A-400,Oak tray,11,29,5
"""
NAMES = ["Blue mug", "Linen shirt", "Wool scarf", "Oak tray"]
ONLINE_RETAIL = Path(__file__).parents[4] / "shared" / "data" / "online_retail_2010-12.csv.gz"
UNLISTED = {"POST", "DOT", "M", "C2", "85123A", "22423"}
"""Postage, manual entries, carriage and two bestsellers."""


@pytest.fixture
def page():
    with sync_playwright() as playwright:
        page = launch(playwright).new_page(locale="en-GB")
        page.set_default_timeout(DEADLINE_MS)
        yield page


def month_of_sales():
    """Sell two mugs and a shirt a day for a month, and 70 of the new scarves in five days."""
    lines = ["Order,Order date,Code,Quantity"]
    for days_ago in reversed(range(30)):
        sold_at = datetime.now().astimezone() - timedelta(days=days_ago, hours=12)
        order = f"{1030 - days_ago},{sold_at:%Y-%m-%d %H:%M}"
        lines += [f"{order},A-100,2", f"{order},A-200,1"]
        if days_ago < 5:
            lines.append(f"{order},A-300,14")
    return "\n".join(lines) + "\n"


def click(page, text):
    page.locator("a, button").get_by_text(text, exact=True).first.click()
    page.wait_for_load_state()


def look(page, name):
    if folder := os.environ.get("DISTINV_SCREENSHOTS"):
        for width in 390, 1280:
            page.set_viewport_size({"width": width, "height": 720})
            page.screenshot(path=Path(folder, f"first-hour-{name}-{width}.png"), full_page=True)


def upload_with_defaults(page, name, text, *rounds_of_answers):
    file = {"name": f"{name}.csv", "mimeType": "text/csv", "buffer": text.encode()}
    page.set_input_files("[name=file]", file)
    look(page, f"{name}-upload")
    click(page, "Show the preview")
    page.wait_for_selector("#decision")
    look(page, f"{name}-preview")
    for answers in rounds_of_answers:
        for label in answers:
            page.get_by_label(label).check()
        click(page, "Update the preview")
        look(page, f"{name}-answered")
    click(page, "Book the file")
    expect(page.locator("#booked")).to_contain_text("Booked", timeout=DEADLINE_MS)
    look(page, f"{name}-booked")


def check_shop(page, url, name):
    page.goto(url)
    expect(page.locator("#articles tbody th")).to_contain_text(NAMES, timeout=DEADLINE_MS)
    # The list was counted after the sales, so they do not reduce the stock again.
    expect(page.locator("#articles td b")).to_have_text(["60", "12", "20", "5"])
    look(page, f"{name}-stock")
    click(page, "Reordering")
    look(page, f"{name}-reordering")
    most_urgent_first = ["Wool scarf", "Linen shirt", "Blue mug"]
    expect(page.locator("#supply tbody th")).to_contain_text(most_urgent_first)
    # The scarves' five days count as seven, which gives ten a day.
    expect(page.locator("#supply td b")).to_have_text(["2", "12", "30"])


@pytest.mark.usefixtures("no_saved_layouts")
def test_one_command_leads_to_a_lasting_shop_that_others_join(page, tmp_path):
    beacon_port = free_port()
    command = tmp_path / "shop", beacon_port, "--web", str(free_port())
    with serve(*command) as server:
        url = page_url(server)
        page.goto(url)
        page.get_by_text("There are no items yet").wait_for()
        look(page, "empty")
        click(page, "Upload your stock list")
        upload_with_defaults(page, "list", STOCK_LIST, ["true now"])
        click(page, "Files")
        page.check("[value=orders]")
        upload_with_defaults(page, "sales", month_of_sales())
        check_shop(page, url, "new")
        server.terminate()
        assert server.wait() == 0

    with serve(*command) as server:
        assert page_url(server) == url
        check_shop(page, url, "restarted")
        with (
            serve(tmp_path / "node-2", beacon_port, "--expect", "3"),
            serve(tmp_path / "node-3", beacon_port, "--expect", "3"),
        ):
            click(page, "Stock")
            expect(page.locator("#cluster")).to_contain_text("3 of 3 running", timeout=DEADLINE_MS)
            check_shop(page, url, "joined")


def recent_invoice_lines():
    """Return December 2010 of UCI's Online Retail, moved so that it ended two days ago."""
    shift = datetime.now().date() - datetime(2010, 12, 25).date()
    with gzip.open(ONLINE_RETAIL, "rt", encoding="utf-8", newline="") as file:
        lines = list(csv.DictReader(file))
    for line in lines:
        line["InvoiceDate"] = datetime.fromisoformat(line["InvoiceDate"]) + shift
    return lines


def as_csv(rows):
    text = io.StringIO()
    writer = csv.DictWriter(text, rows[0])
    writer.writeheader()
    writer.writerows(rows)
    return text.getvalue()


def download(page, url):
    link = page.locator("a", has_text="Download").first.get_attribute("href")
    text = page.request.get(url + link).body().decode("utf-8-sig")
    rows = csv.DictReader(io.StringIO(text))
    return {row["SKU"].strip('="'): row for row in rows}


@pytest.mark.skipif(not ONLINE_RETAIL.exists(), reason="needs the Online Retail data set")
@pytest.mark.usefixtures("no_saved_layouts")
def test_real_month_with_unlisted_items_gives_the_right_stock_and_sales(page, tmp_path):
    lines = recent_invoice_lines()
    names = {}
    sold = Counter()
    for line in lines:
        sku = line["StockCode"]
        if sku not in UNLISTED:
            names.setdefault(sku, line["Description"])
            sold[sku] += max(0, int(line["Quantity"]))
    stock = {sku: 1 + number % 90 for number, sku in enumerate(names)}
    listed = [{"Code": sku, "Product": names[sku], "In stock": stock[sku]} for sku in names]

    with serve(tmp_path / "shop", free_port(), "--web", str(free_port())) as server:
        url = page_url(server)
        page.goto(url)
        click(page, "Upload your stock list")
        # Some of the SKUs differ only in case.
        upload_with_defaults(page, "retail-list", as_csv(listed), ["true now"], ["as written"])
        click(page, "Files")
        page.check("[value=orders]")
        answers = "just the lines of these items", "back into stock anyway"
        upload_with_defaults(page, "retail-sales", as_csv(lines), answers)
        click(page, "Stock")
        click(page, "Reordering")
        look(page, "retail-reordering")
        assert {sku: int(row["Sold"]) for sku, row in download(page, url).items()} == +sold
        click(page, "Stock")
        assert {sku: int(row["On hand"]) for sku, row in download(page, url).items()} == stock
