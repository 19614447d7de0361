"""`check_commits` end to end, with the built-in log and with a shared log."""

from typing import Any

import pytest

from distinv import PermissionDenied, Unavailable, new_key
from distinv.credentials import make_claims
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

KEY = new_key()
READER = make_credential(KEY, make_claims("monitor", "read"))


@pytest.fixture
def anyio_backend() -> Any:
    return jumping_clock("asyncio")


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
async def test_read_only_credential_can_check_commits(shared: bool) -> None:
    service = MemoryLogService()
    settings = {"log": service.open} if shared else {}
    async with (
        MemoryCluster(key=KEY, **settings) as shop,
        shop.client() as boss,
        shop.client("monitor", key=READER) as monitor,
    ):
        assert await monitor.check_commits()
        status = await boss.cluster()
        assert (status.seq, status.sessions) == (0, 0)
        await boss.revoke_credentials("monitor")
        await shop.converged()
        with pytest.raises(PermissionDenied):
            await monitor.check_commits()
        if shared:
            service.stop()
        else:
            shop.cut(*shop.servers[:2])
        with pytest.raises(Unavailable):
            await boss.check_commits(timeout=1)
