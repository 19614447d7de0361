"""`distinv woocommerce`, and `--woocommerce` beside a page, against a fake shop on loopback."""

import json
import os
import pty
import subprocess
import sys
from contextlib import closing, suppress
from datetime import UTC, datetime

import httpx
import pytest
from support.cli.command_line import stocked
from support.cli.shop_command import page_url, serve
from support.polling import eventually_blocking
from support.web.forms import forms_in
from support.woocommerce import KEY, SECRET, FakeShop, serving

from distinv import new_key
from distinv.cli.main import main
from distinv.credentials import make_claims, write_credential
from distinv.testing.ports import free_port
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.slow

SINCE = "--since", "2026-01-31T08:00Z"


@pytest.fixture
def web():
    return FakeShop()


@pytest.fixture
def url(web, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("WOOCOMMERCE_KEY", KEY)
    monkeypatch.setenv("WOOCOMMERCE_SECRET", SECRET)
    # The log's handler would outlive this test's captured output.
    for module in "woocommerce", "serve":
        monkeypatch.setattr(f"distinv.cli.serving.{module}.set_up_log", lambda _: None)
    with serving(web, tmp_path) as (address, authority):
        monkeypatch.setenv("SSL_CERT_FILE", str(authority))
        yield address


@pytest.fixture
def link(shop, url):
    return lambda *options: shop("woocommerce", url, *options)


def test_link_runs_only_with_confirmed_settings(shop, web, link):
    stocked(shop, "woo-mug")
    mug = web.add_product("woo-mug", 4)
    web.place({mug: 1})
    settings = *SINCE, "--source", "confirmed"
    assert "--since" in link("--preview").err
    assert "woo-mug: 3 -> 10" in link("--preview", *settings).out
    assert link("--preview", "--json", *settings).json["orders"] == 1
    assert "not confirmed" in link("--once", *settings).err
    assert link("--confirm", *settings).status == 0
    assert "not confirmed" in link("--once", "--source", "other").err
    assert web.updates == []
    assert "last good round: 20" in link("--once").out
    assert web.figure(mug) == 9
    assert link("--once", *settings).status == 0
    assert link("--end").status == 0
    assert "not confirmed" in link("--once").err


def test_status_shows_the_options_that_answer_and_accept(shop, web, link):
    skus = [f"woo-{number}" for number in range(4)]
    for sku in skus:
        shop("items", "put", sku)
    products = [web.add_product(sku, 3) for sku in skus]
    order = web.place({products[0]: 1}, "completed")
    web.orders[order].completed = datetime(2026, 1, 1, tzinfo=UTC)
    web.refund(order, {products[0]: 1})
    link("--confirm", *SINCE, "--source", "asking")
    link("--once")
    (question,) = link("--status", "--json").json["questions"]
    shown = link("--status").out
    assert f"--answer {question['id']} 1" in shown
    assert "--accept 4: woo-3" in shown
    for number in "0", "2", "x":
        assert link("--answer", question["id"], number).status == 2
    assert link("--accept", "3").status == 2
    assert link("--answer", question["id"], "1").status == 0
    assert link("--accept", "4").status == 0
    assert link("--once", "--json").json["questions"] == []
    assert list(map(web.figure, products)) == [0] * 4


def test_terminal_asks_for_the_start_once(one_server, shop, web, url):
    stocked(shop, "woo-cup")
    cup = web.add_product("woo-cup", 4)

    def typing(*lines):
        ours, theirs = pty.openpty()
        os.write(ours, "\n".join([*lines, "\x04"]).encode())
        command = [sys.executable, "-m", "distinv", "woocommerce", url, "--once"]
        with subprocess.Popen(
            [*command, *one_server.client_arguments], stdin=theirs, stdout=theirs, stderr=theirs
        ) as process:
            os.close(theirs)
            shown = b""
            with suppress(OSError):
                while part := os.read(ours, 4096):
                    shown += part
        os.close(ours)
        return process.returncode, shown.decode()

    status, shown = typing(SINCE[1], "")
    assert (status, web.figure(cup)) == (2, 4)
    assert "woo-cup: 4 -> 10" in shown
    assert (typing(SINCE[1], "y")[0], web.figure(cup)) == (0, 10)
    assert typing()[0] == 0


def test_wrong_secret_is_one_line(link, monkeypatch):
    monkeypatch.setenv("WOOCOMMERCE_SECRET", "cs_wrong")
    ran = link("--preview", *SINCE)
    assert (ran.status, ran.err.count("\n")) == (3, 1)
    assert "cs_wrong" not in ran.err


@pytest.mark.parametrize("command", ["woocommerce", "web", "serve"])
def test_missing_secret_or_extra_is_reported_at_once(distinv, url, tmp_path, monkeypatch, command):
    data = tmp_path / "shop"
    options = {
        "woocommerce": [url],
        "web": ["--bind=127.0.0.1:0", "--woocommerce", url],
        "serve": [f"--data={data}", "--web=0", "--woocommerce", url],
    }
    arguments = command, "--cluster=shop", f"--servers=127.0.0.1:{free_port()}", *options[command]
    monkeypatch.delenv("WOOCOMMERCE_SECRET")
    assert "WOOCOMMERCE_SECRET" in distinv(*arguments).err
    monkeypatch.setitem(sys.modules, "httpx", None)
    assert "distinv[woocommerce]" in distinv(*arguments).err
    assert not data.exists()


def test_link_of_a_server_needs_the_page(distinv, url, tmp_path):
    ran = distinv("serve", "--cluster=shop", f"--data={tmp_path / 'shop'}", "--woocommerce", url)
    assert "--web" in ran.err


def browser(page, key):
    client = httpx.Client(base_url=page, timeout=60, follow_redirects=True, trust_env=False)
    credential = write_credential(make_credential(key, make_claims("eva", "office")))
    client.post("/ui/sign-in", data={"credential": credential})
    return client


def submit(client, response, action, **fields):
    (form,) = [form for form in forms_in(response.text) if form.called(action)]
    return client.post(form.address, data=form.fields | fields)


def test_link_of_a_server_books_through_a_key_rotation(web, url, tmp_path, monkeypatch):
    old, new, api_key = tmp_path / "old.key", tmp_path / "new.key", tmp_path / "api.key"
    for path in old, new:
        path.write_bytes(new_key())
    api_key.write_text(f"{KEY} {SECRET}")
    monkeypatch.delenv("WOOCOMMERCE_SECRET")
    mug = web.add_product("MUG", 4)
    # Static discovery keeps a server with a key from broadcasting.
    options = "--expect=1", f"--servers=127.0.0.1:{free_port()}", f"--key={old}", "--json"
    linked = "--web=0", f"--woocommerce={url}", f"--woocommerce-key={api_key}"
    with serve(tmp_path / "shop", free_port(), *options, *linked) as process:
        host, port = json.loads(process.stdout.readline())["address"]
        page = page_url(process)

        def run(key, *arguments):
            cluster = "--cluster=shop", f"--servers={host}:{port}"
            assert main([*arguments, f"--key={key}", *cluster]) == 0

        run(old, "items", "put", "MUG")
        run(old, "receive", "MUG=10")
        with closing(browser(page, old.read_bytes())) as owner:
            form = owner.get("/ui/woocommerce")
            submit(owner, submit(owner, form, "preview", arrived_at=SINCE[1]), "confirm")
        eventually_blocking(lambda: web.figure(mug) == 10)
        assert list((tmp_path / "shop").glob("woocommerce-*.json"))
        run(old, "key", "add", str(new))
        run(old, "key", "use", str(new))
        run(new, "key", "drop", str(old), "--yes")
        assert any("restarting the page" in line for line in process.stderr)
        web.place({mug: 2})
        run(new, "ship", "MUG=1")
        eventually_blocking(lambda: web.figure(mug) == 7, 60)
        process.terminate()
        _, log = process.communicate(timeout=60)
    assert "Traceback" not in log
    assert SECRET not in log
