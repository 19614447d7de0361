"""A FastAPI web shop with product pages, and orders on account.

    uvicorn --app-dir examples --factory fastapi_shop:create_app

An order on account is a single command. To take a payment, follow django_shop/checkout.py.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

from distinv import DistinvError, InventoryClient, LiveStock, Unavailable
from distinv.http_errors import problem_of


def create_app(inventory: InventoryClient | None = None) -> FastAPI:
    inventory = inventory or InventoryClient("shop")
    stock = LiveStock(inventory)

    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        async with inventory, stock:
            with suppress(Unavailable):  # Start even during an outage.
                await stock.wait()
            yield

    app = FastAPI(lifespan=lifespan)
    app.state.stock = stock

    @app.exception_handler(DistinvError)
    async def handle_error(request: Request, error: DistinvError) -> JSONResponse:
        problem = problem_of(error)
        return JSONResponse(problem.body, problem.status, problem.headers)

    @app.get("/products/{sku}")
    async def product(sku: str) -> dict[str, str | int]:
        return {"name": stock.get_item(sku).name, "available": stock.available(sku)}

    @app.put("/orders/{order}")
    async def place_order(order: str, lines: dict[str, int]) -> dict[str, int]:
        receipt = await inventory.purchase(lines, reference=order, idempotency_key=f"order-{order}")
        return {"seq": receipt.seq}

    return app
