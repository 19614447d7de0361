"""A reader who opens the README's shop to other devices. test_phones.py runs this program.

`DISTINV_SCREENSHOTS` names a folder for pictures of the phone's views.
"""

import json
import os
import re
import shlex
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path
from urllib.parse import urlencode

from documents import DOCS, ROOT, sections
from playwright.sync_api import Page, expect, sync_playwright
from shop_owner import DEADLINE_S, install, steps
from support.cli.qr_codes import decode
from support.web.browser_shop import SCREEN, launch
from support.web.every_operation import every_request

from distinv import LiveStock
from distinv.client.client import InventoryClient as AsyncClient
from distinv.sync import InventoryClient
from distinv.testing.torture.faults.privileges import run_command
from distinv.web import make_app

ADDRESS = "192.168.1.20"
URL = f"https://{ADDRESS}:8443"
SKU, NAME, LOCATION, QUANTITY = "VASE-4711", "Amphora", "cellar", 86_431


def commands(page: Path, anchor: str) -> list[str]:
    return [line for _, text in steps(sections(page)[anchor]) for line in text.splitlines()]


def run(command: str) -> str:
    return subprocess.check_output(shlex.split(command), text=True, timeout=DEADLINE_S)


@contextmanager
def serving(command: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(shlex.split(command), stdout=subprocess.PIPE, text=True) as server:
        try:
            yield server
        finally:
            server.terminate()


@contextmanager
def shop_with_a_key() -> Iterator[InventoryClient]:
    """Start the README's shop, stock it, and follow the manual to add a key."""
    (first,) = re.findall(r"`(\S*distinv serve .*--web.*?)`", (ROOT / "README.md").read_text())
    with serving(first), InventoryClient("shop", timeout=DEADLINE_S) as shop:
        shop.put_item("MUG")
        shop.put_item(SKU, name=NAME)
        shop.put_location(LOCATION)
        shop.receive({"MUG": 5, SKU: QUANTITY})
    page, anchor = DOCS / "run/security.md", "adding-a-key-to-a-running-shop"
    *preparations, serve = commands(page, anchor)
    for command in preparations:
        run(command)
    with serving(serve) as server:
        printed = server.stdout.readline() + server.stdout.readline()
        assert URL in printed, printed
        assert printed in sections(page)[anchor], printed
        with InventoryClient("shop", key="owner.key", timeout=DEADLINE_S) as shop:
            assert shop.available("MUG") == 5
            yield shop


def look(page: Page, name: str) -> None:
    if folder := os.environ.get("DISTINV_SCREENSHOTS"):
        page.screenshot(path=Path(folder, f"phone-{name}.png"))
    assert page.evaluate("document.documentElement.scrollWidth") <= SCREEN["width"]


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()


def use_a_phone(shop: InventoryClient, page: Page) -> None:
    make_code, revoke = commands(DOCS / "use/page.md", "access-from-other-devices")
    link = decode(run(make_code))
    token = link.partition("#")[2]
    requested = []
    page.on("request", lambda request: requested.append(request.url))

    page.goto(link)
    assert page.evaluate("isSecureContext")
    assert page.url == f"{URL}/ui/sign-in"
    assert page.context.cookies() == []
    look(page, "code")
    page.get_by_role("link", name="Deutsch").click()
    expect(page.locator("#code-read")).to_be_visible()
    page.get_by_role("link", name="English").click()
    page.get_by_label("Stay signed in for 30 days").check()
    press(page, "Sign in")
    expect(page.get_by_text(NAME).first).to_be_visible()
    assert {cookie["secure"] for cookie in page.context.cookies()} == {True}
    look(page, "stock")

    page.goto(f"{URL}/ui/scan?location=main")
    for _ in range(3):
        page.locator("[name=code]").fill("MUG")
        page.keyboard.press("Enter")
    press(page, "Book the delivery")
    expect(page.locator("#booked")).to_contain_text("Booked")
    look(page, "delivery")
    assert shop.available("MUG") == 8

    page.goto(f"{URL}/ui/article?sku=MUG&location=main")
    page.locator("#count [name=quantity]").fill("7")
    press(page, "Book the count")
    expect(page.locator("#booked")).to_be_visible()
    look(page, "count")
    assert shop.available("MUG") == 7
    assert [entry.actor for entry in shop.ledger(newest_first=True).items[:2]] == ["stockroom"] * 2

    run(revoke)
    expect(page.locator("#problem")).to_contain_text("not accepted")
    assert "MUG" not in page.locator("main").inner_text()
    look(page, "revoked")
    page.goto(link)
    press(page, "Sign in")
    expect(page.locator("#problem")).to_contain_text("not accepted")

    # A code with the plain address keeps its credential through the redirect.
    page.goto(link.replace(URL, f"http://{ADDRESS}:8080"))
    expect(page.locator("#code-read")).to_be_visible()
    assert page.url == f"{URL}/ui/sign-in"

    # The tab is at the form's address now, so the next code changes only the fragment.
    page.goto(f"{URL}/ui/sign-in")
    page.goto(decode(run(make_code.replace("stockroom", "stockroom-2"))))
    expect(page.locator("#code-read")).to_be_visible()
    expect(page.locator("#replaced")).to_contain_text("replaces stockroom")
    look(page, "replacing")
    press(page, "Sign in")
    expect(page.get_by_role("button", name="Sign out stockroom-2")).to_be_visible()
    assert not [url for url in requested if token in url.partition("#")[0]]

    # The owner's file still gives the backup that the shop offered without a key.
    press(page, "Sign out stockroom-2")
    page.locator("#credential-file").set_input_files("owner.key")
    expect(page.get_by_role("button", name="Download a backup")).to_be_visible()


def every_route() -> Iterator[tuple[str, str, bytes, str]]:
    """Yield the method, path, body and media type of a plausible request to each route."""
    operations = set()
    for operation, path, body in every_request():
        operations.add((operation.method, operation.path.partition("{")[0]))
        yield operation.method, path, json.dumps(body).encode(), "application/json"
    unopened = AsyncClient("shop")
    fields = {"sku": "MUG", "id": 1, "seq": 4, "action": "receive", "quantity": 1, "key": "k"}
    for route in make_app(unopened, needs_credential=False, stock=LiveStock(unopened)).routes:
        for method in sorted(route.methods):
            if (method, route.path.partition("{")[0]) not in operations:
                path = re.sub(r"{.*?}", "MUG", route.path)
                form = urlencode(fields)
                yield method, f"{path}?{form}", form.encode(), "application/x-www-form-urlencoded"


def ask_without_a_credential(shop: InventoryClient) -> None:
    before = shop.digest()
    secrets = SKU, NAME, LOCATION, f"{QUANTITY:,}", f">{QUANTITY}<", f":{QUANTITY}", os.getcwd()
    answered = set()
    context = ssl.create_default_context(cafile="shop/page-certificate.pem")
    requests = list(every_route())
    for method, path, body, media in requests:
        # Naming loopback as the host must not pass for a request from this machine.
        for host in f"{ADDRESS}:8443", "localhost:8080":
            connection = HTTPSConnection(ADDRESS, 8443, timeout=DEADLINE_S, context=context)
            with closing(connection):
                sent = None if method in ("GET", "HEAD") else body
                connection.request(method, path, sent, {"Host": host, "Content-Type": media})
                response = connection.getresponse()
                text = f"{response.headers}{response.read().decode()}"
            assert not [secret for secret in secrets if secret in text], (method, path, text)
            if response.status not in (401, 403):
                answered.add(path.partition("?")[0])
    static = {f"/ui/{file.name}" for file in (ROOT / "distinv/web/page/static").iterdir()}
    documents = {"/openapi.json", "/openapi-lists.json", "/healthz", "/readyz", "/metrics"}
    assert answered == {*static, *documents, "/ui/sign-in", "/ui/sign-out"}, answered
    assert len(requests) > 100
    assert shop.digest() == before


def main(part: str) -> None:
    for command in (
        "link add lan type veth peer name router",
        f"address add {ADDRESS}/24 broadcast + dev lan",
        "link set router up",
        "link set lan up",
    ):
        run_command("ip", *command.split())
    install()
    with shop_with_a_key() as shop:
        if part == "stranger":
            ask_without_a_credential(shop)
            return
        with sync_playwright() as playwright:
            expect.set_options(timeout=DEADLINE_S * 1000)
            page = launch(playwright).new_page(
                viewport=SCREEN, locale="en", ignore_https_errors=True
            )
            use_a_phone(shop, page)


if __name__ == "__main__":
    main(sys.argv[1])
