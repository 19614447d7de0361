"""A limited credential can load WooCommerce's stock list while orders wait."""

import pytest

from distinv import new_key
from distinv.api.backend import backend_of
from distinv.credentials import make_claims
from distinv.files.booking.history.backorders import waiting_orders
from distinv.testing import MemoryCluster
from distinv.wire.keyring import make_credential

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.slow,
    pytest.mark.parametrize("anyio_backend", ["asyncio"]),
]


@pytest.mark.parametrize(
    ("rights", "locations", "is_recorded"),
    [
        ("read,count", (), False),
        ("read,count,sell", ("main",), False),
        ("read,count,sell", ("main", "north"), True),
    ],
)
async def test_list_changes_only_the_orders_that_it_may(tmp_path, rights, locations, is_recorded):
    orders = tmp_path / "orders.csv"
    orders.write_text(
        "reference,sku,quantity,status,location\n1,CUP,3,processing,main\n1,CUP,1,processing,north"
    )
    products = tmp_path / "products.csv"
    products.write_text("ID,Type,SKU,Name,In stock?,Stock\n1,simple,CUP,Cup,1,7")
    key = new_key()
    credential = make_credential(key, make_claims("clerk", rights, locations=locations))
    async with MemoryCluster(1, key=key) as cluster, cluster.client() as owner:
        await owner.put_item("CUP", name="Cup")
        await owner.put_location("north")
        await owner.import_file(orders, kind="orders")
        (before,) = await waiting_orders(backend_of(owner))
        async with cluster.client(None, key=credential) as clerk:
            report = await clerk.import_file(products, kind="set", occurred_at="now")
        assert report.errors == ()
        assert (await owner.level("CUP")).on_hand == 10
        (after,) = await waiting_orders(backend_of(owner))
        assert (after.memo.seen_us > before.memo.seen_us) == is_recorded
