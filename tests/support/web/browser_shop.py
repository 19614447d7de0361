"""A shop for browser tests, in which outages and the passing of time cost almost nothing.

The cluster and the page run in this process. To skip time, they are told that their machine was
suspended, and the clocks of each phone are moved by the same amount.
"""

import os
import shutil
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from anyio.from_thread import start_blocking_portal
from playwright.sync_api import expect, sync_playwright
from starlette.responses import Response

from distinv import LiveStock, new_key
from distinv._util import clock
from distinv.config import SECOND
from distinv.credentials import make_claims, write_credential
from distinv.runtime import driver
from distinv.sync.client import borrow
from distinv.testing import MemoryCluster
from distinv.web import make_app
from distinv.wire.keyring import make_credential
from distinv.woocommerce.link import Link
from support.web.served import served

FULL_BROWSER = shutil.which("chromium") or shutil.which("google-chrome")
# The headless shell has no window to draw, which makes it much faster.
CHROMIUM = shutil.which("chromium-headless-shell") or FULL_BROWSER
IN_BROWSER = [
    pytest.mark.slow,
    pytest.mark.extended,
    pytest.mark.skipif(CHROMIUM is None, reason="Chromium is not installed"),
]
KEY = new_key()
SCREEN = {"width": 390, "height": 844}
_CHEAP_RENDERING = ["--disable-gpu", "--disable-software-rasterizer"]

_PHONE_SCRIPT = """
    const calendar = Date.now;
    const stopwatch = performance.now.bind(performance);
    let stopwatchShift = 0;
    Date.now = () => calendar() + Number(localStorage.calendarShift || 0);
    performance.now = () => stopwatch() + stopwatchShift;
    window.moveClocks = ([calendarMs, stopwatchMs]) => {
      localStorage.calendarShift = Number(localStorage.calendarShift || 0) + calendarMs;
      stopwatchShift += stopwatchMs;
    };
    for (const name of JSON.parse(localStorage.failingMethods || "[]")) {
      Storage.prototype[name] = () => { throw new DOMException("no storage"); };
    }
    window.forgetShop = () => {
      window.fetch = () => new Promise(() => {});
      Storage.prototype.setItem = () => {};
      sessionStorage.clear();
      localStorage.clear();
    };
    // Pauses end early while the test waits, and so cause no needless retries during an outage.
    const pauses = new Set();
    const startTimer = setTimeout;
    let nextPoll;
    window.setTimeout = (call, ms) => {
      if (ms === 1000) pauses.add(call);
      if (ms === 400) nextPoll = call;
      return startTimer(call, ms === 400 ? 2000 : ms);  // Live updates are rarer, to save time.
    };
    // A poll has been handled once the next one is due.
    window.pollNow = async () => {
      const poll = nextPoll;
      poll();
      while (nextPoll === poll) await new Promise((resolve) => startTimer(resolve, 5));
    };
    window.retryNow = () => {
      for (const call of pauses) call();
      pauses.clear();
      dispatchEvent(new Event("online"));
    };
"""
_SETTLE = """async () => {
    for (let attempt = 0; attempt < 1500; attempt++) {
      const busy = "[aria-busy=true], #waiting:not([hidden]), #bookings .warn";
      if (!document.querySelector(busy)) return;
      retryNow();
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    throw new Error(`the queue is stuck: ${document.body.innerText}`);
}"""
# Playwright's locators compile a large script for each document, so the common actions avoid them.
_PRESS = """name => {
    const buttons = [...document.querySelectorAll("button")];
    buttons.find((button) => (button.ariaLabel || button.textContent) === name).click();
}"""
_ENTER = """([name, value]) => {
    const field = document.querySelector(`[name=${name}]`);
    field.value = value;
    for (const type of ["input", "change"]) field.dispatchEvent(new Event(type, { bubbles: true }));
}"""
_READ = """selector => [...document.querySelectorAll(selector)].map((found) => found.innerText)"""


class Phone:
    """A browser with its own storage, clocks and connection."""

    def __init__(self, page, url):
        self.page = page
        self._url = url
        self.is_connected = True
        """If false, the script's requests fail. Views still load, as on a weak connection."""
        self.responses_to_lose = 0
        """Number of accepted commands whose responses will not arrive."""

    def open(self, path):
        self.page.goto(self._url + path)

    def press(self, name):
        self.page.evaluate(_PRESS, name)

    def enter(self, name, value):
        self.page.evaluate(_ENTER, [name, value])

    def read(self, selector):
        return self.page.evaluate(_READ, selector)

    def scan(self, *codes):
        self.enter("code", "".join(f"{code}\t" for code in codes))

    def count_total(self, sku, total):
        self.enter("total", total)
        self.scan(sku)

    def move_clocks(self, *, calendar_s, stopwatch_s=0):
        self.page.evaluate("shifts => moveClocks(shifts)", [calendar_s * 1000, stopwatch_s * 1000])

    def settle(self):
        """Wait until every entry is booked or refused."""
        self.page.evaluate(_SETTLE)

    def poll(self, times=1):
        """Let live updates pass without their pauses. This fails if the view is reloaded."""
        self.page.wait_for_load_state()
        if self.page.evaluate("document.body.dataset.url && !byId('credential-file')"):
            for _ in range(times):
                self.page.evaluate("pollNow()")

    def reconnect(self):
        self.is_connected = True
        self.settle()

    def refusals(self):
        return self.read("#problem, #bookings .bad, #refused .bad")

    def sign_in(self, name, **options):
        """Change the browser's credential, as signing in from another tab does."""
        claims = make_claims(name, ["read", "sell", "receive", "count"], **options)
        credential = make_credential(KEY, claims)
        self.page.request.post(
            f"{self._url}/ui/sign-in", form={"credential": write_credential(credential)}
        )

    def is_at(self, path):
        return urlsplit(self.page.url).path == path


class Clerk(Phone):
    """A person at one branch. `DISTINV_SCREENSHOTS` names a folder for pictures of their views."""

    def __init__(self, page, url, branch):
        super().__init__(page, url)
        self._branch = branch

    def click(self, text):
        self.page.locator("a, button").get_by_text(text, exact=True).first.click()
        self.page.wait_for_load_state()

    def look(self, name):
        """Check that the view fits the phone and names the branch."""
        if folder := os.environ.get("DISTINV_SCREENSHOTS"):
            self.page.screenshot(path=Path(folder, f"{self._branch}-{name}.png"))
        assert self.page.evaluate("document.documentElement.scrollWidth") <= SCREEN["width"]
        assert self.read("#chosen-location") == [self._branch]

    def book(self, button, notice="Booked"):
        self.click(button)
        expect(self.page.locator("#booked")).to_contain_text(notice)


class BrowserShop:
    """A cluster whose page is served over HTTP to phones in Chromium."""

    def __init__(self, browser, portal):
        self.phones = {}
        self.skipped_us = 0
        self._browser = browser
        self._portal = portal
        self._is_skipping = False

    @asynccontextmanager
    async def running(self):
        async with AsyncExitStack() as stack:
            enter = stack.enter_async_context
            self.cluster = await enter(MemoryCluster(1, key=KEY))
            self._client = await enter(self.cluster.client(timeout=60))
            self.client = borrow(self._client, self._portal)
            web_client = await enter(self.cluster.client("web", timeout=0.5))
            stock = await enter(LiveStock(web_client))
            self._stock = stock
            self._app = make_app(
                web_client,
                needs_credential=False,
                open_client=lambda key: self.cluster.client(None, key=key),
                stock=stock,
            )
            self.url = f"http://127.0.0.1:{await enter(served(self, lifetime_s=600))}"
            yield

    async def __call__(self, scope, receive, send):
        """Serve the page behind a proxy that fails as each phone's connection demands."""
        headers = dict(scope.get("headers", ()))
        phone = self.phones.get(headers.get(b"user-agent", b"").decode())
        if phone is None or headers.get(b"sec-fetch-dest") != b"empty":
            return await self._app(scope, receive, send)
        bad_gateway = Response(status_code=502)
        if self._is_skipping or not phone.is_connected:
            return await bad_gateway(scope, receive, send)
        messages = []

        async def collect(message):
            messages.append(message)

        await self._app(scope, receive, collect)
        if messages[0]["status"] == 303 and phone.responses_to_lose:
            phone.responses_to_lose -= 1
            return await bad_gateway(scope, receive, send)
        if self._is_skipping:
            return await bad_gateway(scope, receive, send)
        for message in messages:
            await send(message)
        return None

    def stock_up(self, quantities, **options):
        """Create items with stock, and wait until the page knows them."""
        for sku in quantities:
            self.client.put_item(sku)
        self.catch_up(self.client.receive(quantities, **options).seq)

    def catch_up(self, seq):
        """Wait until the page knows a command."""
        # The page's own timeout is short, so that an outage ends its requests quickly.
        self._portal.call(partial(self._stock.wait, seq, timeout=60))

    def link_to(self, web_shop):
        """Give the page a link to a web shop, and return a function that runs one round."""
        link = self._app.state.web_shop_link = Link(web_shop, self._client, self._stock)
        return partial(self._portal.call, link.once)

    def phone(self, path):
        name = f"phone {len(self.phones)}"
        phone = Phone(self._browser.tab(name), self.url)
        self.phones[name] = phone
        phone.open(path)
        return phone

    def skip(self, seconds, *, asleep=()):
        """Let time pass everywhere. The stopwatch of a phone that is `asleep` stands still."""
        self._is_skipping = True  # No response may arrive while only some clocks have moved.
        for phone in self.phones.values():
            phone.move_clocks(calendar_s=seconds, stopwatch_s=0 if phone in asleep else seconds)
        self._portal.call(setattr, self, "skipped_us", self.skipped_us + seconds * SECOND)
        self._is_skipping = False


class Browser:
    """Keeps each phone's tab for the next test, because opening one costs more than a test."""

    def __init__(self, launched):
        self._launched = launched
        self._tabs = {}
        self.errors = []

    def tab(self, name):
        if name not in self._tabs:
            context = self._launched.new_context(
                user_agent=name, timezone_id="UTC", viewport={"width": 360, "height": 740}
            )
            context.add_init_script(_PHONE_SCRIPT)
            page = context.new_page()
            page.on("pageerror", lambda error: self.errors.append(error))
            page.on("dialog", lambda dialog: dialog.accept())
            self._tabs[name] = page
        return self._tabs[name]

    def reset(self):
        """Make each tab forget its shop, in case a later shop gets the same port."""
        for page in self._tabs.values():
            page.evaluate("forgetShop()")
            page.context.clear_cookies()


def launch(playwright, program=CHROMIUM, **options):
    return playwright.chromium.launch(executable_path=program, args=_CHEAP_RENDERING, **options)


@contextmanager
def chromium():
    with sync_playwright() as playwright:
        yield Browser(launch(playwright))


@contextmanager
def open_shop(browser):
    with ExitStack() as stack:
        portal = stack.enter_context(start_blocking_portal())
        shop = BrowserShop(browser, portal)
        stack.enter_context(portal.wrap_async_context_manager(shop.running()))
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        calendar_us = driver.calendar_us
        slept_us = clock.slept_us
        patch.setattr(driver, "calendar_us", lambda: calendar_us() + shop.skipped_us)
        patch.setattr(driver, "_CLOCK_US", 0)  # The server notices a skip at once.
        for module in driver, clock:
            patch.setattr(module, "slept_us", lambda: slept_us() + shop.skipped_us)
        stack.callback(browser.reset)
        browser.errors.clear()
        yield shop
        assert browser.errors == []
