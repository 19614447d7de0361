"""The page never ships a claim, which a till of release 0.7 may have left in the store."""

import pytest

from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

CLAIM = "/ui/order?id=1"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture(params=["waiting", "committed"])
async def claim(shop, request):
    claim = await shop.client.backorder({"MUG": 2}, reference="distinv-till:front:7")
    if request.param == "committed":
        return await shop.client.commit(claim)
    return claim


async def test_claim_cannot_be_shipped_or_committed(shop, claim):
    for action in "ship", "commit":
        answer = await shop.post(CLAIM, action=action, version=claim.version)
        assert answer.status == 400
        assert b"only the till can book this sale" in answer.body
    assert (await shop.client.get_reservation(claim)).version == claim.version


async def test_claim_of_a_lost_till_can_be_cancelled(shop, claim):
    assert (await shop.post(CLAIM, action="cancel", version=claim.version)).status == 303
    assert (await shop.client.get_reservation(claim)).state == "released"
