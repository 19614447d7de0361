"""The camera, with Chromium's fake one. `DISTINV_SCREENSHOTS` names a folder for pictures.

The tests stop after certain frames, and not after a time, so a slow machine changes no result.
"""

import os

import pytest
from playwright.sync_api import expect, sync_playwright
from support.web.browser_shop import CHROMIUM, IN_BROWSER, SCREEN, Browser, open_shop
from support.web.camera_frames import HEIGHT, WIDTH, blurred, frame, write_video

from distinv.web.page.frame.camera import codes_in

pytestmark = IN_BROWSER

EAN = "4006381333931"
WAIT_MS = 120_000

# Passes on the server's results until the code has come back and stayed a little.
_WATCH_TWO_SHOWINGS = """() => {
    const askServer = decode;
    let seen = "";
    window.decode = async (video) => {
      const result = await askServer(video);
      if (!result.codes) return result;
      const isBack = /CC.*-{6}.*CC/.test(seen);
      window.isOver = isBack && (!result.codes.length || seen.endsWith("CCCCC"));
      seen += result.codes.length ? "C" : "-";
      return isOver ? new Promise(() => {}) : result;
    };
}"""
# Replaces the server. `show` returns when the camera has handled each result.
_SCRIPT_RESULTS = """() => {
    let request = Promise.withResolvers();
    window.decode = () => new Promise((answer) => request.resolve(answer));
    window.show = async (results) => {
      for (const result of results) {
        const answer = await request.promise;
        request = Promise.withResolvers();
        answer(result);
        await pause(0);
      }
    };
}"""
SEEN = {"codes": [EAN]}
NOTHING = {"codes": []}
LOST = {}


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    video = tmp_path_factory.mktemp("camera") / "mug.y4m"
    code = frame((EAN, "EAN13", HEIGHT // 2))
    blur = blurred(code)
    assert codes_in(blur, WIDTH, HEIGHT) == []
    write_video(video, [(code, 1.4), (blur, 0.4), (code, 1.2), (frame(), 5), (code, 5)])
    arguments = [
        "--disable-gpu",
        "--use-fake-device-for-media-stream",
        "--use-fake-ui-for-media-stream",
        f"--use-file-for-fake-video-capture={video}",
    ]
    with sync_playwright() as playwright:
        yield Browser(playwright.chromium.launch(executable_path=CHROMIUM, args=arguments))
    video.unlink()


@pytest.fixture
def shop(browser):
    with open_shop(browser) as opened:
        opened.stock_up({"MUG": 10})
        opened.catch_up(opened.client.put_item("MUG", barcodes=[EAN]).version)
        yield opened
        for phone in opened.phones.values():
            phone.page.evaluate("camera?.close()")


def open_camera(shop, path, script="", button=0):
    phone = shop.phone(path)
    phone.page.set_viewport_size(SCREEN)
    phone.page.set_default_timeout(WAIT_MS)
    phone.page.evaluate(script)
    phone.page.locator("[data-camera]").nth(button).click()
    return phone


def show(phone, *results):
    phone.page.evaluate("results => show(results)", list(results))


def wait_until(phone, condition):
    phone.page.wait_for_function(f"() => {condition}")


def message(phone):
    return phone.page.locator("#camera p:visible")


def look(phone, name):
    if folder := os.environ.get("DISTINV_SCREENSHOTS"):
        phone.page.screenshot(path=f"{folder}/camera-{name}.png")
    assert phone.page.evaluate("document.documentElement.scrollWidth") <= SCREEN["width"]


def is_filming(phone):
    return phone.page.evaluate("camera.stream.active")


def counted(shop, phone, count):
    phone.settle()
    return [line.counted for line in shop.client.get_count(count.id).lines]


def test_camera_books_a_delivery_of_two_for_a_code_that_is_shown_twice(shop):
    phone = open_camera(shop, "/ui/scan?kind=delivery", _WATCH_TWO_SHOWINGS)
    wait_until(phone, "window.isOver")
    phone.settle()
    look(phone, "delivery")
    phone.press("Book the delivery")
    phone.settle()
    assert shop.client.level("MUG").on_hand == 12


def test_camera_counts_two_for_a_code_that_is_shown_twice(shop):
    count = shop.client.open_count()
    phone = open_camera(shop, f"/ui/stocktake?id={count.id}", _WATCH_TWO_SHOWINGS)
    wait_until(phone, "window.isOver")
    assert counted(shop, phone, count) == [2]
    look(phone, "stocktake")


def test_camera_waits_for_a_total_that_is_being_typed(shop):
    count = shop.client.open_count()
    phone = open_camera(shop, f"/ui/stocktake?id={count.id}", _SCRIPT_RESULTS)
    phone.page.get_by_label("Total (optional)").fill("4")
    show(phone, SEEN, SEEN)
    expect(message(phone)).to_contain_text("Paused while you type")
    phone.page.get_by_label("Total (optional)").fill("46")
    phone.page.locator("#camera video").click()
    show(phone, SEEN, SEEN)
    assert counted(shop, phone, count) == [46]


def test_camera_beeps_if_typing_keeps_a_code_or_a_total_from_counting(shop):
    count = shop.client.open_count()
    phone = open_camera(shop, f"/ui/stocktake?id={count.id}", _SCRIPT_RESULTS)
    phone.page.evaluate("() => { window.beeps = 0; window.beep = () => beeps++; }")
    show(phone, SEEN, SEEN)
    expect(message(phone)).to_contain_text("take this code away")
    phone.page.get_by_label("Total (optional)").fill("46")
    show(phone, SEEN)
    phone.page.locator("#camera video").click()
    show(phone, SEEN, SEEN)
    assert phone.page.evaluate("beeps") == 1
    phone.page.get_by_label("Total (optional)").focus()
    show(phone, *[{"codes": ["TEA"]}] * 5)
    assert phone.page.evaluate("beeps") == 2
    assert counted(shop, phone, count) == [1]


def test_camera_flashes_for_a_code_and_beeps_if_it_is_unknown(shop):
    phone = open_camera(shop, "/ui/scan?kind=delivery", _SCRIPT_RESULTS)
    phone.page.evaluate("""() => {
        window.signals = [];
        window.beep = () => signals.push("beep");
        byId("camera").animate = () => signals.push("flash");
    }""")
    show(phone, SEEN, SEEN, {"codes": ["TEA", EAN]}, {"codes": ["TEA", EAN]})
    phone.settle()
    assert phone.page.evaluate("signals") == ["flash", "flash", "beep"]


def test_camera_counts_no_code_again_after_lost_frames_a_live_update_or_a_booking(shop):
    phone = open_camera(shop, "/ui/scan?kind=delivery", _SCRIPT_RESULTS)
    show(phone, SEEN, SEEN, NOTHING, *[LOST] * 6, NOTHING, SEEN, SEEN)
    phone.settle()
    phone.press("Book the delivery")
    phone.settle()
    phone.poll()
    show(phone, SEEN, SEEN)
    phone.settle()
    assert phone.read("#draft-lines li") == []
    assert shop.client.level("MUG").on_hand == 11


@pytest.mark.parametrize(
    ("path", "result"),
    [
        ("/?q=former", "[data-view=article]"),
        ("/ui/reorder", f"[name=q][value='{EAN}']"),
        ("/ui/history", f"[name=sku][value='{EAN}']"),
        ("/ui/orders", f"[name=sku][value='{EAN}']"),
        ("/ui/barcode?code=1", f"[name=q][value='{EAN}']"),
        ("/ui/incoming/order", "#draft-lines [data-key=MUG]"),
    ],
)
def test_camera_sends_a_form_with_one_code_and_stays_closed(shop, path, result):
    phone = open_camera(shop, path, _SCRIPT_RESULTS)
    show(phone, SEEN)
    look(phone, path.strip("/?").replace("/", "-"))
    with phone.page.expect_navigation():
        phone.page.evaluate("result => void show([result])", SEEN)
    assert phone.page.locator(result).count()
    expect(phone.page.locator("#camera")).to_be_hidden()


@pytest.mark.parametrize(
    ("button", "name", "value"),
    [(0, "sku", EAN), (1, "barcodes", f"1\n{EAN}\n"), (2, "part.0", EAN)],
)
def test_camera_fills_a_field_of_an_item_without_saving_it(shop, button, name, value):
    script = f"byId('parts').open = true; byId('barcodes').value = '1'; ({_SCRIPT_RESULTS})()"
    phone = open_camera(shop, "/ui/new-item", script, button)
    show(phone, SEEN, SEEN)
    look(phone, "item")
    expect(phone.page.locator(f"[name='{name}']")).to_have_value(value)
    assert phone.page.evaluate("formSentAt < 0")
    assert not is_filming(phone)


def test_camera_button_is_passed_by_the_tab_of_a_hand_scanner(shop):
    page = shop.phone("/ui/incoming/order").page
    page.get_by_label("Name, SKU or barcode").press("Tab")
    expect(page.get_by_label("Quantity")).to_be_focused()


def test_camera_stops_when_the_tab_is_hidden(shop):
    phone = open_camera(shop, "/ui/scan", _SCRIPT_RESULTS)
    show(phone, NOTHING)
    assert is_filming(phone)
    phone.page.evaluate("""() => {
        Object.defineProperty(document, "hidden", { value: true });
        document.dispatchEvent(new Event("visibilitychange"));
    }""")
    assert not is_filming(phone)


def test_camera_says_that_the_server_is_unreachable_and_typing_still_works(shop):
    phone = shop.phone("/ui/scan?kind=delivery")
    phone.is_connected = False
    phone.press("Scan with the camera")
    expect(message(phone)).to_contain_text("until the server answers", timeout=WAIT_MS)
    look(phone, "unreachable")
    phone.press("Close the camera")
    phone.scan("MUG")
    phone.reconnect()
    assert len(phone.read("#draft-lines li")) == 1


def _failing_with(name):
    error = f"new DOMException('', '{name}')"
    return f"() => {{ navigator.mediaDevices.getUserMedia = () => Promise.reject({error}); }}"


@pytest.mark.parametrize(
    ("script", "text"),
    [
        (_failing_with("NotAllowedError"), "The camera is blocked."),
        (_failing_with("NotFoundError"), "No camera is available."),
        ("void Object.defineProperty(window, 'isSecureContext', { value: false })", "https://"),
        ("() => { fetch = async () => new Response('', { status: 403 }); }", "sign in again"),
    ],
)
def test_camera_says_why_it_is_off(shop, script, text):
    phone = open_camera(shop, "/ui/scan", script)
    expect(message(phone)).to_contain_text(text, timeout=WAIT_MS)
    look(phone, "off")
    assert not phone.page.evaluate("camera.stream?.active")
