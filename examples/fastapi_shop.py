"""A FastAPI web shop.

uvicorn --app-dir examples --factory fastapi_shop:create_app
python examples/fastapi_shop.py    # Finish the checkouts of workers that were killed.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

from distinv import DistinvError, InventoryClient, LiveStock, Reservation, to_json
from distinv.http_errors import problem_of


async def charge(order: Reservation) -> bool:
    """Return whether the order is paid. Replace this with a call to your payment provider.

    Pass `order.reference` as its idempotency key, so that every attempt gets the same answer.
    """
    return True


async def finish(inventory: InventoryClient, order: Reservation) -> Reservation:
    if order.state != "committed":  # Another attempt has finished it.
        return order
    if await charge(order):  # After an exception the order may be paid, so it stays committed.
        return await inventory.fulfill(order, idempotency_key=f"ship-{order.id}")
    return await inventory.release(order)


async def finish_checkouts(inventory: InventoryClient) -> None:
    async for order in inventory.iter_reservations("committed"):
        if (order.reference or "").startswith("checkout-"):
            await finish(inventory, order)


def create_app(inventory: InventoryClient | None = None) -> FastAPI:
    inventory = inventory or InventoryClient("shop")
    stock = LiveStock(inventory)

    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        async with inventory, stock:
            yield

    app = FastAPI(lifespan=lifespan)
    app.state.stock = stock

    @app.exception_handler(DistinvError)
    async def handle_error(request: Request, error: DistinvError) -> JSONResponse:
        problem = problem_of(error)
        return JSONResponse(problem.body, problem.status, problem.headers)

    @app.get("/products/{sku}")
    async def product(sku: str) -> dict[str, str | int]:
        await stock.wait()  # Returns at once after the first load.
        return {"name": stock.get_item(sku).name, "available": stock.available(sku)}

    @app.put("/orders/{order}")
    async def place_order(order: str, lines: dict[str, int]) -> dict[str, int]:
        receipt = await inventory.purchase(lines, reference=order, idempotency_key=f"order-{order}")
        return {"seq": receipt.seq}

    @app.put("/checkouts/{number}")
    async def check_out(number: str, lines: dict[str, int]) -> JSONResponse:
        key = f"checkout-{number}"
        order = await inventory.reserve(lines, commit=True, reference=key, idempotency_key=key)
        order = await finish(inventory, order)
        return JSONResponse(to_json(order), 200 if order.state == "fulfilled" else 402)

    return app


async def main() -> None:
    async with InventoryClient("shop") as inventory:
        await finish_checkouts(inventory)


if __name__ == "__main__":
    asyncio.run(main())
