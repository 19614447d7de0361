"""A partitioned inventory has no kits, because their parts could be in other partitions."""

import pytest
from partitioned_shop import A, C, stocked

from distinv import Rejected
from distinv.api.backend import backend_of
from distinv.api.kits import read_kits

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


async def test_partitions_refuse_kits() -> None:
    async with stocked() as (shop, _):
        with pytest.raises(Rejected, match="partitioned"):
            await shop.put_item("SET", components={A: 1, C: 1})
        assert await read_kits(backend_of(shop), ["SET", A, C]) == {}
