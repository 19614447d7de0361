"""The page in Chromium, served by `distinv web` in front of three server processes."""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest
from anyio.from_thread import start_blocking_portal
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright
from support.web.browser_shop import FULL_BROWSER, launch
from support.web.web_shops import SHOPIFY, rows_of, shopify_row

from distinv import sync
from distinv.testing.processes import ServerProcesses

pytestmark = [
    pytest.mark.slow,
    pytest.mark.extended,
    pytest.mark.skipif(FULL_BROWSER is None, reason="Chromium is not installed"),
]
expect.set_options(timeout=30_000)


@pytest.fixture
def shop():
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
            for sku in ("MUG", "CUP", "4006381333931"):
                client.put_item(sku, name=f"{sku.title()} <i>blue</i>")
                client.receive({sku: 50})
            client.put_item("LONG", name="x" * 120)
            url = process.stdout.readline().split()[0]
            yield SimpleNamespace(url=url, client=client, servers=servers, call=portal.call)
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def browser():
    """The browser that users have, including its cache for the Back button."""
    with sync_playwright() as playwright:
        yield launch(playwright, FULL_BROWSER, ignore_default_args=["--disable-back-forward-cache"])


@pytest.fixture
def page(shop, browser):
    with browser.new_context(base_url=shop.url) as context:
        page = context.new_page()
        problems = []
        page.on("pageerror", lambda error: problems.append(error))
        page.on("console", lambda line: "Security Policy" in line.text and problems.append(line))
        page.goto("/")
        expect(page.locator("#articles")).to_contain_text("LONG")
        yield page
        assert problems == []


def test_page_stays_live_through_leader_and_quorum_loss(shop, page):
    row = page.locator("tr[data-key=MUG]")
    row.get_by_role("link").focus()
    leader = shop.call(shop.servers.leader)
    shop.call(leader.kill)
    shop.client.put_item("A-NEW-ROW")
    shop.client.ship({"MUG": 2})
    expect(row.locator("b")).to_have_text("48")
    expect(row.get_by_role("link")).to_be_focused()
    expect(page.locator("#cluster tr", has_text=leader.name)).to_contain_text("Down")
    second = shop.call(shop.servers.leader)
    expect(page.locator("#cluster")).to_contain_text(f"{second.name} became the leader")
    shop.call(second.kill)
    expect(page.locator("#health")).to_contain_text("last known stock")
    expect(page.locator("#cluster")).not_to_contain_text("Leader")
    for server in (leader, second):
        shop.call(server.start)
    expect(page.locator("#health")).to_be_empty()
    page.context.set_offline(True)
    expect(page.locator("#offline")).to_be_visible()


def test_receive_form_works_by_keyboard_during_live_updates(shop, page):
    expect(page.get_by_role("searchbox")).to_be_focused()
    page.keyboard.type("CUP\n")
    page.locator("#receive").get_by_label("Quantity").press("1")
    shop.client.ship({"CUP": 1})
    expect(page.locator("#summary")).to_contain_text("49 available")
    page.keyboard.type("2\n")
    expect(page.get_by_text("Booked: +12.")).to_be_visible()
    assert shop.client.available("CUP") == 61
    with page.expect_response(lambda answer: answer.request.is_navigation_request()):
        page.evaluate("history.back()")
    expect(page.locator("#booked")).to_be_hidden()
    page.locator("#receive").get_by_label("Quantity").fill("12")
    page.keyboard.press("Enter")
    expect(page.locator("#summary")).to_contain_text("73 available")


def test_scans_are_counted_exactly_once_on_a_bad_network(shop, page):
    page.get_by_role("link", name="Stocktakes").click()
    page.get_by_role("button", name="Start a stocktake").click()
    page.wait_for_url("**/stocktake?id=*")
    posts = []

    def lose_the_second_answer(route):
        if route.request.method == "POST":
            posts.append(route.request.post_data)
            if len(posts) == 2:
                route.fetch()
                return route.abort()
        return route.continue_()

    page.route("**/ui/stocktake?*", lose_the_second_answer)
    page.get_by_role("heading", level=1).click()  # Take the focus away from the field.
    page.keyboard.type("4006381333931\n" * 4 + "999\n" + "4006381333931\n" * 3)
    expect(page.locator("#waiting")).to_be_hidden()
    expect(page.locator("#last b")).to_have_text("7")
    expect(page.locator("#refused")).to_contain_text("No item has the code “999”.")
    expect(page.locator("#refused").get_by_role("link", name="Assign to an item")).to_be_visible()
    assert posts[1] == posts[2]
    page.unroute_all(behavior="wait")
    page.get_by_label("Total (optional)").click()
    # The first scan is appended to a typed total of 12.
    page.keyboard.type("1222423\n4006381333931\n")
    expect(page.locator("#refused")).to_contain_text("Not counted")
    expect(page.locator("#last b")).to_have_text("8")
    page.get_by_label("Total (optional)").click()
    page.keyboard.type("20")
    page.keyboard.press("Tab")
    page.keyboard.type("4006381333931\n")
    expect(page.locator("#last .large")).to_have_text("8 + 20 = 28")
    shop.client.put_item("21")
    page.get_by_role("button", name="One less").first.click()
    expect(page.locator("#last .large")).to_have_text("8 + 19 = 27")
    page.get_by_label("Total (optional)").fill("21")
    page.keyboard.press("Tab")
    scan_with_tab_key(page, "4006381333931")
    page.get_by_role("button", name="Yes, the quantity is 21").click()
    expect(page.locator("#last .large")).to_have_text("8 + 19 + 21 = 48")
    page.get_by_role("button", name="Review the differences").click()
    expect(page.locator("#review")).to_contain_text("−2")
    page.get_by_label("No, these are different goods").check()
    page.get_by_role("button", name="Book the differences").click()
    expect(page.locator("#summary")).to_contain_text("Applied")
    assert shop.client.available("4006381333931") == 48


def test_item_is_created_with_a_scanner_during_a_stocktake(shop, page):
    page.goto(f"/ui/stocktake?id={shop.client.open_count().id}")
    expect(page.locator("input:focus")).to_be_visible()
    page.keyboard.type("5012345678900\n")
    page.get_by_role("link", name="Assign to an item").click()
    page.get_by_role("link", name="Create an item").click()
    page.wait_for_url("**/new-item?*")
    expect(page.locator("input:focus")).to_be_visible()  # Autofocus can follow the load event.
    page.keyboard.type("VASE\nVase")
    page.get_by_label("Barcodes").focus()
    scan_with_tab_key(page, "BOX-1", "BOX-2")
    page.get_by_role("button", name="Save").click()
    page.get_by_role("button", name="One unit").click()
    page.wait_for_url("**/stocktake?*")
    expect(page.locator("input:focus")).to_have_value("")
    page.keyboard.type("5012345678900\n")
    expect(page.locator("#last")).to_contain_text("1 Vase")
    assert shop.client.get_item("VASE").barcodes == ("BOX-1", "BOX-2", "5012345678900")


@pytest.mark.parametrize("first", [0, 1])
def test_every_view_fits_the_viewport_and_passes_axe(shop, page, first):
    """The views alternate between two display settings, and `first` swaps them."""
    count = shop.client.open_count()
    shop.client.record_count(count, {"MUG": 1, "LONG": 0})
    paths = "/?", "/ui/article?sku=MUG", "/ui/stocktakes?", f"/ui/stocktake?id={count.id}&last=MUG"
    order = shop.client.backorder({"LONG": 1}, reference="y" * 120)
    paths += "/ui/orders?", "/ui/edit-item?sku=MUG", "/ui/history?", f"/ui/order?id={order.id}"
    paths += f"/ui/booking?seq={shop.client.purchase({'CUP': 1}).seq}", "/ui/locations?"
    paths += ("/ui/report?",)
    looks = (360, "dark", "de"), (1920, "light", "en")
    for turn, path in enumerate(paths, first):
        width, scheme, language = looks[turn % 2]
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=scheme)
        assert page.goto(f"{path}&lang={language}").ok
        assert page.evaluate("document.documentElement.scrollWidth") <= width, path
        found = Axe().run(page)
        assert not found.violations_count, found.generate_report()


@pytest.fixture
def screen(page):
    page.get_by_role("link", name="Scan", exact=True).click()
    expect(page.get_by_label("Barcode or SKU")).to_be_focused()
    return page


def scan_with_tab_key(page, *codes):
    for code in codes:
        page.keyboard.type(code)
        page.keyboard.press("Tab")


def quantity(page, name):
    return page.get_by_label(f"Quantity of {name}")


def test_scanned_lines_survive_a_reload_a_lost_response_and_a_crash(shop, screen):
    keyboard, bookings, before = screen.keyboard, [], shop.client.available("MUG")
    screen.get_by_label("Delivery note").fill("DN-7")
    keyboard.press("Enter")
    keyboard.type("MUG\n" * 10 + "CUP\t" * 5)
    scan_with_tab_key(screen, *["CUP"] * 5)
    screen.reload()
    expect(quantity(screen, "Cup")).to_have_value("10")
    expect(quantity(screen, "Mug")).to_have_value("10")

    def lose_the_first_answer(route):
        if "do=book" in (route.request.post_data or ""):
            bookings.append(route.request.post_data)
            if len(bookings) == 1:
                route.fetch()
                return route.abort()
        return route.continue_()

    screen.route("**/ui/scan*", lose_the_first_answer)
    leader = shop.call(shop.servers.leader)
    shop.call(leader.kill)
    screen.get_by_role("button", name="Book the delivery").dblclick()
    keyboard.type("4006381333931\n")  # This scan belongs to the next booking.
    expect(screen.locator("#booked")).to_contain_text("Booked: 2 items.")
    expect(screen.locator("#draft-lines li")).to_have_count(1)
    expect(screen.get_by_label("Delivery note")).to_have_value("")
    assert bookings == [bookings[0], bookings[0].replace("is_delayed=", "is_delayed=yes")]
    assert [entry.delta for entry in shop.client.ledger(reference="DN-7")] == [10, 10]
    screen.unroute_all(behavior="wait")
    screen.get_by_role("button", name="Undo").dblclick()
    expect(screen.locator("#booked")).to_contain_text("Undone.")
    expect(quantity(screen, "4006381333931")).to_have_value("1")
    assert shop.client.available("MUG") == before


def test_sales_queued_in_an_outage_stay_apart_and_show_their_state(shop, screen):
    def sell(reference, *codes):
        screen.get_by_label("Order or receipt").fill(reference)
        screen.keyboard.type("\n" + "".join(f"{code}\n" for code in codes))
        screen.get_by_role("button", name="Book the sale").click()

    def sold(reference):
        return {entry.sku: -entry.delta for entry in shop.client.ledger(reference=reference)}

    states = screen.locator("#bookings b")
    screen.get_by_role("button", name="Sale", exact=True).click()
    sell("Q-0", "MUG")
    expect(screen.locator("#booked")).to_contain_text("Sold")
    screen.route("**/ui/scan*", lambda r: r.abort() if r.request.post_data else r.continue_())
    sell("Q-1", "RARE")
    sell("Q-2", "MUG", "MUG")
    sell("Q-3", "CUP")
    screen.keyboard.type("CUP\n")
    expect(screen.locator("#booked")).to_have_count(0)
    screen.on("dialog", lambda dialog: dialog.accept())
    screen.reload()
    expect(states).to_have_text(["Waiting"] * 3)
    screen.unroute_all(behavior="wait")
    expect(states).to_have_text(["Not booked", "Booked", "Booked"])
    expect(screen.locator("#bookings .bad")).to_contain_text("correct or remove")
    shop.client.put_item("RARE")
    shop.client.receive({"RARE": 1})
    with screen.context.new_page() as stock_view:  # The page must know the item first.
        stock_view.goto("/")
        expect(stock_view.locator("#articles")).to_contain_text("RARE")
    screen.get_by_role("button", name="Edit the lines").click()
    screen.get_by_role("button", name="Book the sale").click()
    expect(states).to_have_text(["Not booked", "Booked"])
    assert [sold(f"Q-{n}") for n in (1, 2, 3)] == [{"RARE": 1}, {"MUG": 2}, {"CUP": 1}]
    screen.get_by_role("button", name="Edit the lines").click()
    expect(quantity(screen, "Cup")).to_have_value("1")


def test_duplicated_tab_does_not_book_the_queue_again(shop, screen):
    screen.context.route(
        "**/ui/scan*", lambda r: r.abort() if r.request.post_data else r.continue_()
    )
    for _ in range(2):
        screen.get_by_label("Delivery note").fill("DN-TWINS")
        screen.keyboard.type("\nMUG\n")
        screen.get_by_role("button", name="Book the delivery").click()
    with screen.expect_popup() as opened:
        screen.evaluate("void open(location.href)")  # The new tab gets a copy of the storage.
    expect(opened.value.locator("#bookings b")).to_have_text(["Waiting"] * 2)
    screen.context.unroute_all(behavior="wait")
    for tab in screen, opened.value:
        expect(tab.locator("#bookings b")).to_have_text(["Booked"] * 2)
    assert [entry.delta for entry in shop.client.ledger(reference="DN-TWINS")] == [1, 1]


def test_stray_scans_are_questioned_and_unknown_codes_assigned(shop, screen):
    keyboard = screen.keyboard
    shop.client.put_item("22423", name="Cake stand")
    screen.set_viewport_size({"width": 360, "height": 740})
    scan_with_tab_key(screen, "LONG", "NEW-1")
    keyboard.press("Tab")
    expect(screen.get_by_role("button", name="Add line")).to_be_focused()
    keyboard.type("MUG\t")
    quantity(screen, "Mug").click()
    scan_with_tab_key(screen, "22423", "NEW-1")
    expect(screen.locator("#draft-lines")).to_contain_text("Is 22423 really the quantity?")
    screen.get_by_role("button", name="Book the delivery").click()
    expect(screen.locator("#problem")).to_contain_text("Not booked")
    assert screen.evaluate("document.documentElement.scrollWidth") <= 360
    found = Axe().run(screen)
    assert not found.violations_count, found.generate_report()
    screen.get_by_label("Yes, the quantity is 22423").click()
    screen.get_by_role("link", name="Assign to an item").click()
    screen.get_by_role("listitem").filter(has_text="CUP").get_by_role("button").click()
    screen.get_by_role("button", name="One unit").click()
    expect(quantity(screen, "Cup")).to_have_value("2")
    before = shop.client.available("MUG")
    screen.get_by_role("button", name="Book the delivery").click()
    expect(screen.locator("#booked")).to_contain_text("Booked: 3 items.")
    assert shop.client.available("MUG") == before + 22423


def test_time_of_a_count_is_in_the_time_zone_of_the_browser(shop, browser):
    count = shop.client.open_count()
    with browser.new_context(base_url=shop.url, timezone_id="America/St_Johns") as context:
        page = context.new_page()
        page.goto(f"/ui/stocktake?id={count.id}")
        page.get_by_text("Time of the count").click()
        page.get_by_label("Counted at").fill("2020-07-01T08:00")
        page.get_by_role("button", name="Use this time").click()
        expect(page.locator("summary time")).to_have_attribute(
            "datetime", "2020-07-01T08:00:00-02:30"
        )
        page.get_by_role("link", name="Not counted yet").click()
        page.wait_for_url("**show=uncounted")
        page.get_by_label("Not counted since").fill("2020-07-01T06:00")
        page.get_by_role("button", name="Update the list").click()
        page.wait_for_url("**since=2020-07-01T06%3A00-02%3A30")
        page.get_by_label("Barcode or SKU").press_sequentially("MUG\n")
        expect(page.locator("#last .large")).to_have_text("1")
    assert shop.client.get_count(count).lines[0].expected == 0


def test_foreign_file_with_lots_and_branches_is_confirmed_once_in_german(shop, page):
    def upload(rows):
        page.goto("/ui/files?lang=de")
        page.locator("[name=kind][value=set]").check()
        text = f"Tuote;Erä;Toimipiste;Jäljellä;<i>Huom\n{rows}"
        file = {"name": "varasto.csv", "mimeType": "text/csv", "buffer": text.encode()}
        page.locator("[type=file]").set_input_files(file)
        page.locator("#upload button").click()

    def answer_now():
        page.get_by_label("Die Zahlen gelten jetzt").check()
        page.locator("#update").click()

    upload("TEE;L1;Oulu;4;<b>uusi</b>\nTEE;L2;Oulu;5;\nTEE;L1;Turku;2;\nSUOLA;L3;Oulu;paljon;\n")
    expect(page.locator("#columns")).to_contain_text("<b>uusi</b>")
    roles = {"Tuote": "sku", "Erä": "lot", "Toimipiste": "location", "Jäljellä": "on_hand"}
    for heading, role in roles.items():
        page.get_by_label(heading, exact=True).select_option(role)
    page.locator("#update").click()
    answer_now()
    expect(page.locator("#decision")).to_contain_text("Oulu9")
    expect(page.locator("#rejected")).to_contain_text("Die Menge 'paljon' ist keine Zahl")
    expect(page.locator("#reading")).to_contain_text("wurden addiert")
    for width in 360, 1440:
        page.set_viewport_size({"width": width, "height": 900})
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        if folder := os.environ.get("DISTINV_SCREENSHOTS"):
            page.screenshot(path=f"{folder}/layout-{width}.png", full_page=True)
    assert Axe().run(page).violations_count == 0
    page.get_by_role("button", name="Gültige Zeilen buchen").click()
    expect(page.locator("#booked")).to_be_visible()
    assert [shop.client.level("TEE", location=at).on_hand for at in ("Oulu", "Turku")] == [9, 2]

    upload("TEE;L2;Oulu;1;\nTEE;L4;Oulu;6;\n")
    answer_now()
    expect(page.locator("#decision")).to_contain_text("Oulu7")
    expect(page.get_by_text("gespeicherte Layout")).to_be_visible()
    lot = page.get_by_label("Erä", exact=True)
    expect(lot).to_be_hidden()
    page.locator("#recognized summary").click()
    lot.select_option("ignore")
    page.get_by_role("button", name="Datei buchen").click()
    expect(page.locator("#changed")).to_be_visible()
    assert shop.client.level("TEE", location="Oulu").on_hand == 9


def test_upload_shows_the_tick_of_its_kind_and_a_change_needs_a_new_preview(shop, page):
    def screenshot(name):
        if folder := os.environ.get("DISTINV_SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}.png", full_page=True)

    shop.client.put_item("TEE")
    page.goto("/ui/files?lang=de&location=main")
    happened = page.get_by_label("Diese Bewegungen sind bereits geschehen")
    page.locator("[name=kind][value=set]").check()
    expect(happened).to_be_hidden()
    screenshot("tick")
    page.locator("[name=kind][value=orders]").check()
    expect(happened).to_be_visible()
    happened.uncheck()
    content = b"order,sku,quantity\nA,TEE,2\nB,MUG,1\n"
    file = {"name": "kasse.csv", "mimeType": "text/csv", "buffer": content}
    page.locator("[type=file]").set_input_files(file)
    page.locator("#upload button").click()
    expect(page.locator("#lacks-stock")).to_be_visible()
    happened.check()
    expect(page.locator("#update")).not_to_have_class("plain")
    page.locator("#update").click()
    expect(page.locator("#new-shortfalls")).to_contain_text("TEE")
    screenshot("new-shortfalls")
    page.get_by_role("button", name="Datei buchen").click()
    expect(page.locator("#booked")).to_be_visible()
    assert shop.client.level("TEE").shortfall == 2


def test_book_appears_only_once_the_questions_are_answered(shop, page):
    page.goto("/ui/files?lang=de&location=main")
    page.locator("[name=kind][value=set]").check()
    content = b"sku,on_hand,Zorp\nKAKAO,5,4\nSALZ,3,3\n"
    file = {"name": "lager.csv", "mimeType": "text/csv", "buffer": content}
    page.locator("[type=file]").set_input_files(file)
    page.locator("#upload button").click()
    answers = page.locator("#questions [type=radio]")
    expect(answers.last).not_to_be_checked()
    if folder := os.environ.get("DISTINV_SCREENSHOTS"):
        page.screenshot(path=f"{folder}/doubt.png", full_page=True)
    book = page.get_by_role("button", name="Datei buchen")
    for answer in answers.first, page.get_by_label("Die Zahlen gelten jetzt"):
        expect(book).to_be_hidden()
        answer.check()
        page.locator("#update").click()
    book.click()
    expect(page.locator("#booked")).to_be_visible()
    assert shop.client.level("KAKAO").on_hand == 4


def test_large_file_for_the_web_shop_is_downloaded_and_the_answer_is_not_kept(shop, browser):
    """The preview holds the file in a link, whose length a browser could limit."""
    rows = shopify_row("MUG", 9_000).replace("A mug", "x" * 90_000)
    rows = [rows.replace("High Street", f"branch {number}") for number in range(50)]
    for number in range(50):
        shop.client.put_location(f"branch {number}")
    with browser.new_page(viewport={"width": 390, "height": 844}) as page:
        page.goto(f"{shop.url}/ui/files")
        page.get_by_role("link", name="Send the stock to your web shop").click()
        assert Axe().run(page).violations_count == 0
        export = {
            "name": "a.csv",
            "mimeType": "text/csv",
            "buffer": (SHOPIFY + "".join(rows)).encode(),
        }
        page.locator("[name=file]").set_input_files(export)
        page.locator("[name=has_all_orders][value=yes]").check()
        page.get_by_role("button", name="Show the preview").click()
        with page.expect_download() as download:
            page.get_by_role("link", name="Download the file").click()
        written = rows_of(download.value.path().read_text())
        assert [row["On hand (new)"] for row in written] == ["0"] * 50
        assert download.value.suggested_filename.startswith("stock-for-shopify-20")
        assert page.evaluate("document.documentElement.scrollWidth") <= 390
        assert Axe().run(page).violations_count == 0
        page.go_back()
        expect(page.locator("[name=has_all_orders][value=yes]")).not_to_be_checked()
