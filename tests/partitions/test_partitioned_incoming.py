"""A partitioned inventory has no purchase orders, shipments or reorder rules."""

import pytest
from partitioned_shop import A, C, stocked

from distinv import Refused

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


async def test_partitions_refuse_incoming_goods() -> None:
    async with stocked() as (shop, _):
        await shop.put_location("hamburg")
        for call in [
            lambda: shop.expect({A: 1}, reference="PO-7"),
            lambda: shop.expect({A: 1, C: 1}, reference="PO-7", location="main"),
            lambda: shop.dispatch({A: 1}, "main", "hamburg", reference="truck"),
            lambda: shop.receive({A: 1}, against="PO-7"),
            lambda: shop.close_incoming("PO-7"),
            lambda: shop.set_reorder_point(A, 1, location="main"),
            lambda: shop.get_incoming("PO-7"),
            shop.list_incoming,
            shop.list_reorders,
        ]:
            with pytest.raises(Refused, match="partition"):
                await call()
