"""Run each recipe with several commands twice, twice at once, and cancelled at each request.

The stock must always end as it does after one undisturbed run.
"""

import runpy
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from functools import cache
from itertools import count
from pathlib import Path

import anyio
import pytest
from documents import DOCS, guide
from support.prepared_stores import copy_store

from distinv import InventoryStore, UnknownItem
from distinv.api.backend import backend_of
from distinv.methods.async_inventory import AsyncInventory

START_US = 1_800_000_000_000_000


class Cancelled(BaseException):
    pass


def program(name, inventory):
    """Return the `main` of an example, with `inventory` in place of its client."""
    main = runpy.run_path(str(DOCS.parent / "examples" / f"{name}.py"))["main"]
    main.__globals__["InventoryClient"] = lambda *_, **__: nullcontext(inventory)
    return main


def async_orders(store):
    inventory = AsyncInventory()
    inventory._backend = backend_of(store)
    with ThreadPoolExecutor(1) as pool:  # The other run may have an event loop in this thread.
        pool.submit(anyio.run, program("async_orders", inventory), ["a", "b"], 3).result()


def merge(store):
    with suppress(UnknownItem):
        guide("merge")(store, "CONSOLE", "MUG")


def importing(kind, text):
    def run(store):
        if not (path := Path(f"{kind}.csv")).exists():
            path.write_text(text)
        store.import_file(path, kind=kind, occurred_at="now", source="recipe")

    return run


RECIPES = {
    "checkout": lambda store: program("checkout", store)("order", False),
    "declined-checkout": lambda store: program("checkout", store)("order", True),
    "blocking-order": lambda store: program("blocking_order", store)("order", 2),
    "buying": lambda store: program("buying", store)(),
    "async-orders": async_orders,
    "expired-cart": lambda store: guide("commit_cart")(store, store.get_reservation(1)),
    "merge": merge,
    "allowance": lambda store: guide("buy")(store, "ada", "order", 1),
    "import-receive": importing("receive", "sku,quantity\nMUG,2\nCONSOLE,3\n"),
    "import-adjust": importing("adjust", "sku,quantity\nMUG,-2\nCONSOLE,3\n"),
    "import-set": importing("set", "sku,quantity,location\nMUG,2,main\nTEAPOT,3,annex\n"),
    "import-orders": importing("orders", "reference,sku,quantity\na,MUG,2\nb,CONSOLE,3\n"),
    "undo-import": lambda store: store.undo_import("opening"),
}


@pytest.fixture(autouse=True)
def opening_stock(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("opening.csv").write_text("sku,quantity\nMUG,20\nCONSOLE,20\n")


@cache
def opened_shop():
    store = InventoryStore(clock=lambda: START_US)
    store.put_item("MUG")
    store.put_item("CONSOLE")
    store.put_location("till-7", sellable=True)
    store.import_file("opening.csv", kind="receive", import_id="opening")
    store.receive({"MUG": 30})
    store.receive({"MUG": 20}, location="till-7")
    store.reserve({"MUG": 1}, ttl=1)
    return store


@contextmanager
def shop(step=None, disturb=None):
    """Yield a store with an expired cart, which calls `disturb` before its request `step`."""
    steps = count()

    def disturbed(method):
        async def request(*arguments):
            if next(steps) == step:
                disturb(store)
            return await method(*arguments)

        return request

    with InventoryStore(clock=lambda: START_US + 2_000_000) as store:
        copy_store(opened_shop(), store)
        backend = backend_of(store)
        for name in "send", "begin_each", "query":
            setattr(backend, name, disturbed(getattr(backend, name)))
        yield store, steps


def stock(store):
    return [
        (each.sku, each.location, each.on_hand, each.reserved, each.committed)
        for each in store.iter_levels()
    ]


def cancel(store):
    raise Cancelled


@pytest.mark.slow
@pytest.mark.parametrize("recipe", RECIPES.values(), ids=RECIPES)
def test_recipe_takes_effect_once(recipe):
    with shop() as (store, _):
        before = stock(store)
    with shop() as (store, steps):
        recipe(store)
        requests, expected = next(steps), stock(store)
        recipe(store)
        assert stock(store) == expected != before
    for step in range(requests):
        with shop(step, recipe) as (store, _):
            recipe(store)
            assert stock(store) == expected, f"another run before request {step}"
        with shop(step, cancel) as (store, _):
            with pytest.raises((Cancelled, BaseExceptionGroup)):
                recipe(store)
            recipe(store)
            assert stock(store) == expected, f"cancelled before request {step}"


@pytest.mark.slow
def test_second_attempt_at_a_declined_checkout_ships_the_order():
    with shop() as (store, _):
        RECIPES["declined-checkout"](store)
        program("checkout", store)("order", False, attempt=2)
        assert store.level("BULB").on_hand == 94


def test_checkout_does_not_release_the_rest_of_a_partly_shipped_order():
    with shop(5, cancel) as (store, _):
        with pytest.raises(Cancelled):
            RECIPES["checkout"](store)
        assert store.level("BULB").on_hand == 96
        RECIPES["declined-checkout"](store)
        assert store.level("BULB").on_hand == 94
