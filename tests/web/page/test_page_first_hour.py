"""A new user's first hour in a browser: one command, two uploads, a restart and two more servers.

`DISTINV_SCREENSHOTS` names a folder for pictures of the views.
"""

from __future__ import annotations

import os
from datetime import datetime, timedelta
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright
from support.cli.shop_command import page_url, serve
from support.web.browser_shop import IN_BROWSER, launch

from distinv.testing.ports import free_port

pytestmark = IN_BROWSER

DEADLINE_MS = 30_000
STOCK_LIST = """\
Code,Product,Cost,Price,In stock
A-100,Blue mug,3,8,60
A-200,Linen shirt,14,39,12
A-300,Wool scarf,9,25,20
A-400,Oak tray,11,29,5
"""
NAMES = ["Blue mug", "Linen shirt", "Wool scarf", "Oak tray"]


@pytest.fixture
def page():
    with sync_playwright() as playwright:
        yield launch(playwright).new_page(locale="en-GB")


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
        page.screenshot(path=Path(folder, f"first-hour-{name}.png"), full_page=True)


def upload_with_defaults(page, name, text):
    file = {"name": f"{name}.csv", "mimeType": "text/csv", "buffer": text.encode()}
    page.set_input_files("[name=file]", file)
    look(page, f"{name}-upload")
    click(page, "Show the preview")
    page.wait_for_selector("#decision")
    look(page, f"{name}-preview")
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
        upload_with_defaults(page, "list", STOCK_LIST)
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
