"""Retake the manual's screenshots in docs/pictures/, from a made-up shop on three servers.

    python tools/take_screenshots.py [FOLDER]

The script needs the extra `test`, and Chromium on the PATH.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from anyio.from_thread import start_blocking_portal
from playwright.sync_api import Browser, Page, expect, sync_playwright

from distinv.sync import InventoryClient
from distinv.testing import ServerProcesses

PICTURES = Path(__file__).parents[1] / "docs" / "pictures"
STOCK = {
    "APRON": ("Linen apron", 26),
    "BOWL": ("Cereal bowl", 48),
    "CANDLE": ("Beeswax candle", 120),
    "JUG": ("Water jug", 9),
    "KETTLE": ("Enamel kettle", 14),
    "MUG": ("Blue mug", 10),
    "NAPKIN": ("Napkins, pack of 20", 85),
    "PLATE": ("White plate", 40),
    "SPOON": ("Wooden spoon", 63),
    "TEAPOT": ("Teapot", 7),
    "TOWEL": ("Tea towel", 34),
    "VASE": ("Glass vase", 2),
}
DELIVERY = "sku,quantity\nMUG,12\nPLATE,3O\n"
SHOPIFY_EXPORT = """\
Handle,Title,Option1 Name,Option1 Value,SKU,Location,Unavailable (not editable),\
Committed (not editable),Available (not editable),On hand (current),On hand (new)
mug,Blue mug,Title,Default Title,MUG,Shop,0,3,7,10,
vase,Glass vase,Title,Default Title,VASE,Shop,0,0,2,2,
towel,Tea towel,Title,Default Title,TOWEL,Shop,0,0,12,12,
tray,Oak tray,Title,Default Title,TRAY,Shop,0,0,4,4,
"""
TIMEOUT_S = 60


class Camera:
    def __init__(self, browser: Browser, url: str, folder: Path) -> None:
        self._browser = browser
        self._url = url
        self._folder = folder

    @contextmanager
    def picture(self, name: str, path: str, width: int, height: int) -> Iterator[Page]:
        """Open a view, and save it as it is at the end of the block."""
        page = self._browser.new_page(viewport={"width": width, "height": height}, locale="en-GB")
        page.goto(self._url + path)
        yield page
        page.mouse.move(0, 0)
        page.screenshot(path=self._folder / f"{name}.png")
        page.close()


def stock_up(shop: InventoryClient) -> None:
    for sku, (name, _) in STOCK.items():
        shop.put_item(sku, name=name)
    shop.receive({sku: units for sku, (_, units) in STOCK.items()}, reference="PO-7")
    for sku in "JUG", "TEAPOT":
        shop.set_reorder_point(sku, 8)
    shop.ship({"MUG": 3}, reference="#1001")
    shop.ship({"MUG": 2, "VASE": 2}, reference="till 412")
    shop.reserve({"KETTLE": 1, "CANDLE": 6}, reference="#1002")
    shop.ship({"JUG": 1, "NAPKIN": 4}, reference="till 413")


def choose_file(page: Page, name: str, text: str) -> None:
    file = {"name": name, "mimeType": "text/csv", "buffer": text.encode()}
    page.locator("[name=file]").set_input_files(file)
    page.get_by_role("button", name="Show the preview").click()


def take_work_pictures(camera: Camera, shop: InventoryClient) -> None:
    with camera.picture("scan", "/ui/scan", 390, 720) as page:
        for code in "MUG", "MUG", "MUG", "PLATE", "TEAPOT", "TEAPOT":
            page.locator("[name=code]").fill(code)
            page.keyboard.press("Enter")
        expect(page.locator("#draft-lines li")).to_have_count(3)
        expect(page.locator("[aria-busy=true]")).to_have_count(0)

    with camera.picture("upload", "/ui/files", 1000, 620) as page:
        page.locator("[name=kind][value=receive]").check()
        choose_file(page, "delivery.csv", DELIVERY)
        expect(page.get_by_role("button", name="Book the valid lines")).to_be_visible()

    with camera.picture("web-shop", "/ui/web-shop", 1000, 700) as page:
        page.locator("[name=has_all_orders][value=yes]").check()
        choose_file(page, "inventory.csv", SHOPIFY_EXPORT)
        expect(page.get_by_role("link", name="Download the file")).to_be_visible()

    count = shop.open_count()
    shop.record_count(count, {"APRON": 26, "BOWL": 46, "CANDLE": 120, "SPOON": 64})
    with camera.picture("stocktake", f"/ui/stocktake?id={count.id}", 1000, 640) as page:
        expect(page.get_by_text("Wooden spoon").first).to_be_visible()
    shop.discard_count(count)


@contextmanager
def live_page(servers: ServerProcesses) -> Iterator[str]:
    """Run `distinv web` without saved layouts, and yield its address."""
    command = [sys.executable, "-m", "distinv", "web", "--bind", "127.0.0.1:0"]
    with (
        TemporaryDirectory() as settings,
        subprocess.Popen(
            [*command, *servers.client_arguments],
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | {"XDG_CONFIG_HOME": settings},
        ) as process,
    ):
        try:
            assert process.stdout is not None
            yield process.stdout.readline().split()[0]
        finally:
            process.terminate()


def main(folder: Path) -> None:
    chromium = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if chromium is None:
        sys.exit("Chromium is not on the PATH; install it")
    expect.set_options(timeout=TIMEOUT_S * 1000)
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(ServerProcesses(3, cluster="shop")) as servers,
        InventoryClient(
            servers.cluster, config=servers.config, key=servers.key, name="till", timeout=TIMEOUT_S
        ) as shop,
        live_page(servers) as url,
        sync_playwright() as playwright,
    ):
        stock_up(shop)
        camera = Camera(playwright.chromium.launch(executable_path=chromium), url, folder)
        with camera.picture("stock", "/?servers=1", 1440, 860) as page:
            expect(page.get_by_text("Follower", exact=True)).to_have_count(2)
            leader = portal.call(servers.leader)
            portal.call(leader.kill)
            expect(page.get_by_text("Down", exact=True)).to_be_visible()
            expect(page.get_by_text("The leader is")).to_be_visible()
        portal.call(leader.start)
        portal.call(servers.leader)
        take_work_pictures(camera, shop)


if __name__ == "__main__":
    main(Path(sys.argv[1]) if sys.argv[1:] else PICTURES)
