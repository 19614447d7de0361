"""Long words and long choices fit a phone's screen."""

import pytest
from support.web.browser_shop import IN_BROWSER, SCREEN, chromium, open_shop

pytestmark = IN_BROWSER

WORD = "Donaudampfschifffahrtsgesellschaftskapitaensmuetzenhalterung"
SKU = WORD.upper()
LONG_UNIT = "Verpackungseinheiten"
_TOO_WIDE = """selector => [...document.querySelectorAll(selector)]
    .filter((part) => part.scrollWidth > part.clientWidth)
    .map((part) => `${part.localName}#${part.id}`)"""
_CUT_CHOICES = """[...document.querySelectorAll("[name=by], [name=dated_by]")].filter((select) => {
    const shown = select.offsetWidth;
    select.style.flex = "none";
    select.style.maxWidth = "none";
    return select.offsetWidth > shown;
}).map((select) => select.name)"""
_CROWDED_TABS = """[...document.querySelectorAll("nav > *, .tabs > *")].filter((tab) => {
    const label = document.createRange();
    label.selectNodeContents(tab);
    const box = tab.getBoundingClientRect();
    const isCut = box.right > tab.parentElement.getBoundingClientRect().right + 1;
    return isCut || box.width - label.getBoundingClientRect().width < 6;
}).map((tab) => tab.textContent)"""
_NAVIGATION_TEXT_PX = "parseFloat(getComputedStyle(document.querySelector('nav a')).fontSize)"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.client.put_location(WORD)
        yield opened


@pytest.fixture
def phone(shop):
    phone = shop.phone("/")
    phone.page.set_viewport_size(SCREEN)
    return phone


@pytest.mark.parametrize(("unit", "fixed"), [("kg", "html, section"), (LONG_UNIT, "html")])
def test_long_word_does_not_widen_any_view(shop, phone, unit, fixed):
    """Only a long unit may make a table scroll within its section."""
    shop.client.put_item(SKU, name=WORD, unit=unit, attributes={WORD: WORD}, barcodes=[WORD])
    shop.client.put_item("KIT", name=WORD, components={SKU: 2})
    shop.client.set_reorder_point(SKU, 2000)
    about = {"location": WORD, "reference": WORD, "note": WORD}
    delivery = shop.client.receive({SKU: 1200}, **about)
    sale = shop.client.ship({SKU: 1}, **about)
    order = shop.client.reserve({SKU: 1}, **about)
    count = shop.client.open_count(**about)
    shop.client.record_count(count.id, {SKU: 1100})
    shop.client.expect({SKU: 1200}, location=WORD, reference=SKU, supplier=WORD)
    shop.client.receive({SKU: 100}, against=SKU)
    shop.stock_up({"MUG": 1})
    stocktake = f"/ui/stocktake?id={count.id}"
    views = [
        *("/?servers=1", "/?show=low", f"/?q={WORD}x", "/ui/reorder?", "/ui/locations?"),
        *(f"/ui/article?sku={SKU}", "/ui/article?sku=KIT", f"/ui/barcode?code={WORD}x"),
        *(f"/ui/orders?reference={WORD}", f"/ui/order?id={order.id}", "/ui/history?"),
        *(f"/ui/booking?seq={delivery.seq}", f"/ui/booking?seq={sale.seq}", f"/?booked={sale.seq}"),
        *("/ui/stocktakes?", stocktake, f"{stocktake}&show=review"),
        *("/ui/files?", "/ui/report?", "/ui/scan?kind=move"),
        *("/ui/incoming?", f"/ui/incoming/record?reference={SKU}"),
        f"/ui/incoming/order?reference={SKU}",
    ]
    too_wide = {}
    for view in views:
        phone.open(f"{view}&location={WORD}&lang=de")
        too_wide[view] = phone.page.evaluate(_TOO_WIDE, fixed)
    phone.scan(SKU, f"{WORD}x")
    phone.settle()
    too_wide["scanned"] = phone.page.evaluate(_TOO_WIDE, fixed)
    assert {view: parts for view, parts in too_wide.items() if parts} == {}


@pytest.mark.parametrize("language", ["en", "de"])
def test_choices_of_the_report_are_not_cut_off(phone, language):
    phone.open(f"/ui/report?lang={language}")
    assert phone.page.evaluate(_CUT_CHOICES) == []


@pytest.fixture(params=[16, 32], ids=["normal text", "large text"])
def text_size(phone, request):
    """Set the size of text in pixels, as the browser's settings do."""
    settings = phone.page.context.new_cdp_session(phone.page)
    settings.send("Page.setFontSizes", {"fontSizes": {"standard": request.param}})
    yield request.param
    settings.send("Page.setFontSizes", {"fontSizes": {"standard": 16}})


@pytest.mark.parametrize("language", ["en", "de"])
def test_navigation_and_tabs_have_room_for_their_labels(shop, phone, language, text_size):
    count = shop.client.open_count()
    views = "orders?", "incoming?", "scan?", "history?", f"stocktake?id={count.id}"
    for view in "/?", *[f"/ui/{view}" for view in views]:
        phone.open(f"{view}&lang={language}")
        assert phone.page.evaluate(_CROWDED_TABS) == [], view
    assert phone.page.evaluate(_NAVIGATION_TEXT_PX) > text_size * 0.6
