"""Tests of the FastAPI example. The manual includes these tests."""

from contextlib import asynccontextmanager
from pathlib import Path

import anyio
import pytest

from distinv.testing import MemoryCluster, jumping_clock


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
            await app.state.stock.catch_up()
            assert (await web.get("/products/MUG")).json()["available"] == 1


@pytest.mark.slow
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


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")])
async def test_fastapi_pages_do_not_wait_after_a_start_during_an_outage(anyio_backend):
    from fastapi_shop import create_app
    from httpx import ASGITransport, AsyncClient

    async with MemoryCluster(1) as cluster:
        cluster.cut(*cluster.servers)
        app = create_app(cluster.client(timeout=1))
        web = AsyncClient(transport=ASGITransport(app), base_url="http://localhost")
        async with app.router.lifespan_context(app), web:
            with anyio.fail_after(0.5):
                assert (await web.get("/products/MUG")).status_code == 503
            cluster.heal()
            await app.state.stock.wait(timeout=30)
            assert (await web.get("/products/MUG")).status_code == 404


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*httpx.*testclient")
def test_fastapi_shop_starts_twice_under_test_client(monkeypatch):
    import fastapi_shop
    from fastapi.testclient import TestClient

    @asynccontextmanager
    async def client_of_a_new_cluster(name):
        async with MemoryCluster(1) as cluster, cluster.client() as inventory:
            await inventory.put_item("MUG")
            await inventory.receive({"MUG": 3})
            yield inventory

    monkeypatch.setattr(fastapi_shop, "InventoryClient", client_of_a_new_cluster)
    app = fastapi_shop.create_app()
    for _ in range(2):
        with TestClient(app) as web:
            assert web.get("/products/MUG").json()["available"] == 3
            assert web.put("/orders/1", json={"MUG": 2}).status_code == 200
            assert web.get("/levels/MUG").json()["available"] == 1
