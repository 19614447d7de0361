"""Live updates leave each view with its questions and its input, and keep its figures current."""

from datetime import UTC, datetime, timedelta

import httpx
import pytest
from support.web.browser_shop import IN_BROWSER, chromium, open_shop
from support.web.web_shops import SHOPIFY, shopify_row
from support.woocommerce import KEY, SECRET, URL, FakeShop

from distinv.web.page.frame import rendering
from distinv.woocommerce.api import Shop

pytestmark = IN_BROWSER

# Each field gets a value without an event, so that the tab stores nothing for a later scene.
_FILL_IN = """() => {
    const samples = { date: "2020-07-01", "datetime-local": "2020-07-01T08:00" };
    for (const details of document.querySelectorAll("main details")) details.open = true;
    for (const field of document.querySelectorAll("main :is(input, select, textarea)")) {
      if (field.options) field.selectedIndex = field.length - 1;
      else if (["checkbox", "radio"].includes(field.type)) field.checked = !field.checked;
      else if (!["hidden", "file"].includes(field.type)) field.value = samples[field.type] ?? "7";
    }
}"""
_WORK = """() => {
    const all = (selector) => [...document.querySelectorAll(selector)];
    const forms = all("main form:has(input:not([type=hidden]), select, textarea)");
    return {
      view: document.body.dataset.view,
      loadedAt: performance.timeOrigin,
      questions: all("h1, legend, .confirm, #offer, [role=alert]").map((part) => part.innerText),
      fields: forms.map((form) => [...new FormData(form)].join(" ")),
      open: all("main form details").map((details) => details.open),
    };
}"""
_OUTDATED_FIGURES = """async () => {
    const { url } = document.body.dataset;
    if (!url) return [];
    const { page } = await load(url, { headers: { "If-None-Match": "" } }, 30000);
    const figures = (part) => [...part.querySelectorAll(".number, .large, dd, .badge")]
      .map((figure) => figure.textContent).join();
    return [...document.querySelectorAll("[data-live]:not(#cluster)")]
      .filter((part) => figures(part) !== figures(page.getElementById(part.id)))
      .map((part) => part.id);
}"""


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser, no_saved_layouts):
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 500, "CUP": 5})
        yield opened


class Tour:
    """A person who pauses in each view, with every field filled in, while mugs are sold."""

    def __init__(self, shop, templates):
        self.shop = shop
        self.client = shop.client
        self.phone = shop.phone("/ui/report")
        self.page = self.phone.page
        self.checked = set()
        """The templates of the views in which the person has paused."""
        self._templates = templates

    def open(self, path):
        self.shop.catch_up(self.client.ship({"MUG": 1}).seq)
        self._templates.clear()
        self.phone.open(path)

    def press(self, name):
        self._templates.clear()
        with self.page.expect_navigation():
            self.phone.press(name)

    def tick(self, selector):
        self.page.evaluate("selector => document.querySelector(selector).click()", selector)

    def choose_file(self, text):
        file = {"name": "a.csv", "mimeType": "text/csv", "buffer": text.encode()}
        self.page.set_input_files("[type=file]", file)

    def pause(self, question=""):
        self.checked |= self._templates
        self.page.evaluate(_FILL_IN)
        before = self.page.evaluate(_WORK)
        assert question in " ".join(before["questions"])
        for _ in range(3):
            self.shop.catch_up(self.client.ship({"MUG": 1}).seq)
            self.phone.poll()
        self.phone.poll()  # The previous poll may have begun before the last sale.
        assert self.page.evaluate(_WORK) == before
        assert self.page.evaluate(_OUTDATED_FIGURES) == [], before["view"]
        self.page.evaluate("for (const form of document.forms) form.reset()")


@pytest.fixture
def tour(shop, monkeypatch):
    templates = set()
    get_template = rendering._TEMPLATES.get_template

    def record(name, *arguments, **options):
        templates.add(name)
        return get_template(name, *arguments, **options)

    monkeypatch.setattr(rendering._TEMPLATES, "get_template", record)
    return Tour(shop, templates)


def plain_views(tour):
    client = tour.client
    sale = client.ship({"MUG": 2})
    order = client.reserve({"MUG": 1})
    client.expect({"MUG": 9}, reference="PO-1")
    paths = [
        *("/", "/ui/article?sku=MUG", "/ui/edit-item?sku=MUG", "/ui/locations", "/ui/history"),
        *("/ui/report", "/ui/shortfalls", "/ui/scan", "/ui/barcode?code=1", "/ui/orders"),
        *(f"/ui/order?id={order.id}&ship=1", f"/ui/booking?seq={sale.seq}", "/ui/stocktakes"),
        *("/ui/incoming", "/ui/incoming/record?reference=PO-1&close=1", "/ui/incoming/order"),
        *("/ui/reorder", "/ui/reorder-rules?sku=MUG", "/ui/files", "/ui/web-shop"),
        *("/ui/labels", "/ui/sign-in", "/ui/nothing"),
    ]
    for path in paths:
        tour.open(path)
        tour.pause()


def offers(tour):
    tour.open("/ui/article?sku=CUP")
    tour.page.fill("#adjust [name=quantity]", "9")
    tour.press("Correct")
    tour.pause("book anyway")
    tour.shop.stock_up({"JUG": 1})
    delivery = tour.client.receive({"JUG": 5})
    tour.client.ship({"JUG": 4})
    tour.open(f"/ui/booking?seq={delivery.seq}")
    tour.press("Undo the whole booking")
    tour.pause("undo anyway")


def upload(tour, kind, text):
    tour.open(f"/ui/files?kind={kind}")
    tour.choose_file(text)
    tour.press("Show the preview")


def uploads(tour):
    tour.client.put_item("VASE")
    upload(tour, "receive", "sku,quantity\nVASE,5\n")
    tour.pause()
    tour.press("Book the file")
    tour.pause()
    tour.press("Undo")
    tour.pause()
    tour.page.context.clear_cookies()  # Another browser sees it as an earlier import.
    tour.open("/ui/files")
    tour.open(tour.page.get_attribute("#imports a", "href"))
    tour.pause()
    tour.client.receive({"MUG": 3}, against="PO-1")
    upload(tour, "receive", "sku,quantity,reference\nMUG,3,PO-1\n")
    tour.pause()


def web_shop(tour):
    tour.client.put_location("High Street")
    tour.client.ship({"CUP": 30}, happened=True)
    tour.open("/ui/web-shop")
    tour.choose_file(SHOPIFY + shopify_row("CUP", 7))
    tour.tick("[name=has_all_orders][value=yes]")
    tour.press("Show the preview")
    tour.pause("Do the sales at another location")
    tour.tick("[name=has_misplaced_sales][value=no]")
    tour.press("Show the preview")
    tour.pause()


def woocommerce(tour):
    web = FakeShop()
    vase = web.add_product("VASE", 9)
    order = web.place({vase: 1}, "completed")
    web.orders[order].completed = datetime(2020, 1, 1, tzinfo=UTC)
    web.refund(order, {vase: 1})
    run_round = tour.shop.link_to(Shop(URL, transport=httpx.ASGITransport(web)))
    tour.open("/ui/woocommerce")
    tour.pause()
    tour.phone.enter("arrived_at", "2020-07-01T08:00")
    tour.press("Show the preview")
    tour.pause()
    tour.press("Start the link")
    run_round()
    tour.open("/ui/woocommerce")
    tour.pause(f"Order woocommerce/{order} is not booked yet")


def late_counts(tour):
    question = "Did the count include these goods?"
    tour.client.put_item("PAN")
    upload(tour, "receive", "sku,quantity\nPAN,5\n")
    tour.press("Book the file")
    counted_at = datetime.now(UTC) - timedelta(hours=3)
    tour.open("/ui/article?sku=PAN")
    tour.page.fill("#count [name=quantity]", "5")
    tour.tick("#count summary")
    tour.page.fill("#count [name=arrived_at]", f"{counted_at:%Y-%m-%dT%H:%M}")
    tour.press("Book the count")
    tour.pause(question)
    count = tour.client.open_count()
    tour.client.record_count(count, {"PAN": 5}, occurred_at=counted_at)
    for query in "", "again=PAN", "show=uncounted", "show=review":
        tour.open(f"/ui/stocktake?id={count.id}&{query}")
        tour.pause()
    tour.press("Book the differences")
    tour.pause(question)


def test_live_updates_keep_the_questions_and_input_of_every_template(tour, monkeypatch, tmp_path):
    monkeypatch.setenv("WOOCOMMERCE_KEY", KEY)
    monkeypatch.setenv("WOOCOMMERCE_SECRET", SECRET)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    for scene in plain_views, offers, uploads, late_counts, web_shop, woocommerce:
        scene(tour)
    unreached = set(rendering._TEMPLATES.list_templates()) - tour.checked
    assert not unreached, "Add a scene that pauses in each of these templates."


def test_offer_to_ship_anyway_stays_while_the_figures_change(shop, tour):
    order = shop.client.backorder({"CUP": 9})
    tour.open(f"/ui/order?id={order.id}&ship=1")
    tour.press("Yes, ship the order")
    tour.pause("book anyway")
    shop.catch_up(shop.client.release(order.id).version)
    tour.phone.poll(2)
    assert "Cancelled" in tour.phone.read("#summary")[0]
    assert "book anyway" in tour.phone.read("#offer")[0]


def test_view_with_another_layout_is_not_reloaded_under_a_person(shop):
    count = shop.client.open_count()
    shop.client.record_count(count, {"MUG": 499})
    phone = shop.phone(f"/ui/stocktake?id={count.id}&show=review")
    phone.enter("reference", "March")
    shop.catch_up(shop.client.apply_count(count).seq)
    phone.poll(3)
    assert "Applied" in phone.read("#summary")[0]
    with phone.page.expect_navigation():
        phone.page.get_by_role("link", name="Show the current page").click()
    assert phone.read("#review") == []
