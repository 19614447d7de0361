"""The page asks before it undoes a booking whose stock a stock list has replaced."""

from __future__ import annotations

import pytest
from support.web.asgi_shop import on_hand

from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def test_undo_after_a_stock_list_needs_a_confirmation(shop):
    seq = (await shop.client.receive({"MUG": 5})).seq
    await shop.client.set_on_hand("MUG", 20, force=True)
    question = await shop.post(f"/ui/undo?seq={seq}")
    assert b"has replaced the stock since this booking" in question.body
    assert b'name="overwritten" value="yes"' in question.body
    assert await on_hand(shop) == 20
    answer = await shop.post(f"/ui/undo?seq={seq}", returned="no", overwritten="yes")
    assert answer.status == 303
    assert await on_hand(shop) == 15
