"""Tests of the FastAPI and Django examples. The manual includes these tests."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import anyio
import pytest

from distinv import InventoryStore
from distinv.api.backend import backend_of
from distinv.methods.async_inventory import AsyncInventory
from distinv.sync import LiveStock
from distinv.testing import MemoryCluster


@pytest.fixture(autouse=True)
def examples_on_the_path(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "examples")


@pytest.mark.slow
@pytest.mark.anyio
async def test_fastapi_shop():
    from fastapi_shop import create_app
    from httpx import ASGITransport, AsyncClient

    async with MemoryCluster() as cluster:
        inventory = cluster.client()
        app = create_app(inventory)
        web = AsyncClient(transport=ASGITransport(app), base_url="http://localhost")
        async with app.router.lifespan_context(app), web:
            await inventory.put_item("MUG")
            await inventory.receive({"MUG": 3})
            sold = await web.put("/orders/1", json={"MUG": 2})
            await cluster.crash(await cluster.leader())
            assert (await web.put("/orders/1", json={"MUG": 2})).json() == sold.json()
            refused = await web.put("/orders/2", json={"MUG": 2})
            assert (refused.status_code, refused.json()["shortages"][0]["available"]) == (409, 1)
            await app.state.stock.wait(sold.json()["seq"])
            assert (await web.get("/products/MUG")).json()["available"] == 1


@pytest.mark.anyio
async def test_fastapi_product_page_works_right_after_startup_and_during_an_outage():
    from fastapi_shop import create_app
    from httpx import ASGITransport, AsyncClient

    async with MemoryCluster(1) as cluster:
        async with cluster.client() as office:
            await office.put_item("MUG", name="Mug")
            await office.receive({"MUG": 3})
        app = create_app(cluster.client())
        web = AsyncClient(transport=ASGITransport(app), base_url="http://localhost")
        async with app.router.lifespan_context(app), web:
            assert (await web.get("/products/MUG")).json() == {"name": "Mug", "available": 3}
            await cluster.crash(await cluster.leader())
            assert (await web.get("/products/MUG")).json() == {"name": "Mug", "available": 3}


@pytest.mark.slow
def test_django_shop(monkeypatch):
    import django_shop
    from django.test import Client

    with MemoryCluster().blocking_client() as inventory:
        monkeypatch.setattr(django_shop, "inventory", inventory)
        monkeypatch.setattr(django_shop, "stock", LiveStock(inventory))
        web = Client(headers={"host": "localhost"})
        inventory.put_item("MUG")
        inventory.receive({"MUG": 3})
        for order, status in (1, 200), (1, 200), (2, 409):
            assert web.put(f"/orders/{order}", {"MUG": 2}, "application/json").status_code == status
        assert web.put("/orders/3", "7").status_code == 400
        assert web.get("/products/MUG").json()["available"] == 1
        assert web.get("/products/CUP").status_code == 404


STEPS = range(6)
"""The moments before and after each step of a checkout: reserve, charge, and ship or release."""


class Killed(BaseException):
    pass


class Shop:
    """An example on a store, with a payment provider that declines the odd order numbers."""

    def __init__(self, framework, store, monkeypatch):
        self.store, self.paid, self._hooks = store, set(), []
        self._is_django = framework == "django"
        self._module = __import__(f"{framework}_shop")
        self._inventory = AsyncInventory()
        backend = self._inventory._backend = backend_of(store)
        send = backend.send

        async def send_in_steps(call, timeout):
            self._step()
            value = await send(call, timeout)
            self._step()
            return value

        async def charge(order):
            return self._charge(order)

        monkeypatch.setattr(backend, "send", send_in_steps)
        monkeypatch.setattr(self._module, "charge", self._charge if self._is_django else charge)
        if self._is_django:
            monkeypatch.setattr(self._module, "inventory", store)
        else:
            monkeypatch.setattr(self._module, "LiveStock", lambda inventory: None)
            self._app = self._module.create_app(self._inventory)

    def _step(self):
        if self._hooks and (hook := self._hooks.pop(0)):
            hook()

    def _charge(self, order):
        self._step()
        if int(order.reference.removeprefix("checkout-")) % 2 == 0:
            self.paid.add(order.reference)
        self._step()
        return order.reference in self.paid

    def meanwhile(self, step, other):
        """Run another worker at a step of the next request."""

        def run():
            with ThreadPoolExecutor(1) as pool:
                pool.submit(other).result()

        self._hooks = [None] * step + [run]

    def kill(self, step, work, *arguments):
        def die():
            self._hooks = [die]  # A killed worker cannot clean up.
            raise Killed

        self._hooks = [None] * step + [die]
        with pytest.raises(Killed):
            work(*arguments)
        self._hooks = []

    def put(self, number, route="checkouts"):
        from django.test import Client
        from httpx import ASGITransport, AsyncClient

        url, lines = f"http://localhost/{route}/{number}", {"MUG": 1}
        if self._is_django:
            web = Client(headers={"host": "localhost"})
            return web.put(url, lines, "application/json").status_code

        async def request():
            async with AsyncClient(transport=ASGITransport(self._app)) as web:
                return (await web.put(url, json=lines)).status_code

        return anyio.run(request)

    def recover(self):
        if self._is_django:
            self._module.finish_checkouts()
        else:
            anyio.run(self._module.finish_checkouts, self._inventory)

    def check(self, paid):
        """Check that exactly the paid orders were shipped, and that no checkout is open."""
        sales = [each.reference for each in self.store.iter_ledger() if each.delta < 0]
        assert sorted(sales) == sorted(self.paid)
        level = self.store.level("MUG")
        assert (level.on_hand, level.reserved, level.committed) == (500 - paid, 0, 7)


@pytest.fixture(params=["fastapi", "django"])
def shop(request, monkeypatch):
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 500})
        store.reserve({"MUG": 7}, commit=True)  # An order from another sales channel.
        yield Shop(request.param, store, monkeypatch)


@pytest.mark.slow
def test_resubmitted_checkout_gets_the_same_answer(shop):
    assert [shop.put(number) for number in (0, 1, 0, 1)] == [200, 402, 200, 402]
    shop.check(paid=1)


def test_double_click_at_each_step_ships_once(shop):
    answers = []
    for number in range(2 * len(STEPS)):
        shop.meanwhile(number // 2, lambda number=number: answers.append(shop.put(number)))
        answers.append(shop.put(number))
    assert answers == [200, 200, 402, 402] * len(STEPS)
    shop.check(paid=len(STEPS))


def test_checkout_of_a_killed_worker_can_be_resubmitted_during_a_recovery(shop):
    for number in range(2 * len(STEPS)):
        shop.kill(number // 2, shop.put, number)
        shop.meanwhile(2, shop.recover)
        assert shop.put(number) == (402 if number % 2 else 200)
    shop.check(paid=len(STEPS))


@pytest.mark.slow
def test_recovery_finishes_more_than_a_page_of_orders_from_killed_workers(shop):
    for number in range(168):
        shop.kill(number // 2 % len(STEPS), shop.put, number)
    for step in STEPS:
        shop.kill(step, shop.recover)
    assert len(list(shop.store.iter_reservations("committed"))) > 105
    shop.recover()
    shop.check(paid=70)  # The even numbers, except the 14 that were killed before reserving.


def test_order_without_a_payment_is_sold_once(shop):
    for step in 0, 1:
        shop.kill(step, shop.put, step, "orders")
        shop.meanwhile(step, lambda step=step: shop.put(step, "orders"))
        assert shop.put(step, "orders") == 200
    assert shop.store.level("MUG").on_hand == 498
