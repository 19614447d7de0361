"""The page undoes a booking without changing a figure that a stock list has set since."""

import pytest
from support.overwrites import send_overwrite
from support.web.asgi_shop import on_hand

from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def test_undo_of_a_delivery_leaves_the_figure_of_a_stock_list(shop):
    seq = (await shop.client.receive({"MUG": 5})).seq
    await send_overwrite(shop.client, "MUG", 20)
    assert (await shop.post(f"/ui/undo?seq={seq}")).status == 303
    assert await on_hand(shop) == 20


@pytest.mark.parametrize(("answer", "expected"), [("yes", 22), ("no", 20)])
async def test_undo_of_a_sale_after_a_stock_list_asks_if_goods_came_back(shop, answer, expected):
    await shop.client.receive({"MUG": 5})
    seq = (await shop.client.ship({"MUG": 2})).seq
    await send_overwrite(shop.client, "MUG", 20)
    assert b"Did the goods come back?" in (await shop.post(f"/ui/undo?seq={seq}")).body
    assert (await shop.post(f"/ui/undo?seq={seq}", returned=answer)).status == 303
    assert await on_hand(shop) == expected
