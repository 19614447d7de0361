"""The Node example, against `distinv web` and real servers."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import httpx
import pytest
from support.node_js import needs_node
from support.polling import eventually_blocking

SHOP = Path(__file__).parents[2] / "examples" / "node_shop"


def client_of(url):
    return httpx.Client(base_url=url, timeout=60, trust_env=False)


@contextmanager
def running_shop(url, folder):
    environment = os.environ | {"SHOP_INVENTORY": url, "SHOP_PORT": "0"}
    with subprocess.Popen(
        ["node", SHOP / "server.mjs"], cwd=folder, env=environment, stdout=subprocess.PIPE
    ) as process:
        try:
            with client_of(process.stdout.readline().decode().strip()) as shop:
                yield shop
        finally:
            process.kill()


def pay(shop, number, card="ok", **basket):
    return shop.post(f"/orders/{number}/pay", json={"basket": basket, "card": card}).status_code


def reconcile(shop):
    assert shop.post("/reconcile").json() == {"errors": []}


def stock_of(web, sku):
    level = web.get(f"/levels/{sku}").json()
    return level["on_hand"], level["committed"]


def test_node_checkout_and_reconciler_take_at_most_30_lines():
    lines = (SHOP / "checkout.mjs").read_text("utf-8").splitlines()
    assert len([line for line in lines if line.strip()]) <= 30
    assert max(map(len, lines)) <= 100


RECONCILE_WITH_FAKE_FETCH = """
const running = []
const seen = []
globalThis.fetch = async (url, { body }) => {
  if (!body) return Response.json({ version: 1, orders: [{ order: "0" }, { order: "1" }] })
  running.push(JSON.parse(body).state)
  seen.push([...running])
  await new Promise(setImmediate)
  running.shift()
  return Response.json({})
}
const { saveOrder } = await import(`${process.argv[1]}/orders.mjs`)
const { reconcile } = await import(`${process.argv[1]}/checkout.mjs`)
for (let n = 0; n < 80; n++) await saveOrder(`${n}`, { state: n % 2 ? "shipped" : "placed" })
await reconcile((error) => { throw error })
console.log(JSON.stringify(seen))
"""


@pytest.mark.slow
@needs_node
def test_node_reconciler_sends_a_window_of_requests_and_finishes_parcels_first(tmp_path):
    command = ["node", "--input-type=module", "-e", RECONCILE_WITH_FAKE_FETCH, SHOP.as_uri()]
    under_way = json.loads(subprocess.check_output(command, cwd=tmp_path))
    assert max(map(len, under_way)) == 16
    assert list(map(set, under_way)) == [{"shipped"}] * 40 + [{"placed"}] * 40


@pytest.mark.slow
@needs_node
@pytest.mark.parametrize("server_count", [3])
def test_node_shop_survives_killed_workers_and_a_race_for_the_last_unit(url, tmp_path):
    with client_of(url) as web, ThreadPoolExecutor(8) as customers:
        for sku, units in {"MUG": 3, "VASE": 1}.items():
            web.put(f"/items/{sku}").raise_for_status()
            key = {"Idempotency-Key": sku}
            web.post("/receive", json={"lines": {sku: units}}, headers=key).raise_for_status()

        for number, units in ("retried", 2), ("abandoned", 1):
            with running_shop(url, tmp_path) as shop, pytest.raises(httpx.TransportError):
                pay(shop, number, "crash", MUG=units)
        assert stock_of(web, "MUG") == (3, 3)

        with running_shop(url, tmp_path) as shop:
            assert pay(shop, "retried", MUG=2) == 200
            assert pay(shop, "retried", "declined", MUG=2) == 200  # This is a second click.
            reconcile(shop)
            assert pay(shop, "slow", "declined", MUG=1) == 402
            assert stock_of(web, "MUG") == (3, 2)

            payment = customers.submit(pay, shop, "slow", "slow", MUG=1)
            eventually_blocking(lambda: stock_of(web, "MUG") == (3, 3))
            reconcile(shop)
            assert (payment.result(), stock_of(web, "MUG")) == (200, (3, 3))

            statuses = list(customers.map(partial(pay, shop, VASE=1), range(8)))
            assert sorted(statuses) == [200] + [409] * 7
            shop.post(f"/orders/{statuses.index(200)}/ship").raise_for_status()
            shop.post("/orders/slow/cancel").raise_for_status()

        # A paid order loses its goods, so only the shop can name it.
        web.put("/checkouts/node/retried", json={"state": "cancelled"}).raise_for_status()
        with running_shop(url, tmp_path) as shop:
            for _ in range(2):
                reconcile(shop)
                assert (stock_of(web, "MUG"), stock_of(web, "VASE")) == ((3, 2), (0, 0))
