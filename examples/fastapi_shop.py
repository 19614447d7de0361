"""A FastAPI web shop with product pages, and orders on account.

    uvicorn --app-dir examples --factory fastapi_shop:create_app

An order on account is a single command. To take a payment, follow django_shop/checkout.py.
"""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

from distinv import DistinvError, InventoryClient, Level, LiveStock, Unavailable
from distinv.http_errors import problem_of

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")


def create_app(inventory: InventoryClient | None = None) -> FastAPI:
    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        # A closed client cannot be reopened, so each start creates its own.
        async with inventory or InventoryClient(CLUSTER) as client, LiveStock(client) as stock:
            app.state.inventory = client
            app.state.stock = stock
            with suppress(Unavailable):  # Start even during an outage.
                await stock.wait()
            yield

    app = FastAPI(lifespan=lifespan)

    @app.exception_handler(DistinvError)
    async def handle_error(request: Request, error: DistinvError) -> JSONResponse:
        problem = problem_of(error)
        return JSONResponse(problem.body, problem.status, problem.headers)

    @app.get("/levels/{sku}")
    async def level(sku: str) -> Level:
        return await app.state.inventory.level(sku)

    @app.get("/products/{sku}")
    async def product(sku: str) -> dict[str, str | int]:
        stock: LiveStock = app.state.stock
        return {"name": stock.get_item(sku).name, "available": stock.available(sku)}

    @app.put("/orders/{order}")
    async def place_order(order: str, lines: dict[str, int]) -> dict[str, int]:
        inventory: InventoryClient = app.state.inventory
        receipt = await inventory.purchase(lines, reference=order, idempotency_key=f"order-{order}")
        return {"seq": receipt.seq}

    return app
